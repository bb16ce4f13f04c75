package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
)

// maxMessageBytes is the limit of etcd's own stream decoder.
const maxMessageBytes = 512 << 20

// encoding is the format of an HTTP body of etcd's rafthttp package.
type encoding int

const (
	opaque        encoding = iota
	pipeline               // POST /raft: one message.
	snapshotPost           // POST /raft/snapshot: a length-prefixed message, then the database.
	messageStream          // Response to GET /raft/stream/message/ID: length-prefixed messages.
	appendStream           // Response to GET /raft/stream/msgapp/ID: msgappv2.
)

// Frame types of msgappv2.
const (
	msgTypeLinkHeartbeat = iota
	msgTypeAppEntries
	msgTypeApp
)

// frame is a message, its encoded size, and the offset of its end in the TCP stream.
type frame struct {
	message *raftpb.Message
	size    int
	end     int64
}

// connection is a TCP connection to a peer port.
type connection struct {
	requests, responses direction
	unanswered          []httpHead
	sent                func(*direction, frame)
}

// direction decodes the bytes that one end of a connection writes.
type direction struct {
	conn     *connection
	from, to string
	http     httpParser
	encoding encoding
	buffer   []byte
	// The fields that a msgTypeAppEntries frame omits.
	implied raftpb.Message

	incarnation int // The writer's incarnation, counted from 1.
	inFlight    []frame
	delivered   int64
	closed      bool
}

func newConnection(client, server string, sent func(*direction, frame)) *connection {
	c := &connection{sent: sent}
	c.requests = direction{conn: c, from: client, to: server}
	c.responses = direction{conn: c, from: server, to: client}
	return c
}

func (c *connection) direction(from string) *direction {
	if from == c.requests.from {
		return &c.requests
	}
	return &c.responses
}

func (c *connection) send(side *direction, data []byte) error {
	if err := side.http.write(data, side); err != nil {
		return err
	}
	// In real time, a response may be recorded before its request.
	return c.responses.http.write(nil, &c.responses)
}

// deliver returns the frames in flight that end within the next count bytes.
func (d *direction) deliver(count int64) []frame {
	d.delivered += count
	all := d.inFlight
	for len(d.inFlight) > 0 && d.inFlight[0].end <= d.delivered {
		d.inFlight = d.inFlight[1:]
	}
	return all[:len(all)-len(d.inFlight)]
}

func (d *direction) isDone() bool { return d.closed && len(d.inFlight) == 0 }

func (d *direction) ready() bool { return d == &d.conn.requests || len(d.conn.unanswered) > 0 }

func (d *direction) begin(head httpHead) error {
	d.encoding, d.buffer = opaque, nil
	if d == &d.conn.requests {
		d.conn.unanswered = append(d.conn.unanswered, head)
		switch head.start[0] + " " + head.start[1] {
		case "POST /raft":
			d.encoding = pipeline
		case "POST /raft/snapshot":
			d.encoding = snapshotPost
		}
		return nil
	}
	request := d.conn.unanswered[0]
	d.conn.unanswered = d.conn.unanswered[1:]
	stream, isStream := strings.CutPrefix(request.start[1], "/raft/stream/")
	if !isStream || head.start[1] != "200" {
		return nil
	}
	switch path.Dir(stream) {
	case "message":
		d.encoding = messageStream
		return nil
	case "msgapp":
		from, errFrom := strconv.ParseUint(request.headers["x-raft-to"], 16, 64)
		to, errTo := strconv.ParseUint(path.Base(stream), 16, 64)
		d.encoding, d.implied = appendStream, raftpb.Message{Type: raftpb.MsgApp, From: from, To: to}
		return errors.Join(errFrom, errTo)
	}
	return fmt.Errorf("unknown stream type %.80q", stream)
}

func (d *direction) body(data []byte, end int64) error {
	if d.encoding == opaque {
		return nil
	}
	d.buffer = append(d.buffer, data...)
	for d.encoding != pipeline && len(d.buffer) > 0 {
		input, message := cursor{rest: d.buffer}, new(raftpb.Message)
		if d.encoding == appendStream {
			d.decodeAppend(&input, message)
		} else {
			input.unmarshal(input.prefixed(), message)
		}
		if input.err == errIncomplete {
			return nil
		} else if input.err != nil {
			return input.err
		}
		size := len(d.buffer) - len(input.rest)
		d.buffer = input.rest
		if message.To != 0 { // Otherwise it is a link heartbeat.
			d.conn.sent(d, frame{message, size, end - int64(len(d.buffer))})
		}
		if d.encoding == snapshotPost {
			d.encoding, d.buffer = opaque, nil
		}
	}
	return nil
}

func (d *direction) finish(end int64) error {
	if d.encoding != pipeline {
		return nil
	}
	message := new(raftpb.Message)
	if err := message.Unmarshal(d.buffer); err != nil {
		return err
	}
	d.conn.sent(d, frame{message, len(d.buffer), end})
	return nil
}

// decodeAppend reads a msgappv2 frame. It changes no state unless the frame is complete.
func (d *direction) decodeAppend(input *cursor, message *raftpb.Message) {
	switch kind := input.take(1)[0]; kind {
	case msgTypeLinkHeartbeat:
		return
	case msgTypeApp:
		input.unmarshal(input.prefixed(), message)
	case msgTypeAppEntries:
		var encoded [][]byte
		for count := input.uint64(); count > 0 && input.err == nil; count-- {
			encoded = append(encoded, input.prefixed())
		}
		*message = d.implied
		message.Commit, message.Entries = input.uint64(), make([]raftpb.Entry, len(encoded))
		for i, data := range encoded {
			input.unmarshal(data, &message.Entries[i])
		}
	default:
		input.err = fmt.Errorf("unknown msgappv2 frame type %d", kind)
	}
	if input.err == nil {
		d.implied.Term, d.implied.LogTerm = message.Term, message.Term
		d.implied.Index = message.Index + uint64(len(message.Entries))
	}
}

var errIncomplete = errors.New("incomplete frame")

// cursor reads big-endian fields. After the first error, reads return zero values.
type cursor struct {
	rest []byte
	err  error
}

func (c *cursor) take(count uint64) (data []byte) {
	switch {
	case c.err != nil:
	case count > maxMessageBytes:
		c.err = fmt.Errorf("message of %d bytes", count)
	case count > uint64(len(c.rest)):
		c.err = errIncomplete
	default:
		data, c.rest = c.rest[:count], c.rest[count:]
	}
	return data
}

func (c *cursor) uint64() uint64 {
	if data := c.take(8); c.err == nil {
		return binary.BigEndian.Uint64(data)
	}
	return 0
}

func (c *cursor) prefixed() []byte { return c.take(c.uint64()) }

func (c *cursor) unmarshal(data []byte, into interface{ Unmarshal([]byte) error }) {
	if c.err == nil {
		c.err = into.Unmarshal(data)
	}
}
