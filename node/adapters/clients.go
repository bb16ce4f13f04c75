// Shared by the Go client programs: the request loop, error codes and assertions.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// Error codes of the node contract. All but Indefinite assert that the request has had no effect, and never will.
const (
	Indefinite         = 0
	NotSupported       = 10
	Unavailable        = 11
	MalformedRequest   = 12
	Aborted            = 14
	KeyDoesNotExist    = 20
	PreconditionFailed = 22
	TxnConflict        = 30
)

// Fields are the fields of a reply. Its `type` defaults to the request's, with "_ok" appended.
type Fields = map[string]any

// A Refusal is an error with a code. Any other error is indefinite, which is always safe.
type Refusal struct {
	Code int
	Text string
}

func (r *Refusal) Error() string { return r.Text }

// Refuse returns a Refusal with a formatted text.
func Refuse(code int, format string, args ...any) error {
	return &Refusal{code, fmt.Sprintf(format, args...)}
}

// A Handler sends one request to the host `node`. It must never retry a write.
type Handler func(ctx context.Context, node string, body json.RawMessage) (Fields, error)

// Handle adapts a function that takes the request's fields as a struct.
func Handle[R any](answer func(ctx context.Context, node string, request R) (Fields, error)) Handler {
	return func(ctx context.Context, node string, body json.RawMessage) (Fields, error) {
		var request R
		if err := json.Unmarshal(body, &request); err != nil {
			return nil, Refuse(MalformedRequest, "%v", err)
		}
		return answer(ctx, node, request)
	}
}

type envelope struct {
	Src  string          `json:"src"`
	Dest string          `json:"dest"`
	Body json.RawMessage `json:"body"`
}

// Serve answers the requests on standard input concurrently, each within `timeout`, and returns at EOF.
func Serve(timeout time.Duration, handlers map[string]Handler) {
	var writing sync.Mutex
	input, output := json.NewDecoder(polled(syscall.Stdin)), json.NewEncoder(polled(syscall.Stdout))
	// Waking other threads would cost more than the requests do, above all under the tracer.
	runtime.GOMAXPROCS(1)
	for {
		var request envelope
		if err := input.Decode(&request); err == io.EOF {
			return
		} else if err != nil {
			log.Fatalf("cannot read a request: %v", err)
		}
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			defer cancel()
			reply := Fields{"src": request.Dest, "dest": request.Src, "body": dispatch(ctx, request, handlers)}
			writing.Lock()
			defer writing.Unlock()
			if err := output.Encode(reply); err != nil {
				log.Fatalf("cannot write a reply: %v", err)
			}
		}()
	}
}

// polled opens a descriptor for Go's netpoller. A blocking read would hold the only P until sysmon retakes it.
func polled(descriptor int) *os.File {
	if err := syscall.SetNonblock(descriptor, true); err != nil {
		log.Fatalf("cannot use descriptor %d: %v", descriptor, err)
	}
	return os.NewFile(uintptr(descriptor), fmt.Sprint("descriptor ", descriptor))
}

func dispatch(ctx context.Context, request envelope, handlers map[string]Handler) Fields {
	var head struct {
		Type  string `json:"type"`
		MsgID uint64 `json:"msg_id"`
	}
	if err := json.Unmarshal(request.Body, &head); err != nil {
		log.Fatalf("cannot read a request: %v", err)
	}
	var fields Fields
	var err error
	if handler, ok := handlers[head.Type]; ok {
		fields, err = handler(ctx, request.Dest, request.Body)
	} else {
		err = Refuse(NotSupported, "the client program does not implement `%s`", head.Type)
	}
	if err != nil {
		refusal := &Refusal{Code: Indefinite}
		errors.As(err, &refusal)
		fields = Fields{"type": "error", "code": refusal.Code, "text": err.Error()}
	}
	reply := Fields{"type": head.Type + "_ok", "in_reply_to": head.MsgID}
	maps.Copy(reply, fields)
	return reply
}

// asserted holds the assertion outcomes that were already reported.
var asserted sync.Map

// Always asserts a documented property that the history cannot show, such as the outcome of an operator action.
// If it does not hold, the check `assertions` is violated. `message` identifies it, and must be constant.
func Always(holds bool, message string, details Fields) {
	if _, isRepeated := asserted.LoadOrStore(fmt.Sprint(holds, message), nil); isRepeated {
		return
	}
	assertion := Fields{
		"assert_type": "always", "display_type": "Always", "id": message, "message": message,
		"hit": true, "must_hit": true, "condition": holds, "details": details,
	}
	directory := os.Getenv("ANTITHESIS_OUTPUT_DIR")
	if directory == "" {
		log.Printf("assertion outside a run: %v", assertion)
		return
	}
	file, err := os.OpenFile(filepath.Join(directory, "sdk.jsonl"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err == nil {
		err = errors.Join(json.NewEncoder(file).Encode(Fields{"antithesis_assert": assertion}), file.Close())
	}
	if err != nil {
		log.Fatalf("cannot record an assertion: %v", err)
	}
}
