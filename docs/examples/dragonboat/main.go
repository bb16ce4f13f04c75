// A three-node key-value server on dragonboat that speaks whitewater's JSON lines.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/plugin/tan"
	sm "github.com/lni/dragonboat/v4/statemachine"
)

const shard = 1

var (
	id       = flag.Uint64("id", 0, "replica id, 1 to 3")
	dir      = flag.String("dir", "", "data directory")
	logDB    = flag.String("logdb", "pebble", "pebble or tan")
	machine  = flag.String("machine", "memory", "memory or disk")
	snapshot = flag.Uint64("snapshot", 10, "SnapshotEntries")
	preVote  = flag.Bool("prevote", false, "PreVote")
)

type fields = map[string]any

type request struct {
	Type, Key       string
	Value, From, To any
	MsgID           uint64 `json:"msg_id"`
}

// store is an IStateMachine. A result is an error code, or 0.
type store struct {
	Index  uint64
	Values fields
}

func (s *store) Update(e sm.Entry) (sm.Result, error) {
	var r request
	must(json.Unmarshal(e.Cmd, &r))
	s.Index = e.Index
	switch old := s.Values[r.Key]; {
	case r.Type == "write":
		s.Values[r.Key] = r.Value
	case old == nil:
		return sm.Result{Value: 20}, nil
	case old != r.From:
		return sm.Result{Value: 22}, nil
	default:
		s.Values[r.Key] = r.To
	}
	return sm.Result{}, nil
}

func (s *store) Lookup(key any) (any, error) { return s.Values[key.(string)], nil }
func (s *store) Close() error                { return nil }

func (s *store) SaveSnapshot(w io.Writer, _ sm.ISnapshotFileCollection, _ <-chan struct{}) error {
	return json.NewEncoder(w).Encode(s)
}

func (s *store) RecoverFromSnapshot(r io.Reader, _ []sm.SnapshotFile, _ <-chan struct{}) error {
	data, err := io.ReadAll(r)
	*s = store{}
	return errors.Join(err, json.Unmarshal(data, s))
}

// diskStore is an IOnDiskStateMachine. Sync replaces its file atomically.
type diskStore struct {
	sync.Mutex
	state store
}

func (d *diskStore) Open(<-chan struct{}) (uint64, error) {
	d.state.Values = fields{}
	if data, err := os.ReadFile(*dir + "/state"); !os.IsNotExist(err) {
		must(errors.Join(err, json.Unmarshal(data, &d.state)))
	}
	return d.state.Index, nil
}

func (d *diskStore) Update(entries []sm.Entry) ([]sm.Entry, error) {
	d.Lock()
	defer d.Unlock()
	for i, e := range entries {
		entries[i].Result, _ = d.state.Update(e)
	}
	return entries, nil
}

func (d *diskStore) Lookup(key any) (any, error) {
	d.Lock()
	defer d.Unlock()
	return d.state.Lookup(key)
}

func (d *diskStore) Sync() error {
	f, err := os.Create(*dir + "/state.tmp")
	must(err)
	must(errors.Join(json.NewEncoder(f).Encode(d.state), f.Sync(), f.Close()))
	must(os.Rename(f.Name(), *dir+"/state"))
	f, err = os.Open(*dir)
	return errors.Join(err, f.Sync(), f.Close())
}

func (d *diskStore) PrepareSnapshot() (any, error) { return json.Marshal(d.state) }
func (d *diskStore) Close() error                  { return nil }

func (d *diskStore) SaveSnapshot(data any, w io.Writer, _ <-chan struct{}) error {
	_, err := w.Write(data.([]byte))
	return err
}

func (d *diskStore) RecoverFromSnapshot(r io.Reader, _ <-chan struct{}) error {
	d.Lock()
	defer d.Unlock()
	return d.state.RecoverFromSnapshot(r, nil, nil)
}

func failure(code uint64, text any) fields {
	return fields{"type": "error", "code": code, "text": fmt.Sprint(text)}
}

func answer(host *dragonboat.NodeHost, r request) fields {
	ctx, cancel := context.WithTimeout(context.Background(), 900*time.Millisecond)
	defer cancel()
	switch r.Type {
	case "read":
		value, err := host.SyncRead(ctx, shard, r.Key)
		if err != nil {
			return failure(11, err)
		} else if value == nil {
			return failure(20, "no such key")
		}
		return fields{"type": "read_ok", "value": value}
	case "write", "cas":
		if _, _, known, _ := host.GetLeaderID(shard); !known {
			return failure(11, "no leader")
		}
		command, _ := json.Marshal(r)
		result, err := host.SyncPropose(ctx, host.GetNoOPSession(shard), command)
		if err != nil {
			return failure(0, err) // the outcome is unknown
		} else if result.Value != 0 {
			return failure(result.Value, "comparison failed")
		}
		return fields{"type": r.Type + "_ok"}
	case "status":
		leader, term, _, _ := host.GetLeaderID(shard)
		role := "follower"
		if leader == *id {
			role = "leader"
		}
		return fields{"type": "status_ok", "role": role, "term": term}
	case "transfer_leader":
		to := uint64(r.To.(string)[1] - '0')
		for err := host.RequestLeaderTransfer(shard, to); err == nil; err = ctx.Err() {
			time.Sleep(50 * time.Millisecond)
			if leader, _, _, _ := host.GetLeaderID(shard); leader == to {
				return fields{"type": "transfer_leader_ok"}
			}
		}
		return failure(0, "not transferred")
	}
	return failure(10, "unknown request")
}

func serve(host *dragonboat.NodeHost, conn net.Conn) {
	defer conn.Close()
	for input := json.NewDecoder(conn); ; {
		var m struct {
			Src, Dest string
			Body      request
		}
		if input.Decode(&m) != nil {
			return
		}
		go func() {
			body := answer(host, m.Body)
			body["in_reply_to"] = m.Body.MsgID
			json.NewEncoder(conn).Encode(fields{"src": m.Dest, "dest": m.Src, "body": body})
		}()
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	flag.Parse()
	members := map[uint64]string{1: "10.77.0.1:7000", 2: "10.77.0.2:7000", 3: "10.77.0.3:7000"}
	expert := config.ExpertConfig{
		Engine: config.EngineConfig{ExecShards: 1, CommitShards: 1, ApplyShards: 1, SnapshotShards: 3, CloseShards: 1},
		LogDB:  config.GetTinyMemLogDBConfig(),
	}
	expert.LogDB.Shards = 1
	if *logDB == "tan" {
		expert.LogDBFactory = tan.Factory
	}
	host, err := dragonboat.NewNodeHost(config.NodeHostConfig{
		NodeHostDir: *dir + "/raft", RTTMillisecond: 30, RaftAddress: members[*id], Expert: expert,
	})
	must(err)
	c := config.Config{
		ShardID: shard, ReplicaID: *id, ElectionRTT: 10, HeartbeatRTT: 2, CheckQuorum: true,
		PreVote: *preVote, SnapshotEntries: *snapshot, CompactionOverhead: 2,
	}
	if *machine == "disk" {
		must(host.StartOnDiskReplica(members, false, func(_, _ uint64) sm.IOnDiskStateMachine { return &diskStore{} }, c))
	} else {
		must(host.StartReplica(members, false, func(_, _ uint64) sm.IStateMachine { return &store{Values: fields{}} }, c))
	}
	listener, err := net.Listen("tcp", ":8080")
	must(err)
	for {
		conn, err := listener.Accept()
		must(err)
		go serve(host, conn)
	}
}
