package main

import (
	"encoding/hex"
	"slices"
)

// maxUnappliedChanges bounds how many committed changes of voters a node may have yet to apply.
const maxUnappliedChanges = 2

// leadership is the evidence that has reached a leader in its term. Times are those of cluster.clock.
type leadership struct {
	match     map[uint64]uint64 // By member.
	rounds    map[string]uint64 // When a heartbeat last carried each read context.
	confirmed map[uint64]uint64 // The latest round that each member answered.
}

// readRequest holds the time of a MsgReadIndex's first delivery, and the commit index at that time.
type readRequest struct{ arrived, commit uint64 }

func (n *node) becomeLeader() {
	if n.lead != nil {
		return
	}
	n.commitTo(n.hard.Commit)
	n.lead = &leadership{map[uint64]uint64{}, map[string]uint64{}, map[uint64]uint64{}}
	if n.cluster.leaders[n.term] == "" {
		n.cluster.leaders[n.term] = n.name
	}
	last := n.log.last()
	n.step("leader")
	n.event("leader", Fields{
		"last": last.index, "last_term": last.term, "granted_by": n.quorumNames(with(n.grants[n.term], n.id), last.index),
	})
}

// matchIndexes returns the `match` field of a commit event, or nil if the commit's quorum cannot be
// checked.
func (n *node) matchIndexes(index uint64) map[string]uint64 {
	n.lead.match[n.id] = n.durable
	var holders []uint64
	for id, match := range n.lead.match {
		if match >= index {
			holders = append(holders, id)
		}
	}
	if n.needsEarlierConfig(holders, index) {
		return nil
	}
	matches := map[string]uint64{}
	for _, id := range n.config().voters {
		// The leader may not have processed acknowledgements beyond the index.
		matches[n.cluster.members.name(id)] = min(n.lead.match[id], index)
	}
	return matches
}

// traceRead traces a MsgReadIndexResp. Only heartbeats sent after the request's arrival can confirm
// the read.
func (n *node) traceRead(context []byte, index uint64) {
	n.observeCommit(index)
	request := n.reads[string(context)]
	n.always(readCurrent, index >= request.commit, "read index %d; commit index %d", index, request.commit)
	if n.mayBeSoleVoter(index) {
		return
	}
	acks := []uint64{n.id}
	for id, round := range n.lead.confirmed {
		if round > request.arrived {
			acks = append(acks, id)
		}
	}
	n.event("read", Fields{"mode": "index", "ctx": hex.EncodeToString(context), "idx": index, "acks": n.quorumNames(acks, index)})
}

// quorumNames returns the names of the nodes that formed a quorum, or none if that quorum cannot be
// checked.
func (n *node) quorumNames(ids []uint64, index uint64) []string {
	if n.needsEarlierConfig(ids, index) {
		ids = nil
	}
	return n.cluster.members.sortedNames(ids)
}

func (n *node) mayBeSoleVoter(index uint64) bool {
	self := []uint64{n.id}
	return n.config().isQuorum(self) || n.log.last().config.isQuorum(self) || n.needsEarlierConfig(self, index)
}

// needsEarlierConfig reports whether ids are a quorum of a superseded configuration, but not of the
// current one. The superseded configuration may still have decided index: the decoder traces `cfg`
// when a change commits, but etcd switches configurations only when it applies the change.
func (n *node) needsEarlierConfig(ids []uint64, index uint64) bool {
	config := n.config()
	if config.isQuorum(ids) {
		return false
	}
	for range maxUnappliedChanges {
		isApplied := slices.Equal(n.loggedVoters, config.voters) && config.votersSince <= n.loggedAt && n.loggedAt < index
		if config = config.previous; config == nil || isApplied {
			return false
		}
		if config.isQuorum(ids) {
			return true
		}
	}
	return false
}

// switched handles the log line that etcd writes when it applies a configuration.
func (n *node) switched(voters []uint64) {
	n.loggedVoters, n.loggedAt = voters, max(n.log.last().index, n.announced)
	if n.lead != nil {
		for _, match := range n.lead.match {
			n.loggedAt = max(n.loggedAt, match)
		}
	}
}
