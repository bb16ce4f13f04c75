package main

import (
	"fmt"
	"path"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// The names of the `always` assertions. They cover rules that cannot be checked from other events.
const (
	commitAnnounced  = "a follower commits only what a leader announced"
	commitMonotonic  = "the stored commit index never decreases"
	heartbeatMatched = "a heartbeat commits only what the follower acknowledged"
	identityKept     = "a member that lost its WAL does not reuse its ID"
	oneChange        = "a leader has at most one uncommitted configuration change"
	oneLeader        = "only one member sends a term's appends and heartbeats"
	readCurrent      = "a read index covers all commits before its request"
	recoveryExact    = "a restart recovers the term and last entry of the WAL"
	snapshotOfEntry  = "a snapshot ends at an entry that some WAL held"
	walContiguous    = "WAL entries continue the log"
)

// candidacy identifies a vote request.
type candidacy struct {
	term, candidate uint64
	pre             bool
}

// cluster is the observer of traced runs. It holds the state that nodes share.
type cluster struct {
	out       *Outputs
	members   *members
	powerLoss bool
	nodes     map[string]*node
	// The next node to start is the survivor of a disaster recovery. Its snapshot is not validated.
	awaitsSurvivor bool

	entries     map[position]*entry // The last seen, to continue hash chains after snapshots.
	leaders     map[uint64]string   // By term.
	candidacies map[candidacy]position
	asserted    map[assertion]bool
	clock       uint64 // Counts sent and delivered messages.
}

type assertion struct {
	node, name string
	holds      bool
}

func newCluster(init *Record, members *members, out *Outputs) *cluster {
	c := &cluster{out: out, members: members, powerLoss: init.PowerLoss}
	c.reset()
	out.Supplies(map[string]string{
		"start": "durable", "hard": "durable", "vote": "durable", "leader": "durable", "synced": "durable",
		"ack": "durable", "commit": "durable", "apply": "durable", "read": "durable", "snap": "durable",
		"cfg": "durable", "step": "early", "append": "early", "trunc": "early",
	}, map[string]string{
		"state-machine-safety": "entries are compared when a node commits them; their effect on the backend is not visible",
		"snapshot-matching":    "the contents of the database are not compared",
		"read-safety":          "reads that the leader serves itself, and the wait for the applied index, are not visible",
	})
	return c
}

func (c *cluster) reset() {
	c.nodes, c.entries = map[string]*node{}, map[position]*entry{{}: {config: &configuration{}}}
	c.leaders, c.candidacies, c.asserted = map[uint64]string{}, map[candidacy]position{}, map[assertion]bool{}
	for _, address := range c.members.nodes {
		c.nodes[address.ID] = &node{cluster: c, name: address.ID, images: map[string]*segmentImage{}, offered: map[position]bool{}}
	}
}

func (c *cluster) recover() {
	c.reset()
	c.awaitsSurvivor = true
}

func (c *cluster) record(record *Record) (err error) {
	n, segment := c.nodes[record.Node], path.Base(record.Path)
	switch {
	case n == nil:
	case record.Type == "damage":
		n.isDamaged = true
	case record.Type == "start":
		err = n.start()
	case record.Type == "sync" && (record.Path == "" || segment == n.tail.end.segment):
		err = n.sync()
	case path.Ext(segment) != ".wal":
	case record.Type == "file" && path.Ext(path.Dir(record.Path)) != ".tmp":
		if n.images[segment] == nil {
			n.images[segment] = new(segmentImage)
		}
		err = n.images[segment].add(record)
	case record.Type == "write":
		err = n.write(walPosition{segment, record.Offset}, record.Data)
	}
	if err != nil {
		return fmt.Errorf("WAL of %s, at a %s record: %w", record.Node, record.Type, err)
	}
	return nil
}

func (c *cluster) sent(from, to string, message *raftpb.Message, isStale bool) {
	c.clock++
	c.nodes[from].sent(c.nodes[to], message, isStale)
}

func (c *cluster) delivered(to string, message *raftpb.Message) {
	c.clock++
	c.nodes[to].delivered(message)
}

func (c *cluster) logged(name string, line logLine) {
	if found := switchedLine.FindStringSubmatch(line.Msg); found != nil {
		c.nodes[name].switched(decimals(found[1]))
	} else if found := newRaftLine.FindStringSubmatch(line.Msg); found != nil {
		c.nodes[name].checkRecovery(recovery{decimal(found[1]), position{decimal(found[2]), decimal(found[3])}})
	}
}

// link returns the entry for raw, with its hash chained to parent.
func (c *cluster) link(parent *entry, raw *raftpb.Entry) (*entry, error) {
	linked := newEntry(raw, parent.hash)
	known := c.entries[linked.position]
	if known != nil && known.hash == linked.hash {
		return known, nil
	}
	linked.config = parent.config
	if linked.kind == "cfg" {
		change, err := c.members.decodeChange(raw)
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", raw.Index, err)
		}
		linked.config = parent.config.after(change, linked.position, c.members.maxLearners)
	}
	// A sole voter may reuse the position of an entry that a power loss dropped.
	c.entries[linked.position] = linked
	return linked, nil
}

// snapshotEnd returns the last entry of a snapshot, or a substitute if that entry was not seen in
// any WAL.
func (c *cluster) snapshotEnd(at position, state *raftpb.ConfState) *entry {
	if known := c.entries[at]; known != nil {
		return known
	}
	substitute := newEntry(&raftpb.Entry{Index: at.index, Term: at.term}, "snapshot")
	substitute.config = &configuration{}
	if state != nil {
		substitute.config.voters = slices.Sorted(slices.Values(state.Voters))
		substitute.config.learners = slices.Sorted(slices.Values(state.Learners))
	}
	return substitute
}
