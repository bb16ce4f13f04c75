// The workload `lock`, on the library's mutex. By default its leases never expire: with expiry, etcd
// does not promise mutual exclusion.

package main

import (
	"context"
	"encoding/json"
	"os"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	lockWait     = 400 * time.Millisecond
	shortLockTTL = 2 // Seconds.
)

var expiringLocks = os.Getenv("EXPIRING_LOCKS") == "true"

type lockRequest struct {
	Key   json.RawMessage
	Token int64
}

type holding struct {
	key   string
	token int64
}

// The lease of each held lock.
var holders sync.Map

func acquire(ctx context.Context, node string, r lockRequest) (Fields, error) {
	ttl := int64(foreverTTL)
	if expiringLocks {
		ttl = shortLockTTL
	}
	lease, err := at(node).Grant(ctx, ttl)
	if err != nil {
		return nil, Refuse(Unavailable, "no lease: %v", err)
	}
	token, err := lock(ctx, node, string(r.Key), lease.ID)
	if err == nil {
		holders.Store(holding{string(r.Key), token}, lease.ID)
		return Fields{"token": token}, nil
	}
	if _, err := at(node).Revoke(ctx, lease.ID); err != nil {
		go abandon(node, lease.ID)
		return nil, Refuse(Indefinite, "cannot leave the queue: %v", err)
	}
	// The error is not PreconditionFailed, which would claim that the lock was held. This request
	// may have queued only behind other waiters.
	return nil, Refuse(Aborted, "%v", err)
}

// abandon revokes a lease whose token no client knows. The lease would otherwise block its lock
// forever.
func abandon(node string, lease clientv3.LeaseID) {
	for range time.Tick(time.Second) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_, err := at(node).Revoke(ctx, lease)
		cancel()
		if err == nil || is(err, rpctypes.ErrLeaseNotFound) {
			return
		}
	}
}

// lock returns the fencing token: the revision that created the holder's key.
func lock(ctx context.Context, node, name string, lease clientv3.LeaseID) (int64, error) {
	ctx, err := connect(ctx, node)
	if err != nil {
		return 0, err
	}
	session, err := concurrency.NewSession(at(node), concurrency.WithLease(lease))
	if err != nil {
		return 0, err
	}
	// The session renews a short lease until it is revoked, so that only a fault lets it expire.
	if !expiringLocks {
		session.Orphan()
	}
	ctx, cancel := context.WithTimeout(ctx, lockWait)
	defer cancel()
	mutex := concurrency.NewMutex(session, name)
	err = mutex.Lock(ctx)
	owner := mutex.IsOwner()
	return owner.GetCompare().GetCreateRevision(), err
}

func release(ctx context.Context, node string, r lockRequest) (Fields, error) {
	lease, isKnown := holders.Load(holding{string(r.Key), r.Token})
	if !isKnown {
		return nil, Refuse(PreconditionFailed, "an unknown token")
	}
	_, err := at(node).Revoke(ctx, lease.(clientv3.LeaseID))
	if is(err, rpctypes.ErrLeaseNotFound) {
		return nil, Refuse(PreconditionFailed, "not held")
	}
	return nil, err
}
