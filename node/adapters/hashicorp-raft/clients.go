package main

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	ww "hashicorp-raft/whitewater"
)

const (
	// enqueueTimeout bounds the wait for the library to accept a request.
	enqueueTimeout = time.Second
	pollInterval   = 10 * time.Millisecond
)

func (n *node) handle(request *ww.Request) ww.Reply {
	switch request.Type {
	case "status":
		return n.status()
	case "read":
		return n.read(request)
	case "write", "cas":
		return n.propose(request)
	case "transfer_leader":
		return n.transferLeader(request.Transferee)
	case "change_members":
		return n.changeMembers(request)
	}
	return ww.Error(ww.NotSupported, "unknown type "+request.Type)
}

func (n *node) propose(request *ww.Request) ww.Reply {
	future := n.raft.Apply(ww.Encode(request), enqueueTimeout)
	if err := future.Error(); err != nil {
		return n.failure(err)
	}
	return future.Response().(ww.Reply)
}

// read may bypass the log, but only once the state machine has all entries of earlier terms.
func (n *node) read(request *ww.Request) ww.Reply {
	if !n.verifiedReads && !n.leaseReads {
		return n.propose(request)
	}

	term := n.term()
	if n.servedTerm.Load() != term {
		if err := n.raft.Barrier(enqueueTimeout).Error(); err != nil {
			return n.failure(err)
		}
		n.servedTerm.Store(term)
	}

	if !n.leaseReads {
		if err := n.raft.VerifyLeader().Error(); err != nil {
			return ww.NotLeader(n.leader())
		}
	}
	reply := n.machine.read(request.Key)
	if n.leaseReads && n.raft.State() != raft.Leader || n.term() != term {
		return ww.NotLeader(n.leader())
	}
	return reply
}

func (n *node) term() uint64 {
	n.events.mutex.Lock()
	defer n.events.mutex.Unlock()
	return n.events.term
}

// status takes role and term from the trace, because the library cannot read both atomically.
func (n *node) status() ww.Reply {
	e := n.events
	e.mutex.Lock()
	defer e.mutex.Unlock()
	return ww.Status(e.role, e.term, e.leader, n.raft.CommitIndex(), n.raft.AppliedIndex())
}

func (n *node) leader() string {
	_, id := n.raft.LeaderWithID()
	return string(id)
}

func (n *node) members() members {
	n.events.mutex.Lock()
	defer n.events.mutex.Unlock()
	return n.events.members
}

// failure classifies the error of a proposal.
func (n *node) failure(err error) ww.Reply {
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		return ww.NotLeader(n.leader())
	case errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return ww.Error(ww.Unavailable, err.Error())
	}
	// Another node may have the entry, and may still commit it.
	return ww.Error(ww.Crash, err.Error())
}

func (n *node) transferLeader(to string) ww.Reply {
	if n.raft.State() != raft.Leader {
		return ww.NotLeader(n.leader())
	}
	if to != n.events.launch.ID {
		if err := n.raft.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(to)).Error(); err != nil {
			return ww.Error(ww.Timeout, err.Error())
		}
	}
	// The library reports success when this node steps down, before the election is decided.
	deadline := time.Now().Add(ww.Milliseconds(n.events.launch.Timing.ElectionMax))
	for n.leader() != to {
		if time.Now().After(deadline) {
			return ww.Error(ww.Timeout, "the transfer timed out")
		}
		time.Sleep(pollInterval)
	}
	return ww.Reply{"type": "transfer_leader_ok"}
}

// changeMembers reaches the target through single-server changes.
func (n *node) changeMembers(target *ww.Request) ww.Reply {
	if n.raft.State() != raft.Leader {
		return ww.NotLeader(n.leader())
	}
	if !n.changing.TryLock() {
		return ww.Error(ww.Unavailable, "a change is in progress")
	}
	defer n.changing.Unlock()
	for isFirst := true; ; isFirst = false {
		current := n.members()
		change := n.nextChange(current, target)
		if change == nil {
			if isFirst && current.index > n.raft.CommitIndex() {
				return ww.Error(ww.Unavailable, "a change is in progress")
			}
			return ww.Reply{"type": "change_members_ok"}
		}
		if err := change.Error(); err != nil {
			if isFirst {
				return n.failure(err)
			}
			return ww.Error(ww.Crash, err.Error())
		}
	}
}

// nextChange proposes one change towards the target, or returns nil if there is no difference.
// It adds voters first and changes this node last, because a leader that loses its vote steps down.
func (n *node) nextChange(current members, target *ww.Request) raft.Future {
	for _, id := range target.Voters {
		if !slices.Contains(current.voters, id) {
			return n.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), current.index, enqueueTimeout)
		}
	}
	launch := n.events.launch
	for _, id := range append(slices.Sorted(maps.Keys(launch.Peers)), launch.ID) {
		isVoter, isLearner := slices.Contains(current.voters, id), slices.Contains(current.learners, id)
		switch wantsLearner := slices.Contains(target.Learners, id); {
		case slices.Contains(target.Voters, id):
		case wantsLearner && isVoter:
			return n.raft.DemoteVoter(raft.ServerID(id), current.index, enqueueTimeout)
		case wantsLearner && !isLearner:
			return n.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), current.index, enqueueTimeout)
		case !wantsLearner && (isVoter || isLearner):
			return n.raft.RemoveServer(raft.ServerID(id), current.index, enqueueTimeout)
		}
	}
	return nil
}
