// Leases, and the bounds on their lifetime.

package main

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	foreverTTL = 100_000_000 // Seconds: three years.
	// Only this much of each second of a TTL is demanded: drawn clock faults speed a node up by 60% at most.
	ttlSecond = 600 * time.Millisecond
	// The end of a run waits for the expiry of leases up to this TTL, in seconds.
	awaitedTTL = 4
	// By how much etcd's own count of a TTL may fall below zero, in seconds.
	expirySlack = 5
)

// lifetimes holds the time until which each lease must exist.
type lifetimes struct {
	sync.Mutex
	until   map[clientv3.LeaseID]time.Time
	revoked map[clientv3.LeaseID]bool
}

var leases = lifetimes{until: map[clientv3.LeaseID]time.Time{}, revoked: map[clientv3.LeaseID]bool{}}

func (l *lifetimes) extend(id clientv3.LeaseID, invoked time.Time, ttl int64) {
	l.Lock()
	defer l.Unlock()
	if until := invoked.Add(time.Duration(ttl) * ttlSecond); until.After(l.until[id]) && !l.revoked[id] {
		l.until[id] = until
	}
}

func (l *lifetimes) revoke(id clientv3.LeaseID) {
	l.Lock()
	defer l.Unlock()
	l.revoked[id] = true
	delete(l.until, id)
}

func (l *lifetimes) promised(id clientv3.LeaseID) time.Time {
	l.Lock()
	defer l.Unlock()
	return l.until[id]
}

// checkLifetime judges the outcome of a put by the promise at its invocation. Unlike a keep-alive,
// a put goes through Raft, so its error is never stale.
func checkLifetime(id clientv3.LeaseID, promised time.Time, err error) {
	if left := time.Until(promised); left > 0 && !leases.promised(id).IsZero() {
		Always(!is(err, rpctypes.ErrLeaseNotFound), "a lease lasts for its TTL after a grant or keep-alive",
			Fields{"lease": id, "left": left.String()})
	}
}

// grant uses the generated stub, because the library cannot choose the ID.
func grant(ctx context.Context, node string, r kvRequest) (Fields, error) {
	invoked, request := time.Now(), &pb.LeaseGrantRequest{ID: int64(r.Lease), TTL: cmp.Or(r.TTL, foreverTTL)}
	response, err := pb.NewLeaseClient(at(node).ActiveConnection()).LeaseGrant(ctx, request)
	if err != nil {
		return nil, err
	}
	promise(ctx, clientv3.LeaseID(response.ID), invoked, response.TTL)
	return Fields{"revision": response.Header.Revision, "lease": response.ID}, nil
}

// promise ignores a response that a recovery may undo.
func promise(ctx context.Context, id clientv3.LeaseID, invoked time.Time, ttl int64) {
	if !isFencedOff(ctx) {
		leases.extend(id, invoked, ttl)
	}
}

func revoke(ctx context.Context, node string, r kvRequest) (Fields, error) {
	leases.revoke(r.Lease)
	response, err := at(node).Revoke(ctx, r.Lease)
	if err != nil {
		return nil, err
	}
	return Fields{"revision": response.Header.Revision}, nil
}

// keepAlive uses the generated stub, because the library retries. A missing lease has the TTL 0.
func keepAlive(ctx context.Context, node string, id clientv3.LeaseID) error {
	ctx, err := connect(ctx, node)
	if err != nil {
		return err
	}
	invoked := time.Now()
	stream, err := pb.NewLeaseClient(at(node).ActiveConnection()).LeaseKeepAlive(ctx)
	if err != nil {
		return err
	}
	if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}); err != nil {
		return err
	}
	response, err := stream.Recv()
	if err == nil {
		promise(ctx, id, invoked, response.TTL)
	}
	return err
}

// awaitExpiry fails while a short lease has time left. It needs a cluster without faults.
func awaitExpiry(ctx context.Context, node string, id clientv3.LeaseID) error {
	lease, err := at(node).TimeToLive(ctx, id, clientv3.WithAttachedKeys())
	if err != nil || lease.GrantedTTL == 0 || lease.GrantedTTL > awaitedTTL {
		return err
	}
	// The leader retries a revocation that faults have delayed, so the slack starts now at the earliest.
	first, _ := firstTTL.LoadOrStore(id, min(lease.TTL, 0))
	isOverdue := lease.TTL < first.(int64)-expirySlack
	Always(!isOverdue, "a lease expires without keep-alives", Fields{"lease": id, "ttl": lease.TTL})
	if isOverdue {
		return nil
	}
	return fmt.Errorf("lease %d has %d s left", id, lease.TTL)
}

// By lease, the TTL from which awaitExpiry counts.
var firstTTL sync.Map
