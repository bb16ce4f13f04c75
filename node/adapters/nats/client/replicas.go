// The local state of a node, from its monitoring port and direct gets.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var monitoring = http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableCompression: true}}

func monitor(node, path string, response any) error {
	reply, err := monitoring.Get("http://" + node + ":8222" + path)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, reply.Status)
	}
	return json.NewDecoder(reply.Body).Decode(response)
}

type raftNode struct {
	ID, State, Leader                string
	Term, Committed, Applied, PIndex uint64
	Paused                           bool
	Peers                            map[string]struct{ Name string }
}

func raftState(node, account, group string) (raftNode, error) {
	var accounts map[string]map[string]raftNode
	err := monitor(node, "/raftz?acc="+account+"&group="+group, &accounts)
	state, ok := accounts[account][group]
	if err == nil && !ok {
		err = fmt.Errorf("%s is not in group %s", node, group)
	}
	return state, err
}

// status describes the meta group, the only Raft group that spans all nodes and the whole run.
func status(_ context.Context, node string, _ struct{}) (Fields, error) {
	meta, err := raftState(node, "$SYS", "_meta_")
	if err != nil {
		return nil, Refuse(Unavailable, "%v", err)
	}
	state := Fields{"role": strings.ToLower(meta.State), "term": meta.Term, "commit": meta.Committed, "applied": meta.Applied}
	if meta.Leader == meta.ID {
		state["leader"] = node
	} else if leader := meta.Peers[meta.Leader].Name; leader != "" {
		state["leader"] = leader
	}
	return state, nil
}

type replica struct {
	Name      string
	Config    struct{ Subjects []string }
	State     jetstream.StreamState
	Consumers []jetstream.ConsumerInfo `json:"consumer_detail"`
}

var errNoReplica = errors.New("the node has no replica")
var errNoLeader = errors.New("the group has no leader")

// replicaAt returns a node's copy of a stream or of its mirror.
func replicaAt(node string, s *stream, name string, hasConsumers bool) (*replica, error) {
	var state struct {
		Accounts []struct {
			Streams []replica `json:"stream_detail"`
		} `json:"account_details"`
	}
	if err := monitor(node, fmt.Sprint("/jsz?acc=$G&streams=true&config=true&consumers=", hasConsumers), &state); err != nil {
		return nil, err
	}
	for _, account := range state.Accounts {
		for _, it := range account.Streams {
			// An earlier stream of the same name is recognised by its different subjects.
			if it.Name == name && (name != s.text || slices.Contains(it.Config.Subjects, s.prefix+">")) {
				return &it, nil
			}
		}
	}
	return nil, errNoReplica
}

// group is a stream or a consumer, as its leader describes it.
type group struct {
	Config  map[string]json.RawMessage
	Cluster jetstream.ClusterInfo
}

func (c *connection) group(ctx context.Context, subject string) (g group, err error) {
	if err = c.api(ctx, subject, nil, &g); err == nil && g.Cluster.Leader == "" {
		err = errNoLeader
	}
	return g, err
}

func (g group) peers() []string {
	peers := []string{g.Cluster.Leader}
	for _, peer := range g.Cluster.Replicas {
		peers = append(peers, peer.Name)
	}
	return peers
}

// readReplica reads the node's copy of the stream or mirror `name`.
func (c *connection) readReplica(ctx context.Context, s *stream, name string, wanted selection, isFinal bool) ([]message, error) {
	messages, err := c.readDirect(ctx, s, wanted)
	// Some replicas never begin to serve direct gets. That is not a violation, since other replicas
	// normally answer instead. If such a node has a mirror of the stream, the mirror is the only
	// responder.
	if isFinal && (errors.Is(err, nats.ErrNoResponders) || errors.Is(err, errUnserved)) {
		if g, _ := c.group(ctx, "STREAM.INFO."+name); g.Cluster.Leader == c.node {
			return c.readAtLeader(ctx, s, wanted)
		} else if c.unserved.Add(1)%15 == 0 {
			c.stepDown("STREAM.LEADER.STEPDOWN."+name, c.node)
		}
	}
	return messages, err
}

// contents returns a replica's messages. `isExact` is false if the replica changed during the read.
func (c *connection) contents(ctx context.Context, s *stream, before *replica, isFinal bool) (_ []message, isExact bool, _ error) {
	all := selection{From: new(uint64), Limit: math.MaxInt, only: before}
	if before.Name != s.text {
		all.Via = "mirror"
	}
	messages, err := c.readReplica(ctx, s, before.Name, all, isFinal)
	if err != nil {
		return nil, false, err
	}
	after, err := replicaAt(c.node, s, before.Name, false)
	// An unchanged connection implies that the node has not restarted.
	isExact = err == nil && after.State.LastSeq == before.State.LastSeq && after.State.Msgs == before.State.Msgs &&
		c.FlushWithContext(ctx) == nil
	return append([]message{}, messages...), isExact, err
}

// checkCount compares a replica's messages with the state that the replica reports. The replica
// must not have changed during the read.
func checkCount(node string, local *replica, messages []message) {
	Always(uint64(len(messages)) == local.State.Msgs, "a replica's state counts the messages that it serves",
		Fields{"node": node, "stream": local.Name, "counted": local.State.Msgs, "served": len(messages)})
}

type scan struct {
	Via   string
	Until uint64
}

func (c *connection) scan(ctx context.Context, s *stream, request scan) (Fields, error) {
	name := s.text
	if request.Via == "mirror" {
		name = s.mirrorName()
	} else if request.Until > 0 {
		if g, err := c.group(ctx, "STREAM.INFO."+name); err != nil {
			return nil, unavailable(err)
		} else if !slices.Contains(g.peers(), c.node) {
			return Fields{"replica": false}, nil
		}
	}
	local, err := replicaAt(c.node, s, name, false)
	if err == errNoReplica && request.Until == 0 {
		return Fields{"replica": false}, nil
	} else if err != nil {
		return nil, unavailable(err)
	} else if local.State.LastSeq < request.Until {
		time.Sleep(drainWait)
		return Fields{"behind": local.State.LastSeq}, nil
	}
	messages, isExact, err := c.contents(ctx, s, local, request.Until > 0)
	switch {
	case err != nil:
		return nil, unavailable(err)
	case isExact && request.Until == 0 && uint64(len(messages)) != local.State.Msgs:
		// The replica's state contradicts its replies, so they do not show what it lacks.
		return nil, unavailable(errors.New("the scan is incomplete"))
	case isExact:
		if request.Until > 0 {
			checkCount(c.node, local, messages)
		}
		return Fields{"messages": messages, "last": local.State.LastSeq}, nil
	case request.Until > 0:
		return nil, unavailable(errors.New("the replica changed during the scan"))
	}
	return Fields{"messages": messages}, nil
}
