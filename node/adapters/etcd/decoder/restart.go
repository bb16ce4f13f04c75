package main

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// recovery is the state that Raft starts with.
type recovery struct {
	term uint64
	last position
}

// start traces the synced part of the WAL as `start`, and replays the rest as unsynced writes:
// they survived a kill, but a later power loss may still drop them.
func (n *node) start() error {
	records, end, torn := readWAL(n.images)
	clear(n.images)
	if torn && !n.isDamaged && n.cluster.powerLoss && end.before(n.syncedTo) {
		return fmt.Errorf("the synced record at offset %d of %s is corrupt", end.offset, end.segment)
	}
	isFirst, isFresh := n.log == nil, len(records) == 0 && n.term > 0
	if isFresh && n.durableHard.Term > bootstrapTerm {
		n.lostID = n.id
	}
	if isFirst || !n.cluster.powerLoss || end.before(n.syncedTo) {
		n.syncedTo = end
	}
	synced := len(records)
	for synced > 0 && !records[synced-1].at.before(n.syncedTo) {
		synced--
	}
	durable, all := replayWAL(records[:synced]), replayWAL(records)
	n.recoveries = append(n.recoveries, recovery{all.hard.Term, all.last()})
	if err := n.restore(durable, isFresh); err != nil {
		return err
	}
	if at := (position{all.snapshot.Index, all.snapshot.Term}); n.isInstall(at) {
		n.incoming = &all.snapshot
	}
	n.tail.end, n.pending, n.replaying = end, records[synced:], true
	err := n.drain()
	n.replaying, n.incoming = false, nil
	n.inherited = &inheritance{n.hard, n.log.last().index, end}
	return err
}

// inheritance is the state that a restart read back, including unsynced records.
type inheritance struct {
	hard raftpb.HardState
	last uint64
	end  walPosition
}

// relyOnInherited counts the recovered state as durable once the node sends a message that depends
// on it. etcd does not fsync the WAL at startup. The missing fsync is a violation only if a power
// loss later drops the state.
func (n *node) relyOnInherited() {
	if it := n.inherited; it != nil {
		n.syncedTo, n.inherited = it.end, nil
		n.markDurable(it.hard, it.last)
	}
}

func (n *node) restore(stored storedState, isFresh bool) error {
	base := n.cluster.snapshotEnd(position{stored.snapshot.Index, stored.snapshot.Term}, stored.snapshot.ConfState)
	if c := n.cluster; c.awaitsSurvivor {
		c.entries[base.position], c.members.names[stored.member], c.awaitsSurvivor = base, n.name, false
	}
	last := stored.last()
	n.incarnation = incarnation{
		id: stored.member, term: stored.hard.Term, role: "follower", log: raftLog{base},
		hard: stored.hard, durableHard: stored.hard, durable: last.index, commit: min(stored.hard.Commit, last.index),
		grants: map[uint64][]uint64{}, reads: map[string]readRequest{},
	}
	for _, raw := range stored.entries {
		linked, err := n.cluster.link(n.log.last(), raw)
		if err != nil {
			return err
		}
		n.log = append(n.log, linked)
	}
	fields := Fields{
		"vote": n.cluster.members.nameOrNil(n.hard.Vote), "first": base.index + 1, "last": last.index,
		"last_term": last.term, "commit": n.commit, "applied": n.commit, "snap_idx": base.index,
		"snap_term": base.term, "tail": tuples(n.log[1:]), "cfg": n.cluster.members.sortedNames(n.config().voters),
	}
	if isFresh {
		fields["fresh"] = true
	}
	n.event("start", fields)
	for _, it := range n.log {
		if it == base || it.kind == "cfg" && it.index <= n.commit {
			n.traceConfig(it.config)
		}
	}
	return nil
}

// checkRecovery compares the state that etcd logs at startup with the WAL. Log lines may arrive
// late, and a killed incarnation may log none. The logged state may therefore match any start that
// has not been matched yet.
func (n *node) checkRecovery(logged recovery) {
	if len(n.recoveries) == 0 {
		return
	}
	at, stored := slices.Index(n.recoveries, logged), n.recoveries[len(n.recoveries)-1]
	n.always(recoveryExact, at >= 0,
		"etcd logs term %d and last index %d (term %d); its WAL holds term %d and last index %d (term %d)",
		logged.term, logged.last.index, logged.last.term, stored.term, stored.last.index, stored.last.term)
	n.recoveries = n.recoveries[at+1:]
}
