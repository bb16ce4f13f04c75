// The workload `set`: each element is a subject of some stream.

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// A stream that is missing for this long is created again, so that reads show what was lost.
const goneAfter = 10 * time.Second

var (
	creating   sync.Mutex
	attempts   int       // Guarded by `creating`.
	setStreams []*stream // Guarded by the registry. New elements go to the last stream.
	lastSeen   sync.Map  // By stream.
)

type setRequest struct{ Key, Element json.RawMessage }

func token(key json.RawMessage) string { return strings.Trim(string(key), `"`) }

func currentSetStreams() []*stream {
	registry.Lock()
	defer registry.Unlock()
	return slices.Clip(setStreams)
}

// withSetStreams returns at least `count` streams.
func (c *connection) withSetStreams(ctx context.Context, count int) ([]*stream, error) {
	if all := currentSetStreams(); len(all) >= count {
		return all, nil
	}
	creating.Lock()
	defer creating.Unlock()
	if len(currentSetStreams()) < count {
		s := register(settings{Stream: fmt.Sprint("elements", attempts)})
		attempts++
		if err := c.createStream(ctx, s); err != nil {
			return nil, err
		}
		lastSeen.Store(s, time.Now())
		registry.Lock()
		setStreams = append(setStreams, s)
		registry.Unlock()
	}
	return currentSetStreams(), nil
}

func (c *connection) add(ctx context.Context, request setRequest) (Fields, error) {
	all, err := c.withSetStreams(ctx, 1)
	if err != nil {
		return nil, unavailable(err)
	}
	subject := token(request.Key) + "." + string(request.Element)
	_, err = c.publish(ctx, all[len(all)-1], publication{Subject: subject, Value: request.Element})
	return nil, err
}

func (c *connection) readSet(ctx context.Context, request setRequest) (Fields, error) {
	all, err := c.withSetStreams(ctx, 1)
	if err != nil {
		return nil, unavailable(err)
	}
	elements := []int64{}
	for _, s := range all {
		prefix := s.prefix + token(request.Key) + "."
		var info struct{ State jetstream.StreamState }
		if err := c.api(ctx, "STREAM.INFO."+s.text, Fields{"subjects_filter": prefix + ">"}, &info); err != nil {
			seen, _ := lastSeen.Load(s)
			if hasCode(err, jetstream.JSErrCodeStreamNotFound) && time.Since(seen.(time.Time)) > goneAfter {
				_ = c.createStream(ctx, s) // On failure, the next read retries.
			}
			return nil, err
		}
		lastSeen.Store(s, time.Now())
		for subject := range info.State.Subjects {
			element, err := strconv.ParseInt(strings.TrimPrefix(subject, prefix), 10, 64)
			if err != nil {
				return nil, err
			}
			elements = append(elements, element)
		}
	}
	slices.Sort(elements)
	return Fields{"value": elements}, nil
}

// localSet returns a set's messages, if the node is a replica of all its streams.
func (c *connection) localSet(ctx context.Context, request localRead) (Fields, error) {
	all, messages := currentSetStreams(), []message{}
	for _, s := range all {
		if g, err := c.group(ctx, "STREAM.INFO."+s.text); err != nil {
			return nil, outage(err)
		} else if !slices.Contains(g.peers(), c.node) {
			return Fields{"replica": false}, nil
		}
		if _, err := replicaAt(c.node, s, s.text, false); err == errNoReplica {
			return nil, outage(err)
		}
	}

	for _, s := range all {
		elements := selection{Subject: token(request.Key) + ".>", From: new(uint64), Limit: math.MaxInt}
		found, err := c.readReplica(ctx, s, s.text, elements, !request.Versioned)
		if err != nil {
			return nil, err
		}
		messages = append(messages, found...)
	}
	return Fields{"value": messages, "replica": len(all) > 0}, nil
}
