// Publishes, deletes and purges.

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Error codes of the server that reject a publish before it is stored.
const (
	wrongLastSequence = 10071
	conditionInFlight = 10164
)

type publication struct {
	Subject      string
	Value        json.RawMessage
	Deduplicate  bool
	After        *uint64
	SubjectAfter *uint64 `json:"subject_after"`
	Rollup       bool
	TTL          int64
}

// payload pads a value with its checksum, so that a read notices any damage.
func (s *stream) payload(value []byte) []byte {
	sum := crc32.ChecksumIEEE(value)
	count := 1 + int(sum%8)
	if s.hasSmallBlocks() {
		count += 500
	}
	return fmt.Appendf(nil, "%s\n%s", value, strings.Repeat(fmt.Sprintf("%08x", sum), count))
}

// value is the inverse of payload. For a damaged payload it returns a value that was never
// published.
func (s *stream) value(payload []byte) json.RawMessage {
	if value, _, _ := bytes.Cut(payload, []byte("\n")); json.Valid(value) && bytes.Equal(s.payload(value), payload) {
		return value
	}
	return marshal(fmt.Sprintf("a damaged payload of %d bytes: %.40q", len(payload), payload))
}

var published atomic.Uint64

func (c *connection) publish(ctx context.Context, s *stream, p publication) (Fields, error) {
	ack, err := c.send(ctx, s, p)
	switch {
	// The server delivered the message to no subscriber or route. JetStream's own errors with code 503 are
	// indefinite: a replica may fail to store a message that is already committed.
	case errors.Is(err, jetstream.ErrNoStreamResponse):
		return nil, unavailable(err)
	case hasCode(err, wrongLastSequence, conditionInFlight):
		return nil, Refuse(PreconditionFailed, "%v", err)
	case err != nil:
		return nil, err
	case ack.Sequence == 0:
		return nil, errors.New("an earlier publish with this id is in flight")
	case ack.Duplicate:
		return Fields{"sequence": ack.Sequence, "duplicate": true}, nil
	}
	if *snapshotMessages > 0 && published.Add(1)%*snapshotMessages == 0 && !c.has(*snapshotBelow) {
		// Each replica rejects this message and then takes a snapshot. Errors are ignored, because
		// losing the message only skips one snapshot.
		_ = c.PublishMsg(&nats.Msg{Subject: s.prefix + "rejected", Header: nats.Header{jetstream.ExpectedLastMsgIDHeader: {"none"}}})
	}
	return Fields{"sequence": ack.Sequence}, nil
}

func (c *connection) send(ctx context.Context, s *stream, p publication) (*jetstream.PubAck, error) {
	message := &nats.Msg{Subject: s.prefix + p.Subject, Data: s.payload(p.Value), Header: nats.Header{}}
	options := []jetstream.PublishOpt{jetstream.WithRetryAttempts(0)}
	if p.Deduplicate {
		options = append(options, jetstream.WithMsgID(string(p.Value)))
	}
	if p.After != nil {
		options = append(options, jetstream.WithExpectLastSequence(*p.After))
	}
	// A bucket's Put, Update and Purge send these same messages, but their retries cannot be switched off.
	if p.SubjectAfter != nil {
		options = append(options, jetstream.WithExpectLastSequencePerSubject(*p.SubjectAfter))
	}
	if p.Rollup {
		s.hasRemovals.Store(true)
		message.Header.Set(jetstream.MsgRollup, jetstream.MsgRollupSubject)
		message.Header.Set("KV-Operation", "PURGE")
	}
	if p.TTL > 0 && c.has("2.11") {
		s.hasExpiring.Store(true)
		options = append(options, jetstream.WithMsgTTL(time.Duration(p.TTL)*time.Second))
	}
	return c.js.PublishMsg(ctx, message, options...)
}

func (c *connection) deleteMessage(ctx context.Context, s *stream, request struct{ Sequence uint64 }) (Fields, error) {
	s.hasRemovals.Store(true)
	return nil, s.change(func() error {
		opened, err := c.stream(ctx, s)
		if err != nil {
			return err
		}
		remove := opened.DeleteMsg
		if s.Variant>>6&3 == 3 {
			remove = opened.SecureDeleteMsg
		}
		// The library keeps only the text of the server's error.
		err = remove(ctx, request.Sequence)
		if text := fmt.Sprint(err); strings.Contains(text, "no message found") || strings.Contains(text, "err_code=10043") {
			return Refuse(KeyDoesNotExist, "%s", text)
		}
		return err
	})
}

type purge struct {
	Subject      string
	Before, Keep uint64
}

func (c *connection) purge(ctx context.Context, s *stream, request purge) (Fields, error) {
	s.hasRemovals.Store(true)
	var options []jetstream.StreamPurgeOpt
	if request.Subject != "" {
		options = append(options, jetstream.WithPurgeSubject(s.prefix+request.Subject))
	}
	if request.Before > 0 {
		options = append(options, jetstream.WithPurgeSequence(request.Before))
	}
	if request.Keep > 0 {
		options = append(options, jetstream.WithPurgeKeep(request.Keep))
	}
	return nil, s.change(func() error {
		opened, err := c.stream(ctx, s)
		if err != nil {
			return err
		}
		return opened.Purge(ctx, options...)
	})
}
