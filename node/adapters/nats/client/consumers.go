// Durable pull consumers.

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	ackWait   = 2 * time.Second
	fetchWait = 100 * time.Millisecond
	drainWait = 500 * time.Millisecond
)

type consumer struct {
	*name
	// Held during an update, so that scaling writes back the latest requested filter.
	updating sync.Mutex
	config   jetstream.ConsumerConfig
	// Set if a scaling request timed out. That request may still take effect at any time, and
	// restore the filter that it carried.
	mayRevert  atomic.Bool
	maxPending int
	// The reply subject of each sequence number's latest delivery.
	deliveries sync.Map
}

type consumerRequest struct {
	Consumer   string
	Subjects   []string
	MaxPending int `json:"max_pending"`
	Variant    uint
	Limit      int
	Drain      bool
	Sequences  []uint64
}

func (s *stream) consumer(key string) (*consumer, error) {
	registry.Lock()
	defer registry.Unlock()
	if s.consumers[key] == nil {
		return nil, Refuse(Aborted, "there is no consumer %q", key)
	}
	return s.consumers[key], nil
}

func (c *connection) subscribe(ctx context.Context, s *stream, request consumerRequest) (Fields, error) {
	registry.Lock()
	o := s.consumers[request.Consumer]
	if o == nil {
		o = &consumer{name: s.consumerNames.take(request.Consumer), maxPending: request.MaxPending}
		s.consumers[request.Consumer] = o
	}
	registry.Unlock()
	config := jetstream.ConsumerConfig{Durable: o.text, AckWait: ackWait, MaxAckPending: request.MaxPending}
	for _, subject := range request.Subjects {
		config.FilterSubjects = append(config.FilterSubjects, s.prefix+subject)
	}
	if request.Variant&3 == 3 {
		config.BackOff, config.MaxDeliver = []time.Duration{ackWait / 4, ackWait}, 1<<30
	}
	if request.Variant>>2&3 == 3 {
		config.SampleFrequency = "100%"
	}
	if request.Variant>>4&3 == 3 && c.has("2.11") {
		until := time.Now().Add(ackWait)
		config.PauseUntil = &until
	}
	err := c.updateConsumer(ctx, s, o, func() { o.config = config })
	if err == nil && o.mayRevert.Load() {
		err = errors.New("an earlier update may still take effect")
	} else if err == nil && s.Retention == "interest" && *awaitInterest {
		err = c.awaitReplicas(ctx, s, config)
	}
	return nil, err
}

// awaitReplicas waits until each replica of a stream has a consumer's filter. A replica without the
// filter discards that consumer's messages, which is a known defect:
// https://github.com/nats-io/nats-server/pull/7440.
func (c *connection) awaitReplicas(ctx context.Context, s *stream, wanted jetstream.ConsumerConfig) error {
	g, err := c.group(ctx, "STREAM.INFO."+s.text)
	if err != nil {
		return err
	}
	isWanted := func(it jetstream.ConsumerInfo) bool {
		return it.Name == wanted.Durable && slices.Equal(it.Config.FilterSubjects, wanted.FilterSubjects)
	}
	for peers, tries := g.peers(), 0; len(peers) > 0; {
		if local, err := replicaAt(peers[0], s, s.text, true); err == nil && slices.ContainsFunc(local.Consumers, isWanted) {
			peers = peers[1:]
		} else if tries++; tries > 4 {
			return fmt.Errorf("%s does not know the consumer yet", peers[0])
		} else {
			time.Sleep(200 * time.Millisecond)
		}
	}
	return nil
}

// updateConsumer applies `edit` to the consumer's configuration, and sends it.
func (c *connection) updateConsumer(ctx context.Context, s *stream, o *consumer, edit func()) error {
	if !o.updating.TryLock() {
		return unavailable(errors.New("another update is in flight"))
	}
	defer o.updating.Unlock()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return s.changeConsumer(o, func() error {
		edit()
		_, err := c.js.CreateOrUpdateConsumer(ctx, s.text, o.config)
		return err
	})
}

func (s *stream) changeConsumer(o *consumer, request func() error) error {
	return s.change(func() error { return o.change(request) })
}

func (c *connection) unsubscribe(ctx context.Context, s *stream, request consumerRequest) (Fields, error) {
	o, err := s.consumer(request.Consumer)
	if err != nil {
		return nil, err
	}
	return nil, s.change(func() error {
		return o.remove(&s.consumerNames, func() error {
			err := c.js.DeleteConsumer(ctx, s.text, o.text)
			if errors.Is(err, jetstream.ErrConsumerNotFound) {
				o.retire() // A deposed meta leader may wrongly report "not found".
				return nil
			}
			return err
		})
	})
}

func (c *connection) fetch(ctx context.Context, s *stream, request consumerRequest) (Fields, error) {
	o, err := s.consumer(request.Consumer)
	if err != nil {
		return nil, err
	}
	opened, err := handle(c, o, func() (jetstream.Consumer, error) { return c.js.Consumer(ctx, s.text, o.text) })
	if err != nil {
		return nil, err
	}
	wait := fetchWait
	if request.Drain {
		// Cap the batch size, because a fetch that cannot fill its batch waits for the whole
		// timeout.
		wait, request.Limit = drainWait, min(request.Limit, cmp.Or(o.maxPending, request.Limit))
	}
	batch, err := opened.Fetch(max(request.Limit, 1), jetstream.FetchMaxWait(wait))
	if err != nil {
		return nil, err
	}
	messages := []message{}
	for delivered := range batch.Messages() {
		about, err := delivered.Metadata()
		if err != nil {
			return nil, err
		} else if !strings.HasPrefix(delivered.Subject(), s.prefix) {
			return nil, fmt.Errorf("%s is of another stream of this name", delivered.Subject())
		}
		o.deliveries.Store(about.Sequence.Stream, delivered.Reply())
		messages = append(messages, s.message(about.Sequence.Stream, delivered.Subject(), delivered.Data()))
	}
	if len(messages) == 0 && batch.Error() != nil {
		return nil, unavailable(batch.Error())
	} else if len(messages) > 0 || !request.Drain {
		return Fields{"messages": messages}, nil
	}
	info, err := leaderInfo(ctx, opened)
	if err != nil {
		return nil, unavailable(err)
	}
	s.checkFlowControl(o, info)
	return Fields{"messages": messages, "pending": info.NumPending + uint64(info.NumAckPending)}, nil
}

// leaderInfo returns a consumer's state, if the reply names a leader. In 2.12, a server that has
// not created its assigned replica answers with zero counts and without cluster information.
func leaderInfo(ctx context.Context, opened jetstream.Consumer) (*jetstream.ConsumerInfo, error) {
	info, err := opened.Info(ctx)
	if err == nil && (info.Cluster == nil || info.Cluster.Leader == "") {
		return nil, errors.New("the consumer has no leader")
	}
	return info, err
}

// checkFlowControl asserts the limit MaxAckPending. It skips streams that remove messages, because
// a new leader may still count the deliveries of removed messages.
func (s *stream) checkFlowControl(o *consumer, info *jetstream.ConsumerInfo) {
	if o.maxPending > 0 && s.keepsDeliveries() {
		Always(info.NumAckPending <= o.maxPending, "a consumer has at most MaxAckPending unacknowledged messages",
			Fields{"stream": s.text, "consumer": o.text, "unacknowledged": info.NumAckPending, "limit": o.maxPending})
	}
}

// ack waits for the server to confirm each acknowledgement. It cannot use the library's DoubleAck,
// which is bound to the connection that delivered the message.
func (c *connection) ack(ctx context.Context, s *stream, request consumerRequest) (Fields, error) {
	return nil, c.respond(ctx, s, request, "+ACK", "+ACK", "+ACK", "+TERM")
}

func (c *connection) nak(ctx context.Context, s *stream, request consumerRequest) (Fields, error) {
	return nil, c.respond(ctx, s, request, "-NAK", `-NAK {"delay":300000000}`, "+WPI")
}

// respond answers deliveries concurrently, each with one of the bodies.
func (c *connection) respond(ctx context.Context, s *stream, request consumerRequest, bodies ...string) error {
	o, err := s.consumer(request.Consumer)
	if err != nil {
		return err
	}
	subjects := make([]string, len(request.Sequences))
	for i, sequence := range request.Sequences {
		subject, ok := o.deliveries.Load(sequence)
		if !ok {
			return Refuse(Aborted, "sequence %d was not delivered", sequence)
		}
		subjects[i] = subject.(string)
	}
	return s.changeConsumer(o, func() error {
		results := make(chan error, len(subjects))
		for i, subject := range subjects {
			go func() {
				_, err := c.RequestWithContext(ctx, subject, []byte(bodies[request.Sequences[i]%uint64(len(bodies))]))
				results <- err
			}()
		}
		for range subjects {
			if err := <-results; err != nil {
				return err
			}
		}
		return nil
	})
}
