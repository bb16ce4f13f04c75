// `local-read`: a node's own state, for the check `replicas`.

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

type version struct {
	Revision  int64 `json:"revision"`
	Compacted int64 `json:"compacted,omitempty"`
}

type localRequest struct {
	Key       json.RawMessage
	Versioned bool
	Version   version
}

func localRange(ctx context.Context, node string, revision int64, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	options = append(options, clientv3.WithPrefix(), clientv3.WithSerializable(), clientv3.WithRev(revision))
	return at(node).Get(ctx, "", options...)
}

func localRead(ctx context.Context, node string, r localRequest) (Fields, error) {
	var key struct{ Store string }
	if json.Unmarshal(r.Key, &key) != nil || key.Store == "" {
		return readKey(ctx, node, r.Key, true)
	}
	switch {
	case key.Store == "kvs":
		return localKVs(ctx, node, r.Version)
	case key.Store == "hash":
		return localHash(ctx, node, r.Version)
	case r.Versioned: // The other stores can change while the revision stays the same.
		return nil, nil
	case key.Store == "leases":
		return localLeases(ctx, node)
	case key.Store == "users":
		return localUsers(ctx, node)
	case key.Store == "members":
		return localMembers(ctx, node)
	}
	response, err := localRange(ctx, node, 0, clientv3.WithCountOnly())
	if err != nil {
		return nil, err
	}
	return Fields{"value": response.Header.Revision}, nil
}

func localKVs(ctx context.Context, node string, v version) (Fields, error) {
	response, err := localRange(ctx, node, v.Revision)
	if err != nil {
		return nil, err
	}
	if v.Revision == 0 {
		v.Revision = response.Header.Revision
	}
	return Fields{"value": each(response.Kvs, pair), "version": v}, nil
}

// localHash returns the node's hash of all revisions since the last compaction.
func localHash(ctx context.Context, node string, v version) (Fields, error) {
	hash, err := maintenance(node).HashKV(ctx, &pb.HashKVRequest{Revision: v.Revision})
	if err != nil {
		return nil, err
	}
	if v.Compacted = hash.CompactRevision; v.Revision == 0 {
		v.Revision = hash.Header.Revision
	}
	// Without a live key, the hash depends on the progress of compaction.
	keys, err := localRange(ctx, node, v.Revision, clientv3.WithCountOnly())
	if err != nil || keys.Count == 0 {
		return nil, err
	}
	return Fields{"value": Fields{"hash": hash.Hash, "compacted": v.Compacted}, "version": v}, nil
}

func localLeases(ctx context.Context, node string) (Fields, error) {
	before := leases.all()
	// A node lists leases from its local state. This linearizable read brings that state up to
	// date.
	keys, err := at(node).Get(ctx, "", clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	response, err := at(node).Leases(ctx)
	if err != nil {
		return nil, err
	}
	ids := each(response.Leases, func(it clientv3.LeaseStatus) clientv3.LeaseID { return it.ID })
	slices.Sort(ids)
	for _, id := range slices.Sorted(maps.Keys(before)) {
		before[id].check(id, "list", slices.Contains(ids, id))
	}
	var found []*clientv3.LeaseTimeToLiveResponse
	for _, id := range ids {
		lease, failure := at(node).TimeToLive(ctx, id, clientv3.WithAttachedKeys())
		if failure == nil && lease.GrantedTTL > 0 {
			found, failure = append(found, lease), awaitExpiry(id, lease)
		}
		err = cmp.Or(failure, err)
	}
	checkAttachedKeys(ctx, node, keys, found)
	return Fields{"value": ids}, err
}

func localMembers(ctx context.Context, node string) (Fields, error) {
	response, err := at(node).MemberList(ctx, clientv3.WithSerializable())
	if err != nil {
		return nil, err
	}
	return Fields{"value": each(response.Members, describe)}, nil
}

func describe(member *pb.Member) string {
	return fmt.Sprintf("%x %s %v learner=%t", member.ID, member.Name, member.PeerURLs, member.IsLearner)
}
