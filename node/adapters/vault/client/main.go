// The client program for Vault, on its HTTP API. It also plays the operator.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"time"
)

var (
	nodes        = flag.Int("nodes", 3, "the number of nodes")
	fenceReads   = flag.Bool("fence-reads", true, "commit a write before each read")
	repeatUnseal = flag.Bool("repeat-unseal", false, "send the key again while a node is sealed")
)

// The client uses a bare transport, which follows no redirects. A standby redirects a request even
// after it failed to forward it, so following a redirect could repeat a write.
var transport http.RoundTripper = &http.Transport{MaxIdleConnsPerHost: 16, DisableCompression: true}

// An httpError is an unsuccessful response.
type httpError struct {
	status int
	body   []byte
}

func (e *httpError) Error() string { return fmt.Sprintf("HTTP %d: %.300s", e.status, e.body) }

// isResponse reports whether err is a response with this status that contains text.
func isResponse(err error, status int, text string) bool {
	var response *httpError
	return errors.As(err, &response) && response.status == status && bytes.Contains(response.body, []byte(text))
}

// exchange sends a GET, or a POST if there are fields, and returns the body of the response.
func exchange(ctx context.Context, node, path string, fields Fields) (body []byte, err error) {
	method, content := "GET", new(bytes.Buffer)
	if fields != nil {
		method = "POST"
		if err := json.NewEncoder(content).Encode(fields); err != nil {
			return nil, err
		}
	}
	recorded := Call{Node: node, Name: method + " /v1/" + path, Request: strings.TrimSpace(content.String()), IsReadOnly: fields == nil}
	if key, isSecret := strings.CutPrefix(path, "kv/data/"); isSecret {
		recorded.Key = key
	}
	pending := recorded.Begin(RoleOf(ctx))
	defer func() { pending.Result(func() string { return essence(body) }, err) }()
	request, err := http.NewRequestWithContext(ctx, method, "http://"+node+":8200/v1/"+path, content)
	if err != nil {
		return nil, err
	}
	if known := credentials.Load(); known != nil {
		request.Header.Set("X-Vault-Token", known.RootToken)
	}
	response, err := transport.RoundTrip(request)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil, Refuse(Unavailable, "%v", err)
	} else if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	if err == nil && response.StatusCode/100 != 2 {
		err = &httpError{response.StatusCode, bytes.TrimSpace(body)}
	}
	return body, err
}

// essence returns the field `data` of a response, or else all of it.
func essence(body []byte) string {
	var envelope struct{ Data json.RawMessage }
	if json.Unmarshal(body, &envelope) == nil && envelope.Data != nil {
		body = envelope.Data
	}
	return string(bytes.TrimSpace(body))
}

// call is exchange with a JSON response.
func call(ctx context.Context, node, path string, fields Fields, result any) error {
	body, err := exchange(ctx, node, path, fields)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, result)
}

func main() {
	flag.Parse()
	DescribeCalls("Each call is a request to the HTTP API on port 8200, with the root token in X-Vault-Token. Redirects are not followed.")
	Serve(20*time.Second, map[string]Handler{
		"after_start": Handle(afterStart),
		"setup":       Handle(setup),
		"status":      Handle(status),
		"read":        Handle(read),
		"write":       Handle(write),
		"cas":         Handle(cas),
	})
}
