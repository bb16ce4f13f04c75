package main

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	ww "hashicorp-raft/whitewater"
)

// machine is the replicated state machine.
type machine struct {
	journal *journal
	events  *events
	// mutex guards the values against reads that bypass the log.
	mutex sync.Mutex
	state state
}

// batchingMachine is the machine as a raft.BatchingFSM.
type batchingMachine struct{ *machine }

// ApplyBatch implements raft.BatchingFSM.
func (m batchingMachine) ApplyBatch(logs []*raft.Log) []any {
	replies := make([]any, len(logs))
	for i, log := range logs {
		if log.Type == raft.LogCommand {
			replies[i] = m.Apply(log)
		} else {
			m.StoreConfiguration(log.Index, raft.DecodeConfiguration(log.Data))
		}
	}
	return replies
}

// state is the content of a snapshot.
type state struct {
	// The index and chain hash of the last entry applied.
	Index  uint64   `json:"index"`
	Chain  string   `json:"chain"`
	Values ww.Store `json:"values"`
}

// Apply implements raft.FSM.
func (m *machine) Apply(log *raft.Log) any {
	request := ww.Decode[*ww.Request](log.Data)
	m.mutex.Lock()
	reply := m.state.Values.Apply(request)
	m.mutex.Unlock()
	m.journal.mutex.Lock()
	m.state.Index, m.state.Chain = log.Index, m.journal.chain(log.Index)
	m.journal.mutex.Unlock()
	m.events.applied(ww.Entry{Index: log.Index, Term: log.Term, Chain: m.state.Chain}, request, reply)
	return reply
}

func (m *machine) read(key json.RawMessage) ww.Reply {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	return m.state.Values.Read(key)
}

// StoreConfiguration implements raft.ConfigurationStore.
func (m *machine) StoreConfiguration(index uint64, _ raft.Configuration) {
	m.journal.mutex.Lock()
	m.state.Index, m.state.Chain = index, m.journal.chain(index)
	m.journal.mutex.Unlock()
	m.events.mutex.Lock()
	defer m.events.mutex.Unlock()
	m.events.committed(index)
}

// Snapshot implements raft.FSM.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.journal.mutex.Lock()
	defer m.journal.mutex.Unlock()
	f := frozen{values: maps.Clone(m.state.Values), chains: map[uint64]string{}}
	f.chains[m.journal.snapshot.index] = m.journal.snapshot.chain
	for index := max(m.state.Index+1, m.journal.first); index <= m.journal.last; index++ {
		f.chains[index] = m.journal.chain(index)
	}
	f.chains[m.state.Index] = m.state.Chain
	return f, nil
}

// Restore implements raft.FSM. The library calls it at startup, and for a leader's snapshot once
// all earlier entries have been applied.
func (m *machine) Restore(source io.ReadCloser) error {
	defer source.Close()
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.state = state{}
	if err := json.NewDecoder(source).Decode(&m.state); err != nil {
		return err
	}
	m.journal.mutex.Lock()
	installed := m.journal.installed
	m.journal.installed = nil
	m.journal.mutex.Unlock()
	if installed != nil {
		m.events.snapshot("install", *installed)
	}
	return nil
}

// frozen is a copy of the state, waiting to be saved.
type frozen struct {
	values ww.Store
	// chains has the hash of each index at which the snapshot may end. The library counts a barrier
	// as applied without passing it to the machine.
	chains map[uint64]string
}

// Persist implements raft.FSMSnapshot.
func (f frozen) Persist(to raft.SnapshotSink) error {
	to.(*sink).operation = "take"
	index := to.(*sink).info.index
	if _, err := to.Write(ww.Encode(state{Index: index, Chain: f.chains[index], Values: f.values})); err != nil {
		to.Cancel()
		return err
	}
	return to.Close()
}

// Release implements raft.FSMSnapshot.
func (f frozen) Release() {}

// snapshots wraps the library's snapshot store with tracing.
type snapshots struct {
	*raft.FileSnapshotStore
	journal *journal
	events  *events
	// If mayFail, every second of the attempts to create a snapshot fails.
	mayFail  bool
	attempts atomic.Uint64
}

// snapshotInfo is the snapshot metadata that the journal and the trace need.
type snapshotInfo struct {
	index, term uint64
	chain, hash string
	members     members
}

// sink receives a snapshot: this node's own, or a leader's.
type sink struct {
	raft.SnapshotSink
	store     *snapshots
	operation string
	info      snapshotInfo
	text      []byte
	isClosed  bool
}

// Create implements raft.SnapshotStore.
func (s *snapshots) Create(
	version raft.SnapshotVersion, index, term uint64,
	configuration raft.Configuration, configurationIndex uint64, transport raft.Transport,
) (raft.SnapshotSink, error) {
	if s.mayFail && s.attempts.Add(1)%2 == 0 {
		return nil, errors.New("the option snapshot_failures refuses this snapshot")
	}

	inner, err := s.FileSnapshotStore.Create(version, index, term, configuration, configurationIndex, transport)
	if err != nil {
		return nil, err
	}
	info := snapshotInfo{
		index: index, term: term, members: membersOf(configurationIndex, configuration),
	}
	return &sink{SnapshotSink: inner, store: s, operation: "install", info: info}, nil
}

func (s *sink) Write(text []byte) (int, error) {
	s.text = append(s.text, text...)
	return s.SnapshotSink.Write(text)
}

// Close makes the snapshot durable. The library closes its own snapshots twice.
func (s *sink) Close() error {
	if err := s.SnapshotSink.Close(); err != nil || s.isClosed {
		return err
	}
	s.isClosed = true
	if err := s.info.read(s.text); err != nil {
		return err
	}
	s.store.journal.mutex.Lock()
	// A local snapshot may finish after a later one was installed.
	if s.info.index > s.store.journal.snapshot.index {
		s.store.journal.snapshot = s.info
	}
	if s.operation == "install" {
		// The state machine may still be applying earlier entries, so the install is traced later,
		// in Restore.
		s.store.journal.installed = &s.info
	}
	s.store.journal.mutex.Unlock()
	if s.operation == "take" {
		s.store.events.snapshot("take", s.info)
	}
	return nil
}

func (i *snapshotInfo) read(text []byte) error {
	var state state
	err := json.Unmarshal(text, &state)
	i.chain, i.hash = state.Chain, ww.Hash(text)
	return err
}

// latest returns the metadata of the latest snapshot on disk.
func (s *snapshots) latest() (snapshotInfo, error) {
	all, err := s.List()
	if err != nil || len(all) == 0 {
		return snapshotInfo{}, err
	}
	meta, source, err := s.Open(all[0].ID)
	if err != nil {
		return snapshotInfo{}, err
	}
	defer source.Close()
	text, err := io.ReadAll(source)
	if err != nil {
		return snapshotInfo{}, err
	}
	info := snapshotInfo{
		index: meta.Index, term: meta.Term,
		members: membersOf(meta.ConfigurationIndex, meta.Configuration),
	}
	return info, info.read(text)
}
