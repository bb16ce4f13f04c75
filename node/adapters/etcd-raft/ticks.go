package main

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	ww "etcd-raft/whitewater"
)

const ticksPerHeartbeat = 5

// clock follows the library's private counters from what its calls show. A follower's may have been
// reset unnoticed, which only costs steps.
type clock struct {
	// ticks counts since the latest reset that is certain.
	ticks int
	// A transfer resets only one of a leader's two counters.
	isOutOfPhase bool
}

func (n *node) electionTicks() int {
	return int(n.Timing.ElectionMin * ticksPerHeartbeat / n.Timing.Heartbeat)
}

func (n *node) startTicks() {
	n.Ticks(ww.Milliseconds(n.Timing.Heartbeat)/ticksPerHeartbeat, func() {
		n.input(n.tick)
		if n.transition == "explicit" {
			n.input(n.leaveJoint)
		}
	}, n.idleTicks)
}

func (n *node) tick() {
	n.raft.Tick()
	n.clock.ticks++
	// A node that does not lead can only have begun a campaign.
	if n.events.role != raft.StateLeader && n.clock.ticks >= n.electionTicks() && n.raft.HasReady() {
		n.clock = clock{}
	}
}

// heard notes a message that the library has handled.
func (c *clock) heard(message *raftpb.Message, term uint64, role raft.StateType) {
	switch get(message.Type) {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		if get(message.Term) == term && role == raft.StateFollower {
			*c = clock{}
		}
	case raftpb.MsgTransferLeader:
		c.isOutOfPhase = true
	}
}

// idleTicks returns a number of ticks that will certainly only count.
func (n *node) idleTicks() int {
	election := n.electionTicks()
	switch {
	case n.blocked:
		return 0
	case n.events.role != raft.StateLeader:
		return election - 1 - n.clock.ticks
	case n.clock.isOutOfPhase || n.transition == "explicit" && n.isJoint():
		return 0
	}
	// The next heartbeat, or the next check of the quorum.
	return min(ticksPerHeartbeat-1-n.clock.ticks%ticksPerHeartbeat, election-1-n.clock.ticks%election)
}
