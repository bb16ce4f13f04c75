// Translates whitewater's requests into the server's protocol.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"syscall"
	"time"
)

type operation struct {
	Type  string          `json:"type"`
	Key   json.RawMessage `json:"key"`
	Value json.RawMessage `json:"value"`
	From  json.RawMessage `json:"from"`
	To    json.RawMessage `json:"to"`
}

// Unlike the default client, this one uses no proxy.
var client = http.Client{Transport: &http.Transport{}}

// call sends one request to the host `node`, and returns the fields of the reply.
//
// Refuse only if the request certainly had no effect, and never retry a write.
// Any other error reports an unknown outcome, which is always safe.
func call(ctx context.Context, node string, op operation) (Fields, error) {
	body, err := json.Marshal(op)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, "POST", "http://"+node+":8080/"+op.Type, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil, Refuse(Unavailable, "%v", err)
	} else if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	switch {
	case response.StatusCode == http.StatusNotFound:
		return nil, Refuse(KeyDoesNotExist, "no such key")
	case response.StatusCode == http.StatusPreconditionFailed:
		return nil, Refuse(PreconditionFailed, "the key has another value")
	case response.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("HTTP status %s", response.Status)
	case op.Type != "read":
		return nil, nil
	}
	var value json.RawMessage
	err = json.NewDecoder(response.Body).Decode(&value)
	return Fields{"value": value}, err
}

func main() {
	Serve(10*time.Second, map[string]Handler{"read": Handle(call), "write": Handle(call), "cas": Handle(call)})
}
