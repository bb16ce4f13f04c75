package main

import (
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	ww "etcd-raft/whitewater"
)

// state is the content of a snapshot.
type state struct {
	// Chain is the chain hash of the last applied entry.
	Chain string `json:"chain"`
	// MembersIndex is the index of the last applied configuration change.
	MembersIndex uint64   `json:"members_index"`
	Values       ww.Store `json:"values"`
	// Admitted holds the highest request numbers of each incarnation of a node, in order.
	Admitted map[string][]uint64 `json:"admitted,omitempty"`
}

// admittedMax is the number of requests of one incarnation that may overtake another.
const admittedMax = 32

// admit reports whether a command is certainly new. The network may repeat a forwarded proposal, and
// the library then appends it twice.
func (s *state) admit(name string) bool {
	split := strings.LastIndexByte(name, ' ')
	origin, number := name[:split], ww.Must(strconv.ParseUint(name[split+1:], 10, 64))

	numbers := s.Admitted[origin]
	at, isKnown := slices.BinarySearch(numbers, number)
	if isKnown || at == 0 && len(numbers) == admittedMax {
		return false
	}

	if s.Admitted == nil {
		s.Admitted = map[string][]uint64{}
	}
	numbers = slices.Insert(numbers, at, number)
	s.Admitted[origin] = numbers[max(len(numbers)-admittedMax, 0):]
	return true
}

// recordOf returns the journal record of a Ready, in the layout of MsgStorageAppend.
func recordOf(ready *raft.Ready) *raftpb.Message {
	hard := pointer(ready.HardState)
	record := &raftpb.Message{Entries: ready.Entries, Term: hard.Term, Vote: hard.Vote, Commit: hard.Commit}
	if !raft.IsEmptySnap(ready.Snapshot) {
		record.Snapshot = pointer(ready.Snapshot)
	}
	return record
}

func hardStateOf(record *raftpb.Message) (hard *raftpb.HardState, exists bool) {
	hard = &raftpb.HardState{Term: record.Term, Vote: record.Vote, Commit: record.Commit}
	return hard, !raft.IsEmptyHardState(field(hard))
}

// persist writes a record, and calls done once its sync, if any, and all earlier ones have completed.
func (n *node) persist(record *raftpb.Message, sync bool, done func()) {
	_, hasHardState := hardStateOf(record)
	// With asynchronous storage, an earlier record may still be on its way to n.storage.
	maySplit := !n.atomicWrites && !n.asyncStorage && !n.isEmpty() && record.Snapshot == nil
	if maySplit && hasHardState && len(record.Entries) > 0 {
		n.appendInTwoSteps(record)
	} else if hasHardState || record.Snapshot != nil || len(record.Entries) > 0 {
		n.journal.Append(marshal(record))
	}
	if sync {
		n.journal.Sync()
	}
	n.journal.WhenSynced(func() {
		n.store(record)
		done()
	})
}

// appendInTwoSteps syncs a record's entries before it writes its commit index.
func (n *node) appendInTwoSteps(record *raftpb.Message) {
	stored, _, err := n.storage.InitialState()
	ww.Check(err)
	n.journal.Append(marshal(&raftpb.Message{Entries: record.Entries, Term: record.Term, Vote: record.Vote, Commit: pointer(stored).Commit}))
	n.journal.Sync()
	n.journal.Append(marshal(&raftpb.Message{Term: record.Term, Vote: record.Vote, Commit: record.Commit}))
}

// store makes a record visible to the library.
func (n *node) store(record *raftpb.Message) {
	if snapshot := record.Snapshot; snapshot != nil {
		index, term, members := metadata(snapshot)
		n.listed = slices.Concat(members.Voters, members.Learners, members.VotersOutgoing)
		if stored, err := n.storage.Term(index); err == nil && stored == term {
			ww.Must(n.storage.CreateSnapshot(index, members, snapshot.Data))
			ww.Check(n.storage.Compact(index))
		} else {
			ww.Check(n.storage.ApplySnapshot(field(snapshot)))
		}
	}
	ww.Check(n.storage.Append(record.Entries))
	if hard, exists := hardStateOf(record); exists {
		ww.Check(n.storage.SetHardState(field(hard)))
	}
}

func (n *node) isEmpty() bool { return ww.Must(n.storage.LastIndex()) == 0 }

func (n *node) storedSnapshot() *raftpb.Snapshot { return pointer(ww.Must(n.storage.Snapshot())) }

func newSnapshot(index, term uint64, members *raftpb.ConfState, state state) *raftpb.Snapshot {
	at := &raftpb.SnapshotMetadata{Index: field(&index), Term: field(&term), ConfState: field(members)}
	return &raftpb.Snapshot{Data: ww.Encode(state), Metadata: field(at)}
}

func metadata(snapshot *raftpb.Snapshot) (index, term uint64, members *raftpb.ConfState) {
	at := pointer(snapshot.Metadata)
	return get(at.Index), get(at.Term), pointer(at.ConfState)
}

func (n *node) restore(snapshot *raftpb.Snapshot) {
	n.applied, _, n.members = metadata(snapshot)
	if n.applied > 0 {
		n.state = ww.Decode[state](snapshot.Data)
	}
}

// takeSnapshotIfDue compacts the log up to the applied index.
func (n *node) takeSnapshotIfDue() {
	compacted := ww.Must(n.storage.FirstIndex()) - 1
	// A node rejects a snapshot that does not list it, so a new member needs a new snapshot.
	isOutdated := n.renewsSnapshots && compacted > 0 && n.state.MembersIndex > compacted && n.snapshotLacksMember()
	if n.snapshotting || (n.applied-compacted < n.snapshotEntries && !isOutdated) {
		return
	}
	n.snapshotting = true
	snapshot := newSnapshot(n.applied, ww.Must(n.storage.Term(n.applied)), n.members, n.state)
	n.persist(&raftpb.Message{Snapshot: snapshot}, true, func() {
		n.snapshotting = false
		n.events.snapshot("take", snapshot)
		n.run() // The next snapshot may be due.
	})
}

func (n *node) snapshotLacksMember() bool {
	isUnlisted := func(id uint64) bool { return !slices.Contains(n.listed, id) }
	return slices.ContainsFunc(n.members.Voters, isUnlisted) || slices.ContainsFunc(n.members.Learners, isUnlisted)
}
