package main

import (
	"cmp"
	"fmt"

	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
)

// node models one etcd process in a traced run. Its log mirrors the WAL. That is sufficient because
// a leader, although it sends entries before writing them, reveals their commit only in a later
// Ready.
type node struct {
	cluster *cluster
	name    string
	incarnation

	images     map[string]*segmentImage // The WAL segments that the next start reads.
	isDamaged  bool                     // A fault corrupted its files.
	syncedTo   walPosition
	lostID     uint64            // The member whose WAL disappeared.
	announced  uint64            // The highest commit index sent to this node.
	offered    map[position]bool // The snapshots sent to it.
	recoveries []recovery        // One for each start that has not yet logged its state.
}

// incarnation is the state that a restart resets.
type incarnation struct {
	id   uint64
	term uint64 // The highest term in any traced event.
	role string
	log  raftLog

	tail     walTail
	pending  []walRecord     // Written, and not yet traced.
	incoming *walpb.Snapshot // Stored, and waiting for the hard state that validates it.

	hard, durableHard raftpb.HardState
	durable, commit   uint64
	replaying         bool // The pending records are those of an earlier incarnation.
	inherited         *inheritance

	grants map[uint64][]uint64 // Delivered votes, by term.
	reads  map[string]readRequest
	lead   *leadership // The node's leadership of the current term.
	// The voters that the node last logged. Until that log line, the node had decided no index
	// beyond loggedAt.
	loggedVoters []uint64
	loggedAt     uint64
}

// event traces in the current term, unless fields name one.
func (n *node) event(ev string, fields Fields) {
	if fields["term"] == nil {
		fields["term"] = n.term
	}
	n.cluster.out.Event(n.name, ev, fields)
}

// always traces an assertion, but only the first time that it holds and the first time that it
// fails on this node.
func (n *node) always(name string, holds bool, format string, values ...any) {
	if key := (assertion{n.name, name, holds}); !n.cluster.asserted[key] {
		n.cluster.asserted[key] = true
		n.event("assert", Fields{"kind": "always", "name": name, "holds": holds, "details": fmt.Sprintf(format, values...)})
	}
}

func (n *node) step(role string) {
	if role != n.role {
		n.role = role
		n.event("step", Fields{"role": role})
	}
}

// enter moves to term, if that is a later one.
func (n *node) enter(term uint64, isCandidate bool) {
	if term <= n.term {
		return
	}
	n.term, n.lead, n.role = term, nil, ""
	if isCandidate {
		n.step("candidate")
	} else {
		n.step("follower")
	}
}

// source returns the leader of the current term, or the node itself if no leader is known.
func (n *node) source() string {
	if n.lead != nil {
		return n.name
	}
	return cmp.Or(n.cluster.leaders[n.term], n.name)
}

// config returns the latest committed configuration.
func (n *node) config() *configuration {
	return cmp.Or(n.log.at(n.commit), n.log.last()).config
}

// commitTo traces a commit index, and the entries that it hands to the state machine.
func (n *node) commitTo(index uint64) {
	if index <= n.commit || index > n.log.last().index {
		return
	}
	fields := Fields{"idx": index, "src": n.source()}
	if n.lead != nil {
		fields["match"] = n.matchIndexes(index)
	}
	n.event("commit", fields)
	for n.commit < index {
		n.commit++
		it := n.log.at(n.commit)
		n.event("apply", Fields{"idx": it.index, "entry_term": it.term, "ch": it.hash})
		if it.kind == "cfg" {
			n.traceConfig(it.config)
		}
	}
}

// observeCommit is like commitTo, except that on followers and sole voters the trace waits for the
// fsync. Those nodes store a commit index in the same batch as the entries that it covers.
func (n *node) observeCommit(index uint64) {
	if index <= n.durable || n.lead != nil && !n.mayBeSoleVoter(index) {
		n.commitTo(index)
	}
}

func (n *node) traceConfig(config *configuration) {
	if names := n.cluster.members.sortedNames; config.index > 0 {
		n.event("cfg", Fields{"idx": config.index, "voters": names(config.voters), "learners": names(config.learners)})
	}
}

// traceSnapshot returns the snapshot's last entry.
func (n *node) traceSnapshot(op string, at position, state *raftpb.ConfState) *entry {
	end := n.cluster.snapshotEnd(at, state)
	if n.log.holds(at) {
		end = n.log.at(at.index)
	}
	n.always(snapshotOfEntry, n.log.holds(at) || n.cluster.entries[at] != nil, "%s at index %d, term %d", op, at.index, at.term)
	fields := Fields{"op": op, "idx": at.index, "snap_term": at.term, "ch": end.hash}
	if state != nil {
		fields["cfg"] = n.cluster.members.sortedNames(state.Voters)
	}
	n.event("snap", fields)
	return end
}
