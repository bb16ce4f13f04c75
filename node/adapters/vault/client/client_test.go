package main

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
)

// A script is a server's responses, each as "STATUS BODY".
type script []string

func (s *script) RoundTrip(*http.Request) (*http.Response, error) {
	status, body, _ := strings.Cut((*s)[0], " ")
	*s = (*s)[1:]
	code, err := strconv.Atoi(status)
	return &http.Response{StatusCode: code, Body: io.NopCloser(strings.NewReader(body))}, err
}

func TestOnlyProvenFailuresOfCasAreDefinite(t *testing.T) {
	const fence, found = "204", `200 {"data":{"data":{"value":"1"}}}`
	request := envelope{Dest: "n1", Body: []byte(`{"type":"cas","key":"k","from":1,"to":2}`)}
	for code, responses := range map[any]script{
		nil:                {fence, found, "200"},
		Indefinite:         {fence, found, "307"},
		TxnConflict:        {fence, found, "400 did not match the current version"},
		PreconditionFailed: {fence, `200 {"data":{"data":{"value":"3"}}}`},
		KeyDoesNotExist:    {fence, `404 {"errors":[]}`},
		Unavailable:        {fence, `404 {"errors":["no handler for route"]}`},
	} {
		transport = &responses
		if reply := dispatch(context.Background(), request, map[string]Handler{"cas": Handle(cas)}); reply["code"] != code {
			t.Errorf("got %v, want code %v", reply, code)
		}
	}
}

func TestOnlyExactGaugesAreKnown(t *testing.T) {
	for text, want := range map[string]uint64{"7": 7, "1.234567e+06": 1234567, "2e+07": 0, "NaN": 0, "": 0} {
		metrics := "# TYPE\nvault_raft_storage_stats_term{peer_id=\"n1\"} " + text + "\nother 3\n"
		if got := gauge([]byte(metrics), "term"); got != want {
			t.Errorf("%q: got %d, want %d", text, got, want)
		}
	}
}
