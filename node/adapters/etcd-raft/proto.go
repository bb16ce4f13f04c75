//go:build !v3.6

package main

import (
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	ww "etcd-raft/whitewater"
)

// Since 3.7, fields and list elements of raftpb are pointers. In 3.6 they are values (proto_gogo.go).
type (
	entryList   = []*raftpb.Entry
	messageList = []*raftpb.Message
)

// get reads a scalar field.
func get[T any](field *T) T { return *pointer(field) }

// pointer returns a non-nil pointer to the value of a field.
func pointer[T any](field *T) *T {
	if field == nil {
		return new(T)
	}
	return field
}

// field is the inverse of pointer.
func field[T any](value *T) *T { return value }

func singleChange(change *raftpb.ConfChangeSingle) *raftpb.ConfChange {
	return &raftpb.ConfChange{Type: change.Type, NodeId: change.NodeId}
}

func marshal(message proto.Message) []byte {
	return ww.Must(proto.MarshalOptions{Deterministic: true}.Marshal(message))
}

func unmarshal[T proto.Message](data []byte, message T) T {
	ww.Check(proto.Unmarshal(data, message))
	return message
}
