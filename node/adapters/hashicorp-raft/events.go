package main

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	ww "hashicorp-raft/whitewater"
)

// Keys under which the library keeps its term and vote.
const (
	keyTerm          = "CurrentTerm"
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

// events derives the contract's trace from the library's storage calls, observations, replies and
// applied entries. The library calls it from several goroutines.
type events struct {
	mutex   sync.Mutex
	trace   *ww.Trace
	launch  *ww.Launch
	library atomic.Pointer[raft.Raft]

	// The durable term.
	term uint64
	// The latest durable vote, and its term.
	vote     string
	voteTerm uint64
	role     string
	leader   string
	commit   uint64
	// The configuration in effect.
	members members
	// The nodes that granted this node their vote, by term.
	granted map[uint64][]string
	// The terms of the pending AppendEntries requests, by their last entry.
	requestTerms sync.Map
}

// newEvents traces the recovered state.
func newEvents(launch *ww.Launch, j *journal) *events {
	e := &events{launch: launch, trace: ww.OpenTrace(launch), role: "follower", granted: map[uint64][]string{}}
	e.term = j.number(keyTerm)
	e.vote, e.voteTerm = string(j.values[keyVoteCandidate]), j.number(keyVoteTerm)
	var tail []*entry
	for index := j.first; index <= j.last; index++ {
		if entry, exists := j.logs[index]; exists {
			tail = append(tail, entry)
		}
	}
	lastTerm := uint64(0)
	if len(tail) > 0 {
		lastTerm = tail[len(tail)-1].Log.Term
	}
	e.trace.Event(e.term, "start", ww.Fields{
		"vote": e.voteOf(e.term), "first": max(j.first, 1), "last": j.last, "last_term": lastTerm,
		"commit": 0, "applied": j.snapshot.index, "snap_idx": j.snapshot.index, "snap_term": j.snapshot.term,
		"tail": entriesOf(tail), "cfg": j.members().voters,
	})
	e.configured(j.members())
	return e
}

// configured traces a change of the effective configuration. The caller holds the mutex.
func (e *events) configured(members members) {
	if members.index != e.members.index || !slices.Equal(members.voters, e.members.voters) {
		e.members = members
		e.trace.Event(e.term, "cfg", ww.Fields{"idx": members.index, "voters": members.voters, "learners": members.learners})
	}
}

// committed traces an advance of the commit index. The caller holds the mutex.
func (e *events) committed(index uint64) {
	if index > e.commit {
		e.commit = index
		e.trace.Event(e.term, "commit", ww.Fields{"idx": index, "src": e.leader})
	}
}

// stored traces entries that were added to the log and are durable. last is the library's last one.
func (e *events) stored(entries []*entry, last *raft.Log) {
	if e == nil {
		return // The cluster's first entry is written before the node starts.
	}
	e.mutex.Lock()
	defer e.mutex.Unlock()
	if e.role == "leader" && entries[0].Log.Type == raft.LogConfiguration {
		// A configuration change depends on commits that the state machine may not have seen yet,
		// so trace the library's commit index first.
		e.committed(e.library.Load().CommitIndex())
	}
	fields := ww.Fields{"src": e.leader, "ents": entriesOf(entries)}
	if term, isRequested := e.requestTerms.Load(last); isRequested {
		fields["request_term"] = term
	}
	e.trace.Event(e.term, "append", fields)
	for _, entry := range entries {
		if entry.Log.Type == raft.LogConfiguration {
			e.configured(membersOf(entry.Log.Index, raft.DecodeConfiguration(entry.Log.Data)))
		}
	}
	e.trace.Event(e.term, "synced", ww.Fields{"idx": entries[len(entries)-1].Log.Index})
}

func (e *events) truncated(from uint64, remaining members) {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	e.trace.Event(e.term, "trunc", ww.Fields{"from_idx": from, "reason": "conflicts with the leader's log"})
	if from <= e.members.index {
		e.configured(remaining)
	}
}

// voteOf returns the durable vote of a term, or nil.
func (e *events) voteOf(term uint64) any {
	if e.vote == "" || e.voteTerm != term {
		return nil
	}
	return e.vote
}

// valueSaved traces a new term or vote. The library saves the term, then the vote's term, then the
// vote. The main loop and the heartbeat handler may both save the same term, which leaves the vote
// unchanged.
func (e *events) valueSaved(key string, j *journal) {
	if e == nil {
		return
	}
	e.mutex.Lock()
	defer e.mutex.Unlock()
	switch key {
	case keyTerm:
		e.term = j.number(keyTerm)
		e.trace.Event(e.term, "hard", ww.Fields{"vote": e.voteOf(e.term)})
	case keyVoteCandidate:
		candidate, voteTerm := string(j.values[keyVoteCandidate]), j.number(keyVoteTerm)
		e.vote, e.voteTerm = candidate, voteTerm
		// A concurrent heartbeat may have saved a later term, in which this vote does not count.
		if voteTerm >= e.term {
			e.trace.Event(voteTerm, "hard", ww.Fields{"vote": candidate})
		}
		if candidate == e.launch.ID {
			index, term := j.end()
			e.granted[voteTerm] = append(e.granted[voteTerm], candidate)
			e.voted(voteTerm, candidate, true, false, index, term)
		}
	}
}

// voteTorn traces the durable vote after the library has failed to save its candidate. The previous
// candidate is then paired with the new term.
func (e *events) voteTorn(j *journal) {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	e.voteTerm = j.number(keyVoteTerm)
	e.trace.Event(e.term, "hard", ww.Fields{"vote": e.voteOf(e.term)})
}

func (e *events) voted(term uint64, candidate string, granted, pre bool, lastIndex, lastTerm uint64) {
	e.trace.Event(term, "vote", ww.Fields{
		"cand": candidate, "granted": granted, "pre": pre,
		"cand_last_term": lastTerm, "cand_last_idx": lastIndex,
	})
}

// observed traces role changes. The library calls it synchronously.
func (e *events) observed(observation *raft.Observation, j *journal) bool {
	switch data := observation.Data.(type) {
	case raft.LeaderObservation:
		e.mutex.Lock()
		defer e.mutex.Unlock()
		e.leader = string(data.LeaderID)
	case raft.RaftState:
		if data == raft.Shutdown {
			break // The main loop keeps its role until it notices.
		}
		j.mutex.Lock()
		index, term := j.end()
		j.mutex.Unlock()
		e.mutex.Lock()
		defer e.mutex.Unlock()
		e.role = strings.ToLower(data.String())
		e.trace.Event(e.term, "step", ww.Fields{"role": e.role, "reason": ""})
		if data == raft.Leader {
			granted := slices.Compact(slices.Sorted(slices.Values(e.granted[e.term])))
			e.trace.Event(e.term, "leader", ww.Fields{"last": index, "last_term": term, "granted_by": granted})
		}
	}
	return false
}

// applied traces an entry that reached the state machine, and also its commit, which the library
// does not report earlier.
func (e *events) applied(entry ww.Entry, request *ww.Request, reply ww.Reply) {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	e.committed(entry.Index)
	e.trace.Apply(e.term, entry, request, reply)
}

func (e *events) snapshot(operation string, info snapshotInfo) {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	e.trace.Event(e.term, "snap", ww.Fields{
		"op": operation, "idx": info.index, "snap_term": info.term, "ch": info.chain,
		"sm_hash": info.hash, "cfg": info.members.voters,
	})
	if operation == "install" {
		e.configured(info.members)
	}
}

func entriesOf(entries []*entry) []ww.Entry {
	events := make([]ww.Entry, 0, len(entries))
	for _, entry := range entries {
		events = append(events, ww.Entry{Index: entry.Log.Index, Term: entry.Log.Term, Kind: kind(&entry.Log), Chain: entry.Chain})
	}
	return events
}

func kind(log *raft.Log) string {
	switch log.Type {
	case raft.LogCommand:
		return "cmd"
	case raft.LogNoop, raft.LogBarrier:
		return "noop"
	case raft.LogConfiguration:
		return "cfg"
	}
	return strings.ToLower(log.Type.String())
}

// members is a configuration and the index of its entry.
type members struct {
	index            uint64
	voters, learners []string
}

func membersOf(index uint64, configuration raft.Configuration) members {
	m := members{index: index}
	for _, server := range configuration.Servers {
		if server.Suffrage == raft.Voter {
			m.voters = append(m.voters, string(server.ID))
		} else {
			m.learners = append(m.learners, string(server.ID))
		}
	}
	slices.Sort(m.voters)
	slices.Sort(m.learners)
	return m
}
