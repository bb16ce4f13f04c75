package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	ww "etcd-raft/whitewater"
)

// command is the payload of a log entry.
type command struct {
	Name    string      `json:"name"`
	Request *ww.Request `json:"request"`
}

// transitions maps the option conf_change to the library's ways into and out of a joint configuration.
var transitions = map[string]raftpb.ConfChangeTransition{
	"auto":     raftpb.ConfChangeTransitionAuto,
	"v1":       raftpb.ConfChangeTransitionAuto,
	"implicit": raftpb.ConfChangeTransitionJointImplicit,
	"explicit": raftpb.ConfChangeTransitionJointExplicit,
}

// confirmedRead is a read index, with the term of the leader that confirmed it.
type confirmedRead struct {
	raft.ReadState
	term uint64
}

// Request implements ww.Handler.
func (n *node) Request(request *ww.Request) {
	switch request.Type {
	case "status":
		status := n.raft.BasicStatus()
		request.Reply(ww.Status(role(status.RaftState), get(status.Term), n.name(status.Lead), get(status.Commit), n.applied))
	case "read":
		n.steadyInput(n.events.term, func() { n.accept(request, n.followerReads, n.propose) })
	case "write", "cas":
		n.steadyInput(n.events.term, func() { n.accept(request, n.forwarding, n.propose) })
	case "transfer_leader":
		n.input(func() { n.accept(request, n.forwarding, n.transferLeader) })
	case "change_members":
		n.input(func() { n.accept(request, false, n.changeMembers) })
	default:
		request.Reply(ww.Error(ww.NotSupported, "unknown type "+request.Type))
	}
}

// accept handles a request on the leader, or on a follower that can forward it.
func (n *node) accept(request *ww.Request, mayForward bool, handle func(*ww.Request)) {
	status := n.raft.BasicStatus()
	if status.RaftState == raft.StateLeader || mayForward && status.Lead != raft.None {
		handle(request)
	} else {
		request.Reply(ww.NotLeader(n.name(status.Lead)))
	}
}

func (n *node) propose(request *ww.Request) {
	n.requests++
	name := fmt.Sprintf("%s %d %d", n.ID, n.Incarnation, n.requests)
	n.waiting[name] = request
	if request.Type == "read" {
		n.raft.ReadIndex([]byte(name))
	} else if err := n.raft.Propose(ww.Encode(command{name, request})); err != nil {
		// A dropped proposal never reached the log.
		n.finish(name, ww.Error(ww.Unavailable, err.Error()))
	}
}

// finish answers a request, if this incarnation received it.
func (n *node) finish(name string, reply ww.Reply) {
	if request, waits := n.waiting[name]; waits {
		delete(n.waiting, name)
		request.Reply(reply)
	}
}

// abandonWrites answers the waiting writes after a snapshot, which may contain their entries.
func (n *node) abandonWrites() {
	for _, name := range slices.Sorted(maps.Keys(n.waiting)) {
		if n.forwarding && n.waiting[name].Type != "read" {
			n.finish(name, ww.Error(ww.Crash, "a snapshot may contain the entry"))
		}
	}
}

// answerReads answers the reads whose index has been applied.
func (n *node) answerReads() {
	n.reads = slices.DeleteFunc(n.reads, func(read confirmedRead) bool {
		if read.Index > n.applied {
			return false
		}
		name := string(read.RequestCtx)
		if request, waits := n.waiting[name]; waits {
			n.events.trace.Event(read.term, "read", ww.Fields{"mode": n.readMode, "ctx": name, "idx": read.Index})
			n.finish(name, n.state.Values.Read(request.Key))
		}
		return true
	})
}

func (n *node) transferLeader(request *ww.Request) {
	if n.transfer != nil {
		request.Reply(ww.Error(ww.Unavailable, "a transfer is in progress"))
		return
	}
	n.transfer = request
	n.raft.TransferLeader(n.id(request.Transferee))
	n.clock.isOutOfPhase = true
	n.After(ww.Milliseconds(n.Timing.ElectionMax), func() {
		if n.transfer == request {
			answer(&n.transfer, ww.Error(ww.Timeout, "the transfer timed out"))
		}
	})
}

// changeMembers proposes the whole difference at once. The library uses joint consensus if more than
// one member changes. It replaces an overlapping change with a no-op, without returning an error.
func (n *node) changeMembers(request *ww.Request) {
	changes := n.changesFor(request)
	busy := ww.Error(ww.Unavailable, "a change may be in progress")
	if (len(changes) == 0 || n.serializesChanges) && (n.isJoint() || n.hasUnappliedChange()) {
		request.Reply(busy)
		return
	}
	if len(changes) == 0 {
		request.Reply(ww.Reply{"type": "change_members_ok"})
		return
	}

	if err := n.raft.ProposeConfChange(n.confChange(changes)); err != nil {
		request.Reply(ww.Error(ww.Unavailable, err.Error()))
		return
	}
	n.handle(n.raft.Ready())
	if n.events.last().Kind == "cfg" {
		n.change = request
	} else {
		request.Reply(busy)
	}
}

func (n *node) confChange(changes []string) raftpb.ConfChangeI {
	parsed, transition := ww.Must(raftpb.ConfChangesFromString(strings.Join(changes, " "))), transitions[n.transition]
	if n.transition == "v1" && len(parsed) == 1 {
		return singleChange(parsed[0])
	}
	return &raftpb.ConfChangeV2{Changes: parsed, Transition: field(&transition)}
}

// leaveJoint proposes the end of a joint configuration, whichever leader has begun it.
func (n *node) leaveJoint() {
	if n.raft.BasicStatus().RaftState != raft.StateLeader || !n.isJoint() || n.hasUnappliedChange() {
		return
	}
	var change raftpb.ConfChangeI = &raftpb.ConfChangeV2{}
	// With a transition, an empty change asks for another joint configuration, which validation must refuse.
	if !n.serializesChanges && !ww.Option(n.Launch, "guard_empty_changes", true) && n.Rand.IntN(2) == 0 {
		change = n.confChange(nil)
	}
	_ = n.raft.ProposeConfChange(change) // The next tick repeats a dropped proposal.
}

func (n *node) hasUnappliedChange() bool {
	unapplied := n.events.log[n.applied+1-n.events.log[0].Index:]
	return slices.ContainsFunc(unapplied, func(entry ww.Entry) bool { return entry.Kind == "cfg" })
}

// changesFor returns the difference to a target configuration, for raftpb.ConfChangesFromString.
func (n *node) changesFor(target *ww.Request) (changes []string) {
	operation := func(name string, voters, learners []string) string {
		switch {
		case slices.Contains(voters, name):
			return "v"
		case slices.Contains(learners, name):
			return "l"
		}
		return "r"
	}
	voters, learners := n.namesOf(n.members.Voters), n.namesOf(n.members.Learners)
	for _, name := range n.names {
		if wanted := operation(name, target.Voters, target.Learners); wanted != operation(name, voters, learners) {
			changes = append(changes, fmt.Sprint(wanted, n.id(name)))
		}
	}
	return changes
}

func (n *node) isJoint() bool { return len(n.members.VotersOutgoing) > 0 }

// answerAdmin answers a leadership transfer or membership change that has finished.
func (n *node) answerAdmin() {
	if n.transfer != nil && n.raft.BasicStatus().Lead == n.id(n.transfer.Transferee) {
		answer(&n.transfer, ww.Reply{"type": "transfer_leader_ok"})
	}
	switch {
	case n.change == nil:
	case !n.isJoint() && len(n.changesFor(n.change)) == 0:
		answer(&n.change, ww.Reply{"type": "change_members_ok"})
	case n.raft.BasicStatus().RaftState != raft.StateLeader:
		answer(&n.change, ww.Error(ww.Crash, "leadership was lost"))
	}
}

func answer(pending **ww.Request, reply ww.Reply) {
	(*pending).Reply(reply)
	*pending = nil
}
