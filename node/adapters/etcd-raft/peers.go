package main

import (
	"encoding/json"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	ww "etcd-raft/whitewater"
)

// payload is the only part of a message that its receiver reads.
type payload struct {
	Raft []byte `json:"_raft"`
}

// peerBody adds the fields for fault triggers and the message log.
type peerBody struct {
	Type      string  `json:"type"`
	Term      uint64  `json:"term"`
	Pre       bool    `json:"pre,omitempty"`
	Granted   *bool   `json:"granted,omitempty"`
	LastIndex *uint64 `json:"last_index,omitempty"`
	LastTerm  *uint64 `json:"last_term,omitempty"`
	PrevIndex uint64  `json:"prev_index,omitempty"`
	PrevTerm  uint64  `json:"prev_term,omitempty"`
	Index     uint64  `json:"index,omitempty"`
	Entries   int     `json:"entries,omitempty"`
	Commit    uint64  `json:"commit,omitempty"`
	payload
}

func bodyOf(message *raftpb.Message) peerBody {
	messageType, index, logTerm := get(message.Type), get(message.Index), get(message.LogTerm)
	body := peerBody{
		Type: kind(message), Term: get(message.Term), Entries: len(message.Entries), Commit: get(message.Commit),
		Pre: messageType == raftpb.MsgPreVote || messageType == raftpb.MsgPreVoteResp, payload: payload{marshal(message)},
	}
	switch messageType {
	case raftpb.MsgVote, raftpb.MsgPreVote:
		body.LastIndex, body.LastTerm = new(index), new(logTerm)
	case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		body.Granted = new(!get(message.Reject))
	case raftpb.MsgApp:
		body.PrevIndex, body.PrevTerm = index, logTerm
	case raftpb.MsgSnap:
		body.LastIndex, body.LastTerm = new(uint64), new(uint64)
		*body.LastIndex, *body.LastTerm, _ = metadata(message.Snapshot)
	default:
		body.Index = index
	}
	return body
}

// Message implements ww.Handler.
func (n *node) Message(_ string, body json.RawMessage) {
	message := unmarshal(ww.Decode[payload](body).Raft, new(raftpb.Message))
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
	n.Send(n.name(to), bodyOf(message))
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
