package node

import (
	"reflect"
	"sort"
	"sync"
	"unsafe"

	"whitewater.lab/layout"
	"whitewater.lab/solution"
)

// observer prints state lines, which must claim nothing that the solution has not.
//
// It reads the term and the log when the solution saves them, so it shows only what is durable. It reads
// the role, the commit index and the match indexes while no lock in the Raft struct is held, so it sees
// no change half made. It shows a vote only once the vote counts: solutions may store one and then
// refuse it, or save a new term with the last term's vote, and both are harmless.
type observer struct {
	layout *layout.Layout
	nodes  []string
	me     int
	disk   *disk

	mutex sync.Mutex
	// peer is nil until Make has returned, and if the layout is unknown.
	peer *solution.Peer
	// held has the locks that are held. Once peer is set, only those in the Raft struct count.
	held map[uintptr]bool
	// hasLock says that the Raft struct has a lock. Without one, match indexes change unseen.
	hasLock bool

	durable durable
	// unchecked is a later save, whose log may end before its slice does.
	unchecked *durable
	volatile  volatile
	counted   vote
	// confirmed is the last term that GetState was asked about, and led the last that it reported as led.
	confirmed, led int

	printer
}

// durable is the state that the solution has saved, or has promised to have saved.
type durable struct {
	term, vote                  int
	snapshotIndex, snapshotTerm int
	// entries are those after the snapshot.
	entries []layout.Entry
}

func (d *durable) last() int { return d.snapshotIndex + len(d.entries) }

// at returns an entry of term 0 if the log has none at that index.
func (d *durable) at(index int) layout.Entry {
	if index <= d.snapshotIndex || index > d.last() {
		return layout.Entry{}
	}
	return d.entries[index-d.snapshotIndex-1]
}

type volatile struct {
	term, commit int
	role         string
	match        []int
}

func (o *observer) begin(peer *solution.Peer) {
	if !o.layout.IsKnown() {
		return
	}
	o.mutex.Lock()
	defer o.mutex.Unlock()
	o.peer, o.counted, o.confirmed, o.led = peer, o.disk.saved.Granted, noTerm, noTerm
	for lock := range o.held {
		if !solution.Holds(peer.Struct, lock) {
			delete(o.held, lock)
		}
	}
	o.readDurable()
	o.update()
}

func (o *observer) locked(lock unsafe.Pointer) {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	if o.held == nil {
		o.held = map[uintptr]bool{}
	}
	if o.peer == nil || solution.Holds(o.peer.Struct, uintptr(lock)) {
		o.held[uintptr(lock)], o.hasLock = true, o.peer != nil
	}
}

func (o *observer) unlocking(lock unsafe.Pointer) {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	if o.held[uintptr(lock)] {
		delete(o.held, uintptr(lock))
		o.update()
	}
}

func (o *observer) saved() {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	if o.peer != nil {
		o.readDurable()
	}
}

// granted runs before a reply grants a vote. The reply promises that the vote is durable, so the line
// shows it even if it is not. A restart then proves the bug.
func (o *observer) granted(v vote) {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	// With an entry of that term, the election is over, and the line would show the vote beside a later log.
	if o.peer == nil || len(o.durable.entries) > 0 && o.durable.at(o.durable.last()).Term == v.Term {
		return
	}
	// The fields have other values after a pre-vote, or if the peer has moved on.
	if v.Term == o.read(o.layout.Term) && (!o.layout.HasVote() || v.Candidate == o.read(o.layout.Vote)) {
		// Without a lock, no line has shown yet that a defeated candidate gave up its own vote.
		o.update()
		o.count(v)
		o.update()
	}
}

// campaigns runs before each request for a vote. The first of a term makes the candidate's own vote count.
func (o *observer) campaigns(term int) {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	hasVoted := o.durable.vote == o.me || !o.layout.HasVote()
	if o.peer != nil && term == o.durable.term && term > o.counted.Term && hasVoted {
		o.count(vote{term, o.me})
	}
}

func (o *observer) count(v vote) {
	if o.durable.term, o.durable.vote = v.Term, v.Candidate; o.counted != v {
		o.counted = v
		o.disk.saveGranted(v)
	}
}

func (o *observer) publish() {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	o.update()
}

func (o *observer) raft() reflect.Value      { return o.peer.Struct }
func (o *observer) read(n layout.Number) int { return o.layout.Read(o.raft(), n) }

func (o *observer) readDurable() {
	l := o.layout
	d := durable{term: o.read(l.Term), vote: layout.None}
	if l.HasVote() {
		d.vote = o.read(l.Vote)
	} else if o.counted.Term == d.term {
		d.vote = o.counted.Candidate
	}
	if l.Snapshots && o.read(l.SnapshotIndex) > 0 {
		d.snapshotIndex, d.snapshotTerm = o.read(l.SnapshotIndex), o.read(l.SnapshotTerm)
	}

	// A save in the middle of a change may leave a hole before the log. The next one usually closes it.
	if position := d.snapshotIndex + 1 - o.read(l.First); position >= 0 {
		d.entries = l.Entries(o.raft(), position)
	} else if l.Length(o.raft()) > 0 {
		return
	}

	// The field for the log's end may be set only after the save, so it is read when the lock is free.
	o.unchecked = &d
	if last, isKnown := l.LastIndex(o.raft()); !isKnown || last >= d.last() {
		o.adoptSave()
	}
}

// adoptSave makes the last save the durable state, without the elements after the end of the log.
func (o *observer) adoptSave() {
	d := *o.unchecked
	if last, isKnown := o.layout.LastIndex(o.raft()); isKnown && last >= d.snapshotIndex && last < d.last() {
		d.entries = d.entries[:last-d.snapshotIndex]
	}
	o.durable, o.unchecked, o.isLogChanged = d, nil, true
}

func (o *observer) readVolatile() {
	l, v, d := o.layout, &o.volatile, &o.durable
	if !l.Persists {
		o.readDurable()
	}
	if o.unchecked != nil {
		o.adoptSave()
	}
	wasLeading := v.role == "leader" && v.term == o.read(l.Term)
	v.term, v.role, v.match = o.read(l.Term), l.RoleOf(o.raft()), nil

	if v.role == "leader" && !wasLeading {
		if v.term == d.term && (d.vote == o.me || o.isConfirmed(v.term)) {
			o.count(vote{v.term, o.me})
		} else {
			v.role = "candidate"
		}
	}

	o.advanceCommit()

	if v.role == "leader" && o.hasLock {
		v.match = l.MatchIndexes(o.raft())
	}
}

// advanceCommit follows the commit index over the entries that are durable too. It never falls.
func (o *observer) advanceCommit() {
	l, v, d := o.layout, &o.volatile, &o.durable
	if v.commit < d.snapshotIndex {
		v.commit = d.snapshotIndex
	}
	commit, position, reached := o.read(l.Commit), v.commit+1-o.read(l.First), v.commit
	if commit <= reached || position < 0 {
		return
	}
	for _, entry := range l.Entries(o.raft(), position) {
		if reached == commit || reached >= d.last() || entry != d.at(reached+1) {
			break
		}
		reached++
	}

	// A leader that seemed to stop at an entry of an earlier term would be accused of Figure 8's mistake.
	isExact := reached == commit && !l.CommitMayLag
	if isExact || v.role != "leader" || d.at(reached).Term == v.term {
		v.commit = reached
	}
}

// isConfirmed asks GetState about a leader that has not voted for itself. It may be a deposed one, seen
// between the changes of its term and of its role. The answer comes later.
func (o *observer) isConfirmed(term int) bool {
	if o.confirmed != term {
		o.confirmed = term
		go func() {
			if current, isLeader := o.peer.GetState(); isLeader {
				o.mutex.Lock()
				defer o.mutex.Unlock()
				o.led = current
				o.update()
			}
		}()
	}
	return o.led == term
}

// update prints a line if anything has changed.
func (o *observer) update() {
	// The first line must show all that the peer has recovered.
	if o.peer == nil || o.seq == 0 && o.unchecked != nil && len(o.held) > 0 {
		return
	}
	if len(o.held) == 0 {
		o.readVolatile()
	}

	d, v := &o.durable, o.volatile
	state := state{Term: d.term, Role: "follower", Commit: v.commit, Last: d.last(), SnapshotIndex: d.snapshotIndex, SnapshotTerm: d.snapshotTerm}
	if state.Commit > state.Last {
		state.Commit = state.Last
	}
	if state.Commit < d.snapshotIndex {
		state.Commit = d.snapshotIndex
	}
	if o.counted == (vote{d.term, d.vote}) {
		state.Vote = &o.nodes[d.vote]
	}
	if v.term == d.term && v.role != "" {
		state.Role = v.role
	}

	if !o.isNew(state, d) {
		return
	}
	var match map[string]int
	if state.Role == "leader" {
		match = o.explainingMatch(state.Commit)
	}
	o.print(state, d, o.nodes, match, o.layout.TermOffset)
}

// explainingMatch returns the peers' match indexes if a majority of them reaches the commit index.
// Otherwise the solution commits by other means, and its match indexes prove nothing.
func (o *observer) explainingMatch(commit int) map[string]int {
	if len(o.volatile.match) != len(o.nodes) {
		return nil
	}
	match, indexes := map[string]int{}, []int{commit}
	for i, index := range o.volatile.match {
		if index < 0 {
			index = 0
		}
		if i != o.me {
			match[o.nodes[i]], indexes = index, append(indexes, index)
		}
	}

	if sort.Ints(indexes); indexes[(len(indexes)-1)/2] < commit {
		return nil
	}
	return match
}
