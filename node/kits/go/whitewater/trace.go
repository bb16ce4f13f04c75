package whitewater

import (
	"fmt"
	"hash/fnv"
	"os"
	"sync"
	"time"
)

// Fields are the type-specific fields of a trace event.
type Fields map[string]any

// Trace numbers and writes trace events. It is safe for concurrent use; nil discards all events.
type Trace struct {
	mutex  sync.Mutex
	launch *Launch
	file   *os.File // Nil in lockstep, where events are effects.
	seq    uint64
	line   object // Reused by each event.
}

// OpenTrace returns this incarnation's trace, or nil if tracing is disabled. Call it once.
func OpenTrace(launch *Launch) *Trace {
	if launch.Trace == nil {
		return nil
	}
	t := &Trace{launch: launch}
	if launch.steps == nil {
		t.file = Must(os.OpenFile(*launch.Trace, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644))
	}
	return t
}

// Event traces an event. Call it after the reported state is durable, and before sending any
// message that depends on it.
func (t *Trace) Event(term uint64, event string, fields Fields) {
	if t == nil {
		return
	}
	t.mutex.Lock()
	defer t.mutex.Unlock()

	t.line = append(t.line[:0], object{
		{"ev", event}, {"inc", t.launch.Incarnation}, {"node", t.launch.ID}, {"seq", t.seq}, {"term", term}, {"v", 1},
	}...)
	for name, value := range fields {
		t.line = t.line.with(name, value)
	}
	t.seq++
	if steps := t.launch.steps; steps != nil {
		t.line = t.line.with("t_ns", steps.step.Now)
		steps.effect(object{{"trace", t.line}})
		return
	}
	Must(t.file.Write(encodeLine(t.line.with("t_ns", time.Now().UnixNano()-t.launch.EpochNs))))
}

// Start traces the recovered state of a node without snapshots or membership changes. It must be
// the first event. vote is empty if there is none; tail is needed only if appends are traced.
func (t *Trace) Start(term uint64, vote string, lastIndex, lastTerm uint64, tail ...Entry) {
	if t == nil {
		return
	}
	t.Event(term, "start", Fields{
		"vote": OrNull(vote), "first": 1, "last": lastIndex, "last_term": lastTerm,
		"tail": tail, "cfg": t.launch.Nodes(),
	})
}

// Vote traces a granted, durable vote, including a candidate's own. lastIndex and lastTerm describe
// the candidate's log; they may be 0 in every vote for another node.
func (t *Trace) Vote(term uint64, candidate string, lastIndex, lastTerm uint64) {
	t.Event(term, "vote", Fields{"cand": candidate, "granted": true, "cand_last_idx": lastIndex, "cand_last_term": lastTerm})
}

// Leader traces a won election, with the end of the log before any entry of the new term.
func (t *Trace) Leader(term, lastIndex, lastTerm uint64, grantedBy ...string) {
	t.Event(term, "step", Fields{"role": "leader"})
	t.Event(term, "leader", Fields{"last": lastIndex, "last_term": lastTerm, "granted_by": grantedBy})
}

// Apply traces the application of a client's request.
func (t *Trace) Apply(term uint64, entry Entry, request *Request, reply Reply) {
	result := reply["type"]
	if code, isError := reply["code"]; isError {
		result = fmt.Sprintf("error %d", code)
	}
	t.Event(term, "apply", Fields{
		"idx": entry.Index, "entry_term": entry.Term, "ch": entry.Chain,
		"req": Fields{"client": request.Client, "msg_id": request.MsgID}, "result": result,
	})
}

// Entry describes a log entry in a trace. The zero value precedes the first entry.
type Entry struct {
	Index, Term uint64
	Kind, Chain string
}

// Next returns the following entry, with its chain hash. kind is "cmd", "noop" or "cfg".
func (e Entry) Next(term uint64, kind string, payload []byte) Entry {
	return Entry{e.Index + 1, term, kind, Hash(fmt.Appendf(nil, "%s %d %s %s", e.Chain, term, kind, payload))}
}

// MarshalJSON encodes the entry as an element of "ents" or "tail".
func (e Entry) MarshalJSON() ([]byte, error) {
	return Encode(e), nil
}

// Hash returns a hash in the trace's format.
func Hash(text []byte) string {
	hash := fnv.New64a()
	hash.Write(text)
	return fmt.Sprintf("%016x", hash.Sum64())
}

// OrNull maps the empty node id to JSON null.
func OrNull(id string) any {
	if id == "" {
		return nil
	}
	return id
}
