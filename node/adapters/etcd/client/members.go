// Leadership transfer, and member replacement (node/adapters/README.md#member-replacement).

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// This timeout is short, so that the operator soon tries another node.
	stepTimeout = 700 * time.Millisecond
	// A learner that has not announced itself within this time is replaced, because a restarting
	// peer may have given it its former member ID.
	joinTimeout = 12 * time.Second
)

// memberState records the changes requested for a member, and its observed state.
type memberState struct {
	// A request that timed out may commit at any time. A removal is therefore repeated until the member is gone.
	isRemoving, isPromoting bool
	isUpdated, isRemoved    bool
	wasLearner, wasVoter    bool
	knownTo                 []string // The peers that list it.
	started                 time.Time
}

var memberStates = map[uint64]*memberState{}

func stateOf(member *pb.Member) *memberState {
	if memberStates[member.ID] == nil {
		memberStates[member.ID] = new(memberState)
	}
	return memberStates[member.ID]
}

func peerURL(node string) string { return "http://" + address(node) + ":2380" }

// memberOf finds a member by its URL, because a member has no name until it has started.
func memberOf(members []*pb.Member, node string) *pb.Member {
	for _, member := range members {
		if slices.Contains(member.PeerURLs, peerURL(node)) {
			return member
		}
	}
	return nil
}

// listMembers lists the members with a linearizable read.
func listMembers(ctx context.Context, via string) ([]*pb.Member, error) {
	response, err := at(via).MemberList(ctx)
	if err != nil {
		return nil, err
	}
	for _, member := range response.Members {
		state, details := stateOf(member), Fields{"node": via, "member": describe(member)}
		// After a restore, a member may have the ID of a removed member. The assertion is therefore
		// waived until endRecovery resets memberStates.
		Always(!state.isRemoved || survivor != "", "a removed member is never listed again", details)
		if member.IsLearner {
			Always(!state.wasVoter, "a voter never becomes a learner", details)
			state.wasLearner = true
		} else {
			Always(!state.wasLearner || state.isPromoting, "a learner becomes a voter only by promotion", details)
			state.wasVoter = true
		}
	}
	return response.Members, nil
}

// localID returns the member ID under which a peer lists a node. It returns 0 if the peer does not
// list the node, or does not answer.
func localID(ctx context.Context, peer, node string) uint64 {
	response, err := at(peer).MemberList(ctx, clientv3.WithSerializable())
	if err != nil {
		return 0
	}
	return memberOf(response.Members, node).GetID()
}

func transferLeader(ctx context.Context, via string, r struct{ To string }) (Fields, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	id := localID(ctx, via, r.To)
	if id == 0 {
		return nil, fmt.Errorf("%s does not list %s as a member", via, r.To)
	}
	return nil, errorOf(at(via).MoveLeader(ctx, id))
}

// updateMember sets a random member's peer URLs to their current value.
func updateMember(ctx context.Context, via string, _ struct{}) (Fields, error) {
	members, err := listMembers(ctx, via)
	if err != nil {
		return nil, err
	}
	member := members[rand.IntN(len(members))]
	// Learners are rare, so prefer them.
	if i := slices.IndexFunc(members, (*pb.Member).GetIsLearner); i >= 0 {
		member = members[i]
	}
	if _, err := at(via).MemberUpdate(ctx, member.ID, member.PeerURLs); err != nil {
		return nil, err
	}
	return nil, errorOf(listMembers(ctx, via))
}

type membersRequest struct {
	MsgID                            uint64 `json:"msg_id"`
	Voters, Learners, Nodes, Stopped []string
}

func changeMembers(ctx context.Context, via string, r membersRequest) (Fields, error) {
	if len(r.Voters) < len(r.Nodes)-1 {
		return nil, errors.New("only one node at a time can be removed or demoted")
	}
	if err := endRecovery(ctx, r); err != nil {
		return nil, err
	}
	for {
		if reply, err := r.step(ctx, via); reply != nil || err != nil {
			return reply, err
		}
	}
}

// step either makes one membership change and returns nil, or returns the request's final answer.
func (r membersRequest) step(ctx context.Context, via string) (Fields, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	members, err := listMembers(ctx, via)
	if err != nil {
		return nil, err
	}
	for _, member := range members {
		if stateOf(member).isRemoving {
			_, err := at(via).MemberRemove(ctx, member.ID)
			stateOf(member).isRemoved = err == nil
			return nil, err
		}
	}
	// etcd admits only one learner at a time, so handle an existing learner first. All voters are
	// restored before another node leaves.
	learners := slices.DeleteFunc(slices.Clone(r.Nodes), func(node string) bool { return !memberOf(members, node).GetIsLearner() })
	for _, node := range slices.Concat(learners, r.Voters, r.Nodes) {
		member, votes, learns := memberOf(members, node), slices.Contains(r.Voters, node), slices.Contains(r.Learners, node)
		switch {
		case member == nil && !votes && !learns:
		case member == nil && !slices.Contains(r.Stopped, node):
			return Fields{"type": "stop_node", "node": node}, nil
		case member == nil:
			return nil, errorOf(at(via).MemberAddAsLearner(ctx, []string{peerURL(node)}))
		case !votes && !(learns && member.IsLearner):
			stateOf(member).isRemoving = true
			return nil, nil
		case awaitsJoin(member):
			return r.join(ctx, via, node, members)
		case member.IsLearner && os.Getenv("UPDATE_LEARNERS") == "true" && !stateOf(member).isUpdated:
			stateOf(member).isUpdated = true
			return nil, errorOf(at(via).MemberUpdate(ctx, member.ID, member.PeerURLs))
		case member.IsLearner && (votes || len(members) < len(r.Nodes)):
			stateOf(member).isPromoting = true
			_, err := at(via).MemberPromote(ctx, member.ID)
			stateOf(member).wasVoter = stateOf(member).wasVoter || err == nil
			return nil, err
		}
	}
	return Fields{}, nil
}

// awaitsJoin reports whether a learner has not announced itself yet. Before 3.6.12, an update lists
// it as a voter, but its node must still not restart with the data of its former membership.
func awaitsJoin(member *pb.Member) bool {
	return member.Name == "" && (member.IsLearner || stateOf(member).wasLearner)
}

// join performs the next step for a learner that has not yet announced itself.
func (r membersRequest) join(ctx context.Context, via, node string, members []*pb.Member) (Fields, error) {
	// During a downgrade, only the older version can join.
	if _, err := cancelDowngrade(ctx, via); err != nil {
		return nil, err
	}
	member := memberOf(members, node)
	state := stateOf(member)
	if !slices.Contains(r.Stopped, node) {
		if time.Since(state.started) < joinTimeout {
			return nil, fmt.Errorf("%s has not joined yet", node)
		}
		state.isRemoving = true
		return nil, nil
	}
	// A joining node takes its member ID from any peer, so all peers must know the new ID first.
	// With its former ID, the node would be a voter that has lost its log.
	var cluster []string
	for _, peer := range r.Nodes {
		if memberOf(members, peer) == nil {
			continue
		}
		cluster = append(cluster, peer+"="+peerURL(peer))
		if peer != node && !slices.Contains(state.knownTo, peer) && localID(ctx, peer, node) == member.ID {
			state.knownTo = append(state.knownTo, peer)
		}
	}
	if len(state.knownTo) < len(cluster)-1 {
		return nil, fmt.Errorf("not all peers list the new member %s yet", node)
	}
	state.started = time.Now()
	return Fields{"type": "start_node", "node": node, "args": []string{"--initial-cluster=" + strings.Join(cluster, ",")}}, nil
}
