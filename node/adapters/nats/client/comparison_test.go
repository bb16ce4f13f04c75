package main

import (
	"context"
	"errors"
	"testing"
)

func TestOnlyDeliveredWorkItemsMayAwaitRemoval(t *testing.T) {
	o := &consumer{}
	o.deliveries.Store(uint64(1), "reply")
	s := &stream{consumers: map[string]*consumer{"c": o}}
	if s.mayAwaitRemoval(1) {
		t.Error("an ack removes nothing from a stream with limits")
	}
	s.Retention = "work-queue"
	if !s.mayAwaitRemoval(1) || s.mayAwaitRemoval(2) {
		t.Error("only the delivered message may await its removal")
	}
}

// expiring is a context whose cancellation looks like a timeout.
type expiring struct{ context.Context }

func (e expiring) Err() error {
	if e.Context.Err() == nil {
		return nil
	}
	return context.DeadlineExceeded
}

func TestAnUnservedDirectGetIsNoOutage(t *testing.T) {
	setStreams = []*stream{{name: &name{text: "elements0"}}}
	defer func() { setStreams = nil }()

	// The node's name is no host name, so its monitoring port is never dialled.
	for info, isOutage := range map[string]bool{`{"cluster":{"leader":"n 1"}}`: false, `{}`: true, ``: true} {
		c, publishes := serve(t, info)
		c.node = "n 1"
		ctx, expire := context.WithCancel(context.Background())
		go func() {
			<-publishes
			<-publishes // The direct get.
			expire()
		}()

		_, err := c.localRead(expiring{ctx}, localRead{Key: []byte(`"k"`)})
		var refusal *Refusal
		if err == nil || errors.As(err, &refusal) != isOutage {
			t.Errorf("%s: %v", info, err)
		}
	}
}
