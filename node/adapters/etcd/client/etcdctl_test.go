package main

import (
	"context"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestRequestsBecomeCommandsOrNothing(t *testing.T) {
	put := &pb.PutRequest{Key: []byte("it's"), Value: []byte("-1"), Lease: 26}
	unchanged := &pb.Compare{Key: []byte("k"), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: 4}}
	remove := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("a b")}}}
	watch := func(request *pb.WatchCreateRequest) any {
		return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}
	}

	for _, c := range []struct {
		request any
		want    string
	}{
		{put, `etcdctl --endpoints=e -w json put --lease=1a -- 'it'\''s' -1`},
		{&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: 3}, `etcdctl --endpoints=e -w json get --rev=3 --from-key ''`},
		{&pb.RangeRequest{Key: []byte("k"), CountOnly: true}, `etcdctl --endpoints=e -w fields get --count-only k`},
		{
			&pb.RangeRequest{Key: []byte("k"), MaxCreateRevision: 2, SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_DESCEND},
			`etcdctl --endpoints=e -w json get --max-create-rev=2 --sort-by=CREATE --order=DESCEND k`,
		},
		{
			&pb.RangeRequest{Key: []byte("k"), SortTarget: pb.RangeRequest_MOD, SortOrder: pb.RangeRequest_ASCEND},
			`etcdctl --endpoints=e -w json get --sort-by=MODIFY --order=ASCEND k`,
		},
		{&pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte("b")}, `etcdctl --endpoints=e -w json del --range a b`},
		{&pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte{0}}, `etcdctl --endpoints=e -w json del --from-key a`},
		{
			&pb.MemberAddRequest{PeerURLs: []string{"http://p"}, IsLearner: true},
			`etcdctl --endpoints=e -w json member add new --peer-urls=http://p --learner`,
		},
		{&pb.LeaseGrantRequest{TTL: 60}, `etcdctl --endpoints=e -w json lease grant 60`},
		{&pb.LeaseGrantRequest{ID: 26, TTL: 60}, `curl -sS http://e/v3/lease/grant -d '{"ID":"26","TTL":60}'`},
		{watch(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 2}), `etcdctl --endpoints=e -w json watch --rev=2 k &`},
		{watch(&pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}}), `etcdctl --endpoints=e -w json watch --prefix '' &`},
		{
			&pb.TxnRequest{Compare: []*pb.Compare{unchanged}, Failure: []*pb.RequestOp{remove}},
			`printf '%s\n' 'mod("k") = "4"' '' '' 'del "a b"' '' | etcdctl --endpoints=e -w json txn`,
		},
		{watch(&pb.WatchCreateRequest{Key: []byte("k"), Filters: []pb.WatchCreateRequest_FilterType{0}}), `curl -sS http://e/v3/watch -d '{"create_request":{"key":"aw==","filters":[0]}}' -N &`},
		{&pb.PutRequest{Key: []byte("a\nb")}, ""},
		{&pb.StatusRequest{}, ""},
	} {
		if got := shellLine("e", "", c.request); got != c.want {
			t.Errorf("%v: %s", c.request, got)
		}
	}
}

func TestCommandsWithAuthentication(t *testing.T) {
	const (
		etcdctl = "etcdctl --endpoints=e -w json --user=root:whitewater "
		login   = `curl -sS http://e/v3/auth/authenticate -d '{"name":"root","password":"whitewater"}'`
	)

	for _, c := range []struct {
		request any
		want    string
	}{
		{&pb.AuthEnableRequest{}, etcdctl + "auth enable"},
		{&pb.AuthenticateRequest{Name: root, Password: password}, login},
		{
			&pb.LeaseGrantRequest{ID: 27, TTL: 60},
			`curl -sS http://e/v3/lease/grant -d '{"ID":"27","TTL":60}' -H "Authorization: $(` + login + ` | jq -r .token)"`,
		},
		{&pb.LeaseKeepAliveRequest{ID: 27}, etcdctl + "lease keep-alive --once 1b"},
		{&pb.LeaseTimeToLiveRequest{ID: 27, Keys: true}, etcdctl + "lease timetolive 1b --keys"},
		{&pb.AuthRoleAddRequest{Name: "r"}, etcdctl + "role add r"},
		{&pb.AuthUserAddRequest{Name: "u", Password: "p"}, etcdctl + "user add u:p"},
		{&pb.AuthUserGrantRoleRequest{User: "u", Role: "r"}, etcdctl + "user grant-role u r"},
		{&pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{Key: []byte("k")}}, etcdctl + "role grant-permission r read k"},
		{&pb.AuthRoleRevokePermissionRequest{Role: "r", Key: []byte("k")}, etcdctl + "role revoke-permission r k"},
		{&pb.AuthUserChangePasswordRequest{Name: "u", Password: "q"}, "echo q | " + etcdctl + "user passwd --interactive=false u"},
		{&pb.AuthUserRevokeRoleRequest{Name: "u", Role: "r"}, etcdctl + "user revoke-role u r"},
		{&pb.AuthRoleDeleteRequest{Role: "r"}, etcdctl + "role delete r"},
		{&pb.AuthUserDeleteRequest{Name: "u"}, etcdctl + "user delete u"},
	} {
		if got := shellLine("e", root, c.request); got != c.want {
			t.Errorf("%v: %s", c.request, got)
		}
	}
}

func TestACallRunsAsTheOwnerOfItsToken(t *testing.T) {
	isAuthEnabled.Store(true)
	rootTokens.Store("n1", "token")
	defer isAuthEnabled.Store(false)
	defer rootTokens.Clear()

	guest := withToken(t.Context(), "guest1", "token")
	for want, ctx := range map[string]context.Context{root: t.Context(), "guest1": guest, "": anonymous(t.Context())} {
		if ctx, err := asRoot(ctx, "n1"); err != nil || userOf(ctx) != want {
			t.Errorf("the user is not %q: %v", want, err)
		}
	}
}
