package main

import (
	"context"
	"testing"
)

func TestPendingCountsNeedALeader(t *testing.T) {
	for reply, isAccepted := range map[string]bool{
		`{"name":"c"}`:                           false,
		`{"name":"c","cluster":{}}`:              false,
		`{"name":"c","cluster":{"leader":"n1"}}`: true,
	} {
		c, _ := serve(t, reply)
		opened, err := c.js.Consumer(context.Background(), "s", "c")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := leaderInfo(context.Background(), opened); (err == nil) != isAccepted {
			t.Errorf("%s: %v", reply, err)
		}
	}
}
