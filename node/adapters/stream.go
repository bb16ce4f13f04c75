// The decoder protocol of node/protocol/PROTOCOL.md. Each decoder's directory has a symlink to this file.

package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
)

const (
	protocolVersion = 1
	maxRecordBytes  = 1 << 30
	bufferBytes     = 1 << 16
)

// Record is one line of input. Type determines which fields are set.
type Record struct {
	Type string `json:"type"`
	Time int64  `json:"time"`

	Protocol  int            `json:"protocol"`
	Nodes     []NodeAddress  `json:"nodes"`
	Version   string         `json:"version"`
	Options   map[string]any `json:"options"`
	Traced    bool           `json:"traced"`
	PowerLoss bool           `json:"power_loss"`

	Node string `json:"node"`
	Inc  uint64 `json:"inc"`
	Line string `json:"line"`

	Conn  uint64 `json:"conn"`
	From  string `json:"from"`
	To    string `json:"to"` // A node, or the new path of a rename.
	Port  string `json:"port"`
	Bytes int64  `json:"bytes"`

	Path   string `json:"path"`
	Size   int64  `json:"size"`
	Offset int64  `json:"offset"`
	Data   []byte `json:"data"` // The decoder may retain it.
}

// NodeAddress is an element of the nodes of an init record.
type NodeAddress struct {
	ID string `json:"id"`
	IP string `json:"ip"`
}

// Fields is a JSON object. It is encoded with sorted keys.
type Fields map[string]any

// Outputs is the answer to one record.
type Outputs []Fields

// Supplies answers the init record. The values of events are "durable" or "early".
func (o *Outputs) Supplies(events, notCovered map[string]string) {
	if notCovered == nil {
		notCovered = map[string]string{}
	}
	*o = append(*o, Fields{"type": "supplies", "events": events, "not_covered": notCovered})
}

// Event adds a trace event. It takes ownership of fields, which include term and group.
func (o *Outputs) Event(node, ev string, fields Fields) {
	if fields == nil {
		fields = Fields{}
	}
	fields["type"], fields["node"], fields["ev"] = "event", node, ev
	*o = append(*o, fields)
}

// Message reports that a message ends in the current send record.
func (o *Outputs) Message(kind string, bytes int, fields Fields) {
	*o = append(*o, Fields{"type": "message", "kind": kind, "bytes": bytes, "fields": fields})
}

// Handler decodes one record. Its outputs must not depend on map iteration order.
type Handler func(record *Record, out *Outputs) error

// Main serves standard input and output.
func Main(handle Handler) {
	// The harness waits for each answer, so further threads would only spin.
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	if err := Serve(os.Stdin, os.Stdout, handle); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// Serve answers each record with one line, until the input ends. A handler's error or panic
// replaces that record's outputs with an error output; later records get empty answers.
func Serve(input io.Reader, output io.Writer, handle Handler) error {
	writer := bufio.NewWriterSize(output, bufferBytes)
	encoder := json.NewEncoder(writer)
	lines := bufio.NewScanner(flushingReader{input, writer})
	lines.Buffer(make([]byte, bufferBytes), maxRecordBytes)
	out, failed := Outputs{}, false
	for lines.Scan() {
		out = out[:0]
		if !failed {
			if err := answer(lines.Bytes(), &out, handle); err != nil {
				out, failed = Outputs{{"type": "error", "what": err.Error()}}, true
			}
		}
		if err := encoder.Encode(out); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return err
	}
	return writer.Flush()
}

func answer(line []byte, out *Outputs, handle Handler) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			debug.PrintStack()
			err = fmt.Errorf("the decoder panicked: %v", cause)
		}
	}()
	var record Record
	if err := json.Unmarshal(line, &record); err != nil {
		return fmt.Errorf("malformed record: %w", err)
	}
	if record.Type == "init" && record.Protocol != protocolVersion {
		return fmt.Errorf("unsupported decoder protocol %d", record.Protocol)
	}
	return handle(&record, out)
}

// flushingReader flushes pending answers before each read, which may block.
type flushingReader struct {
	input   io.Reader
	pending *bufio.Writer
}

func (r flushingReader) Read(buffer []byte) (int, error) {
	if err := r.pending.Flush(); err != nil {
		return 0, err
	}
	return r.input.Read(buffer)
}
