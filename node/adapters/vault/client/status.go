// A node's role, and the state of its Raft log.

package main

import (
	"bytes"
	"context"
	"strconv"
)

// Gauges are float32 values, so integers above this limit are rounded.
const exactMax = 1 << 24

// gauge returns one of Raft's statistics from metrics in Prometheus's format, or 0 if it is unknown.
func gauge(metrics []byte, name string) uint64 {
	_, rest, _ := bytes.Cut(metrics, []byte("\nvault_raft_storage_stats_"+name+"{"))
	line, _, _ := bytes.Cut(rest, []byte("\n"))
	value, err := strconv.ParseFloat(string(line[bytes.LastIndexByte(line, ' ')+1:]), 64)
	if err != nil || !(value < exactMax) {
		return 0
	}
	return uint64(value)
}

// status takes the term and the commit index from gauges, which Vault updates together once per second.
// A fresher commit index could belong to a later term.
func status(ctx context.Context, node string, _ struct{}) (Fields, error) {
	metrics, err := exchange(ctx, node, "sys/metrics?format=prometheus", nil)
	if err != nil {
		return nil, err
	}
	var leader struct {
		IsSelf bool `json:"is_self"`
		// Despite its name, this is Raft.LastIndex. It is absent while Raft is shut down.
		Last *uint64 `json:"raft_committed_index"`
	}
	if err := call(ctx, node, "sys/leader", nil, &leader); err != nil {
		return nil, err
	}
	term := gauge(metrics, "term")
	reply := Fields{"role": "follower", "term": term}
	if leader.IsSelf {
		reply["role"] = "leader"
	}
	if term > 0 {
		// hashicorp/raft stores a term before it adopts it.
		reply["raft"] = Fields{"term": term, "synced": true, "commit": gauge(metrics, "commit_index"), "last": leader.Last}
	}
	return reply, nil
}
