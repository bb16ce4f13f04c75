package main

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestRequestsBecomeCommandsOrNothing(t *testing.T) {
	put := &pb.PutRequest{Key: []byte("it's"), Value: []byte("-1"), Lease: 26}
	unchanged := &pb.Compare{Key: []byte("k"), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: 4}}
	remove := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("a b")}}}
	watch := func(request pb.WatchCreateRequest) any {
		return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &request}}
	}

	for _, c := range []struct {
		request any
		want    string
	}{
		{put, `etcdctl --endpoints=e put --lease=1a -- 'it'\''s' -1`},
		{&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: 3}, `etcdctl --endpoints=e get --rev=3 --from-key ''`},
		{watch(pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 2}), `etcdctl --endpoints=e watch --rev=2 k &`},
		{watch(pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}}), `etcdctl --endpoints=e watch --prefix '' &`},
		{
			&pb.TxnRequest{Compare: []*pb.Compare{unchanged}, Failure: []*pb.RequestOp{remove}},
			`printf '%s\n' 'mod("k") = "4"' '' '' 'del "a b"' '' | etcdctl --endpoints=e txn`,
		},
		{watch(pb.WatchCreateRequest{Key: []byte("k"), Filters: []pb.WatchCreateRequest_FilterType{0}}), ""},
		{&pb.PutRequest{Key: []byte("a\nb")}, ""},
		{&pb.StatusRequest{}, ""},
	} {
		if got := shellLine("e", c.request); got != c.want {
			t.Errorf("%v: %s", c.request, got)
		}
	}
}
