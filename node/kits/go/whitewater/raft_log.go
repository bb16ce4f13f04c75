package whitewater

import (
	"fmt"
	"slices"
	"sync"
)

// RaftLog holds a node's term, vote, entries and snapshot in a journal, and prints its state lines.
// A change is visible at once, but durable only after Sync. A crash keeps a prefix of the unsynced
// changes. It is safe for concurrent use, and does not support the feature "late-sync".
type RaftLog struct {
	mutex   sync.Mutex
	id      string
	voters  []string
	journal *Journal[logChange]
	state   LogState
	entries []LogEntry

	lines          StateLines
	synced, commit uint64
	// A line can mark entries as unsynced, but not a term, vote, truncation or snapshot. After such
	// a change, lines wait for the sync.
	awaitsSync bool
	// The last term that the node has won, or 0 after it has stepped down.
	ledTerm     uint64
	isCandidate bool
}

// LogEntry is an entry, or a snapshot and its last entry. Indexes begin at 1. An entry's Data must
// be equal on all nodes, and is read-only.
type LogEntry struct {
	Index, Term uint64
	Data        []byte
}

// LogState describes a RaftLog. Without entries, First is Last+1. Without a snapshot, its Index is 0.
type LogState struct {
	Term        uint64
	Vote        string
	First, Last uint64
	Snapshot    LogEntry
}

type logChange struct {
	Operation string
	Vote      string `json:",omitempty"`
	LogEntry
}

// OpenRaftLog recovers the log, and prints the first state line. Unless hasFixedVoters says that
// all nodes always vote, the lines allow no check of quorums.
func OpenRaftLog(launch *Launch, hasFixedVoters bool) *RaftLog {
	l := &RaftLog{id: launch.ID, voters: []string{}, state: LogState{First: 1}}
	if hasFixedVoters {
		l.voters = launch.Nodes()
	}
	l.journal = OpenJournal(launch, "raft-log", l.apply)
	l.synced = l.state.Last
	l.print()
	return l
}

// State returns everything but the entries.
func (l *RaftLog) State() LogState {
	defer l.lock()()
	return l.state
}

// Entry returns the entry at an index, if the log holds it.
func (l *RaftLog) Entry(index uint64) (LogEntry, bool) {
	defer l.lock()()
	return l.at(index)
}

// SaveTerm saves the term and the vote, which is a node's id or empty.
func (l *RaftLog) SaveTerm(term uint64, vote string) {
	defer l.lock()()
	if term != l.state.Term || vote != l.state.Vote {
		l.write(logChange{"term", vote, LogEntry{Term: term}})
		l.isCandidate = vote == l.id
	}
}

// Append adds the entry that follows the last one. To overwrite entries, Truncate first.
func (l *RaftLog) Append(entry LogEntry) {
	defer l.lock()()
	if entry.Index != l.state.Last+1 {
		Check(fmt.Errorf("cannot append entry %d to a log that ends at %d", entry.Index, l.state.Last))
	}
	l.write(logChange{Operation: "append", LogEntry: entry})
	l.isCandidate = l.isCandidate && entry.Term < l.state.Term
}

// Truncate removes the entry at an index, and all later ones.
func (l *RaftLog) Truncate(index uint64) {
	defer l.lock()()
	if index <= l.state.Snapshot.Index {
		Check(fmt.Errorf("cannot truncate from entry %d: the snapshot ends at %d", index, l.state.Snapshot.Index))
	}
	if index <= l.state.Last {
		l.write(logChange{Operation: "truncate", Index: index})
	}
}

// SaveSnapshot saves a snapshot that the node has taken or received, unless it has a later one. If
// the log lacks its last entry, all entries are discarded, as in Figure 13 of the Raft paper.
func (l *RaftLog) SaveSnapshot(snapshot LogEntry) {
	defer l.lock()()
	if snapshot.Index > l.state.Snapshot.Index {
		l.write(logChange{Operation: "snapshot", LogEntry: snapshot})
	}
}

// Compact removes the entries up to an index, as far as the snapshot covers them.
func (l *RaftLog) Compact(index uint64) {
	defer l.lock()()
	if covered := min(index, l.state.Snapshot.Index); covered >= l.state.First {
		l.write(logChange{Operation: "compact", Index: covered})
	}
}

// Sync makes all changes durable, and prints a state line.
func (l *RaftLog) Sync() {
	defer l.lock()()
	l.journal.Sync()
	l.synced, l.awaitsSync = l.state.Last, false
	l.print()
}

// Lead reports that the node has won a term. It counts as the leader only while that is its durable
// term, so the call may come early or late.
func (l *RaftLog) Lead(term uint64) {
	defer l.lock()()
	if term > l.ledTerm {
		l.ledTerm = term
		l.print()
	}
}

// StepDown reports that the node no longer leads. A later term implies this.
func (l *RaftLog) StepDown() {
	defer l.lock()()
	if l.ledTerm != 0 {
		l.isCandidate = l.isCandidate && l.ledTerm != l.state.Term
		l.ledTerm = 0
		l.print()
	}
}

// Commit reports that an entry is committed. It is ignored if the log does not hold that entry yet.
func (l *RaftLog) Commit(index, term uint64) {
	defer l.lock()()
	if index > l.commit && l.holds(index, term) {
		l.commit = index
		l.print()
	}
}

func (l *RaftLog) lock() (unlock func()) {
	l.mutex.Lock()
	return l.mutex.Unlock
}

func (l *RaftLog) at(index uint64) (LogEntry, bool) {
	if index < l.state.First || index > l.state.Last {
		return LogEntry{}, false
	}
	return l.entries[index-l.state.First], true
}

func (l *RaftLog) holds(index, term uint64) bool {
	entry, exists := l.at(index)
	return exists && entry.Term == term
}

func (l *RaftLog) write(change logChange) {
	change.Data = slices.Clone(change.Data)
	l.journal.Append(change)
	l.apply(change)
	l.awaitsSync = l.awaitsSync || change.Operation != "append" && change.Operation != "compact"
}

// apply runs both when a change is written and when it is replayed.
func (l *RaftLog) apply(change logChange) {
	switch change.Operation {
	case "term":
		l.state.Term, l.state.Vote = change.Term, change.Vote
	case "append":
		l.entries, l.state.Last = append(l.entries, change.LogEntry), change.Index
	case "truncate":
		l.entries, l.state.Last = l.entries[:change.Index-l.state.First], change.Index-1
	case "snapshot":
		if !l.holds(change.Index, change.Term) {
			l.entries, l.state.First, l.state.Last = nil, change.Index+1, change.Index
		}
		l.state.Snapshot, l.commit = change.LogEntry, max(l.commit, change.Index)
	case "compact":
		l.entries, l.state.First = l.entries[change.Index+1-l.state.First:], change.Index+1
	}
}

func (l *RaftLog) role() string {
	last, _ := l.at(l.state.Last)
	switch {
	case max(last.Term, l.state.Snapshot.Term) > l.state.Term:
		// A deposed leader may store its successor's entries or snapshot before their term.
		return "follower"
	case l.ledTerm != 0 && l.ledTerm == l.state.Term:
		return "leader"
	case l.isCandidate:
		return "candidate"
	}
	return "follower"
}

func (l *RaftLog) print() {
	if l.awaitsSync {
		return
	}
	l.lines.Print(State{
		Term: l.state.Term, Vote: l.state.Vote, Role: l.role(),
		Commit: min(l.commit, l.state.Last), Last: l.state.Last,
		SnapshotIndex: l.state.Snapshot.Index, SnapshotTerm: l.state.Snapshot.Term,
		Optional: Fields{"synced": l.synced, "voters": l.voters},
		Entry: func(index uint64) (uint64, []byte, bool) {
			entry, _ := l.at(index)
			return entry.Term, entry.Data, false
		},
	})
}
