// Records the gRPC calls for reports.

package main

import (
	"context"
	"fmt"
	"path"
	"regexp"
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

const aboutCalls = "The commands need etcdctl 3.6, curl and jq, and the servers' names must resolve to their addresses. " +
	"etcdctl prints keys and values in base64. It prints a lease's ID in decimal, but takes it in hexadecimal. " +
	"Replies, and requests without a command, are messages of etcd's gRPC API in protobuf's text format. " +
	"The members start with new IDs each time, so look them up with MemberList. A lease from etcdctl has a new ID too."

// The filter reads protobuf's text format, and etcdctl's JSON and fields. The headers of a watch depend on its batches.
var tool = Tool{About: aboutCalls, Unavailable: "etcdserver: no leader", Facts: `local names='key|value|version|lease|(create|mod|compact)revision'
case $1 in
  Put | Range | DeleteRange | Txn) names+='|revision|count|more|deleted|succeeded' ;;
  Watch) ;;
  LeaseTimeToLive | LeaseLeases) return 1 ;;
  *) return 0 ;;
esac
jq -Rr --arg names "^($names)$" 'startswith("{") as $json | scan("(\\w+)\"? ?: ?(\"(?:[^\"\\\\]|\\\\.)*\"|\\w+)")
  | (.[0] | ascii_downcase | sub("_"; "")) as $name | .[1] | select(($name | test($names)) and . != "0" and . != "false")
  | if startswith("\"") then fromjson else . end | if $json and ($name | test("key|value")) then @base64d else . end
  | "\($name) \(.)"'`}

var (
	readOnly = regexp.MustCompile(`^(Range|Watch|Authenticate|Snapshot|Hash.*|.*(List|Status|Get|Leases|TimeToLive))$`)
	// The IDs and the term in a header explain nothing to a reader.
	headerNoise = regexp.MustCompile(`(cluster_id|member_id|raft_term):\d+ *`)
	memberID    = regexp.MustCompile(`ID:\d+`)
	// Each member's peer URL, by its ID as memberID matches it.
	memberNames sync.Map
)

func render(message any) string {
	text := strings.TrimSpace(headerNoise.ReplaceAllString(fmt.Sprint(message), ""))
	return memberID.ReplaceAllStringFunc(text, func(id string) string {
		if url, isKnown := memberNames.Load(id); isKnown {
			return fmt.Sprintf("%s (%s)", id, url)
		}
		return id
	})
}

func beginCall(ctx context.Context, node, method string, request any) *Pending {
	name := path.Base(method)
	call := Call{Node: node, Name: name, Request: render(request), IsReadOnly: readOnly.MatchString(name)}
	call.Shell = shellLine(node+":2379", userOf(ctx), request)
	return call.Begin(RoleOf(ctx))
}

// endCall records a reply. Of a membership change it omits the list of all members.
func endCall(call *Pending, reply any, err error) {
	switch reply := reply.(type) {
	case *pb.MemberListResponse:
		call.Result(func() string { return render(reply) }, err)
		for _, member := range reply.Members {
			memberNames.Store(fmt.Sprint("ID:", member.ID), strings.Join(member.PeerURLs, ","))
		}
	case interface{ GetMembers() []*pb.Member }:
		call.Result(func() string { return "" }, err)
	default:
		call.Result(func() string { return render(reply) }, err)
	}
}

// A recordedStream records its first request, with the responses that follow.
type recordedStream struct {
	grpc.ClientStream
	node, method string
	begun        sync.Once
	call         *Pending
}

func (s *recordedStream) SendMsg(request any) error {
	s.begun.Do(func() { s.call = beginCall(s.Context(), s.node, s.method, request) })
	if watch, _ := request.(*pb.WatchRequest); watch.GetProgressRequest() != nil {
		s.call.Result(func() string { return "(the client sends a progress_request)" }, nil)
	}
	return s.ClientStream.SendMsg(request)
}

func (s *recordedStream) RecvMsg(response any) error {
	err := s.ClientStream.RecvMsg(response)
	watch, _ := response.(*pb.WatchResponse)
	if _, isSnapshot := response.(*pb.SnapshotResponse); !isSnapshot && watch.GetWatchId() <= reportedID && s.Context().Err() == nil {
		endCall(s.call, response, err)
	}
	return err
}

func streamRecorder(node string) grpc.StreamClientInterceptor {
	return func(ctx context.Context, about *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		stream, err := open(ctx, about, conn, method, options...)
		if err != nil {
			return nil, err
		}
		return &recordedStream{ClientStream: stream, node: node, method: method}, nil
	}
}
