package main

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	ww "etcd-raft/whitewater"
)

// input is a call into the library.
type input struct {
	call func()
	// In steadyTerm, once its leader is known, the call changes no role, term or vote.
	steadyTerm uint64
}

// input queues a call that gets its own Ready, so that the trace sees every transition.
func (n *node) input(call func()) { n.steadyInput(0, call) }

// steadyInput queues a call that may share a Ready with others of its term.
func (n *node) steadyInput(term uint64, call func()) {
	n.inputs = append(n.inputs, input{call, term})
	n.run()
}

// callNext makes the next call, and those that may share its Ready.
func (n *node) callNext() {
	isSteady := func() bool {
		return n.batchesInputs && n.inputs[0].steadyTerm == n.events.term && n.raft.BasicStatus().Lead != raft.None
	}
	for isBatch := isSteady(); ; {
		next := n.inputs[0]
		n.inputs = n.inputs[1:]
		next.call()
		if !isBatch || len(n.inputs) == 0 || !isSteady() {
			return
		}
	}
}

// run handles Readys and inputs until none is left or the node blocks on a sync.
func (n *node) run() {
	if n.running {
		return
	}
	n.running = true
	defer func() { n.running = false }()
	for !n.blocked {
		if n.raft.HasReady() {
			n.handle(n.raft.Ready())
			continue
		}
		n.answerReads()
		n.answerAdmin()
		n.takeSnapshotIfDue()
		if len(n.inputs) == 0 {
			return
		}
		n.callNext()
	}
}

// handle delays a Ready that truncates the log until earlier syncs complete, because a trace cannot
// report the sync of entries that were already replaced.
func (n *node) handle(ready raft.Ready) {
	if len(ready.Entries) > 0 && get(ready.Entries[0].Index) <= n.events.last().Index {
		n.blocked = true
		n.journal.WhenSynced(func() {
			n.process(ready)
			n.run()
		})
	} else {
		n.process(ready)
	}
}

func (n *node) process(ready raft.Ready) {
	for _, read := range ready.ReadStates {
		n.reads = append(n.reads, confirmedRead{read, n.events.term})
	}
	record := recordOf(&ready)
	traceDurable := n.events.ready(record)
	// A trace reports an installed snapshot only once it is durable, and before any later entry.
	// The bootstrap entries likewise count as committed only once they are durable.
	blocks := !n.asyncStorage || record.Snapshot != nil || n.isEmpty()
	n.blocked = blocks
	if !blocks {
		n.events.committed()
		n.reportState()
	}
	afterSync := ready.Messages
	if n.asyncStorage {
		afterSync = n.dispatch(ready.Messages)
	}
	n.persist(record, ready.MustSync || record.Snapshot != nil, func() {
		traceDurable(afterSync)
		if record.Snapshot != nil {
			n.restore(record.Snapshot)
			n.events.installed(record.Snapshot)
			n.abandonWrites()
		}
		if blocks {
			n.events.committed()
		}
		n.printDurableStates()
		if blocks || !n.blocked { // Otherwise the library is ahead of the mirror.
			n.reportState()
		}
		n.dispatch(afterSync)
		if !n.asyncStorage {
			n.apply(ready.CommittedEntries)
			n.raft.Advance(ready)
		}
		if blocks {
			n.blocked = false
		}
		n.run()
	})
}

// dispatch routes messages, and returns the responses that must wait for the current Ready's sync.
func (n *node) dispatch(messages messageList) (afterSync messageList) {
	for _, message := range messages {
		switch get(message.To) {
		case raft.LocalAppendThread:
			afterSync = message.Responses
		case raft.LocalApplyThread:
			n.unapplied = append(n.unapplied, message)
			if n.applyDelay == 0 {
				n.applyQueued()
			} else {
				n.After(n.randomDelay(n.applyDelay), func() {
					n.applyQueued()
					n.run()
				})
			}
		case n.id(n.ID):
			n.inputs = append(n.inputs, input{call: func() { n.step(pointer(message)) }})
		default:
			n.send(pointer(message))
		}
	}
	return afterSync
}

// applyQueued does one step of the apply thread, which does not wait for the append thread.
func (n *node) applyQueued() {
	message := n.unapplied[0]
	n.unapplied = n.unapplied[1:]
	n.apply(message.Entries)
	n.dispatch(message.Responses)
}

func (n *node) apply(entries entryList) {
	for _, entry := range entries {
		if get(entry.Index) <= n.applied {
			continue // A snapshot has overtaken the entry.
		}
		n.applied = get(entry.Index)
		traced := n.events.entry(n.applied)
		n.state.Chain = traced.Chain
		switch {
		case get(entry.Type) == raftpb.EntryConfChange:
			n.applyChange(unmarshal(entry.Data, new(raftpb.ConfChange)))
		case get(entry.Type) == raftpb.EntryConfChangeV2:
			n.applyChange(unmarshal(entry.Data, new(raftpb.ConfChangeV2)))
		case len(entry.Data) > 0:
			command := ww.Decode[command](entry.Data)
			if n.forwarding && !n.state.admit(command.Name) {
				n.events.trace.Apply(n.events.term, traced, command.Request, ww.Reply{"type": "duplicate"})
				continue
			}
			reply := n.state.Values.Apply(command.Request)
			n.events.trace.Apply(n.events.term, traced, command.Request, reply)
			n.finish(command.Name, reply)
		}
	}
}

func (n *node) applyChange(change raftpb.ConfChangeI) {
	n.members = n.raft.ApplyConfChange(change)
	n.state.MembersIndex = n.applied
	n.events.members()
	if !n.asyncStorage || !n.blocked { // Otherwise the library is ahead of the mirror.
		n.reportState()
	}
}
