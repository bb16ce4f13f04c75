// Records requests and their replies for reports. The library has no hook for all of them, so this
// file reads the client protocol: https://docs.nats.io/reference/reference-protocols/nats-protocol.

package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const aboutCalls = "The commands need the NATS CLI, and the servers' names must resolve to their addresses. " +
	"A reply's headers are in brackets. " +
	"A message's payload is a number, a newline and padding. Only the number is shown, and the size if that is large. " +
	"To acknowledge a message, send the request to its reply subject. `nats request` does not print that, but the one shown here works if the sequence numbers match. " +
	"A direct get reads the replica of the server that receives it, whose state is also at /jsz?streams=true on port 8222. " +
	"nats-server-sdk is nats-server, built with its assertions."

// The CLI exits with 0 after a timeout. The filter keeps payloads and sequence numbers, each kind in its order.
var tool = Tool{
	About:       aboutCalls,
	OK:          "Received with rtt|Published",
	Unavailable: "(?i:no responders)|no servers available|temporarily unavailable",
	Facts: `sed -E 's/^(\[.*\] |message )*(-?[0-9]+)( .*)?$/\1 "payload":\2/' |
  grep -oE '(Nats-Sequence: |"(payload|seq|(first|last)_seq|messages|purged|duplicate|success|err_code)":)[-0-9a-z]+' | sort -s -t: -k1,1`,
}

var readOnly = regexp.MustCompile(`^\$JS\.API\.(.*\.)?(INFO|GET)\b`)

// Fields of API replies that repeat the request, or explain nothing to a reader.
var omitted = []string{"type", "config", "created", "ts", "did_create", "stream_name", "first_ts", "last_ts", "last_active", "active", "peer", "raft_group", "leader_since", "system_account", "traffic_account"}

// A frame is a line of the protocol, and the headers and payload that follow it.
type frame struct {
	words            []string
	headers, payload []byte
}

// frames splits one direction of a connection.
type frames []byte

func (f *frames) push(data []byte, take func(frame)) {
	*f = append(*f, data...)
	for {
		line, rest, isWhole := bytes.Cut(*f, []byte("\r\n"))
		if !isWhole {
			return
		}
		next := frame{words: strings.Fields(string(line))}
		if last := len(next.words) - 1; last >= 2 && slices.Contains([]string{"PUB", "HPUB", "MSG", "HMSG"}, next.words[0]) {
			size, _ := strconv.ParseUint(next.words[last], 10, 30)
			if len(rest) < int(size)+2 {
				return
			}
			next.words, next.payload, rest = next.words[:last], rest[:size], rest[size+2:]
			if next.words[0][0] == 'H' {
				headers, _ := strconv.ParseUint(next.words[last-1], 10, 30)
				next.words, next.headers, next.payload = next.words[:last-1], next.payload[:min(headers, size)], next.payload[min(headers, size):]
			}
		}
		*f = rest
		if len(next.words) >= 2 {
			take(next)
		}
	}
}

func (f frame) headerLines() (lines []string) {
	for header := range strings.SplitSeq(strings.TrimPrefix(string(f.headers), "NATS/1.0"), "\r\n") {
		if header = strings.TrimSpace(header); header != "" && !strings.HasPrefix(header, "Nats-Time-Stamp") {
			lines = append(lines, header)
		}
	}
	return lines
}

// A delivery holds the fields of an API request that make the server send more than one reply.
type delivery struct {
	Batch   int
	Expires time.Duration
	// The subject for a snapshot's chunks.
	Subject string `json:"deliver_subject"`
	Config  struct {
		// The subject for a push consumer's messages.
		Subject string `json:"deliver_subject"`
	}
}

// shellLine returns the command of the NATS CLI that publishes this frame, without the padding.
func (f frame) shellLine(node string) string {
	subject, words := f.words[1], []string{"nats", "--server=" + node, "request"}
	if len(f.words) < 3 {
		words[2] = "publish"
	}
	if strings.HasPrefix(subject, "$JS.API.META.") {
		words = append(words, "--user=admin", "--password=admin")
	}
	for _, header := range f.headerLines() {
		words = append(words, "--header="+header)
	}

	var wanted delivery
	if strings.HasPrefix(subject, "$JS.API.") {
		_ = json.Unmarshal(f.payload, &wanted) // Any other body has one reply.
	}
	if wanted.Batch > 1 {
		// The CLI also stops at the empty status message that ends a shorter batch.
		words = append(words, fmt.Sprint("--replies=", wanted.Batch))
		if wanted.Expires > 0 {
			words = append(words, fmt.Sprint("--reply-timeout=", wanted.Expires))
		}
	}

	value, _, _ := bytes.Cut(f.payload, []byte("\n"))
	if bytes.HasPrefix(value, []byte("-")) {
		words = append(words, "--")
	}
	line := ShellLine(append(words, subject, strings.ReplaceAll(string(value), `\u003e`, ">"))...)
	if line == "" {
		return ""
	}

	// The server delivers only once the subject has a subscriber.
	if inbox := cmp.Or(wanted.Subject, wanted.Config.Subject); inbox != "" {
		line += " && " + ShellLine("nats", "--server="+node, "subscribe", "--wait=1s", inbox)
	}
	if wanted.Subject != "" {
		line += " --headers-only" // A snapshot's chunks are binary.
	}
	if len(f.payload) > len(value)+1000 {
		line += fmt.Sprintf(" # padded to %d bytes", len(f.payload))
	}
	return line
}

func (f frame) text() string {
	var parts []string
	for _, header := range f.headerLines() {
		parts = append(parts, "["+header+"]")
	}
	value, _, _ := bytes.Cut(f.payload, []byte("\n"))
	if parts = append(parts, string(value)); len(f.payload) > len(value)+1000 {
		parts = append(parts, fmt.Sprintf("(%d bytes)", len(f.payload)))
	}
	return strings.ReplaceAll(strings.TrimSpace(strings.Join(parts, " ")), `\u003e`, ">")
}

func prune(value any) any {
	switch value := value.(type) {
	case map[string]any:
		for _, name := range omitted {
			delete(value, name)
		}
		for _, field := range value {
			prune(field)
		}
	case []any:
		for _, item := range value {
			prune(item)
		}
	}
	return value
}

// historyKey returns the history's name of the stream that a subject names, if any.
func historyKey(subject string) (key string) {
	registry.Lock()
	defer registry.Unlock()
	for _, s := range streams {
		isNamed := strings.HasPrefix(subject, "$JS.") && !s.isDeleted &&
			slices.ContainsFunc(strings.Split(subject, "."), func(it string) bool { return it == s.text || it == s.mirrorName() })
		if isNamed || strings.HasPrefix(subject, s.prefix) {
			key = s.Stream
		}
	}
	return key
}

// A tap is a connection that records its traffic.
type tap struct {
	net.Conn
	node string
	role Role

	mutex          sync.Mutex
	sent, received frames
	inboxes        map[string]string   // The subject of each subscription, by its ID.
	pending        map[string]*Pending // By reply subject.
}

// A tapper is a dialer for the library.
type tapper struct {
	net.Dialer
	node string
	role Role
}

func (t tapper) Dial(network, address string) (net.Conn, error) {
	conn, err := t.Dialer.Dial(network, address)
	if err != nil || t.role == Monitor {
		return conn, err
	}
	return &tap{Conn: conn, node: t.node, role: t.role, inboxes: map[string]string{}, pending: map[string]*Pending{}}, nil
}

func (t *tap) Write(data []byte) (int, error) {
	t.mutex.Lock()
	t.sent.push(data, t.request)
	t.mutex.Unlock()
	return t.Conn.Write(data)
}

func (t *tap) Read(buffer []byte) (int, error) {
	count, err := t.Conn.Read(buffer)
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.received.push(buffer[:count], t.reply)
	return count, err
}

func (t *tap) request(f frame) {
	verb, subject, last := f.words[0], f.words[1], f.words[len(f.words)-1]
	switch verb {
	case "SUB":
		t.inboxes[last] = subject
	case "PUB", "HPUB":
		call := Call{Node: t.node, Name: subject, Request: f.text(), Key: historyKey(subject), IsReadOnly: readOnly.MatchString(subject)}
		call.Shell = f.shellLine(t.node)
		t.pending[last] = call.Begin(t.role)
	}
}

func (t *tap) reply(f frame) {
	if !strings.HasSuffix(f.words[0], "MSG") || len(f.words) < 3 {
		return
	}
	var err error
	if bytes.HasPrefix(f.headers, []byte("NATS/1.0 503")) {
		err = errors.New("no responders")
	}
	subject := f.words[1]
	if call := t.pending[subject]; call != nil {
		call.Result(func() string {
			var fields map[string]any
			if json.Unmarshal(f.payload, &fields) == nil {
				f.payload = marshal(prune(fields))
			}
			return f.text()
		}, err)
		return
	}
	// A consumer delivers a message under the message's own subject.
	t.pending[t.inboxes[f.words[2]]].Result(func() string {
		return fmt.Sprintf("message %s on %s, reply subject %s", f.text(), subject, f.words[len(f.words)-1])
	}, nil)
}
