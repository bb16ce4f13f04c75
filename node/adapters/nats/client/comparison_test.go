package main

import "testing"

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
