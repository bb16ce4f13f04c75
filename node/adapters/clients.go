// Shared by the Go client programs: the request loop, error codes, assertions and the record of API calls.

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
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unicode"
	"unicode/utf8"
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

// Serve answers the requests on standard input concurrently, and returns at EOF. Each gets `timeout`, or the
// run's operation timeout if that is longer.
func Serve(timeout time.Duration, handlers map[string]Handler) {
	if least, err := time.ParseDuration(os.Getenv("WHITEWATER_OP_TIMEOUT_MS") + "ms"); err == nil && least > timeout {
		timeout = least
	}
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
	if head.Type == "status" || head.Type == "local-read" {
		ctx = As(ctx, Monitor)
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

// A Role says on whose behalf an API call is made.
type Role int

const (
	Workload Role = iota
	Operator
	Monitor // Its calls are not recorded.
)

type roleKey struct{}

// As returns a context whose calls have this role.
func As(ctx context.Context, role Role) context.Context {
	return context.WithValue(ctx, roleKey{}, role)
}

// RoleOf returns the role that As has set, or else Workload.
func RoleOf(ctx context.Context) Role {
	role, _ := ctx.Value(roleKey{}).(Role)
	return role
}

// A Call is a request in the product's own API. Reports show these (node/adapters/README.md#api-calls).
type Call struct {
	Node    string `json:"node"`
	Name    string `json:"call"`
	Request string `json:"request,omitempty"`
	// A command that makes the same call with the product's own tool; see ShellLine.
	Shell string `json:"shell,omitempty"`
	// The key of the history that the call concerns, if any.
	Key        string `json:"key,omitempty"`
	IsReadOnly bool   `json:"read_only,omitempty"`
}

// A Pending call receives results. The methods of a nil Pending do nothing.
type Pending struct {
	id      int64
	results atomic.Int64
}

const (
	resultsMax  = 16
	callTextMax = 2000
)

var (
	callIDs  atomic.Int64
	callFile = sync.OnceValue(func() *json.Encoder {
		output := io.Discard
		if directory := os.Getenv("ANTITHESIS_OUTPUT_DIR"); directory != "" {
			if file, err := os.OpenFile(filepath.Join(directory, "calls.jsonl"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644); err == nil {
				output = file
			}
		}
		encoder := json.NewEncoder(output)
		encoder.SetEscapeHTML(false)
		return encoder
	})
	recording sync.Mutex
)

// recordCall ignores errors, because no verdict depends on the record.
func recordCall(record any) {
	recording.Lock()
	defer recording.Unlock()
	_ = callFile().Encode(record)
}

func abridged(text string) string {
	if len(text) <= callTextMax {
		return text
	}
	return fmt.Sprintf("%s… (%d bytes)", text[:callTextMax], len(text))
}

// ShellLine quotes words for sh. The result is empty if a reader could not paste it.
func ShellLine(words ...string) string {
	isPlain := func(it rune) bool {
		return it < unicode.MaxASCII && (unicode.IsLetter(it) || unicode.IsDigit(it)) || strings.ContainsRune("-_=:/.,", it)
	}
	quoted := make([]string, len(words))
	for i, word := range words {
		if len(word) > callTextMax || !utf8.ValidString(word) || strings.ContainsFunc(word, unicode.IsControl) {
			return ""
		}
		if quoted[i] = word; word == "" || strings.TrimFunc(word, isPlain) != "" {
			quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}

// DescribeCalls tells the reader of a bug report how to make the calls.
func DescribeCalls(text string) { recordCall(Fields{"about": text}) }

// A Tool tells the script of a bug report how to read the output of each Call.Shell.
type Tool struct {
	About       string `json:"about"`
	Facts       string `json:"facts"`
	OK          string `json:"ok,omitempty"`
	Unavailable string `json:"unavailable,omitempty"`
}

// Describe replaces DescribeCalls.
func (t Tool) Describe() { recordCall(t) }

// Begin records a call that is about to be sent.
func (c Call) Begin(role Role) *Pending {
	if role == Monitor {
		return nil
	}
	c.Request = abridged(c.Request)
	pending := &Pending{id: callIDs.Add(1)}
	recordCall(struct {
		ID   int64 `json:"id"`
		Time int64 `json:"time"`
		Call
		IsOperator bool `json:"operator,omitempty"`
	}{pending.id, time.Now().UnixNano(), c, role == Operator})
	return pending
}

// Result records a reply or an error. Only the first few of a stream of replies are rendered.
func (p *Pending) Result(render func() string, err error) {
	if p == nil {
		return
	}
	record := Fields{"id": p.id, "time": time.Now().UnixNano()}
	switch count := p.results.Add(1); {
	case count > resultsMax+1:
		return
	case count > resultsMax:
		record["result"] = "…"
	case err != nil:
		record["error"] = abridged(err.Error())
	default:
		record["result"] = abridged(render())
	}
	recordCall(record)
}
