// Client is the client program for NATS JetStream, on nats.go. See README.md.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"strings"
	"time"
)

var (
	nodeList         = flag.String("nodes", "n1", "the nodes, separated by commas")
	snapshotMessages = flag.Uint64("snapshot-messages", 0, "force a snapshot after this many messages")
	snapshotBelow    = flag.String("snapshot-below", "0", "force snapshots only below this server version")
	awaitInterest    = flag.Bool("await-interest", true, "confirm a consumer only once all replicas of an interest stream know it")
	singleReplica    = flag.Bool("single-replica", false, "give half of the streams one replica")
	smallBlocks      = flag.Bool("small-blocks", false, "give all streams small block files")
)

func nodes() []string { return strings.Split(*nodeList, ",") }

// fullReplicas is the size of a group that no action has scaled. JetStream allows at most 5.
func fullReplicas() int { return min(5, len(nodes())) }

// connected adapts a handler that needs a connection to its node.
func connected[R any](answer func(*connection, context.Context, R) (Fields, error)) Handler {
	return Handle(func(ctx context.Context, node string, request R) (Fields, error) {
		c, err := connect(node, false, RoleOf(ctx))
		if err != nil {
			return nil, unavailable(err)
		}
		return answer(c, ctx, request)
	})
}

func main() {
	flag.Parse()
	actions := map[string]Handler{
		"transfer_leader": connected((*connection).transferLeader),
		"new-stream":      connected((*connection).newStream),
		"scale":           onAnyStream((*connection).scale),
		"scale-one":       onAnyStream((*connection).scaleOne),
		"scale-consumer":  onAnyStream((*connection).scaleConsumer),
		"remove-peer":     onAnyStream((*connection).removePeer),
		"back-up":         onAnyStream((*connection).backUp),
	}
	handlers := map[string]Handler{
		"add":  connected((*connection).add),
		"read": connected((*connection).readSet),

		"stream-create":      connected((*connection).create),
		"stream-drop":        connected((*connection).drop),
		"stream-publish":     onStream((*connection).publish),
		"stream-fence":       onStream((*connection).publish),
		"stream-delete":      onStream((*connection).deleteMessage),
		"stream-purge":       onStream((*connection).purge),
		"stream-read":        onStream((*connection).read),
		"stream-scan":        onStream((*connection).scan),
		"stream-subscribe":   onStream((*connection).subscribe),
		"stream-unsubscribe": onStream((*connection).unsubscribe),
		"stream-fetch":       onStream((*connection).fetch),
		"stream-ack":         onStream((*connection).ack),
		"stream-nak":         onStream((*connection).nak),

		"status":     Handle(status),
		"local-read": connected((*connection).localRead),
	}
	for name, act := range actions {
		handlers[name] = func(ctx context.Context, node string, body json.RawMessage) (Fields, error) {
			return act(As(ctx, Operator), node, body)
		}
	}
	tool.Describe()
	Serve(8*time.Second, handlers)
}
