// Command decoder derives Raft trace events from the WAL, peer traffic and log of an unmodified
// etcd. README.md describes the mapping.
package main

import (
	"cmp"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

func main() { Main(new(decoder).handle) }

// observer turns decoded input into events: complete traces in traced runs, otherwise partial ones.
type observer interface {
	// isStale is set if the message waited in a socket buffer while its sender restarted.
	sent(from, to string, message *raftpb.Message, isStale bool)
	delivered(to string, message *raftpb.Message)
	logged(node string, line logLine)
	// recover discards the cluster's state at a disaster recovery. The new cluster starts from a
	// log whose history is unknown.
	recover()
	// record handles the records that concern neither connections nor logs.
	record(record *Record) error
}

// decoder routes records to the parsers, and their results to the observer.
type decoder struct {
	members     *members
	observer    observer
	traced      bool
	connections map[uint64]*connection
	starts      map[string]int // By node.
	out         Outputs
}

func (d *decoder) handle(record *Record, out *Outputs) error {
	d.out = *out
	err := d.route(record)
	*out = d.out
	return err
}

func (d *decoder) route(record *Record) error {
	if d.observer == nil && record.Type != "init" {
		return errors.New("the first record is not init")
	}
	switch record.Type {
	case "init":
		d.members, d.traced = newMembers(record.Nodes), record.Traced
		d.connections, d.starts = map[uint64]*connection{}, map[string]int{}
		if d.traced {
			d.observer = newCluster(record, d.members, &d.out)
		} else {
			d.observer = newPartial(d.members, &d.out)
		}
	case "recovery":
		clear(d.connections)
		d.observer.recover()
	case "open":
		if d.members.isNode(record.From) && record.From != record.To {
			conn := newConnection(record.From, record.To, d.sent)
			conn.requests.incarnation, d.connections[record.Conn] = d.starts[record.From], conn
		}
	case "send", "deliver", "close":
		return d.traffic(record)
	case "log":
		line := parseLogLine(record.Line)
		d.members.logged(line)
		d.observer.logged(record.Node, line)
	case "start":
		d.starts[record.Node]++
		return d.observer.record(record)
	default:
		return d.observer.record(record)
	}
	return nil
}

func (d *decoder) traffic(record *Record) error {
	conn := d.connections[record.Conn]
	if conn == nil {
		return nil
	}
	side := conn.direction(record.From)
	switch record.Type {
	case "send":
		side.incarnation = cmp.Or(side.incarnation, d.starts[side.from])
		if err := conn.send(side, record.Data); err != nil {
			return fmt.Errorf("connection %d from %s to %s: %w", record.Conn, record.From, record.To, err)
		}
	case "deliver":
		for _, arrived := range side.deliver(record.Bytes) {
			d.observer.delivered(side.to, arrived.message)
		}
	case "close":
		side.closed = true
	}
	if conn.requests.isDone() && conn.responses.isDone() {
		delete(d.connections, record.Conn)
	}
	return nil
}

func (d *decoder) sent(side *direction, frame frame) {
	message := frame.message
	d.out.Message(message.Type.String(), frame.size, fieldsOf(message))
	if !isForwardable(message.Type) {
		d.members.names[message.From] = side.from
	}
	d.observer.sent(side.from, side.to, message, side.incarnation != d.starts[side.from])
	if d.traced && message.Type != raftpb.MsgApp {
		side.inFlight = append(side.inFlight, frame)
	}
}

// fieldsOf returns the fields that the message log shows, by the library's names.
func fieldsOf(message *raftpb.Message) Fields {
	fields := Fields{"term": message.Term}
	switch message.Type {
	case raftpb.MsgVote, raftpb.MsgPreVote:
		fields["index"], fields["logTerm"] = message.Index, message.LogTerm
	case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		fields["reject"] = message.Reject
	case raftpb.MsgApp:
		fields["index"], fields["logTerm"] = message.Index, message.LogTerm
		fields["entries"], fields["commit"] = len(message.Entries), message.Commit
	case raftpb.MsgAppResp:
		fields["index"], fields["reject"] = message.Index, message.Reject
	}
	return fields
}

// isForwardable reports whether From may name another member than the sender.
func isForwardable(kind raftpb.MessageType) bool {
	return kind == raftpb.MsgProp || kind == raftpb.MsgReadIndex || kind == raftpb.MsgTransferLeader
}

// isFromLeader reports whether only the leader of the message's term sends this type.
func isFromLeader(kind raftpb.MessageType) bool {
	switch kind {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap, raftpb.MsgTimeoutNow, raftpb.MsgReadIndexResp:
		return true
	}
	return false
}
