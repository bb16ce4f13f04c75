//go:build v3.6

package main

import (
	"go.etcd.io/raft/v3/raftpb"

	ww "etcd-raft/whitewater"
)

// The declarations of proto.go, for the gogo/protobuf types of 3.6.
type (
	entryList   = []raftpb.Entry
	messageList = []raftpb.Message
)

func get[T any](field T) T { return field }

func pointer[T any](field T) *T { return &field }

func field[T any](value *T) T { return *value }

func singleChange(change raftpb.ConfChangeSingle) *raftpb.ConfChange {
	return &raftpb.ConfChange{Type: change.Type, NodeID: change.NodeID}
}

func marshal(message *raftpb.Message) []byte { return ww.Must(message.Marshal()) }

func unmarshal[T interface{ Unmarshal([]byte) error }](data []byte, message T) T {
	ww.Check(message.Unmarshal(data))
	return message
}
