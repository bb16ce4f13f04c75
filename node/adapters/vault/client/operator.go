// Initializes, unseals and sets up the cluster.

package main

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

const sealPoll = 300 * time.Millisecond

type initResponse struct {
	Keys      [1]string
	RootToken string `json:"root_token"`
}

var (
	credentials  atomic.Pointer[initResponse]
	initializing sync.Mutex
	// unsealing holds the node incarnations that were already sent the unseal key.
	unsealing sync.Map
)

// unsealKey returns the unseal key. The first successful call initializes the cluster through n1.
func unsealKey(ctx context.Context) (string, error) {
	initializing.Lock()
	defer initializing.Unlock()
	if credentials.Load() == nil {
		// Vault reveals the key only once, so this request must not time out.
		ctx, created := context.WithoutCancel(ctx), new(initResponse)
		if err := call(ctx, "n1", "sys/init", Fields{"secret_shares": 1, "secret_threshold": 1}, created); err != nil {
			return "", err
		}
		credentials.Store(created)
	}
	return credentials.Load().Keys[0], nil
}

// afterStart unseals a node. A joining node accepts the key, but stays sealed for another second.
func afterStart(ctx context.Context, node string, start struct{ Incarnation int }) (Fields, error) {
	ctx = As(ctx, Operator)
	key, err := unsealKey(ctx)
	if err != nil {
		return nil, err
	}
	for incarnation := fmt.Sprint(node, "/", start.Incarnation); ; time.Sleep(sealPoll) {
		var seal struct{ Initialized, Sealed bool }
		if err := call(ctx, node, "sys/seal-status", nil, &seal); err != nil || !seal.Sealed {
			return nil, err
		}
		if !seal.Initialized {
			return nil, Refuse(Unavailable, "it has not found the cluster")
		}
		if _, isSent := unsealing.LoadOrStore(incarnation, nil); !isSent || *repeatUnseal {
			if err := call(ctx, node, "sys/unseal", Fields{"key": key}, &seal); err != nil || !seal.Sealed {
				unsealing.Delete(incarnation)
				return nil, err
			}
		}
	}
}

// setup mounts the secrets engine, and succeeds once autopilot has promoted all nodes to voters.
func setup(ctx context.Context, node string, _ struct{}) (Fields, error) {
	ctx = As(ctx, Operator)
	_, err := exchange(ctx, node, "sys/mounts/kv", Fields{"type": "kv-v2"})
	if err != nil && !isResponse(err, http.StatusBadRequest, "already in use") {
		return nil, err
	}
	var state struct{ Data struct{ Voters []string } }
	if err := call(ctx, node, "sys/storage/raft/autopilot/state", nil, &state); err != nil {
		return nil, err
	}
	if voters := len(state.Data.Voters); voters < *nodes {
		return nil, Refuse(Unavailable, "only %d nodes vote", voters)
	}
	return nil, put(ctx, node, "setup", nil, Fields{})
}
