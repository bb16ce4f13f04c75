package solution

import (
	"bytes"
	"encoding/json"
)

// State is the state of our service, a key-value store.
type State struct {
	// Index is that of the last command.
	Index int
	// Chain is a hash of all commands up to there.
	Chain  uint64
	Values map[string]json.RawMessage
}

// Snapshot begins with the index, like those of the course's tests, because some solutions decode that.
func (s State) Snapshot() []byte {
	data, _ := json.Marshal(s)
	return append(Encode(s.Index), data...)
}

// StateIn searches data for a snapshot, because some solutions wrap it in a record of their own.
// Without one, it returns the initial state.
func StateIn(data []byte) State {
	var state State
	at := bytes.Index(data, []byte(`{"Index":`))
	if at < 0 || json.NewDecoder(bytes.NewReader(data[at:])).Decode(&state) != nil || state.Values == nil {
		return State{Values: map[string]json.RawMessage{}}
	}
	return state
}
