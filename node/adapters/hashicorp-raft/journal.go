package main

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	ww "hashicorp-raft/whitewater"
)

// journal is the library's LogStore and StableStore: an append-only file with one JSON record per
// line, and the resulting state in memory.
type journal struct {
	mutex sync.Mutex
	file  *os.File
	// size is the length of the file's durable records.
	size   int64
	events *events
	// A monotonic log refuses gaps, as raft-wal does.
	isMonotonic bool
	// The commit index that was stored with the latest entries, and the one for the next.
	commit, stagedCommit uint64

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
	Commit uint64     `json:"commit,omitempty"`
	Delete *[2]uint64 `json:"delete,omitempty"`
}

func openJournal(launch *ww.Launch) *journal {
	j := &journal{values: map[string][]byte{}, logs: map[uint64]*entry{}}
	j.isMonotonic = ww.Option(launch, "monotonic_log", false)
	// The helper only recovers the file, because it would exit on a failed write.
	ww.OpenJournal(launch, "journal", j.take)
	j.file = ww.Must(os.OpenFile(filepath.Join(launch.DataDir, "journal"), os.O_WRONLY|os.O_APPEND, 0))
	j.size = ww.Must(j.file.Stat()).Size()
	return j
}

// save makes a record durable, or rolls it back.
func (j *journal) save(record *record) error {
	line := append(ww.Encode(record), '\n')
	_, err := j.file.Write(line)
	if err == nil {
		err = j.file.Sync()
	}
	if err != nil {
		ww.Check(j.file.Truncate(j.size))
		return err
	}

	j.size += int64(len(line))
	j.take(record)
	return nil
}

// take applies a record to the in-memory state.
func (j *journal) take(record *record) {
	if record.Key != "" {
		j.values[record.Key] = record.Value
	}
	j.commit = cmp.Or(record.Commit, j.commit)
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
	if j.isMonotonic && j.last > 0 && logs[0].Index != j.last+1 {
		return fmt.Errorf("entry %d does not follow entry %d", logs[0].Index, j.last)
	}

	entries := make([]*entry, 0, len(logs))
	before := j.chain(logs[0].Index - 1)
	for _, log := range logs {
		before = ww.Entry{Chain: before}.Next(log.Term, kind(log), log.Data).Chain
		entries = append(entries, &entry{Log: *log, Chain: before})
	}
	if err := j.save(&record{Store: entries, Commit: j.stagedCommit}); err != nil {
		return err
	}
	j.events.stored(entries, logs[len(logs)-1])
	return nil
}

// IsMonotonic implements raft.MonotonicLogStore.
func (j *journal) IsMonotonic() bool { return j.isMonotonic }

// StageCommitIndex implements raft.CommitTrackingLogStore.
func (j *journal) StageCommitIndex(index uint64) error {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	j.stagedCommit = index
	return nil
}

// GetCommitIndex implements raft.CommitTrackingLogStore.
func (j *journal) GetCommitIndex() (uint64, error) {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	return min(j.commit, j.last), nil
}

// DeleteRange implements raft.LogStore. It truncates a conflicting suffix, compacts a prefix that a
// snapshot covers, or empties a monotonic log after a snapshot.
func (j *journal) DeleteRange(first, last uint64) error {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	from := first
	if first <= j.first {
		from = max(first, j.snapshot.index+1)
	}
	cutsEnd := last >= j.last && from <= j.last
	if err := j.save(&record{Delete: &[2]uint64{first, last}}); err != nil {
		return err
	}
	if cutsEnd {
		j.events.truncated(from, j.members())
	}
	return nil
}

// Set implements raft.StableStore.
func (j *journal) Set(key, value []byte) error {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	if err := j.save(&record{Key: string(key), Value: value}); err != nil {
		if string(key) == keyVoteCandidate {
			j.events.voteTorn(j)
		}
		return err
	}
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
