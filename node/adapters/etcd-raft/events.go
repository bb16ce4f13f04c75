package main

import (
	"maps"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	ww "etcd-raft/whitewater"
)

// events derives the trace from Readys and messages.
type events struct {
	node  *node
	trace *ww.Trace

	// log mirrors the library's log, including unstable entries. It starts with the last entry of the
	// snapshot that was loaded or installed.
	log []ww.Entry
	// payloads holds the data of its entries by index, for state lines.
	payloads map[uint64][]byte
	// The state at the last Ready.
	term, vote, commit uint64
	role               raft.StateType
	// granted holds the votes for this node in the current term.
	granted map[uint64]bool
	// asked is the latest vote or pre-vote request.
	asked *raftpb.Message
}

// newEvents traces the recovered state.
func newEvents(n *node) *events {
	stored, _, err := n.storage.InitialState()
	ww.Check(err)
	hard := pointer(stored)
	index, term, _ := metadata(n.storedSnapshot())
	e := &events{
		node: n, trace: ww.OpenTrace(n.Launch), log: []ww.Entry{{Index: index, Term: term, Chain: n.state.Chain}},
		term: get(hard.Term), vote: get(hard.Vote), commit: max(get(hard.Commit), index), granted: map[uint64]bool{},
		payloads: map[uint64][]byte{},
	}
	if last := ww.Must(n.storage.LastIndex()); last > index {
		e.extend(ww.Must(n.storage.Entries(index+1, last+1, math.MaxUint64)))
	}
	voters := n.names
	if index > 0 {
		voters = n.namesOf(n.members.Voters)
	}
	e.event("start", ww.Fields{
		"vote": ww.OrNull(n.name(e.vote)), "first": index + 1, "last": e.last().Index, "last_term": e.last().Term,
		"commit": e.commit, "applied": index, "snap_idx": index, "snap_term": term, "tail": e.log[1:], "cfg": voters,
	})
	e.members()
	return e
}

func (e *events) event(name string, fields ww.Fields) { e.trace.Event(e.term, name, fields) }

func (e *events) entry(index uint64) ww.Entry { return e.log[index-e.log[0].Index] }

func (e *events) last() ww.Entry { return e.log[len(e.log)-1] }

// extend appends entries to the mirror and returns them in the trace's format.
func (e *events) extend(entries entryList) []ww.Entry {
	for _, entry := range entries {
		kind := "cmd"
		if get(entry.Type) != raftpb.EntryNormal {
			kind = "cfg"
		} else if len(entry.Data) == 0 {
			kind = "noop"
		}
		e.log = append(e.log, e.last().Next(get(entry.Term), kind, entry.Data))
		e.payloads[e.last().Index] = entry.Data
	}
	return e.log[len(e.log)-len(entries):]
}

func (e *events) received(message *raftpb.Message) {
	switch get(message.Type) {
	case raftpb.MsgVote, raftpb.MsgPreVote:
		e.asked = message
	case raftpb.MsgVoteResp:
		if get(message.Term) == e.term && !get(message.Reject) {
			e.granted[get(message.From)] = true
		}
	}
}

// ready traces the in-memory changes of a Ready. Once the Ready's record is durable, call the
// returned function with the messages that waited for the sync.
func (e *events) ready(record *raftpb.Message) (durable func(messageList)) {
	status := e.node.raft.BasicStatus()
	term, vote := get(status.Term), get(status.Vote)
	isNewTerm, isNewVote := term != e.term, vote != e.vote
	e.term, e.vote = term, vote
	if isNewTerm {
		clear(e.granted)
	}
	// A pre-candidate keeps its counters.
	if isNewTerm || status.RaftState != e.role && status.RaftState != raft.StatePreCandidate {
		e.node.clock = clock{}
	}
	if status.RaftState != e.role || (isNewTerm && e.role == raft.StateCandidate) {
		e.role = status.RaftState
		if e.role == raft.StateLeader {
			// With synchronous storage, Advance delivers the node's own vote internally.
			if !e.node.asyncStorage {
				e.granted[status.ID] = true
			}
			e.trace.Leader(term, e.last().Index, e.last().Term, e.node.namesOf(slices.Collect(maps.Keys(e.granted)))...)
		} else {
			e.event("step", ww.Fields{"role": role(e.role)})
		}
	}
	if len(record.Entries) > 0 {
		if first := get(record.Entries[0].Index); first <= e.last().Index {
			e.log = e.log[:first-e.log[0].Index]
			e.event("trunc", ww.Fields{"from_idx": first, "reason": "conflicts with the leader's log"})
		}
		e.event("append", ww.Fields{"src": e.source(), "ents": e.extend(record.Entries)})
	}
	last, asked := e.last(), e.asked
	return func(responses messageList) {
		if isNewTerm || isNewVote {
			e.trace.Event(term, "hard", ww.Fields{"vote": ww.OrNull(e.node.name(vote))})
			if vote == status.ID {
				e.trace.Vote(term, e.node.ID, last.Index, last.Term)
			}
		}
		if len(record.Entries) > 0 {
			e.trace.Event(term, "synced", ww.Fields{"idx": last.Index})
		}
		for _, response := range responses {
			isPre := get(response.Type) == raftpb.MsgPreVoteResp
			if to := get(response.To); to != status.ID && (isPre || get(response.Type) == raftpb.MsgVoteResp) {
				e.trace.Event(term, "vote", ww.Fields{
					"cand": e.node.name(to), "granted": !get(response.Reject), "pre": isPre,
					"cand_last_idx": get(asked.Index), "cand_last_term": get(asked.LogTerm),
				})
			}
		}
	}
}

// source returns the origin of new entries: the leader, or this node for the bootstrap entries.
func (e *events) source() string {
	if leader := e.node.raft.BasicStatus().Lead; leader != raft.None {
		return e.node.name(leader)
	}
	return e.node.ID
}

// committed traces a change of the commit index.
func (e *events) committed() {
	commit := get(e.node.raft.BasicStatus().Commit)
	if commit == e.commit {
		return
	}
	e.commit = commit
	match := map[string]uint64{}
	for id, progress := range e.node.raft.Status().Progress {
		if !progress.IsLearner {
			match[e.node.name(id)] = progress.Match
		}
	}
	e.event("commit", ww.Fields{"idx": commit, "src": e.source(), "match": match})
}

func (e *events) sending(message *raftpb.Message) {
	switch get(message.Type) {
	case raftpb.MsgAppResp:
		if index := get(message.Index); index > 0 && !get(message.Reject) {
			e.trace.Event(get(message.Term), "ack", ww.Fields{"idx": index, "to": e.node.name(get(message.To))})
		}
	case raftpb.MsgSnap:
		e.snapshot("send", message.Snapshot)
	}
}

func (e *events) installed(snapshot *raftpb.Snapshot) {
	index, term, _ := metadata(snapshot)
	e.log = []ww.Entry{{Index: index, Term: term, Chain: e.node.state.Chain}}
	e.snapshot("install", snapshot)
	e.members()
}

func (e *events) snapshot(operation string, snapshot *raftpb.Snapshot) {
	index, term, members := metadata(snapshot)
	e.event("snap", ww.Fields{
		"op": operation, "idx": index, "snap_term": term, "ch": ww.Decode[state](snapshot.Data).Chain,
		"sm_hash": ww.Hash(snapshot.Data), "cfg": e.node.namesOf(members.Voters),
	})
}

// members traces the last applied configuration change, if any.
func (e *events) members() {
	if n := e.node; n.state.MembersIndex > 0 {
		e.event("cfg", ww.Fields{
			"idx": n.state.MembersIndex, "voters": n.namesOf(n.members.Voters),
			"voters_old": n.namesOf(n.members.VotersOutgoing), "learners": n.namesOf(n.members.Learners),
		})
	}
}

// role returns the contract's word for a state.
func role(state raft.StateType) string {
	switch state {
	case raft.StateLeader:
		return "leader"
	case raft.StateCandidate:
		return "candidate"
	case raft.StatePreCandidate:
		return "pre-candidate"
	}
	return "follower"
}
