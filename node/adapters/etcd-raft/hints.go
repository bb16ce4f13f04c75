package main

import (
	"time"

	"go.etcd.io/raft/v3"

	ww "etcd-raft/whitewater"
)

// hintInterval is the mean time between two hints.
const hintInterval = 200 * time.Millisecond

// scheduleHint keeps making the calls of a failure detector, which may be wrong.
func (n *node) scheduleHint() {
	n.After(n.randomDelay(2*hintInterval), func() {
		n.input(n.hint)
		n.scheduleHint()
	})
}

func (n *node) hint() {
	switch status := n.raft.BasicStatus(); {
	case status.RaftState == raft.StateLeader:
		if peer := n.names[n.Rand.IntN(len(n.names))]; peer != n.ID {
			n.raft.ReportUnreachable(n.id(peer))
		}
	case status.Lead != raft.None:
		n.forgotAt = n.Now()
		ww.Check(n.raft.ForgetLeader())
	// A campaign against a live leader would depose it, unless PreVote is enabled.
	case n.Now()-n.forgotAt > hintInterval:
		ww.Check(n.raft.Campaign())
	}
}

func (n *node) randomDelay(limit time.Duration) time.Duration {
	return time.Duration(n.Rand.Int64N(int64(limit)))
}
