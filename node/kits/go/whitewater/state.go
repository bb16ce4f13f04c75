package whitewater

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"maps"
	"os"
	"sync"
)

// State is the state of a Raft node. "State lines" in PROTOCOL.md defines the fields.
type State struct {
	Term uint64
	// Vote is empty if the node has not voted in this term.
	Vote          string
	Role          string
	Commit        uint64
	Last          uint64
	SnapshotIndex uint64
	SnapshotTerm  uint64
	// Optional holds further fields, such as "voters", "applied" and "match".
	Optional Fields
	// Entry returns the entry at an index above SnapshotIndex, up to Last.
	Entry func(index uint64) (term uint64, payload []byte, isConfig bool)
}

// StateReporter is an optional interface of a Handler. Run prints its state after the start, before
// each message and reply, and after each request, message and timer.
type StateReporter interface {
	// RaftState returns the durable state, or nil to print nothing now.
	RaftState() *State
}

// StateLines prints state lines. The zero value is ready, and safe for concurrent use.
type StateLines struct {
	mutex    sync.Mutex
	seq      uint64
	previous State
	fields   []byte // The previous line, without seq and entries.
	printed  map[uint64]hashedEntry
}

type hashedEntry struct {
	term, hash uint64
	isConfig   bool
}

// Print prints the state, unless it is unchanged. Call it under the library's lock, once the state
// is durable, and before sending any message that depends on it.
func (s *StateLines) Print(state State) {
	s.mutex.Lock()
	defer s.mutex.Unlock()

	line := Fields{
		"term": state.Term, "vote": OrNull(state.Vote), "role": state.Role, "commit": state.Commit,
		"last": state.Last, "snapshot_index": state.SnapshotIndex, "snapshot_term": state.SnapshotTerm,
	}
	maps.Copy(line, state.Optional)
	fields, entries := Encode(line), s.changedEntries(state)
	if len(entries) == 0 && bytes.Equal(fields, s.fields) {
		return
	}

	Must(fmt.Fprintf(os.Stderr, "whitewater_state {\"seq\":%d,%s,\"entries\":%s}\n", s.seq, fields[1:len(fields)-1], Encode(entries)))
	s.seq, s.previous, s.fields = s.seq+1, state, fields
}

// changedEntries returns the entries from the first changed one on, and records them as printed.
func (s *StateLines) changedEntries(state State) [][]any {
	if s.printed == nil {
		s.printed = map[uint64]hashedEntry{}
	}
	if state.Last < s.previous.Last || state.SnapshotIndex != s.previous.SnapshotIndex {
		maps.DeleteFunc(s.printed, func(index uint64, _ hashedEntry) bool { return index <= state.SnapshotIndex || index > state.Last })
	}

	// Only a bug changes committed entries, so the search ends at the last one that is unchanged.
	unchanged := max(state.SnapshotIndex, min(s.previous.Commit, s.previous.Last, state.Last))
	for unchanged > state.SnapshotIndex && state.hashed(unchanged) != s.printed[unchanged] {
		unchanged--
	}

	entries := [][]any{}
	for index := unchanged + 1; index <= state.Last; index++ {
		if entry := state.hashed(index); len(entries) > 0 || entry != s.printed[index] {
			listed := []any{index, entry.term, fmt.Sprintf("%016x", entry.hash)}
			if entry.isConfig {
				listed = append(listed, "cfg")
			}
			entries, s.printed[index] = append(entries, listed), entry
		}
	}
	return entries
}

func (s *State) hashed(index uint64) hashedEntry {
	term, payload, isConfig := s.Entry(index)
	hash := fnv.New64a()
	hash.Write(payload)
	return hashedEntry{term, hash.Sum64(), isConfig}
}

func (n *Node) printState() {
	if reporter, reports := n.handler.(StateReporter); reports {
		if state := reporter.RaftState(); state != nil {
			n.stateLines.Print(*state)
		}
	}
}
