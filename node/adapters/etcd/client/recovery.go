// Disaster recovery (node/adapters/README.md#disaster-recovery).
//
// A recovery keeps only one node's stored state. Clients are therefore fenced off first, and that
// node then persists everything they may have observed. Only indeterminate requests can be lost.

package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"io"
	"math"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// fence admits requests while its context is not cancelled.
var fence struct {
	sync.Mutex
	ctx   context.Context
	close context.CancelFunc
}

func init() { openFence() }

func openFence() {
	fence.Lock()
	defer fence.Unlock()
	if fence.ctx == nil || fence.ctx.Err() != nil {
		fence.ctx, fence.close = context.WithCancel(context.Background())
	}
}

type fenceKey struct{}

// admitted returns a context that is cancelled when the fence closes.
func admitted(ctx context.Context) context.Context { return ctx.Value(fenceKey{}).(context.Context) }

func isFencedOff(ctx context.Context) bool { return admitted(ctx).Err() != nil }

// fenced refuses requests while the fence is closed, and discards the replies to those in flight.
func fenced(handler Handler) Handler {
	return func(ctx context.Context, node string, body json.RawMessage) (Fields, error) {
		fence.Lock()
		ctx, cancel := context.WithCancel(context.WithValue(ctx, fenceKey{}, fence.ctx))
		fence.Unlock()
		defer cancel()
		if isFencedOff(ctx) {
			return nil, Refuse(Unavailable, "a recovery is in progress")
		}
		defer context.AfterFunc(admitted(ctx), cancel)()
		reply, err := handler(ctx, node, body)
		if isFencedOff(ctx) {
			return nil, Refuse(Indefinite, "a recovery began")
		}
		return reply, err
	}
}

type recoveryRequest struct {
	MsgID uint64 `json:"msg_id"`
}

var (
	// survivor is the node whose state the prepared recovery keeps, or "" if none is prepared.
	survivor string
	// The latest request that opened or closed the fence. Earlier requests were abandoned, and must
	// not change the fence.
	latestRequest uint64
)

func checkOrder(msgID uint64) error {
	if msgID < latestRequest {
		return Refuse(Aborted, "a later request has overtaken this one")
	}
	latestRequest = msgID
	return nil
}

// prepare closes the fence. `persist` makes the node's applied state survive a power loss.
func prepare(ctx context.Context, node string, r recoveryRequest, persist func() error) error {
	if err := checkOrder(r.MsgID); err != nil {
		return err
	}
	// Do not interrupt the clients if the node has no quorum.
	if _, err := listMembers(ctx, node); err != nil {
		return err
	}
	fence.close()
	_, err := at(node).Get(ctx, "barrier")
	if err == nil {
		err = persist()
	}
	if survivor = node; err != nil {
		survivor = ""
		openFence()
	}
	return err
}

// prepareForce makes the commit index durable, because --force-new-cluster discards the log beyond
// it. etcd syncs the commit index only together with a later entry, so this function sends two
// requests, and the first is synced before the second is applied. The survivor may lose the second
// entry after applying it, so the requests must change nothing: they revoke a lease that does not
// exist.
func prepareForce(ctx context.Context, node string, r recoveryRequest) (Fields, error) {
	return nil, prepare(ctx, node, r, func() error {
		for range 2 {
			if _, err := at(node).Revoke(ctx, math.MaxInt64); !is(err, rpctypes.ErrLeaseNotFound) {
				return err
			}
		}
		return nil
	})
}

// prepareRestore takes a snapshot, which commits the database file that ../restore.sh restores.
func prepareRestore(ctx context.Context, node string, r recoveryRequest) (Fields, error) {
	return nil, prepare(ctx, node, r, func() error {
		ctx, err := connect(ctx, node)
		if err != nil {
			return err
		}
		stream, err := maintenance(node).Snapshot(ctx, &pb.SnapshotRequest{})
		if err != nil {
			return err
		}
		hash, last := sha256.New(), []byte(nil)
		for {
			part, err := stream.Recv()
			if err == io.EOF {
				Always(bytes.Equal(hash.Sum(nil), last), "a snapshot ends with its checksum", Fields{"node": node})
				return nil
			} else if err != nil {
				return err
			}
			hash.Write(last)
			last = part.Blob
		}
	})
}

// endRecovery opens the fence. A `change_members` request implies that any prepared recovery has
// either completed or been abandoned.
func endRecovery(ctx context.Context, r membersRequest) error {
	if err := checkOrder(r.MsgID); err != nil {
		return err
	}
	if survivor != "" && len(r.Stopped) > 0 {
		// An auth token contains a Raft index, and a restored cluster would wait to reach that
		// index. The restored cluster may also reuse member IDs.
		rootTokens.Clear()
		clear(memberStates)
		members, err := listMembers(ctx, survivor)
		if err != nil {
			return err
		}
		Always(len(members) == 1, "a recovered cluster has one member", Fields{"node": survivor, "members": each(members, describe)})
		for _, member := range members {
			stateOf(member).isRemoving = member != memberOf(members, survivor)
		}
	}
	survivor = ""
	openFence()
	return nil
}
