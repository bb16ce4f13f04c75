package main

import (
	"cmp"
	"encoding/binary"
	"sync"

	"github.com/hashicorp/raft"

	ww "hashicorp-raft/whitewater"
)

// journal is the library's LogStore and StableStore: an append-only file with one JSON record per
// line, and the resulting state in memory.
type journal struct {
	mutex  sync.Mutex
	file   *ww.Journal[*record]
	events *events

	values      map[string][]byte
	logs        map[uint64]*entry
	first, last uint64
	// The latest snapshot. The log may continue after it, with a gap before it.
	snapshot snapshotInfo
	// A leader's snapshot that is on disk and has yet to reach the state machine.
	installed *snapshotInfo
}

// entry is a log entry with its chain hash, which cannot be recomputed after compaction.
type entry struct {
	Log   raft.Log `json:"log"`
	Chain string   `json:"chain"`
}

// record is a line of the file. It holds a key with its value, entries to store, or a range to
// delete.
type record struct {
	Key    string     `json:"key,omitempty"`
	Value  []byte     `json:"value,omitempty"`
	Store  []*entry   `json:"store,omitempty"`
	Delete *[2]uint64 `json:"delete,omitempty"`
}

func openJournal(launch *ww.Launch) *journal {
	j := &journal{values: map[string][]byte{}, logs: map[uint64]*entry{}}
	j.file = ww.OpenJournal(launch, "journal", j.take)
	return j
}

// save makes a record durable.
func (j *journal) save(record *record) {
	j.file.Append(record)
	j.file.Sync()
	j.take(record)
}

// take applies a record to the in-memory state.
func (j *journal) take(record *record) {
	if record.Key != "" {
		j.values[record.Key] = record.Value
	}
	for _, entry := range record.Store {
		index := entry.Log.Index
		j.logs[index] = entry
		j.first, j.last = min(cmp.Or(j.first, index), index), max(j.last, index)
	}
	if record.Delete == nil {
		return
	}
	for index := record.Delete[0]; index <= record.Delete[1]; index++ {
		delete(j.logs, index)
	}
	j.first, j.last = 0, 0
	for index := range j.logs {
		if j.first == 0 || index < j.first {
			j.first = index
		}
		j.last = max(j.last, index)
	}
}

// chain returns the chain hash of the entry at an index.
func (j *journal) chain(index uint64) string {
	if index == j.snapshot.index {
		return j.snapshot.chain
	}
	if entry, exists := j.logs[index]; exists {
		return entry.Chain
	}
	return ""
}

// end returns the index and term of the last entry that this node has, in its log or covered by
// its snapshot.
func (j *journal) end() (index, term uint64) {
	if j.last > j.snapshot.index {
		return j.last, j.logs[j.last].Log.Term
	}
	return j.snapshot.index, j.snapshot.term
}

// members returns the latest configuration in the log or the snapshot.
func (j *journal) members() members {
	for index := j.last; index > j.snapshot.index; index-- {
		if entry, exists := j.logs[index]; exists && entry.Log.Type == raft.LogConfiguration {
			return membersOf(index, raft.DecodeConfiguration(entry.Log.Data))
		}
	}
	return j.snapshot.members
}

// FirstIndex implements raft.LogStore.
func (j *journal) FirstIndex() (uint64, error) {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	return j.first, nil
}

// LastIndex implements raft.LogStore.
func (j *journal) LastIndex() (uint64, error) {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	return j.last, nil
}

// GetLog implements raft.LogStore.
func (j *journal) GetLog(index uint64, log *raft.Log) error {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	entry, exists := j.logs[index]
	if !exists {
		return raft.ErrLogNotFound
	}
	*log = entry.Log
	return nil
}

// StoreLog implements raft.LogStore.
func (j *journal) StoreLog(log *raft.Log) error { return j.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (j *journal) StoreLogs(logs []*raft.Log) error {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	entries := make([]*entry, 0, len(logs))
	before := j.chain(logs[0].Index - 1)
	for _, log := range logs {
		before = ww.Entry{Chain: before}.Next(log.Term, kind(log), log.Data).Chain
		entries = append(entries, &entry{Log: *log, Chain: before})
	}
	j.save(&record{Store: entries})
	j.events.stored(entries)
	return nil
}

// DeleteRange implements raft.LogStore. It truncates a conflicting suffix, or compacts a prefix
// that a snapshot covers.
func (j *journal) DeleteRange(first, last uint64) error {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	cutsEnd := last >= j.last && (first > j.first || first > j.snapshot.index)
	j.save(&record{Delete: &[2]uint64{first, last}})
	if cutsEnd {
		j.events.truncated(first, j.members())
	}
	return nil
}

// Set implements raft.StableStore.
func (j *journal) Set(key, value []byte) error {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	j.save(&record{Key: string(key), Value: value})
	j.events.valueSaved(string(key), j)
	return nil
}

// Get implements raft.StableStore.
func (j *journal) Get(key []byte) ([]byte, error) {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	return j.values[string(key)], nil
}

// SetUint64 implements raft.StableStore.
func (j *journal) SetUint64(key []byte, value uint64) error {
	return j.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 implements raft.StableStore.
func (j *journal) GetUint64(key []byte) (uint64, error) {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	return j.number(string(key)), nil
}

func (j *journal) number(key string) uint64 {
	if value := j.values[key]; len(value) == 8 {
		return binary.BigEndian.Uint64(value)
	}
	return 0
}
