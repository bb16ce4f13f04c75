package main

import (
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
)

// write handles a write to the WAL.
func (n *node) write(at walPosition, data []byte) error {
	records, err := n.tail.write(at, data)
	if err != nil {
		return err
	}
	n.pending = append(n.pending, records...)
	switch {
	case n.tail.mayBeInSave() && (n.cluster.powerLoss || len(n.tail.partial) > 0):
		return nil
	case !n.cluster.powerLoss:
		return n.sync()
	case n.incoming != nil: // An install is traced once it is durable.
		return nil
	}
	return n.drain()
}

// sync handles an fsync of the WAL.
func (n *node) sync() error {
	if err := n.drain(); err != nil {
		return err
	}
	n.syncedTo, n.inherited = n.tail.end, nil
	n.markDurable(n.hard, n.log.last().index)
	n.commitTo(n.hard.Commit)
	return nil
}

func (n *node) markDurable(hard raftpb.HardState, index uint64) {
	if hard.Term != n.durableHard.Term || hard.Vote != n.durableHard.Vote {
		n.event("hard", Fields{"term": hard.Term, "vote": n.cluster.members.nameOrNil(hard.Vote)})
		// A sole voter sends no request, so only the WAL shows its vote.
		if hard.Vote == n.id && hard.Term == n.term && n.config().isQuorum([]uint64{n.id}) {
			last := n.log.last()
			n.event("vote", Fields{"cand": n.name, "granted": true, "pre": false, "cand_last_term": last.term, "cand_last_idx": last.index})
		}
	}
	n.durableHard = hard
	if index > n.durable {
		n.durable = index
		n.event("synced", Fields{"idx": index})
	}
}

// drain traces the pending records, grouped into calls of WAL.Save: entries, then a hard state.
func (n *node) drain() error {
	var entries []*raftpb.Entry
	for i, record := range n.pending {
		var err error
		switch {
		case record.member != 0:
			n.id, n.cluster.members.names[record.member] = record.member, n.name
			n.always(identityKept, n.id != n.lostID || n.isDamaged, "member %x", n.id)
		case record.snapshot != nil:
			n.saveSnapshot(record.snapshot)
		case record.state != nil:
			entries, err = nil, n.save(entries, *record.state)
		case record.entry != nil:
			entries = append(entries, record.entry)
			if rest := n.pending[i+1:]; len(rest) == 0 || !continuesSave(record.entry, rest[0]) {
				entries, err = nil, n.save(entries, n.hard)
			}
		}
		if err != nil {
			return err
		}
	}
	n.pending = nil
	return nil
}

func continuesSave(last *raftpb.Entry, next walRecord) bool {
	return next.state != nil || next.entry != nil && next.entry.Index == last.Index+1
}

// isInstall distinguishes the record of a leader's snapshot from that of a local one.
func (n *node) isInstall(at position) bool {
	return n.offered[at] && at.index > n.log[0].index && !n.log.holds(at)
}

func (n *node) saveSnapshot(snapshot *walpb.Snapshot) {
	if at := (position{snapshot.Index, snapshot.Term}); n.isInstall(at) {
		n.incoming = snapshot
	} else if at.index > 0 {
		n.commitTo(n.hard.Commit)
		n.traceSnapshot("take", at, snapshot.ConfState)
	}
}

// save traces one WAL.Save.
func (n *node) save(entries []*raftpb.Entry, hard raftpb.HardState) error {
	// A Ready may begin with the node's own entries, and end in a later term.
	own := 0
	for own < len(entries) && n.isOwn(entries[own], n.hard) {
		own++
	}
	if err := n.append(entries[:own], n.hard); err != nil {
		return err
	}
	n.enter(hard.Term, hard.Vote == n.id)
	if snapshot := n.incoming; snapshot != nil && snapshot.Index <= hard.Commit {
		end := n.traceSnapshot("install", position{snapshot.Index, snapshot.Term}, snapshot.ConfState)
		n.log, n.durable, n.commit, n.incoming = raftLog{end}, end.index, end.index, nil
		n.traceConfig(end.config)
	}
	if err := n.append(entries[own:], hard); err != nil {
		return err
	}
	n.always(commitMonotonic, hard.Commit >= n.hard.Commit, "index %d after %d", hard.Commit, n.hard.Commit)
	if hard.Commit > n.hard.Commit && n.hard.Term > 0 && hard.Vote != n.id && n.hard.Vote != n.id {
		n.always(commitAnnounced, hard.Commit <= n.announced, "index %d; announced: %d", hard.Commit, n.announced)
	}
	n.hard = hard
	n.observeCommit(hard.Commit)
	return nil
}

// isOwn reports whether the node created the entry as the leader of its current term. If another
// node had created it, the decoder would have seen that node send it.
func (n *node) isOwn(raw *raftpb.Entry, hard raftpb.HardState) bool {
	isCandidate := hard.Term == n.term && hard.Vote == n.id && !n.replaying
	return raw.Term == n.term && (n.lead != nil || isCandidate && n.cluster.leaders[n.term] == "")
}

// append traces consecutive entries.
func (n *node) append(entries []*raftpb.Entry, hard raftpb.HardState) error {
	if len(entries) == 0 {
		return nil
	}
	first, last := entries[0], entries[len(entries)-1]
	continues := n.log.at(first.Index-1) != nil
	if !n.replaying { // After a crash, a partial snapshot install may leave a gap.
		n.always(walContiguous, continues, "index %d; the log spans %d to %d", first.Index, n.log[0].index+1, n.log.last().index)
	}
	if !continues {
		return nil
	}
	n.enter(last.Term, false)
	if n.isOwn(first, hard) {
		n.becomeLeader()
	} else if n.lead == nil && hard.Vote != n.id {
		n.step("follower")
	}
	var added []*entry
	parent := n.log.at(first.Index - 1)
	for _, raw := range entries {
		linked, err := n.cluster.link(parent, raw)
		if err != nil {
			return err
		}
		if previous := parent.config.index; n.lead != nil && linked.kind == "cfg" {
			n.always(oneChange, previous <= max(hard.Commit, n.commit), "changes at %d and %d; commit index %d", previous, raw.Index, hard.Commit)
		}
		added, parent = append(added, linked), linked
	}
	// A write replaces the log from its first index on. Skip the leading entries that are identical
	// to existing ones, because rewriting them truncates nothing.
	from := first.Index
	for len(added) > 0 && n.log.at(from) != nil && n.log.at(from).hash == added[0].hash {
		added, from = added[1:], from+1
	}
	if from <= n.log.last().index {
		n.event("trunc", Fields{"from_idx": from, "reason": "overwritten in the WAL"})
		n.log, n.durable = n.log[:from-n.log[0].index], min(n.durable, from-1)
		if n.inherited != nil {
			n.inherited.last = min(n.inherited.last, from-1)
		}
	}
	if len(added) > 0 {
		n.log = append(n.log, added...)
		n.event("append", Fields{"src": n.source(), "ents": tuples(added)})
	}
	return nil
}
