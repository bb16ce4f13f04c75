// Command client is etcd's client program. ../README.md describes its requests and assertions.
package main

import (
	"context"
	"encoding/json"
	"maps"
	"time"
)

const (
	requestTimeout = 10 * time.Second
	// This is shorter than the operator's own timeout, so that the operator gets an answer.
	operatorTimeout = 1800 * time.Millisecond
	operatorBackoff = 150 * time.Millisecond
)

func main() {
	handlers := map[string]Handler{
		"read": Handle(readRegister), "write": Handle(writeRegister), "cas": Handle(casRegister),
		"acquire": Handle(acquire), "release": Handle(release),
		"put": revisioned(single), "delete": revisioned(single), "range": revisioned(single),
		"txn": revisioned(txn), "compact": revisioned(compact),
		"lease-grant": revisioned(grant), "lease-revoke": revisioned(revoke),
		"watch": Handle(watch), "local-read": Handle(localRead), "rotate-user": operator(rotateUser),
	}
	for name, handler := range handlers {
		handlers[name] = fenced(handler)
	}
	maps.Copy(handlers, map[string]Handler{
		"setup": operator(setup), "status": Handle(nodeStatus),
		"transfer_leader": operator(transferLeader), "change_members": operator(changeMembers),
		"prepare_upgrade": operator(prepareUpgrade), "downgrade": operator(toggleDowngrade),
		"defragment": Handle(defragment), "update-member": operator(updateMember),
		"force-new-cluster": operator(prepareForce), "restore": operator(prepareRestore),
	})
	tool.Describe()
	Serve(requestTimeout, handlers)
}

// Held during an administrative request. It guards all state that only such requests use.
var operating = make(chan struct{}, 1)

// operator adapts an administrative request. These run one at a time, and have several steps, so
// their errors are indefinite.
func operator[R any](answer func(context.Context, string, R) (Fields, error)) Handler {
	return func(ctx context.Context, node string, body json.RawMessage) (Fields, error) {
		ctx, cancel := context.WithTimeout(As(ctx, Operator), operatorTimeout)
		defer cancel()
		select {
		case operating <- struct{}{}:
		case <-ctx.Done():
			return nil, Refuse(Unavailable, "another administrative request is in progress")
		}
		reply, err := Handle(answer)(ctx, node, body)
		<-operating
		if err != nil {
			time.Sleep(operatorBackoff)
			return nil, Refuse(Indefinite, "%v", err)
		}
		return reply, nil
	}
}
