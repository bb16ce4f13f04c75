// Etcd-raft adapts go.etcd.io/raft/v3 to whitewater's node contract.
package main

import (
	"crypto/rand"
	"errors"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	ww "etcd-raft/whitewater"
)

// version is the library's version, set by build.sh.
var version string

// uncommittedFactor is the ratio of the limit on uncommitted entries to the option max_bytes.
const uncommittedFactor = 8

type node struct {
	*ww.Node
	// names lists all nodes; the library's id of a node is its position plus 1.
	names  []string
	raft   *raft.RawNode
	clock  clock
	events *events
	// states holds the state lines that wait for a sync.
	states     []ww.State
	stateLines ww.StateLines

	// storage mirrors the durable part of journal.
	storage      *raft.MemoryStorage
	journal      *ww.Journal[[]byte]
	asyncStorage bool
	atomicWrites bool
	// While blocked on a sync, the node queues its inputs.
	blocked       bool
	inputs        []input
	running       bool
	batchesInputs bool
	// unapplied holds the MsgStorageApply messages that wait for up to applyDelay each.
	unapplied  messageList
	applyDelay time.Duration

	state           state
	applied         uint64
	members         *raftpb.ConfState
	snapshotEntries uint64
	snapshotting    bool
	renewsSnapshots bool
	// listed holds the members in the stored snapshot, which the library would copy at each request.
	listed []uint64

	// Whether a follower takes writes and reads, and whether some snapshots fail to be sent.
	forwarding, followerReads, snapshotFailures bool
	// readMode is the trace's word for the library's ReadOnlyOption.
	readMode string
	// transition is the value of the option conf_change.
	transition string
	// If serializesChanges, the adapter validates membership changes in place of the library.
	serializesChanges bool
	// forgotAt is the time of the start, or of the last call of ForgetLeader.
	forgotAt time.Duration

	// waiting holds proposals and reads by a name that is unique in the run.
	waiting  map[string]*ww.Request
	requests uint64
	// reads holds the confirmed reads that wait for their read index to be applied.
	reads []confirmedRead
	// The pending change_members and transfer_leader, if any.
	change, transfer *ww.Request
}

func main() {
	ww.Run(ww.Description{
		Version:  version,
		Features: []string{"status", "leader-hint", "trace", "transfer", "membership", "late-sync", "disk-errors"},
	}, start)
}

func start(host *ww.Node) ww.Handler {
	rand.Reader = host.Entropy // The source of the library's election timeouts.
	n := &node{
		Node: host, names: host.Nodes(), storage: raft.NewMemoryStorage(),
		asyncStorage:      ww.Option(host.Launch, "async_storage", false),
		atomicWrites:      ww.Option(host.Launch, "atomic_writes", true),
		snapshotEntries:   max(ww.Option[uint64](host.Launch, "snapshot_entries", 1000), 1),
		forwarding:        ww.Option(host.Launch, "forwarding", false),
		followerReads:     ww.Option(host.Launch, "follower_reads", false),
		snapshotFailures:  ww.Option(host.Launch, "snapshot_failures", false),
		batchesInputs:     ww.Option(host.Launch, "batch_inputs", false),
		applyDelay:        ww.Milliseconds(ww.Option[int64](host.Launch, "apply_delay_ms", 0)),
		renewsSnapshots:   ww.Option(host.Launch, "renew_snapshots", true),
		transition:        ww.Option(host.Launch, "conf_change", "auto"),
		serializesChanges: !ww.Option(host.Launch, "validate_conf_changes", true),
		forgotAt:          host.Now(),
		readMode:          "index",
		state:             state{Values: ww.Store{}}, waiting: map[string]*ww.Request{},
	}
	if ww.Option(n.Launch, "lease_reads", false) {
		n.readMode = "lease"
	}
	if _, isKnown := transitions[n.transition]; !isKnown {
		ww.Misconfigured(errors.New("option conf_change: expected auto, v1, implicit or explicit"))
	}

	var peers []raft.Peer
	initial := new(raftpb.ConfState)
	for _, name := range n.names {
		peers = append(peers, raft.Peer{ID: n.id(name)})
		initial.Voters = append(initial.Voters, n.id(name))
	}
	switch ww.Option(n.Launch, "bootstrap", "entries") {
	case "entries":
	case "snapshot":
		n.state.Chain = ww.Entry{}.Next(1, "snapshot", nil).Chain
		n.store(&raftpb.Message{Snapshot: newSnapshot(1, 1, initial, n.state)})
	default:
		ww.Misconfigured(errors.New("option bootstrap: expected entries or snapshot"))
	}
	n.journal = ww.OpenJournal(n.Launch, "log", func(record []byte) { n.store(unmarshal(record, new(raftpb.Message))) })
	n.restore(n.storedSnapshot())
	n.raft = ww.Must(raft.NewRawNode(n.config()))
	if n.isEmpty() {
		ww.Check(n.raft.Bootstrap(peers))
	}
	n.events = newEvents(n)
	n.reportState()
	n.run()
	n.startTicks()
	n.watchCauses()
	if ww.Option(n.Launch, "hints", false) {
		n.scheduleHint()
	}
	return n
}

func (n *node) config() *raft.Config {
	config := &raft.Config{
		ID: n.id(n.ID), Storage: n.storage, Applied: n.applied,
		ElectionTick:       n.electionTicks(),
		HeartbeatTick:      ticksPerHeartbeat,
		MaxSizePerMsg:      ww.Option[uint64](n.Launch, "max_append_bytes", 1<<20),
		MaxInflightMsgs:    ww.Option(n.Launch, "max_inflight_messages", 64),
		PreVote:            ww.Option(n.Launch, "pre_vote", true),
		CheckQuorum:        ww.Option(n.Launch, "check_quorum", true),
		AsyncStorageWrites: n.asyncStorage,
		StepDownOnRemoval:  ww.Option(n.Launch, "step_down_on_removal", true),

		DisableProposalForwarding:   !n.forwarding,
		DisableConfChangeValidation: n.serializesChanges,
	}

	if ww.Option(n.Launch, "unlimited_apply", true) {
		config.MaxCommittedSizePerReady = math.MaxUint64
	}
	if limit := ww.Option[uint64](n.Launch, "max_bytes", 0); limit > 0 {
		config.MaxSizePerMsg = min(config.MaxSizePerMsg, limit)
		config.MaxInflightBytes, config.MaxCommittedSizePerReady = limit, limit
		config.MaxUncommittedEntriesSize = uncommittedFactor * limit
	}
	if n.readMode == "lease" {
		config.ReadOnlyOption, config.CheckQuorum = raft.ReadOnlyLeaseBased, true
	}
	return config
}

func (n *node) id(name string) uint64 { return uint64(slices.Index(n.names, name) + 1) }

func (n *node) name(id uint64) string {
	if id == raft.None {
		return ""
	}
	return n.names[id-1]
}

// namesOf returns sorted names.
func (n *node) namesOf(ids []uint64) []string {
	names := make([]string, 0, len(ids))
	for _, id := range ids {
		names = append(names, n.name(id))
	}
	slices.Sort(names)
	return names
}
