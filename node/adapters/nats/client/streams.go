// The streams of the workload `stream`: their creation, settings and deletion.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

type settings struct {
	Stream        string
	Retention     string
	MaxMessages   int64 `json:"max_messages"`
	MaxPerSubject int64 `json:"max_per_subject"`
	TTL           int64
	Mirror        bool
	Bucket        bool
	Variant       uint // Random bits, for settings that must not change any result.
}

type stream struct {
	*name
	settings
	prefix        string // The subject prefix. It differs between streams of the same name.
	isCreated     bool
	hasExpiring   atomic.Bool // Some message has a TTL of its own.
	hasRemovals   atomic.Bool // Some request may have removed a message.
	consumers     map[string]*consumer
	consumerNames pool
}

var (
	streams     = map[string]*stream{} // Keyed by the stream's name in the history.
	streamNames pool
)

func (s *stream) mirrorName() string { return s.text + "-mirror" }

func (s *stream) hasSmallBlocks() bool { return *smallBlocks || s.Variant&3 == 3 }

// isSingle reports whether the stream is created with one replica. No peer then repairs its store.
func (s *stream) isSingle() bool { return *singleReplica && bits.OnesCount(s.Variant)%2 == 1 }

// keepsDeliveries reports whether nothing can have removed an unacknowledged message.
func (s *stream) keepsDeliveries() bool {
	return s.Retention != "interest" && s.MaxMessages+s.MaxPerSubject+s.TTL == 0 && !s.hasRemovals.Load() && !s.hasExpiring.Load()
}

// register returns the stream of this name, and adds it to the table on the first call.
func register(wanted settings) *stream {
	registry.Lock()
	defer registry.Unlock()
	key := wanted.Stream
	if streams[key] == nil {
		s := &stream{settings: wanted, prefix: key + ".", consumers: map[string]*consumer{}}
		// A bucket's subjects and a mirror's origin derive from the stream's name, so buckets and
		// mirrored streams need a name that was never used.
		switch {
		case s.Bucket:
			s.name, s.prefix = &name{text: "KV_" + key, unsettled: 1}, "$KV."+key+"."
		case s.Mirror:
			s.name = &name{text: key, unsettled: 1}
		default:
			s.name = streamNames.take(key)
		}
		streams[key] = s
	}
	return streams[key]
}

// lookUp returns a stream that exists, or nil.
func lookUp(key string) *stream {
	registry.Lock()
	defer registry.Unlock()
	if s := streams[key]; s != nil && s.isCreated && !s.isClosed {
		return s
	}
	return nil
}

// onStream adapts a handler of a request that names an existing stream.
func onStream[R any](answer func(*connection, context.Context, *stream, R) (Fields, error)) Handler {
	return func(ctx context.Context, node string, body json.RawMessage) (Fields, error) {
		var target struct{ Stream string }
		_ = json.Unmarshal(body, &target) // A malformed name matches no stream.
		s := lookUp(target.Stream)
		if s == nil {
			return nil, Refuse(Aborted, "there is no stream %q", target.Stream)
		}
		return connected(func(c *connection, ctx context.Context, request R) (Fields, error) {
			return answer(c, ctx, s, request)
		})(ctx, node, body)
	}
}

func (c *connection) config(s *stream) jetstream.StreamConfig {
	policies := map[string]jetstream.RetentionPolicy{"interest": jetstream.InterestPolicy, "work-queue": jetstream.WorkQueuePolicy}
	config := jetstream.StreamConfig{
		Name: s.text, Subjects: []string{s.prefix + ">"}, Replicas: fullReplicas(),
		Retention: policies[s.Retention], MaxMsgs: s.MaxMessages, MaxMsgsPerSubject: s.MaxPerSubject,
		AllowDirect: true, AllowRollup: true, AllowMsgTTL: c.has("2.11"), Duplicates: 30 * 24 * time.Hour,
	}
	if s.isSingle() {
		config.Replicas = 1
	}
	if s.TTL > 0 {
		config.MaxAge = time.Duration(s.TTL) * time.Second
		config.Duplicates = config.MaxAge
	}
	if s.Bucket {
		config.Discard = jetstream.DiscardNew // The library uses this policy for buckets.
	}
	if s.Variant>>2&3 == 3 {
		config.Compression = jetstream.S2Compression
	}
	if s.Variant>>4&3 == 3 {
		config.RePublish = &jetstream.RePublish{Source: s.prefix + ">", Destination: "copy." + s.Stream + ".>"}
	}
	return config
}

func (c *connection) create(ctx context.Context, wanted settings) (Fields, error) {
	s := register(wanted)
	if lookUp(s.Stream) != nil {
		return nil, c.api(ctx, "STREAM.INFO."+s.text, nil, nil)
	}
	return nil, s.change(func() error { return c.createStream(ctx, s) })
}

func (c *connection) createStream(ctx context.Context, s *stream) error {
	if s.isSingle() {
		s.retire() // A stale sole replica could answer for a later stream of the same name.
	}
	config := c.config(s)
	initial := config
	if s.hasSmallBlocks() {
		// A stream that is created with this limit gets blocks of 32 kB, until the server restarts.
		initial.MaxBytes, initial.Discard = 127_000, jetstream.DiscardNew
	}
	_, err := c.js.CreateStream(ctx, initial)
	if s.hasSmallBlocks() && (err == nil || errors.Is(err, jetstream.ErrStreamNameAlreadyInUse)) {
		_, err = c.js.UpdateStream(ctx, config)
	}
	if err == nil && s.Mirror {
		origin := &jetstream.StreamSource{Name: s.text}
		mirror := jetstream.StreamConfig{Name: s.mirrorName(), Mirror: origin, Replicas: fullReplicas(), AllowDirect: true}
		_, err = c.js.CreateStream(ctx, mirror)
	}
	registry.Lock()
	defer registry.Unlock()
	s.isCreated = s.isCreated || err == nil
	return err
}

func (c *connection) drop(ctx context.Context, target settings) (Fields, error) {
	s := register(target)
	return nil, s.remove(&streamNames, func() error {
		if s.Mirror {
			if err := c.js.DeleteStream(ctx, s.mirrorName()); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
				return err
			}
		}
		err := c.js.DeleteStream(ctx, s.text)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			s.retire() // A deposed meta leader may wrongly report "not found".
			return nil
		}
		return err
	})
}

func (c *connection) stream(ctx context.Context, s *stream) (jetstream.Stream, error) {
	return handle(c, s, func() (jetstream.Stream, error) { return c.js.Stream(ctx, s.text) })
}

func (c *connection) bucket(ctx context.Context, s *stream) (jetstream.KeyValue, error) {
	return handle(c, s.prefix, func() (jetstream.KeyValue, error) { return c.js.KeyValue(ctx, s.Stream) })
}
