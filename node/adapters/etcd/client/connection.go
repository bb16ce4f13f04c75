// Connects to each node with its own client, without retries, and classifies errors as definite or
// indefinite.

package main

import (
	"context"
	"log"
	"net"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
)

const (
	// The delay is constant, because gRPC's exponential backoff would miss a restarted node for
	// seconds.
	reconnectDelay = 100 * time.Millisecond
	// connectTimeout bounds a request's wait for a connection. It is needed because a starting node
	// accepts connections before it serves them.
	connectTimeout = 500 * time.Millisecond
	// A fixed flow-control window lets a slow watcher exert back-pressure on the server.
	streamWindow = 1 << 16
)

// etcd returns these errors before it proposes a request, or instead of applying it.
var definite = map[error]int{
	rpctypes.ErrGRPCNotSupportedForLearner: Unavailable,
	rpctypes.ErrTooManyRequests:            Unavailable,
	rpctypes.ErrInvalidAuthToken:           Unavailable,
	rpctypes.ErrDuplicateKey:               MalformedRequest,
	rpctypes.ErrLeaseNotFound:              KeyDoesNotExist,
	rpctypes.ErrLeaseExist:                 Aborted,
}

// is compares errors by their text, which is all that gRPC transmits.
func is(err, known error) bool {
	return err != nil && strings.HasSuffix(err.Error(), rpctypes.ErrorDesc(known))
}

var (
	connecting sync.Mutex
	clients    = map[string]*clientv3.Client{}
)

func address(node string) string {
	resolved, err := net.ResolveIPAddr("ip4", node)
	if err != nil {
		log.Fatalf("cannot resolve %s: %v", node, err)
	}
	return resolved.String()
}

// at returns the client of a node.
func at(node string) *clientv3.Client {
	connecting.Lock()
	defer connecting.Unlock()
	if clients[node] == nil {
		client, err := clientv3.New(clientv3.Config{
			Endpoints:         []string{address(node) + ":2379"},
			MaxUnaryRetries:   1, // The count includes the first attempt.
			DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 5 * time.Second,
			Logger: zap.NewNop(),
			DialOptions: []grpc.DialOption{
				grpc.WithNoProxy(), grpc.WithDisableRetry(), grpc.WithInitialWindowSize(streamWindow),
				grpc.WithConnectParams(grpc.ConnectParams{
					Backoff:           backoff.Config{BaseDelay: reconnectDelay, Multiplier: 1, MaxDelay: reconnectDelay},
					MinConnectTimeout: requestTimeout,
				}),
				grpc.WithChainUnaryInterceptor(interceptor(node)), grpc.WithChainStreamInterceptor(streamRecorder(node)),
			},
		})
		if err != nil {
			log.Fatalf("cannot create a client for %s: %v", node, err)
		}
		clients[node] = client
	}
	return clients[node]
}

// connect waits for a connection, and adds credentials to the context. Its errors are definite.
func connect(ctx context.Context, node string) (context.Context, error) {
	conn := at(node).ActiveConnection()
	waiting, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	for state := conn.GetState(); state != connectivity.Ready; state = conn.GetState() {
		conn.Connect()
		if state == connectivity.TransientFailure || !conn.WaitForStateChange(waiting, state) {
			return nil, Refuse(Unavailable, "no connection to %s", node)
		}
	}
	return asRoot(ctx, node)
}

func interceptor(node string) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		ctx, err := connect(ctx, node)
		if err != nil {
			return err
		}
		call := beginCall(ctx, node, method, request)
		err = invoke(ctx, method, request, reply, conn, append(options, grpc.WaitForReady(false))...)
		endCall(call, reply, err)
		dropInvalidToken(node, err)
		for known, code := range definite {
			if is(err, known) {
				return Refuse(code, "%v", err)
			}
		}
		return err
	}
}
