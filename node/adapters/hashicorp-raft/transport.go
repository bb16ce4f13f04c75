package main

import (
	"net"
	"time"

	"github.com/hashicorp/raft"

	ww "hashicorp-raft/whitewater"
)

// stream makes the library's TCP transport address nodes by name. The library replicates peer
// addresses, but here each node dials a different proxy address for the same peer.
type stream struct {
	net.Listener
	launch *ww.Launch
}

// name is the address that a node advertises.
type name string

func (n name) Network() string { return "tcp" }
func (n name) String() string  { return string(n) }

func (s *stream) Addr() net.Addr { return name(s.launch.ID) }

func (s *stream) Dial(peer raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return s.launch.Dial(string(peer), timeout)
}

// transport is the library's TCP transport, which also traces votes.
type transport struct {
	*raft.NetworkTransport
	events   *events
	requests chan raft.RPC
	// Whether heartbeats bypass the library's main loop.
	asyncHeartbeats bool
}

func newTransport(inner *raft.NetworkTransport, events *events, asyncHeartbeats bool) *transport {
	t := &transport{
		NetworkTransport: inner, events: events, requests: make(chan raft.RPC), asyncHeartbeats: asyncHeartbeats,
	}
	go func() {
		for request := range inner.Consumer() {
			t.requests <- t.traced(request)
		}
	}()
	return t
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.requests }

// SetHeartbeatHandler implements raft.Transport. Without a handler heartbeats come through Consumer.
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	if t.asyncHeartbeats {
		t.NetworkTransport.SetHeartbeatHandler(handle)
	}
}

// traced wraps a request, so that a vote is traced before the response is sent, and an append with its term.
func (t *transport) traced(request raft.RPC) raft.RPC {
	var trace func(answer any)
	switch asked := request.Command.(type) {
	case *raft.RequestVoteRequest:
		trace = func(answer any) {
			vote := answer.(*raft.RequestVoteResponse)
			term := vote.Term
			// The library fills in the response's term first. A concurrent heartbeat may then enter the request's term.
			if vote.Granted {
				term = asked.Term
			}
			t.events.voted(term, string(asked.ID), vote.Granted, false, asked.LastLogIndex, asked.LastLogTerm)
		}
	case *raft.RequestPreVoteRequest:
		trace = func(answer any) {
			vote := answer.(*raft.RequestPreVoteResponse)
			t.events.voted(t.events.term, string(asked.ID), vote.Granted, true, asked.LastLogIndex, asked.LastLogTerm)
		}
	case *raft.AppendEntriesRequest:
		if len(asked.Entries) == 0 {
			return request
		}
		last := asked.Entries[len(asked.Entries)-1]
		t.events.requestTerms.Store(last, asked.Term)
		trace = func(any) { t.events.requestTerms.Delete(last) }
	default:
		return request
	}
	answers, client := make(chan raft.RPCResponse, 1), request.RespChan
	request.RespChan = answers
	go func() {
		answer := <-answers
		if answer.Error == nil {
			t.events.mutex.Lock()
			trace(answer.Response)
			t.events.mutex.Unlock()
		}
		client <- answer
	}()
	return request
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(
	id raft.ServerID, target raft.ServerAddress,
	request *raft.RequestVoteRequest, answer *raft.RequestVoteResponse,
) error {
	err := t.NetworkTransport.RequestVote(id, target, request, answer)
	if err == nil && answer.Granted {
		t.events.mutex.Lock()
		defer t.events.mutex.Unlock()
		t.events.granted[request.Term] = append(t.events.granted[request.Term], string(id))
	}
	return err
}
