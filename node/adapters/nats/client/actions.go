// Operator actions.

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const transferTimeout = 2 * time.Second

// activeStreams returns the streams that the workloads write to.
func activeStreams() (active []*stream) {
	registry.Lock()
	defer registry.Unlock()
	for _, key := range slices.Sorted(maps.Keys(streams)) {
		s := streams[key]
		if at := slices.Index(setStreams, s); s.isCreated && !s.isClosed && (at < 0 || at == len(setStreams)-1) {
			active = append(active, s)
		}
	}
	return active
}

func (s *stream) activeConsumers() (active []*consumer) {
	registry.Lock()
	defer registry.Unlock()
	for _, key := range slices.Sorted(maps.Keys(s.consumers)) {
		if !s.consumers[key].isClosed {
			active = append(active, s.consumers[key])
		}
	}
	return active
}

// onAnyStream adapts an action on a random stream. In lockstep, the tracer seeds Go's generator.
func onAnyStream(act func(*connection, context.Context, *stream) error) Handler {
	return connected(func(c *connection, ctx context.Context, _ struct{}) (Fields, error) {
		active := activeStreams()
		if len(active) == 0 {
			return nil, unavailable(errors.New("there is no stream"))
		}
		// Streams with one replica stay so, as long as there is another.
		if others := slices.DeleteFunc(slices.Clone(active), (*stream).isSingle); len(others) > 0 {
			active = others
		}
		s := active[rand.N(len(active))]
		ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
		defer cancel()
		return nil, s.change(func() error { return act(c, ctx, s) })
	})
}

// stepDown asks a leader to step down. If the server rejects the preferred successor, it picks one itself.
func (c *connection) stepDown(subject, to string) {
	ctx, cancel := context.WithTimeout(context.Background(), transferTimeout)
	defer cancel()
	var rejection *jetstream.APIError
	if errors.As(c.api(ctx, subject, Fields{"placement": Fields{"preferred": to}}, nil), &rejection) {
		_ = c.api(ctx, subject, nil, nil) // The caller checks who leads.
	}
}

// transferLeader moves the leadership of all groups, but waits only for the meta group's new
// leader.
func (c *connection) transferLeader(ctx context.Context, request struct{ To string }) (Fields, error) {
	system, err := connect(c.node, true, Operator)
	if err != nil {
		return nil, unavailable(err)
	}
	for _, s := range activeStreams() {
		go c.stepDown("STREAM.LEADER.STEPDOWN."+s.text, request.To)
		for _, o := range s.activeConsumers() {
			go c.stepDown("CONSUMER.LEADER.STEPDOWN."+s.text+"."+o.text, c.node)
		}
	}
	system.stepDown("META.LEADER.STEPDOWN", request.To)
	for deadline := time.Now().Add(transferTimeout); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if state, _ := status(ctx, request.To, struct{}{}); state["role"] == "leader" {
			return nil, nil
		}
	}
	return nil, fmt.Errorf("%s is not the meta leader yet", request.To)
}

var aggregates atomic.Int64

// newStream adds a stream to the workload `set`. For other workloads it replaces a stream that
// sources from the workload's stream.
func (c *connection) newStream(ctx context.Context, _ struct{}) (Fields, error) {
	active := activeStreams()
	if count := len(currentSetStreams()); count > 0 || len(active) == 0 {
		_, err := c.withSetStreams(ctx, count+1)
		return nil, err
	}
	number := aggregates.Load()
	config := jetstream.StreamConfig{Name: fmt.Sprint("aggregate", number+1), Replicas: fullReplicas(), MaxMsgs: 20}
	for _, s := range active {
		// Under other retention policies, sourcing consumes messages. Retire the name, so that the
		// aggregate never sources from a later stream that reuses it.
		if s.Retention == "" {
			s.retire()
			config.Sources = append(config.Sources, &jetstream.StreamSource{Name: s.text})
		}
	}
	if _, err := c.js.CreateOrUpdateStream(ctx, config); err != nil {
		return nil, err
	}
	aggregates.Store(number + 1)
	_ = c.js.DeleteStream(ctx, fmt.Sprint("aggregate", number)) // A leftover is harmless.
	return nil, nil
}

// healthy returns a group's description, or an error unless all its replicas are current. Removing
// a peer from a group with a lagging replica may lose data by design.
func (c *connection) healthy(ctx context.Context, subject string) (group, error) {
	if fullReplicas() < 3 {
		return group{}, Refuse(Unavailable, "this action needs 3 nodes")
	}
	g, err := c.group(ctx, subject)
	lags := func(peer *jetstream.PeerInfo) bool { return !peer.Current || peer.Offline }
	if err == nil && (g.Cluster.Desired != nil || slices.ContainsFunc(g.Cluster.Replicas, lags)) {
		err = errors.New("a replica is not current")
	}
	if err != nil {
		return g, unavailable(err)
	}
	return g, nil
}

// healthyStream also requires healthy consumers, because they move with the stream's peers.
func (c *connection) healthyStream(ctx context.Context, s *stream) (group, error) {
	for _, o := range s.activeConsumers() {
		if g, err := c.healthy(ctx, "CONSUMER.INFO."+s.text+"."+o.text); err != nil {
			return g, err
		} else if string(g.Config["num_replicas"]) == "1" {
			// The consumer's only replica may be on the peer that leaves.
			return g, errors.Join(errors.New("a consumer had to be scaled up"), c.resizeConsumer(ctx, s, o, 0))
		}
	}
	return c.healthy(ctx, "STREAM.INFO."+s.text)
}

func (c *connection) resize(ctx context.Context, s *stream, g group, replicas int) error {
	// Retire the name: a stale sole replica needs no quorum, so it could answer requests for a
	// later stream of the same name.
	s.retire()
	g.Config["num_replicas"] = marshal(replicas)
	return c.api(ctx, "STREAM.UPDATE."+s.text, g.Config, nil)
}

// toggle scales a stream down to `few` replicas, or back up.
func (c *connection) toggle(ctx context.Context, s *stream, few int) (isDown bool, _ error) {
	g, err := c.healthyStream(ctx, s)
	if err != nil {
		return false, err
	} else if len(g.peers()) < fullReplicas() {
		return false, c.resize(ctx, s, g, fullReplicas())
	}
	return true, c.resize(ctx, s, g, few)
}

func (c *connection) scale(ctx context.Context, s *stream) error {
	_, err := c.toggle(ctx, s, fullReplicas()-1)
	return err
}

// scaleOne scales a stream down and, within a second, up again. The faults that follow the action
// then hit the new replicas while they catch up.
func (c *connection) scaleOne(ctx context.Context, s *stream) error {
	if isDown, err := c.toggle(ctx, s, 1); err != nil || !isDown {
		return err
	}
	time.Sleep(rand.N(time.Second))
	g, err := c.group(ctx, "STREAM.INFO."+s.text)
	if err != nil {
		return err
	}
	return c.resize(ctx, s, g, fullReplicas())
}

// resizeConsumer sets a consumer's replicas; 0 means those of its stream.
func (c *connection) resizeConsumer(ctx context.Context, s *stream, o *consumer, replicas int) error {
	o.retire()
	err := c.updateConsumer(ctx, s, o, func() { o.config.Replicas = replicas })
	if _, isDefinite := err.(*Refusal); err != nil && !isDefinite {
		o.mayRevert.Store(true)
	}
	return err
}

func (c *connection) scaleConsumer(ctx context.Context, s *stream) error {
	active := s.activeConsumers()
	// Under the other retention policies, a consumer scales only with its stream.
	if len(active) == 0 || s.Retention != "" {
		return c.scaleOne(ctx, s)
	}
	o := active[rand.N(len(active))]
	if _, err := c.healthy(ctx, "CONSUMER.INFO."+s.text+"."+o.text); err != nil {
		return err
	} else if err := c.resizeConsumer(ctx, s, o, 1); err != nil {
		return err
	}
	time.Sleep(rand.N(time.Second) >> rand.N(8))
	return c.resizeConsumer(ctx, s, o, 0)
}

// removePeer moves a replica to a spare node. If the group has no spare node, or only one replica,
// removePeer resizes the group and fails, and the harness repeats the request.
func (c *connection) removePeer(ctx context.Context, s *stream) error {
	g, err := c.healthyStream(ctx, s)
	if err != nil {
		return err
	}
	peers := g.peers()
	if len(peers) == 1 || len(peers) >= fullReplicas() {
		return errors.Join(errors.New("the stream had to be scaled first"), c.resize(ctx, s, g, fullReplicas()-1))
	}
	return c.api(ctx, "STREAM.PEER.REMOVE."+s.text, Fields{"peer": peers[rand.N(len(peers))]}, nil)
}

// backUp downloads a snapshot of a stream and its consumers.
func (c *connection) backUp(ctx context.Context, s *stream) error {
	chunks, err := c.SubscribeSync(c.NewInbox())
	if err != nil {
		return err
	}
	defer chunks.Unsubscribe()
	request := Fields{"deliver_subject": chunks.Subject, "chunk_size": 1024, "jsck": rand.N(2) == 0}
	if err := c.api(ctx, "STREAM.SNAPSHOT."+s.text, request, nil); err != nil {
		return unavailable(err)
	}
	for {
		chunk, err := chunks.NextMsgWithContext(ctx)
		if err != nil {
			return err
		} else if status := chunk.Header.Get("Status"); status != "" && status != "204" {
			return fmt.Errorf("status %s %s", status, chunk.Header.Get("Description"))
		} else if len(chunk.Data) == 0 {
			return nil
		} else if chunk.Reply != "" {
			_ = chunk.Respond(nil) // Flow control. Without it, the download times out.
		}
	}
}
