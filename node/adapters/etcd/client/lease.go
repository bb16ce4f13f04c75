// Leases, and the bounds on their lifetime.

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	foreverTTL = 100_000_000 // Seconds: three years.
	// The real time for which a lease must last, per second of its TTL. It is below a second
	// because random clock faults speed a node's clock up by at most 60%.
	ttlSecond = 600 * time.Millisecond
	// The end of a run waits for the expiry of leases up to this TTL, in seconds.
	awaitedTTL = 4
	// The number of seconds by which the remaining TTL that etcd reports may fall below zero.
	expirySlack = 5
)

// lifetime holds the bounds on a lease's life that follow from the requests so far.
type lifetime struct {
	until           time.Time // The lease must exist until then, unless a revocation begins.
	grants, revokes int       // The requests that may take effect.
	isGranted       bool      // A grant has completed.
	isRevoked       bool      // A revocation that began after the grant has completed.
}

type lifetimes struct {
	sync.Mutex
	byID map[clientv3.LeaseID]lifetime
}

var leases = lifetimes{byID: map[clientv3.LeaseID]lifetime{}}

// update edits a lease's lifetime, and returns its previous value.
func (l *lifetimes) update(id clientv3.LeaseID, edit func(*lifetime)) lifetime {
	l.Lock()
	defer l.Unlock()
	before, after := l.byID[id], l.byID[id]
	edit(&after)
	l.byID[id] = after
	return before
}

func (l *lifetimes) get(id clientv3.LeaseID) lifetime {
	l.Lock()
	defer l.Unlock()
	return l.byID[id]
}

func (l *lifetimes) all() map[clientv3.LeaseID]lifetime {
	l.Lock()
	defer l.Unlock()
	return maps.Clone(l.byID)
}

// mustExist and mustBeGone apply to a request that has just completed. `before` is the lease's
// lifetime at the time the request was invoked.
func (before lifetime) mustExist(id clientv3.LeaseID) bool {
	return time.Until(before.until) > 0 && leases.get(id).revokes == before.revokes
}

func (before lifetime) mustBeGone(id clientv3.LeaseID) bool {
	return before.isRevoked && leases.get(id).grants <= 1
}

// check validates a reply that reports whether a lease exists. The reply must not be stale.
func (before lifetime) check(id clientv3.LeaseID, request string, exists bool) {
	details := Fields{"lease": id, "request": request}
	if before.mustBeGone(id) {
		Always(!exists, "a lease is gone after its revocation", details)
	} else if before.mustExist(id) {
		details["left"] = time.Until(before.until).String()
		Always(exists, "a lease lasts for its TTL after a grant or keep-alive", details)
	}
}

// checkRefusal validates the error of a request that goes through Raft. The model checks successes.
func (before lifetime) checkRefusal(id clientv3.LeaseID, request string, err error) {
	if before.mustExist(id) {
		before.check(id, request, !is(err, rpctypes.ErrLeaseNotFound))
	}
}

// grant uses the generated gRPC stub, because the client library cannot choose the lease ID.
func grant(ctx context.Context, node string, r kvRequest) (Fields, error) {
	invoked, request := time.Now(), &pb.LeaseGrantRequest{ID: int64(r.Lease), TTL: cmp.Or(r.TTL, foreverTTL)}
	leases.update(r.Lease, func(it *lifetime) { it.grants++ })
	response, err := pb.NewLeaseClient(at(node).ActiveConnection()).LeaseGrant(ctx, request)
	if r.Lease != 0 && leases.get(r.Lease).grants == 1 && (err == nil || is(err, rpctypes.ErrLeaseExist)) {
		Always(response.GetID() == request.ID, "a grant of an unused ID creates that lease",
			Fields{"lease": r.Lease, "granted": response.GetID(), "error": fmt.Sprint(err)})
	}
	if _, isDefinite := errors.AsType[*Refusal](err); isDefinite {
		leases.update(r.Lease, func(it *lifetime) { it.grants-- })
	}
	if err != nil {
		return nil, err
	}
	leases.update(clientv3.LeaseID(response.ID), func(it *lifetime) { it.isGranted = true })
	promise(ctx, clientv3.LeaseID(response.ID), invoked, response.TTL)
	return Fields{"revision": response.Header.Revision, "lease": response.ID}, nil
}

// promise extends the time until which a lease must exist. It ignores a response that a recovery
// may undo.
func promise(ctx context.Context, id clientv3.LeaseID, invoked time.Time, ttl int64) {
	until := invoked.Add(time.Duration(ttl) * ttlSecond)
	leases.update(id, func(it *lifetime) {
		if until.After(it.until) && it.revokes == 0 && !isFencedOff(ctx) {
			it.until = until
		}
	})
}

func revoke(ctx context.Context, node string, r kvRequest) (Fields, error) {
	before := leases.update(r.Lease, func(it *lifetime) { it.until, it.revokes = time.Time{}, it.revokes+1 })
	before.revokes++ // Only another revocation can explain a missing lease.
	response, err := at(node).Revoke(ctx, r.Lease)
	before.checkRefusal(r.Lease, "revoke", err)
	if err != nil {
		return nil, err
	}
	if before.isGranted && !isFencedOff(ctx) {
		leases.update(r.Lease, func(it *lifetime) { it.isRevoked = true })
	}
	return Fields{"revision": response.Header.Revision}, nil
}

// keepAlive uses the generated stub, because the library retries. A missing lease has the TTL 0.
func keepAlive(ctx context.Context, node string, id clientv3.LeaseID) error {
	ctx, err := connect(ctx, node)
	if err != nil {
		return err
	}
	invoked, before := time.Now(), leases.get(id)
	stream, err := pb.NewLeaseClient(at(node).ActiveConnection()).LeaseKeepAlive(ctx)
	if err != nil {
		return err
	}
	if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}); err != nil {
		return err
	}
	response, err := stream.Recv()
	if err != nil {
		return err
	}
	exists := response.TTL > 0
	isWrong := exists && before.mustBeGone(id) || !exists && before.mustExist(id)
	if !isWrong || isLatestTerm(ctx, node, response.Header.GetRaftTerm()) {
		before.check(id, "keep-alive", exists)
	}
	promise(ctx, id, invoked, response.TTL)
	return nil
}

// isLatestTerm reports whether no later leader has committed anything. Keep-alives bypass Raft, so a deposed
// leader answers them from its stale state until it steps down. etcd does not promise otherwise.
func isLatestTerm(ctx context.Context, node string, term uint64) bool {
	current, err := at(node).Get(ctx, "barrier")
	return err == nil && term > 0 && current.Header.RaftTerm == term
}

// checkAttachedKeys asserts that each lease lists exactly the keys that are attached to it. The
// keys must have been read before the leases.
func checkAttachedKeys(ctx context.Context, node string, keys *clientv3.GetResponse, found []*clientv3.LeaseTimeToLiveResponse) {
	after, err := at(node).Get(ctx, "barrier")
	if err != nil || after.Header.Revision != keys.Header.Revision {
		return
	}
	// Only the leader answers TimeToLive from its own state. A follower's keys could disagree with
	// that answer if the replicas have diverged, which another check reports.
	if status, _ := nodeStatus(ctx, node, struct{}{}); status["role"] != "leader" {
		return
	}
	expected := map[clientv3.LeaseID][]string{}
	for _, kv := range keys.Kvs {
		expected[clientv3.LeaseID(kv.Lease)] = append(expected[clientv3.LeaseID(kv.Lease)], string(kv.Key))
	}
	for _, lease := range found {
		attached := each(lease.Keys, func(key []byte) string { return string(key) })
		slices.Sort(attached)
		Always(slices.Equal(attached, expected[lease.ID]), "a lease lists the keys that are attached to it",
			Fields{"lease": lease.ID, "listed": attached, "attached": expected[lease.ID]})
	}
}

// awaitExpiry fails while a short lease has time left. It needs a cluster without faults.
func awaitExpiry(id clientv3.LeaseID, lease *clientv3.LeaseTimeToLiveResponse) error {
	if lease.GrantedTTL > awaitedTTL {
		return nil
	}
	// Faults may have delayed the leader's revocation, which it retries. So if the TTL is already
	// negative when first seen, expirySlack counts from that value.
	first, _ := firstTTL.LoadOrStore(id, min(lease.TTL, 0))
	isOverdue := lease.TTL < first.(int64)-expirySlack
	Always(!isOverdue, "a lease expires without keep-alives", Fields{"lease": id, "ttl": lease.TTL})
	if isOverdue {
		return nil
	}
	return fmt.Errorf("lease %d has %d s left", id, lease.TTL)
}

// firstTTL maps each lease to the TTL from which awaitExpiry measures expirySlack.
var firstTTL sync.Map
