package node

import (
	"sync"
	"time"

	"whitewater.lab/solution"
)

// rpc is a request if it has a method, and otherwise a reply.
type rpc struct {
	InReplyTo uint64 `json:"in_reply_to"`
	Method    string `json:"method"`
	Data      []byte `json:"_data"`
}

// network carries the solution's RPCs as whitewater's messages.
type network struct {
	callsMutex sync.Mutex
	calls      map[uint64]chan []byte
	lastCall   uint64
	leader     string
	heard      time.Time
}

// call is ClientEnd.Call. It fails if no reply arrives within a random part of the timeout.
func (n *node) call(to int, method string, args, reply any) bool {
	<-n.ready
	n.delays.maybe()
	request := solution.Encode(args)
	if n.nodes[to] == n.ID {
		_, answer := n.peer.Handle(method, request)
		solution.Decode(solution.Encode(answer), reply)
		return true
	}

	answered := make(chan []byte, 1)
	n.callsMutex.Lock()
	n.lastCall++
	id := n.lastCall
	n.calls[id] = answered
	n.callsMutex.Unlock()

	if term, isBallot := solution.Ballot(method, args); isBallot {
		n.observer.campaigns(term)
	}
	// The summary is for the reader of the message log.
	body := solution.Summarize(args)
	body["type"], body["msg_id"], body["method"], body["_data"] = solution.Kind(method, args), id, method, request
	n.send(n.nodes[to], body)

	limit := time.Duration(n.Options.RPCTimeoutMs) * time.Millisecond
	timer := time.NewTimer(limit/2 + n.delays.below(limit/2))
	defer timer.Stop()
	select {
	case answer := <-answered:
		solution.Decode(answer, reply)
		return true
	case <-timer.C:
		n.complete(rpc{InReplyTo: id})
		return false
	}
}

// complete passes a reply to its Call, if that still waits.
func (n *node) complete(reply rpc) {
	select {
	case <-n.ready:
	default: // It is for an earlier incarnation.
		return
	}

	n.callsMutex.Lock()
	defer n.callsMutex.Unlock()
	if answered, isWaiting := n.calls[reply.InReplyTo]; isWaiting {
		delete(n.calls, reply.InReplyTo)
		answered <- reply.Data
	}
}

func (n *node) answer(from, kind string, id *uint64, request rpc) {
	<-n.ready
	if kind == solution.RequestVote {
		// After a delay, the peer may be in a later term, and its vote could no longer be shown.
		defer n.delays.suspend()()
	} else {
		n.callsMutex.Lock()
		n.leader, n.heard = from, time.Now()
		n.callsMutex.Unlock()
	}
	args, reply := n.peer.Handle(request.Method, request.Data)
	body := solution.Summarize(reply)

	switch agrees := body.Agrees(); {
	case kind == solution.RequestVote:
		body["type"] = "vote"
		if term, isBallot := solution.Ballot(request.Method, args); isBallot && agrees {
			n.observer.granted(vote{term, n.number(from)})
		}
	case kind == solution.AppendEntries && agrees:
		body["type"] = "append_ok"
	case kind == solution.AppendEntries:
		body["type"] = "append_conflict"
	case kind == solution.InstallSnapshot:
		body["type"] = "snapshot_reply"
	default:
		body["type"] = kind + "_reply"
	}

	body["in_reply_to"], body["_data"] = id, solution.Encode(reply)
	n.send(from, body)
}

// leaderWithin returns "" if the node has not heard from a leader for that long.
func (n *node) leaderWithin(age time.Duration) string {
	n.callsMutex.Lock()
	defer n.callsMutex.Unlock()
	if time.Since(n.heard) > age {
		return ""
	}
	return n.leader
}
