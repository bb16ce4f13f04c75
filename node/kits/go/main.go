// A durable key-value store without replication: correct on one node, not linearizable on three.
package main

import (
	"encoding/json"

	ww "my-raft/whitewater"
)

type server struct {
	node    *ww.Node
	store   ww.Store
	journal *ww.Journal[*ww.Request]
}

func main() {
	ww.Run(ww.Description{Version: "0.1.0"}, start)
}

// start recovers the state of the previous incarnation.
func start(node *ww.Node) ww.Handler {
	s := &server{node: node, store: ww.Store{}}
	s.journal = ww.OpenJournal(node.Launch, "journal", func(request *ww.Request) { s.store.Apply(request) })
	return s
}

// Request handles a client's request. With consensus, propose it here and reply once it is applied.
func (s *server) Request(request *ww.Request) {
	switch request.Type {
	case "read":
		request.Reply(s.store.Apply(request))
	case "write", "cas":
		s.journal.Append(request)
		s.journal.Sync()
		request.Reply(s.store.Apply(request))
	default:
		request.Reply(ww.Error(ww.NotSupported, "unknown type "+request.Type))
	}
}

// Message handles a message that a peer sent with s.node.Send. There are none yet.
func (s *server) Message(from string, body json.RawMessage) {}
