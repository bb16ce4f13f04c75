package node

import (
	"fmt"

	"whitewater.lab/solution"
)

// applier reads applyCh. It logs each delivery for the check apply-order. The service ignores
// what it is past, and goes on after a gap.
type applier struct {
	// previous is the last delivery, or the snapshot that the service started from.
	previous point
	// snapshotIndex is that of the service's last snapshot.
	snapshotIndex int
}

type point struct {
	kind  string
	index int
}

// restore starts the service from the Persister's snapshot, as the course's services do.
func (s *service) restore(snapshot []byte) {
	s.state, s.waiting, s.proposed = solution.StateIn(snapshot), map[string]request{}, map[int][]string{}
	s.applier = applier{point{"start", s.state.Index}, s.state.Index}
}

func (n *node) applyAll() {
	for {
		n.delays.maybe()
		delivery, isOpen := n.peer.Receive()
		if !isOpen {
			return
		}
		// The course's services call Snapshot from this goroutine too.
		if snapshot := n.apply(delivery); snapshot != nil {
			log.flush()
			n.peer.Snapshot(n.snapshotIndex, snapshot)
		}
	}
}

// apply returns a snapshot if one is due.
func (n *node) apply(delivery solution.Delivery) []byte {
	n.serviceMutex.Lock()
	defer n.serviceMutex.Unlock()
	// Some solutions deliver their log's placeholder, or an empty snapshot at the start.
	isPlaceholder := delivery.Index <= 0
	isRepeated := delivery.Index <= n.state.Index
	if isPlaceholder || isRepeated && !n.IsStrict {
		return nil
	}

	if delivery.IsSnapshot {
		state := solution.StateIn(delivery.Snapshot)
		n.record(point{"snapshot", delivery.Index}, &state)
		if state.Index == delivery.Index && !isRepeated {
			n.state, n.snapshotIndex = state, state.Index
		}
		return nil
	}

	if isRepeated {
		n.record(point{"command", delivery.Index}, nil)
		return nil
	}
	// A gap proves nothing if the solution leaves out its own entries.
	if n.layout.SkipsOwnEntries && n.previous.index == n.state.Index {
		n.previous.index = delivery.Index - 1
	}
	n.execute(delivery.Index, delivery.Command)
	n.record(point{"command", delivery.Index}, &n.state)

	interval := n.Options.SnapshotEntries
	if !n.layout.Snapshots || !n.peer.HasSnapshots() || interval == 0 || n.state.Index-n.snapshotIndex < interval {
		return nil
	}
	n.snapshotIndex = n.state.Index
	return n.state.Snapshot()
}

// record logs a delivery, with the state that it has brought if it has brought one.
func (a *applier) record(delivered point, state *solution.State) {
	contents := ""
	if state != nil {
		contents = fmt.Sprintf(`,"state":{"index":%d,"hash":"%x"}`, state.Index, state.Chain)
	}
	log.add(`whitewater_apply {"delivered":{%q:%d},"after":{%q:%d}%s}`, delivered.kind, delivered.index, a.previous.kind, a.previous.index, contents)

	if isRoutine := delivered.kind == "command" && delivered.index == a.previous.index+1; !isRoutine {
		log.flush()
	}
	a.previous = delivered
}
