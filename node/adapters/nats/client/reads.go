// Reads of messages: by direct get, from the leader, and through a temporary consumer.

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A larger batch could overflow a subscription's buffer.
const batchMax = 500

// A read fails after this many requests that returned no message.
const missesMax = 12

var errUnserved = errors.New("the replica does not answer")

type message struct {
	Sequence uint64          `json:"sequence"`
	Subject  string          `json:"subject"`
	Value    json.RawMessage `json:"value"`
}

func (s *stream) message(sequence uint64, subject string, payload []byte) message {
	return message{sequence, strings.TrimPrefix(subject, s.prefix), s.value(payload)}
}

// A selection specifies the messages to read. Without From, it selects the last message of its
// subject.
type selection struct {
	Via     string
	Subject string
	From    *uint64
	Limit   int
	// If set, only this replica may answer. Otherwise the server picks at random between the
	// replica and the node's mirror of the stream.
	only *replica
}

func (s *stream) filter(wanted selection) string { return s.prefix + cmp.Or(wanted.Subject, ">") }

func (s *stream) source(wanted selection) string {
	if wanted.Via == "mirror" {
		return s.mirrorName()
	}
	return s.text
}

func (c *connection) read(ctx context.Context, s *stream, wanted selection) (Fields, error) {
	read := c.readDirect
	switch {
	case wanted.Via == "leader":
		read = c.readAtLeader
	case wanted.Via == "consumer":
		read = c.readByConsumer
	case s.Bucket && wanted.From == nil:
		read = c.readKey
	}
	wanted.Limit = max(wanted.Limit, 1)
	messages, err := read(ctx, s, wanted)
	if err != nil {
		return nil, unavailable(err)
	}
	return Fields{"messages": append([]message{}, messages...)}, nil
}

// next returns the get request for the first message after those in `found`.
func (s *stream) next(wanted selection, found []message) Fields {
	switch {
	case wanted.From == nil:
		return Fields{"last_by_subj": s.filter(wanted)}
	case len(found) == 0:
		return Fields{"next_by_subj": s.filter(wanted), "seq": max(*wanted.From, 1)}
	}
	return Fields{"next_by_subj": s.filter(wanted), "seq": found[len(found)-1].Sequence + 1}
}

func (c *connection) readAtLeader(ctx context.Context, s *stream, wanted selection) (found []message, _ error) {
	for len(found) < wanted.Limit {
		var reply struct {
			Message struct {
				Seq     uint64
				Subject string
				Data    []byte
			}
		}
		err := c.api(ctx, "STREAM.MSG.GET."+s.source(wanted), s.next(wanted, found), &reply)
		if hasCode(err, jetstream.JSErrCodeMessageNotFound) {
			break
		} else if err != nil {
			return nil, err
		}
		found = append(found, s.message(reply.Message.Seq, reply.Message.Subject, reply.Message.Data))
	}
	return found, nil
}

// readDirect reads the node's own replica, because direct gets are not forwarded to other servers.
func (c *connection) readDirect(ctx context.Context, s *stream, wanted selection) (found []message, _ error) {
	source := s.source(wanted)
	inbox, err := c.SubscribeSync(c.NewInbox())
	if err != nil {
		return nil, err
	}
	defer inbox.Unsubscribe()
	for misses := 0; len(found) < wanted.Limit; misses++ {
		if misses > missesMax {
			return nil, fmt.Errorf("%w after %d messages", errUnserved, len(found))
		}
		request, isBatch := s.next(wanted, found), c.has("2.11") && wanted.Limit > 1
		if isBatch {
			request["batch"] = min(wanted.Limit-len(found), batchMax)
		}
		if err := c.PublishRequest("$JS.API.DIRECT.GET."+source, inbox.Subject, marshal(request)); err != nil {
			return nil, err
		}
		for hasMore := true; hasMore; {
			reply, err := inbox.NextMsgWithContext(ctx)
			if err != nil {
				return nil, err
			}
			switch status := reply.Header.Get("Status"); status {
			case "404":
				// A 404 reply does not name its stream, so it may come from a lagging mirror.
				if !s.Mirror || wanted.only == nil || len(found) == int(wanted.only.State.Msgs) {
					return found, nil
				}
				hasMore = false
			case "204": // The end of the batch.
				hasMore = false
			case "":
				sequence, err := strconv.ParseUint(reply.Header.Get(jetstream.SequenceHeader), 10, 64)
				if err != nil {
					return nil, fmt.Errorf("%w in %.200s", err, reply.Data)
				}
				if wanted.only == nil || reply.Header.Get(jetstream.StreamHeader) == source {
					found = append(found, s.message(sequence, reply.Header.Get(jetstream.SubjectHeader), reply.Data))
					misses = 0
				}
				hasMore = isBatch
			default:
				return nil, fmt.Errorf("status %s %s", status, reply.Header.Get("Description"))
			}
		}
	}
	return found, nil
}

func (c *connection) readKey(ctx context.Context, s *stream, wanted selection) ([]message, error) {
	bucket, err := c.bucket(ctx, s)
	if err != nil {
		return nil, err
	}
	entry, err := bucket.Get(ctx, wanted.Subject)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return []message{s.message(entry.Revision(), entry.Key(), entry.Value())}, nil
}

// readByConsumer uses an ordered push consumer, as a bucket's watchers do.
func (c *connection) readByConsumer(ctx context.Context, s *stream, wanted selection) (found []message, _ error) {
	js, err := c.JetStream()
	if err != nil {
		return nil, err
	}
	start := nats.DeliverLastPerSubject()
	if wanted.From != nil {
		start = nats.StartSequence(max(*wanted.From, 1))
	}
	subscription, err := js.SubscribeSync(s.filter(wanted), nats.BindStream(s.text), nats.OrderedConsumer(), start)
	if err != nil {
		return nil, err
	}
	defer func() { go subscription.Unsubscribe() }()
	pending, err := subscription.InitialConsumerPending()
	for err == nil && pending > 0 && len(found) < wanted.Limit {
		delivered, err := subscription.NextMsgWithContext(ctx)
		if err != nil {
			return nil, err
		}
		about, err := delivered.Metadata()
		if err != nil {
			return nil, err
		}
		pending = about.NumPending
		// If a replica lags behind the requested start, older servers move the start back to the
		// end of that replica's stream. Skip any message before the requested start.
		if wanted.From == nil || about.Sequence.Stream >= *wanted.From {
			found = append(found, s.message(about.Sequence.Stream, delivered.Subject, delivered.Data))
		}
	}
	return found, err
}
