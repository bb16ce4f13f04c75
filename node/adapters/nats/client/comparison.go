// The values on which the check `replicas` compares the nodes.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

type localRead struct {
	Key       json.RawMessage
	Versioned bool
}

type part struct{ Stream, Consumer string }

// outage marks the servers' refusal or silence, which is a finding if it lasts. Other errors leave the run undecided.
// It must not get the errors of direct gets, which a healthy replica may never serve.
func outage(err error) error {
	var refusal *jetstream.APIError
	isSilent := errors.Is(err, nats.ErrNoResponders) || errors.Is(err, context.DeadlineExceeded)
	if isSilent || err == errNoLeader || err == errNoReplica || errors.As(err, &refusal) {
		return Refuse(Unavailable, "%v", err)
	}
	return err
}

func (c *connection) localRead(ctx context.Context, request localRead) (Fields, error) {
	var key part
	if json.Unmarshal(request.Key, &key) != nil {
		return c.localSet(ctx, request)
	}
	s := lookUp(key.Stream)
	if s == nil {
		return Fields{"replica": false}, nil
	}
	subject, read := "STREAM.INFO."+s.text, c.localMessages
	if key.Consumer != "" {
		o, err := s.consumer(key.Consumer)
		if err != nil {
			return nil, err
		}
		subject, read = "CONSUMER.INFO."+s.text+"."+o.text, o.localState
	}
	if g, err := c.group(ctx, subject); err != nil {
		return nil, outage(err)
	} else if !slices.Contains(g.peers(), c.node) {
		return Fields{"replica": false}, nil
	} else if request.Versioned {
		// Acks and timers remove messages without an entry in the stream's Raft log, so the applied
		// index does not determine the stream's contents.
		if key.Consumer == "" && (s.Retention != "" && s.Retention != "limits" || s.TTL > 0 || s.hasExpiring.Load()) {
			return nil, nil
		}
		before := c.version(g.Cluster.RaftGroup)
		value, err := c.localValue(ctx, s, read, false)
		if err != nil || before == "" || before != c.version(g.Cluster.RaftGroup) {
			return nil, err
		}
		return Fields{"value": value, "version": before}, nil
	}
	value, err := c.localValue(ctx, s, read, true)
	if err == errNoReplica {
		return Fields{"value": "no replica"}, nil
	}
	return Fields{"value": value}, err
}

type reader func(ctx context.Context, s *stream, local *replica, isFinal bool) (any, error)

func (c *connection) localValue(ctx context.Context, s *stream, read reader, isFinal bool) (any, error) {
	local, err := replicaAt(c.node, s, s.text, true)
	if err != nil {
		return nil, err
	}
	return read(ctx, s, local, isFinal)
}

// version identifies the applied prefix of a group's log. It is empty unless the node has applied its whole log:
// during a replay or a catch-up, the store is ahead of the applied index.
func (c *connection) version(group string) string {
	state, err := raftState(c.node, "$G", group)
	if err != nil || state.Leader == "" || state.Paused || state.Applied == 0 || state.Applied != state.PIndex {
		return ""
	}
	return fmt.Sprintf("index %d of %s in term %d", state.Applied, group, state.Term)
}

func (c *connection) localMessages(ctx context.Context, s *stream, local *replica, isFinal bool) (any, error) {
	value := []any{Fields{"last_sequence": local.State.LastSeq}}
	// A replica may defer the removal of messages that no consumer is interested in, so messages
	// are not compared here. Scans check that the replica has the remaining messages.
	if s.Retention == "interest" {
		return value, nil
	}
	messages, _, err := c.contents(ctx, s, local, isFinal)
	for _, it := range messages {
		if !s.mayAwaitRemoval(it.Sequence) {
			value = append(value, it)
		}
	}
	return value, err
}

// mayAwaitRemoval reports whether a work queue has delivered a message, which a client or the drain
// then acknowledges. NATS retries a failed removal only after minutes, while a replica that catches
// up skips the message at once. Scans check that every replica has the unacknowledged messages.
func (s *stream) mayAwaitRemoval(sequence uint64) bool {
	if s.Retention != "work-queue" {
		return false
	}
	registry.Lock()
	defer registry.Unlock()
	for _, o := range s.consumers {
		if _, ok := o.deliveries.Load(sequence); ok {
			return true
		}
	}
	return false
}

func (o *consumer) localState(_ context.Context, s *stream, local *replica, isFinal bool) (any, error) {
	for _, it := range local.Consumers {
		if it.Name != o.text {
			continue
		}
		state := Fields{"deliveries": it.Delivered.Consumer}
		// Filter subjects change through the meta group's log, so only the final read compares
		// them.
		if isFinal {
			state["subjects"] = it.Config.FilterSubjects
		}
		// A follower drops a removed message from its pending set only when it becomes the leader.
		if isFinal && s.keepsDeliveries() {
			state["unacknowledged"] = it.NumAckPending
		}
		return state, nil
	}
	return nil, errNoReplica
}
