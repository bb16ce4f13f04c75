// Hashicorp-raft drives github.com/hashicorp/raft behind whitewater's node contract, over TCP.
package main

import (
	"errors"
	"net"
	"os"
	"os/signal"
	"reflect"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	ww "hashicorp-raft/whitewater"
)

var features = []string{"hello", "status", "leader-hint", "trace", "transfer", "membership"}

const (
	// shutdownTimeout exceeds the timeout of an RPC, for which Shutdown waits.
	shutdownTimeout     = 2 * time.Second
	maintenanceInterval = 300 * time.Millisecond
)

type node struct {
	events  *events
	raft    *raft.Raft
	machine *machine
	// Whether reads bypass the log: after VerifyLeader, or by the leader's lease alone.
	verifiedReads, leaseReads bool
	// servedTerm is the latest term in which this node has completed a Barrier as the leader.
	servedTerm atomic.Uint64
	// changing is held during a change_members request.
	changing sync.Mutex
}

func main() {
	if len(os.Args) != 2 {
		ww.Misconfigured(errors.New("usage: hashicorp-raft NODE.JSON"))
	}
	launch := ww.ReadLaunch(os.Args[1])
	n := start(launch)
	if ww.Option(launch, "maintenance", false) {
		go n.maintain()
	}

	// Replace the helper's handler, which exits at once.
	signal.Reset(syscall.SIGTERM)
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	go ww.Serve(launch, features, n.handle)
	<-terminated
	time.AfterFunc(shutdownTimeout, func() { os.Exit(0) })
	ww.Check(n.raft.Shutdown().Error())
}

// maintain takes snapshots, and alternates between two sets of timeouts.
func (n *node) maintain() {
	normal := n.raft.ReloadableConfig()
	relaxed := normal
	relaxed.HeartbeatTimeout += normal.HeartbeatTimeout / 4
	relaxed.ElectionTimeout += normal.ElectionTimeout / 4
	for {
		for _, config := range []raft.ReloadableConfig{relaxed, normal} {
			time.Sleep(maintenanceInterval)
			ww.Check(n.raft.ReloadConfig(config))
		}
		_ = n.raft.Snapshot().Error() // The library logs a failure.
	}
}

// start recovers the node, or bootstraps a cluster of all nodes, and starts the library.
func start(launch *ww.Launch) *node {
	logger := hclog.New(&hclog.LoggerOptions{Output: os.Stderr, Level: hclog.Info})
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(launch.ID)
	config.Logger = logger
	config.HeartbeatTimeout = ww.Milliseconds(launch.Timing.ElectionMin)
	config.ElectionTimeout = config.HeartbeatTimeout
	config.LeaderLeaseTimeout = config.HeartbeatTimeout
	if ww.Option(launch, "short_lease", false) {
		config.LeaderLeaseTimeout /= 2
	}
	config.CommitTimeout = ww.Milliseconds(launch.Timing.Heartbeat)
	config.SnapshotThreshold = ww.Option[uint64](launch, "snapshot_entries", 1000)
	config.SnapshotInterval = 200 * time.Millisecond
	config.TrailingLogs = ww.Option[uint64](launch, "trailing_logs", 100)
	config.MaxAppendEntries = ww.Option(launch, "max_append_entries", 64)
	config.PreVoteDisabled = !ww.Option(launch, "pre_vote", true)
	config.BatchApplyCh = ww.Option(launch, "batching", false)
	config.ShutdownOnRemove = false
	// 1.7 lacks this field.
	if field := reflect.ValueOf(config).Elem().FieldByName("RestoreCommittedLogs"); field.IsValid() {
		field.SetBool(ww.Option(launch, "restore_committed_logs", false))
	}
	if err := raft.ValidateConfig(config); err != nil {
		ww.Misconfigured(err)
	}

	listener := ww.Must(net.Listen("tcp", launch.PeerAddr))
	tcp := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: &stream{listener, launch}, MaxPool: 3, Timeout: time.Second, Logger: logger,
		MaxRPCsInFlight: ww.Option(launch, "max_rpcs_in_flight", raft.DefaultMaxRPCsInFlight),
	})
	files := ww.Must(raft.NewFileSnapshotStoreWithLogger(launch.DataDir, 2, logger))
	journal := openJournal(launch)
	snapshots := &snapshots{FileSnapshotStore: files, journal: journal, mayFail: ww.Option(launch, "snapshot_failures", false)}
	var members raft.Configuration
	for _, id := range launch.Nodes() {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	err := raft.BootstrapCluster(config, journal, journal, snapshots, tcp, members)
	if !errors.Is(err, raft.ErrCantBootstrap) {
		ww.Check(err)
	}
	journal.snapshot = ww.Must(snapshots.latest())
	events := newEvents(launch, journal)
	journal.events, snapshots.events = events, events
	machine := &machine{journal: journal, events: events, state: state{Values: ww.Store{}}}
	transport := newTransport(tcp, events, ww.Option(launch, "async_heartbeats", true))
	var fsm raft.FSM = machine
	if config.BatchApplyCh {
		fsm = batchingMachine{machine}
	}
	library := ww.Must(raft.NewRaft(config, fsm, journal, journal, snapshots, transport))
	events.library.Store(library)
	library.RegisterObserver(raft.NewObserver(nil, false, func(observation *raft.Observation) bool {
		return events.observed(observation, journal)
	}))
	return &node{
		events: events, raft: library, machine: machine,
		verifiedReads: ww.Option(launch, "verified_reads", false), leaseReads: ww.Option(launch, "lease_reads", false),
	}
}
