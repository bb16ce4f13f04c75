package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// member is a leader with at most one lease, one key and one learner. It makes the mistake that `flaw` names.
type member struct {
	pb.UnimplementedKVServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedClusterServer
	flaw    string
	lease   int64
	members []*pb.Member
}

func (m *member) header() *pb.ResponseHeader { return &pb.ResponseHeader{Revision: 2, RaftTerm: 2} }

func (m *member) Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error) {
	return &pb.PutResponse{Header: m.header()}, nil
}

func (m *member) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	kvs := []*mvccpb.KeyValue{{Key: []byte("k"), Lease: m.lease}}
	return &pb.RangeResponse{Header: m.header(), Kvs: kvs, Count: 1, More: m.flaw == "claims more keys"}, nil
}

func (m *member) Compact(context.Context, *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	return &pb.CompactionResponse{}, nil
}

func (m *member) LeaseGrant(_ context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if m.lease = r.ID; m.flaw == "refuses a new ID" {
		return nil, rpctypes.ErrGRPCLeaseExist
	}
	return &pb.LeaseGrantResponse{Header: m.header(), ID: r.ID, TTL: r.TTL}, nil
}

func (m *member) LeaseRevoke(context.Context, *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if m.lease == 0 || m.flaw == "cannot revoke" {
		return nil, rpctypes.ErrGRPCLeaseNotFound
	}
	m.lease = 0
	return &pb.LeaseRevokeResponse{Header: m.header()}, nil
}

func (m *member) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	response := &pb.LeaseKeepAliveResponse{Header: m.header()}
	exists := m.lease != 0 && m.flaw != "renews nothing" || m.flaw == "renews everything"
	if m.flaw == "is deposed" {
		exists, response.Header.RaftTerm = !exists, 1
	}
	if exists {
		response.TTL = foreverTTL
	}
	_, _ = stream.Recv()
	return stream.Send(response)
}

func (m *member) LeaseLeases(context.Context, *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	if m.lease != 0 && m.flaw != "lists nothing" || m.flaw == "lists everything" {
		return &pb.LeaseLeasesResponse{Leases: []*pb.LeaseStatus{{ID: 7}}}, nil
	}
	return &pb.LeaseLeasesResponse{}, nil
}

func (m *member) LeaseTimeToLive(_ context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	response := &pb.LeaseTimeToLiveResponse{ID: r.ID, GrantedTTL: foreverTTL}
	if m.lease != 0 && m.flaw != "detaches keys" {
		response.Keys = [][]byte{[]byte("k")}
	}
	return response, nil
}

func (m *member) MemberList(context.Context, *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	return &pb.MemberListResponse{Members: m.members}, nil
}

func (m *member) MemberPromote(context.Context, *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	m.members[0].IsLearner = m.flaw == "forgets a promotion"
	return &pb.MemberPromoteResponse{}, nil
}

func (m *member) MemberRemove(context.Context, *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	if m.flaw != "forgets a removal" {
		m.members = nil
	}
	return &pb.MemberRemoveResponse{}, nil
}

// RoundTrip answers requests for Raft's status.
func (m *member) RoundTrip(*http.Request) (*http.Response, error) {
	status := `{"raft.status":{"raftState":"StateLeader","term":2}}`
	return &http.Response{Body: io.NopCloser(strings.NewReader(status))}, nil
}

// violated runs one sequence of requests against a member, and returns the assertions that failed.
func violated(t *testing.T, flaw string) (messages []string) {
	const node = "127.0.0.1"
	m := &member{flaw: flaw, members: []*pb.Member{{ID: 1, Name: node, PeerURLs: []string{peerURL(node)}, IsLearner: true}}}
	listener, err := net.Listen("tcp", node+":0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterKVServer(server, m)
	pb.RegisterLeaseServer(server, m)
	pb.RegisterClusterServer(server, m)
	go server.Serve(listener)
	defer server.Stop()
	if clients[node], err = clientv3.New(clientv3.Config{Endpoints: []string{listener.Addr().String()}, Logger: zap.NewNop()}); err != nil {
		t.Fatal(err)
	}
	defer clients[node].Close()
	t.Setenv("ANTITHESIS_OUTPUT_DIR", t.TempDir())
	web.Transport = m
	asserted.Clear()
	clear(leases.byID)
	clear(memberStates)

	ctx := context.WithValue(t.Context(), fenceKey{}, t.Context())
	lease := kvRequest{step: step{Lease: 7, span: span{Key: "k"}}, Type: "put", KeepAlive: true}
	for _, change := range []func(context.Context, string, kvRequest) (Fields, error){grant, revoke, revoke} {
		_, _ = change(ctx, node, lease)
		_, _ = single(ctx, node, lease)
		_, _ = localLeases(ctx, node)
	}
	_, _ = single(ctx, node, kvRequest{step: lease.step, Type: "range"})
	for _, voters := range [][]string{{node}, {node}, nil, nil, nil} {
		_, _ = membersRequest{Nodes: []string{node}, Voters: voters}.step(ctx, node)
	}
	_, _ = compact(ctx, node, kvRequest{step: step{Revision: 2}})
	cancellation := &pb.WatchResponse{Canceled: true, CompactRevision: 2}
	if flaw == "invents a compaction" {
		cancellation.CompactRevision++
	}
	(&watcher{poll: poll{reply: Fields{}}}).add(cancellation)

	for key := range asserted.Range {
		if message, failed := strings.CutPrefix(fmt.Sprint(key), "false"); failed {
			messages = append(messages, message)
		}
	}
	return messages
}

func TestEachWrongReplyViolatesItsAssertion(t *testing.T) {
	const gone, lasts = "a lease is gone after its revocation", "a lease lasts for its TTL after a grant or keep-alive"
	for flaw, expected := range map[string][]string{
		"":                     nil,
		"is deposed":           nil,
		"renews everything":    {gone},
		"lists everything":     {gone},
		"renews nothing":       {lasts},
		"lists nothing":        {lasts},
		"cannot revoke":        {lasts},
		"refuses a new ID":     {"a grant of an unused ID creates that lease"},
		"detaches keys":        {"a lease lists the keys that are attached to it"},
		"claims more keys":     {"a range reports whether it omitted keys"},
		"invents a compaction": {"a compacted watch names the revision of a compaction"},
		"forgets a promotion":  {"a voter never becomes a learner"},
		"forgets a removal":    {"a removed member is never listed again"},
	} {
		if found := violated(t, flaw); !slices.Equal(found, expected) {
			t.Errorf("a member that %s violates %q, expected %q", flaw, found, expected)
		}
	}
}
