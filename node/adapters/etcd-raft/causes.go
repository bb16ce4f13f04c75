package main

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	ww "etcd-raft/whitewater"
)

// A leader reports a cause that it has seen in causeSamples successive samples.
const (
	causeInterval = 500 * time.Millisecond
	causeSamples  = 8
)

// watchCauses reports the known ways in which a leader stays stuck. The signature of a liveness
// violation does not tell them from new bugs, but that of an assertion does.
func (n *node) watchCauses() {
	// With a workaround, the same state would be a new bug.
	stepsDown := ww.Option(n.Launch, "step_down_on_removal", true)
	config := n.config()
	hasNoQuota, appliedAtStart := config.MaxCommittedSizePerReady == 0 && config.MaxSizePerMsg == 0, n.applied
	samples := map[string]int{}
	sample := func(cause string, holds bool) {
		if samples[cause]++; !holds {
			samples[cause] = 0
		} else if samples[cause] == causeSamples {
			n.events.event("assert", ww.Fields{"kind": "unreachable", "name": cause})
		}
	}

	n.Every(causeInterval, func() {
		status, compacted := n.raft.Status(), ww.Must(n.storage.FirstIndex())-1
		_, isMember := status.Progress[status.ID]
		isUnlisted := false
		for id, progress := range status.Progress {
			isUnlisted = isUnlisted || progress.Match < compacted && !slices.Contains(n.listed, id)
		}
		sample("a removed leader keeps leading", status.RaftState == raft.StateLeader && !isMember && !stepsDown)
		sample("a member needs a snapshot that does not list it", isUnlisted && !n.renewsSnapshots)
		sample("a quota of zero bytes lets no entry be applied", hasNoQuota && n.applied == appliedAtStart && get(status.Commit) > n.applied)
	})
}
