package main

import (
	"encoding/json"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	ww "etcd-raft/whitewater"
)

// peerBody wraps a message of the library. The other fields are for fault triggers and reports.
type peerBody struct {
	Type string `json:"type"`
	Term uint64 `json:"term"`
	Pre  bool   `json:"pre,omitempty"`
	Raft []byte `json:"raft"`
}

// Message implements ww.Handler.
func (n *node) Message(_ string, body json.RawMessage) {
	message := unmarshal(ww.Decode[peerBody](body).Raft, new(raftpb.Message))
	switch get(message.Type) {
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp:
		n.steadyInput(get(message.Term), func() { n.step(message) })
	default:
		n.input(func() { n.step(message) })
	}
}

func (n *node) step(message *raftpb.Message) {
	n.events.received(message)
	// Step fails for messages that are safe to drop, such as a response from a removed member.
	_ = n.raft.Step(field(message))
	n.clock.heard(message, n.events.term, n.events.role)
}

func (n *node) send(message *raftpb.Message) {
	to, messageType := get(message.To), get(message.Type)
	if messageType == raftpb.MsgSnap && n.snapshotFailures && n.Rand.IntN(2) == 0 {
		// etcd's transport makes these two reports if it cannot send a snapshot.
		n.inputs = append(n.inputs, input{call: func() {
			n.raft.ReportUnreachable(to)
			n.raft.ReportSnapshot(to, raft.SnapshotFailure)
		}})
		return
	}

	n.events.sending(message)
	n.Send(n.name(to), peerBody{
		Type: kind(message), Term: get(message.Term), Raft: marshal(message),
		Pre: messageType == raftpb.MsgPreVote || messageType == raftpb.MsgPreVoteResp,
	})
	if messageType == raftpb.MsgSnap {
		// After this report the leader probes the follower, and so detects a lost snapshot.
		n.After(n.randomDelay(ww.Milliseconds(n.Timing.Heartbeat)), func() {
			n.input(func() { n.raft.ReportSnapshot(to, raft.SnapshotFinish) })
		})
	}
}

// kind returns the contract's name for a kind of message.
func kind(message *raftpb.Message) string {
	switch get(message.Type) {
	case raftpb.MsgVote, raftpb.MsgPreVote:
		return "request_vote"
	case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		return "vote"
	case raftpb.MsgApp, raftpb.MsgHeartbeat:
		return "append_entries"
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp:
		if get(message.Reject) {
			return "append_conflict"
		}
		return "append_ok"
	case raftpb.MsgSnap:
		return "install_snapshot"
	case raftpb.MsgTimeoutNow:
		return "timeout_now"
	}
	return get(message.Type).String()
}
