package main

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
)

func TestTheActionCompactStopsWhereTheWorkloadSays(t *testing.T) {
	var c externalCompactions
	for _, it := range [][2]int64{{0, 9}, {4, 4}, {0, 4}, {10, 9}} {
		c.allow(it[0])
		if chosen := c.choose(9); chosen != it[1] {
			t.Errorf("after the limit %d: revision %d, expected %d", it[0], chosen, it[1])
		}
	}
}

func TestNoReplyCrossesAFence(t *testing.T) {
	code := func(meanwhile func()) int {
		_, err := fenced(func(context.Context, string, json.RawMessage) (Fields, error) {
			meanwhile()
			return nil, Refuse(KeyDoesNotExist, "an observation")
		})(t.Context(), "n1", nil)
		refusal, _ := errors.AsType[*Refusal](err)
		return refusal.Code
	}
	if code(func() { fence.close(); openFence() }) != Indefinite {
		t.Error("a reply from before a recovery was delivered")
	}
	fence.close()
	latestRequest = 7
	if endRecovery(t.Context(), membersRequest{MsgID: 6}) == nil || code(t.Fail) != Unavailable {
		t.Error("an abandoned request opened the fence")
	}
	if endRecovery(t.Context(), membersRequest{MsgID: 8}) != nil || code(func() {}) != KeyDoesNotExist {
		t.Error("the fence stayed closed")
	}
}
