// One connection to each node for each role. The library never reconnects, so it neither resends nor moves to another node.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

type connection struct {
	*nats.Conn
	node     string
	js       jetstream.JetStream
	handles  sync.Map     // Cached stream, consumer and bucket handles; opening one costs a request.
	unserved atomic.Int64 // Final scans that the node's replica did not answer.
}

type endpoint struct {
	node     string
	isSystem bool
	role     Role
}

type slot struct {
	sync.Mutex
	current *connection
}

var slots sync.Map // By endpoint.

// dial connects to this node only. It checks the server's name because, if a handshake fails after
// the greeting, the library tries the peers that the greeting lists.
func dial(node, address string, options ...nats.Option) (*nats.Conn, error) {
	conn, err := nats.Connect(address, options...)
	if err == nil && conn.ConnectedServerName() != node {
		conn.Close()
		return nil, fmt.Errorf("the handshake with %s failed", node)
	}
	return conn, err
}

func connect(node string, isSystem bool, role Role) (*connection, error) {
	found, _ := slots.LoadOrStore(endpoint{node, isSystem, role}, &slot{})
	s := found.(*slot)
	s.Lock()
	current := s.current
	s.Unlock()
	if current != nil && current.IsConnected() {
		return current, nil
	}
	options := []nats.Option{nats.NoReconnect(), nats.Timeout(time.Second), nats.PingInterval(3 * time.Second)}
	options = append(options, nats.SetCustomDialer(tapper{net.Dialer{Timeout: time.Second}, node, role}))
	if isSystem {
		options = append(options, nats.UserInfo("admin", "admin"))
	}
	// Dial without holding the lock. Otherwise requests to a paused node would queue behind each
	// other's timeouts.
	conn, err := dial(node, node+":4222", options...)
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn)
	s.Lock()
	defer s.Unlock()
	if err != nil || s.current != current {
		conn.Close()
		return s.current, err
	}
	s.current = &connection{Conn: conn, node: node, js: js}
	return s.current, nil
}

// handle calls `open` and caches the result. Any error that handle returns is definite.
func handle[T any](c *connection, id any, open func() (T, error)) (T, error) {
	if cached, ok := c.handles.Load(id); ok {
		return cached.(T), nil
	}
	opened, err := open()
	if err != nil {
		return opened, unavailable(err)
	}
	c.handles.Store(id, opened)
	return opened, nil
}

// api calls an endpoint that the library lacks, or whose unknown fields must be preserved.
func (c *connection) api(ctx context.Context, subject string, request, response any) error {
	var body []byte
	if request != nil {
		body = marshal(request)
	}
	reply, err := c.RequestWithContext(ctx, "$JS.API."+subject, body)
	if err != nil {
		return err
	}
	var failure struct{ Error *jetstream.APIError }
	if err := json.Unmarshal(reply.Data, &failure); err != nil {
		return err
	} else if failure.Error != nil {
		return failure.Error
	} else if response == nil {
		return nil
	}
	return json.Unmarshal(reply.Data, response)
}

func marshal(value any) []byte {
	data, err := json.Marshal(value)
	if err != nil {
		panic(err) // Only values that this program built are marshalled.
	}
	return data
}

func hasCode(err error, codes ...jetstream.ErrorCode) bool {
	var failure *jetstream.APIError
	return errors.As(err, &failure) && slices.Contains(codes, failure.ErrorCode)
}

// unavailable marks an error as definite. It sleeps first to slow down retries: the harness retries
// within milliseconds, but an election takes seconds.
func unavailable(err error) error {
	time.Sleep(200 * time.Millisecond)
	return Refuse(Unavailable, "%v", err)
}

func isBelow(version, limit string) bool {
	parse := func(text string) []int {
		numbers := make([]int, 3)
		_, _ = fmt.Sscanf(text, "%d.%d.%d", &numbers[0], &numbers[1], &numbers[2]) // Missing parts are 0.
		return numbers
	}
	return slices.Compare(parse(version), parse(limit)) < 0
}

// has reports whether the server is of this version or later.
func (c *connection) has(version string) bool { return !isBelow(c.ConnectedServerVersion(), version) }
