package main

import (
	"os"

	ww "etcd-raft/whitewater"
)

var _, printsState = os.LookupEnv("STATE_LINES")

// reportState queues a state line. RawNode hides its unstable entries, so the log is the mirror's.
func (n *node) reportState() {
	if !printsState || n.isEmpty() {
		return
	}

	status, snapshot, match := n.raft.Status(), ww.Must(n.storage.FirstIndex())-1, ww.Fields{}
	for id, progress := range status.Progress {
		match[n.name(id)] = progress.Match
	}
	n.states = append(n.states, ww.State{
		Term: get(status.Term), Vote: n.name(get(status.Vote)), Role: role(status.RaftState), Commit: get(status.Commit),
		Last: n.events.last().Index, SnapshotIndex: snapshot, SnapshotTerm: ww.Must(n.storage.Term(snapshot)),
		Optional: ww.Fields{
			"voters": n.namesOf(n.members.Voters), "voters_old": n.namesOf(n.members.VotersOutgoing),
			"config_index": n.state.MembersIndex, "applied": n.applied, "match": match,
		},
		Entry: func(index uint64) (uint64, []byte, bool) {
			return n.events.entry(index).Term, n.events.payloads[index], n.events.entry(index).Kind == "cfg"
		},
	})
	n.printDurableStates()
}

// printDurableStates prints the queued lines whose term and vote are durable.
func (n *node) printDurableStates() {
	for ; len(n.states) > 0; n.states = n.states[1:] {
		state := n.states[0]
		if hard, _, _ := n.storage.InitialState(); state.Term != get(pointer(hard).Term) || state.Vote != n.name(get(pointer(hard).Vote)) {
			return
		}

		// The storage keeps overwritten entries until their replacements are durable.
		synced := min(state.Last, ww.Must(n.storage.LastIndex()))
		for ww.Must(n.storage.Term(synced)) != n.events.entry(synced).Term {
			synced--
		}
		state.Optional["synced"] = synced
		n.stateLines.Print(state)
	}
}
