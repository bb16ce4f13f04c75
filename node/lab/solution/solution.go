// Package solution calls a solution of the lab by reflection, because its types differ from year to year.
package solution

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"reflect"
	"strings"
)

// Solution is what the build knows about the code under test.
type Solution struct {
	// The solution's functions of these names.
	Make, MakePersister any
	// IsConditional says that its services call CondInstallSnapshot, as in 2021.
	IsConditional bool
	// IsStrict says that its tests reject an index that is delivered again, as they do since 2022.
	IsStrict bool
}

// raft has the one method whose signature no solution changes.
type raft interface {
	GetState() (term int, isLeader bool)
}

type snapshotter interface{ Snapshot(index int, data []byte) }

type installer interface {
	CondInstallSnapshot(term, index int, data []byte) bool
}

// Peer is one instance of the solution.
type Peer struct {
	raft
	// Struct is the value that Make's result points to.
	Struct         reflect.Value
	start, applyCh reflect.Value
	isConditional  bool
	// lastIndex is that of the last delivery, or of the snapshot that it started from.
	lastIndex int
}

// Transport is ClientEnd.Call, with the number of the peer that is called.
type Transport func(to int, method string, args, reply any) bool

// Start calls Make.
func (s Solution) Start(me, count int, persister *Persister, transport Transport) *Peer {
	function := reflect.ValueOf(s.Make)
	endsType, channelType := function.Type().In(0), function.Type().In(3)

	ends := reflect.MakeSlice(endsType, count, count)
	for i := 0; i < count; i++ {
		to, end := i, reflect.New(endsType.Elem().Elem())
		call := func(method string, args, reply any) bool { return transport(to, method, args, reply) }
		end.Elem().FieldByName("Transport").Set(reflect.ValueOf(call))
		ends.Index(i).Set(end)
	}

	// The course's channel is unbuffered too.
	applyCh := reflect.MakeChan(reflect.ChanOf(reflect.BothDir, channelType.Elem()), 0)
	restored := StateIn(persister.ReadSnapshot()).Index
	made := function.Call([]reflect.Value{ends, reflect.ValueOf(me), persister.pointer, applyCh})[0].Interface()
	pointer := reflect.ValueOf(made)
	return &Peer{made.(raft), pointer.Elem(), pointer.MethodByName("Start"), applyCh, s.IsConditional, restored}
}

// Propose calls Start, whose parameter may have a type of the solution's own.
func (p *Peer) Propose(command string) (index int, isLeader bool) {
	results := p.start.Call([]reflect.Value{reflect.ValueOf(command)})
	return Integer(results[0]), results[2].Bool()
}

// HasSnapshots reports whether it has the interface for snapshots of 2021 and later. Before, each
// solution had its own.
func (p *Peer) HasSnapshots() bool {
	_, takes := p.raft.(snapshotter)
	_, delivers := Direct(p.applyCh.Type().Elem()).FieldByName("SnapshotValid")
	return takes && delivers
}

func (p *Peer) Snapshot(index int, data []byte) { p.raft.(snapshotter).Snapshot(index, data) }

// Delivery is a message on applyCh.
type Delivery struct {
	Index      int
	IsSnapshot bool
	// Command is empty for an entry that the solution has added itself.
	Command  string
	Snapshot []byte
}

// Receive waits for the next message that the course's services would act on.
func (p *Peer) Receive() (delivery Delivery, isOpen bool) {
	defer func() { p.lastIndex = delivery.Index }()
	for {
		message, isOpen := p.applyCh.Recv()
		if !isOpen {
			return Delivery{}, false
		}
		field := reflect.Indirect(message).FieldByName
		isSet := func(name string) bool { return field(name).IsValid() && field(name).Bool() }

		switch {
		case isSet("SnapshotValid") && p.HasSnapshots():
			index, data := Integer(field("SnapshotIndex")), field("Snapshot").Bytes()
			conditional, asks := p.raft.(installer)
			if !asks || !p.isConditional || conditional.CondInstallSnapshot(Integer(field("SnapshotTerm")), index, data) {
				return Delivery{Index: index, IsSnapshot: true, Snapshot: data}, true
			}
		case isSet("CommandValid"):
			return Delivery{Index: Integer(field("CommandIndex")), Command: Command(field("Command"))}, true
		case !field("CommandValid").IsValid(): // Before 2018.
			return Delivery{Index: Integer(field("Index")), Command: Command(field("Command"))}, true
		case !isSet("SnapshotValid") && Integer(field("CommandIndex")) == p.lastIndex+1: // An entry of its own.
			return Delivery{Index: p.lastIndex + 1}, true
		}
	}
}

// Handle runs an RPC's handler, and returns its arguments and its reply.
func (p *Peer) Handle(method string, data []byte) (args, reply any) {
	handler := reflect.ValueOf(p.raft).MethodByName(method[strings.LastIndex(method, ".")+1:])
	if !handler.IsValid() {
		panic(fmt.Sprintf("Call(%q): Raft has no exported method of that name", method))
	}

	in, out := reflect.New(handler.Type().In(0)), reflect.New(handler.Type().In(1).Elem())
	Decode(data, in.Interface())
	handler.Call([]reflect.Value{in.Elem(), out})
	return in.Elem().Interface(), out.Interface()
}

// Encode serialises the arguments or the reply of an RPC as the course does, so unexported fields are lost.
func Encode(value any) []byte {
	var buffer bytes.Buffer
	if err := gob.NewEncoder(&buffer).Encode(value); err != nil {
		panic("an RPC cannot be encoded: " + err.Error())
	}
	return buffer.Bytes()
}

func Decode(data []byte, into any) {
	if err := gob.NewDecoder(bytes.NewReader(data)).Decode(into); err != nil {
		panic("an RPC cannot be decoded: " + err.Error())
	}
}

// Command returns a command of ours, which is a JSON object in a string, and "" for any other value.
func Command(value reflect.Value) string {
	if value = Unwrap(value); value.Kind() == reflect.String && strings.HasPrefix(value.String(), "{") {
		return value.String()
	}
	return ""
}

// Integer returns 0 for a value of another kind.
func Integer(value reflect.Value) int {
	switch {
	case value.CanInt():
		return int(value.Int())
	case value.CanUint():
		return int(value.Uint())
	}
	return 0
}

// Unwrap follows pointers and interfaces. The result is invalid if one is nil.
func Unwrap(value reflect.Value) reflect.Value {
	for value.Kind() == reflect.Pointer || value.Kind() == reflect.Interface {
		value = value.Elem()
	}
	return value
}

// Direct returns the type that a pointer points to, or else the type itself.
func Direct(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// Holds reports whether an address lies within a struct.
func Holds(value reflect.Value, address uintptr) bool {
	return address >= value.UnsafeAddr() && address < value.UnsafeAddr()+value.Type().Size()
}
