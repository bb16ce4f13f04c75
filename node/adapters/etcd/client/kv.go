// The key-value requests of the workload `revisioned-kv`.

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

type span struct {
	Key, End string
	Prefix   bool
}

func (s span) bounds() (key, end string) {
	if s.Prefix {
		s.End = clientv3.GetPrefixRangeEnd(s.Key)
	}
	return cmp.Or(s.Key, "\x00"), s.End
}

type step struct {
	span
	F               string
	Value           json.RawMessage
	Lease           clientv3.LeaseID
	Limit, Revision int64
	Serializable    bool
}

func (s step) op() clientv3.Op {
	key, end := s.bounds()
	switch s.F {
	case "put":
		return clientv3.OpPut(key, string(s.Value), clientv3.WithLease(s.Lease))
	case "delete":
		return clientv3.OpDelete(key, clientv3.WithRange(end))
	}
	options := []clientv3.OpOption{clientv3.WithRange(end), clientv3.WithLimit(s.Limit), clientv3.WithRev(s.Revision)}
	if s.Serializable || serializableReads {
		options = append(options, clientv3.WithSerializable())
	}
	return clientv3.OpGet(key, options...)
}

type comparison struct {
	Key, Result    string
	Value          json.RawMessage
	Modified       *int64 `json:"mod_revision"`
	Created        *int64 `json:"create_revision"`
	Version, Lease *int64
}

func (c comparison) cmp() clientv3.Cmp {
	result := cmp.Or(c.Result, "=")
	switch {
	case c.Modified != nil:
		return clientv3.Compare(clientv3.ModRevision(c.Key), result, *c.Modified)
	case c.Created != nil:
		return clientv3.Compare(clientv3.CreateRevision(c.Key), result, *c.Created)
	case c.Version != nil:
		return clientv3.Compare(clientv3.Version(c.Key), result, *c.Version)
	case c.Lease != nil:
		return clientv3.Compare(clientv3.LeaseValue(c.Key), result, *c.Lease)
	}
	return clientv3.Compare(clientv3.Value(c.Key), result, string(c.Value))
}

type kvRequest struct {
	step
	Type             string
	Compare          []comparison
	Success, Failure []step
	TTL, Compactable int64
	KeepAlive        bool `json:"keep_alive"`
	Physical         bool // A compaction replies only when it has ended.
}

// each maps a slice. The result is never nil, which JSON would show as null.
func each[T, U any](items []T, convert func(T) U) []U {
	converted := make([]U, len(items))
	for i, item := range items {
		converted[i] = convert(item)
	}
	return converted
}

func pair(kv *mvccpb.KeyValue) Fields {
	return Fields{
		"key": string(kv.Key), "value": decoded(kv.Value), "mod_revision": kv.ModRevision,
		"create_revision": kv.CreateRevision, "version": kv.Version, "lease": kv.Lease,
	}
}

// rangeResult asserts that `more` agrees with `count`. The checker's model validates `count`.
func rangeResult(get *pb.RangeResponse) Fields {
	Always(get.More == (get.Count > int64(len(get.Kvs))), "a range reports whether it omitted keys",
		Fields{"more": get.More, "count": get.Count, "returned": len(get.Kvs)})
	return Fields{"kvs": each(get.Kvs, pair), "count": get.Count}
}

// revisioned adapts a handler. If the request names a revision that is compacted or in the future,
// etcd's refusal is reported as a result, not as an error.
func revisioned(answer func(context.Context, string, kvRequest) (Fields, error)) Handler {
	return Handle(func(ctx context.Context, node string, r kvRequest) (Fields, error) {
		compactions.allow(r.Compactable)
		reply, err := answer(ctx, node, r)
		steps := slices.Concat(r.Success, r.Failure, []step{r.step})
		switch {
		case !slices.ContainsFunc(steps, func(s step) bool { return s.Revision > 0 }):
		case is(err, rpctypes.ErrCompacted):
			return compactions.report(Fields{"error": "compacted"}), nil
		case is(err, rpctypes.ErrFutureRev):
			return Fields{"error": "future-revision"}, nil
		}
		return reply, err
	})
}

func single(ctx context.Context, node string, r kvRequest) (Fields, error) {
	if r.KeepAlive {
		if err := keepAlive(ctx, node, r.Lease); err != nil {
			return nil, Refuse(Unavailable, "keep-alive: %v", err)
		}
	}
	r.F = r.Type
	before := leases.get(r.Lease)
	response, err := at(node).Do(ctx, r.op())
	before.checkRefusal(r.Lease, "put", err)
	if err != nil {
		return nil, err
	}
	if get := response.Get(); get != nil {
		reply := rangeResult((*pb.RangeResponse)(get))
		reply["revision"] = get.Header.Revision
		return reply, nil
	}
	if del := response.Del(); del != nil {
		return Fields{"revision": del.Header.Revision, "deleted": del.Deleted}, nil
	}
	return Fields{"revision": response.Put().Header.Revision}, nil
}

func txn(ctx context.Context, node string, r kvRequest) (Fields, error) {
	if r.Compare == nil && r.Success == nil && r.Failure == nil {
		return nil, Refuse(NotSupported, "the client program implements only the transactions of revisioned-kv")
	}
	response, err := at(node).Txn(ctx).If(each(r.Compare, comparison.cmp)...).
		Then(each(r.Success, step.op)...).Else(each(r.Failure, step.op)...).Commit()
	if err != nil {
		return nil, err
	}
	results := each(response.Responses, func(result *pb.ResponseOp) Fields {
		if get := result.GetResponseRange(); get != nil {
			return rangeResult(get)
		}
		if del := result.GetResponseDeleteRange(); del != nil {
			return Fields{"deleted": del.Deleted}
		}
		return Fields{}
	})
	return Fields{"revision": response.Header.Revision, "succeeded": response.Succeeded, "results": results}, nil
}

// compact compacts at the requested revision. A request without a revision is the operator action
// `compact`, for which this program chooses one.
func compact(ctx context.Context, node string, r kvRequest) (Fields, error) {
	if r.Revision == 0 {
		ctx = As(ctx, Operator)
		current, err := localRange(ctx, node, 0, clientv3.WithCountOnly())
		if err != nil {
			return nil, err
		}
		r.Revision = compactions.choose(current.Header.Revision)
	}
	requestedCompactions.Store(r.Revision, nil)
	var options []clientv3.CompactOption
	if r.Physical {
		options = append(options, clientv3.WithCompactPhysical())
	}
	_, err := at(node).Compact(ctx, r.Revision, options...)
	return nil, err
}

// The revisions of all compactions that may have taken effect.
var requestedCompactions sync.Map

// externalCompactions tracks the compactions of the operator action, which the history does not
// record.
type externalCompactions struct {
	sync.Mutex
	limit, highest int64
}

var compactions externalCompactions

func (c *externalCompactions) allow(limit int64) {
	c.Lock()
	defer c.Unlock()
	c.limit = max(c.limit, limit)
}

func (c *externalCompactions) choose(current int64) int64 {
	c.Lock()
	defer c.Unlock()
	revision := min(current, cmp.Or(c.limit, current))
	c.highest = max(c.highest, revision)
	return revision
}

func (c *externalCompactions) report(reply Fields) Fields {
	c.Lock()
	defer c.Unlock()
	if c.highest > 0 {
		reply["external_compaction"] = c.highest
	}
	return reply
}
