package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"sort"

	"github.com/anishathalye/porcupine"
)

// event is one line of a history.
type event struct {
	Process any             `json:"process"`
	Type    string          `json:"type"`
	F       string          `json:"f"`
	Key     json.RawMessage `json:"key"`
	Value   json.RawMessage `json:"value"`
	Error   any             `json:"error"`
}

// value stands for a JSON value by its number; equal values have one number.
type value int64

// absent is the number of null.
const absent value = 0

// values numbers JSON values by their compact text.
type values struct {
	numbers map[string]value
	texts   []string
}

func newValues() *values {
	return &values{numbers: map[string]value{"null": absent}, texts: []string{"null"}}
}

func (v *values) number(raw json.RawMessage) value {
	text := "null"
	if len(raw) > 0 {
		text = string(raw)
		if raw[0] == '{' || raw[0] == '[' || raw[0] == '"' {
			var buffer bytes.Buffer
			var whole any
			if err := json.Unmarshal(raw, &whole); err != nil {
				fail(err)
			}
			encoder := json.NewEncoder(&buffer)
			encoder.SetEscapeHTML(false)
			if err := encoder.Encode(whole); err != nil {
				fail(err)
			}
			text = string(bytes.TrimSpace(buffer.Bytes()))
		}
	}
	if known, ok := v.numbers[text]; ok {
		return known
	}
	number := value(len(v.texts))
	v.numbers[text] = number
	v.texts = append(v.texts, text)
	return number
}

func (v *values) list(raw json.RawMessage) []value {
	var items []json.RawMessage
	if err := json.Unmarshal(raw, &items); err != nil {
		fail(fmt.Errorf("not a list: %s", raw))
	}
	numbers := make([]value, len(items))
	for place, item := range items {
		numbers[place] = v.number(item)
	}
	return numbers
}

// input is an operation's request.
type input struct {
	f        string
	key      value
	old, new value
	number   int64  // of a counter
	text     string // of kv-append
	steps    []step // of a transaction
}

type step struct {
	writes          bool
	register, value value
}

// output is an operation's result.
type output struct {
	unknown bool
	value   value
	// Of a cas: whether it applied, and if not whether it found no key.
	applied, absent bool
	items           []value // of a read of a whole
	number          int64   // of a counter, or the index of an append to a log
	truth           bool    // of a set
	text            string
	steps           []step
}

// reader pairs events into Porcupine's operations.
type reader struct {
	kind       string
	values     *values
	operations []porcupine.Operation
	open       map[int64]int
	names      map[int64]int
	gone       map[int]bool
	at         int64
}

func newReader(kind string, known *values) *reader {
	return &reader{
		kind: kind, values: known, open: map[int64]int{}, names: map[int64]int{}, gone: map[int]bool{},
	}
}

func (r *reader) push(line []byte) {
	var e event
	if err := json.Unmarshal(line, &e); err != nil {
		fail(fmt.Errorf("%w: %s", err, line))
	}
	float, isNumber := e.Process.(float64)
	if !isNumber {
		return
	}
	r.at++
	process := int64(float)
	if e.Type == "invoke" {
		if _, known := r.names[process]; !known {
			r.names[process] = len(r.names)
		}
		r.open[process] = len(r.operations)
		r.operations = append(r.operations, porcupine.Operation{
			ClientId: r.names[process], Input: r.input(e), Call: r.at,
			Output: output{unknown: true}, Return: -1,
		})
		return
	}
	index, known := r.open[process]
	if !known {
		fail(fmt.Errorf("completes nothing: %s", line))
	}
	delete(r.open, process)
	operation := &r.operations[index]
	switch e.Type {
	case "ok":
		operation.Output, operation.Return = r.output(e), r.at
	case "fail":
		switch {
		case e.F == "cas" && e.Error == "precondition-failed":
			operation.Output, operation.Return = output{}, r.at
		case e.F == "cas" && e.Error == "key-does-not-exist":
			operation.Output, operation.Return = output{absent: true}, r.at
		default:
			r.gone[index] = true
		}
	}
}

func (r *reader) input(e event) input {
	given := input{f: e.F, key: r.values.number(e.Key)}
	switch e.F {
	case "read", "get", "dequeue", "acquire", "release":
	case "cas":
		pair := r.values.list(e.Value)
		if len(pair) != 2 {
			fail(fmt.Errorf("a cas needs two values, not %s", e.Value))
		}
		given.old, given.new = pair[0], pair[1]
	case "txn":
		given.steps = r.steps(e.Value)
	default:
		given.new = r.values.number(e.Value)
		switch r.kind {
		case "counter":
			given.number = integer(e.Value)
		case "kv-append":
			given.text = text(e.Value)
		}
	}
	return given
}

func (r *reader) output(e event) output {
	seen := output{applied: true}
	switch {
	case e.F == "read" && r.kind == "counter":
		seen.number = integer(e.Value)
	case e.F == "read" && r.kind != "cas-register":
		seen.items = r.values.list(e.Value)
	case e.F == "get":
		if string(e.Value) != "null" {
			seen.text = text(e.Value)
		}
	case e.F == "txn":
		seen.steps = r.steps(e.Value)
	default:
		seen.value, seen.truth = r.values.number(e.Value), string(e.Value) == "true"
		if r.kind == "log" && seen.value != absent {
			seen.number = integer(e.Value)
		}
	}
	return seen
}

func (r *reader) steps(raw json.RawMessage) []step {
	var given [][]json.RawMessage
	if err := json.Unmarshal(raw, &given); err != nil {
		fail(err)
	}
	steps := make([]step, len(given))
	for place, one := range given {
		kind := text(one[0])
		steps[place] = step{
			writes:   kind == "write" || kind == "w",
			register: r.values.number(one[1]), value: r.values.number(one[2]),
		}
	}
	return steps
}

// finish returns the operations. Indeterminate ones return after all others, so
// that they may never take visible effect. Failed operations and indeterminate
// reads are omitted.
func (r *reader) finish() []porcupine.Operation {
	kept := r.operations[:0]
	for index, operation := range r.operations {
		if r.gone[index] {
			continue
		}
		if operation.Return < 0 {
			switch operation.Input.(input).f {
			case "read", "get", "contains":
				continue
			}
			operation.Return = r.at + 1
		}
		kept = append(kept, operation)
	}
	return kept
}

// read reads one history.
func read(source io.Reader, kind string, known *values) []porcupine.Operation {
	scanner := lines(source)
	reader := newReader(kind, known)
	for scanner.Scan() {
		reader.push(scanner.Bytes())
	}
	if err := scanner.Err(); err != nil {
		fail(err)
	}
	return reader.finish()
}

func lines(source io.Reader) *bufio.Scanner {
	scanner := bufio.NewScanner(source)
	scanner.Buffer(make([]byte, 1<<20), 1<<26)
	return scanner
}

func integer(raw json.RawMessage) int64 {
	var number int64
	if err := json.Unmarshal(raw, &number); err != nil {
		fail(fmt.Errorf("not an integer: %s", raw))
	}
	return number
}

func text(raw json.RawMessage) string {
	var text string
	if err := json.Unmarshal(raw, &text); err != nil {
		fail(fmt.Errorf("not a string: %s", raw))
	}
	return text
}

func sorted(items []value) []value {
	copied := append([]value(nil), items...)
	sort.Slice(copied, func(one, two int) bool { return copied[one] < copied[two] })
	return copied
}
