package main

import (
	"maps"
	"math"
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
)

// partial is the observer of untraced runs. Connections and logs interleave in any order, so it
// reports only facts that hold in every order, and counts quorums at the end.
type partial struct {
	out     *Outputs
	members *members

	ids       map[string][]uint64 // Each node's member IDs; the last is current.
	campaigns map[candidacy]*campaign
	elected   []*campaign
	ballots   map[ballotKey]*ballot
	// The lowest index and the lowest term of any membership change. Before these, quorums consist
	// of the founding members.
	firstChange position
	// proposed maps each leader to the index of the membership change that it will apply next. It
	// is needed because the log line of an applied change has no index.
	proposed map[string]uint64
}

// campaign holds the evidence about one member's candidacy and leadership in one term.
type campaign struct {
	term    uint64
	leader  string    // Set once it acts as the leader.
	last    *position // Its last entry before the term.
	entries map[uint64]*entry
	commit  uint64
	// The highest commit index below firstChange, and the last read index.
	foundersCommit, read uint64

	// Responses sent to it, by node.
	granted, confirmed map[string]bool
	match              map[string]uint64
}

type ballotKey struct{ term, voter, candidate uint64 }

// ballot joins a granted vote on the wire with the voter's log line. Only the message is binding,
// but only the log line names the voter's last entry.
type ballot struct {
	candidate string // Set once the vote is sent.
	logged    Fields
}

func newPartial(members *members, out *Outputs) *partial {
	const quorums = "quorums are counted once per term, over all responses sent, and only before the first membership change"
	out.Supplies(map[string]string{
		"leader": "durable", "vote": "durable", "commit": "durable", "read": "durable",
		"append": "early", "trunc": "early", "snap": "early", "cfg": "early",
	}, map[string]string{
		"election-safety":     "votes are counted only before the first membership change",
		"leader-completeness": "commits that no append announced are not visible",
		"log-matching":        "only the entries that leaders send are visible",
		"commit-safety":       quorums,
		"read-safety":         "reads that the leader serves itself are not visible; " + quorums,
	})
	return emptyPartial(members, out)
}

func emptyPartial(members *members, out *Outputs) *partial {
	return &partial{
		out: out, members: members, ids: map[string][]uint64{}, campaigns: map[candidacy]*campaign{},
		ballots: map[ballotKey]*ballot{}, firstChange: position{math.MaxUint64, math.MaxUint64},
		proposed: map[string]uint64{},
	}
}

func (p *partial) recover() {
	p.countQuorums()
	p.members.founders = []string{}
	*p = *emptyPartial(p.members, p.out)
}

func (p *partial) campaign(term, member uint64) *campaign {
	key := candidacy{term: term, candidate: member}
	if p.campaigns[key] == nil {
		p.campaigns[key] = &campaign{
			term: term, entries: map[uint64]*entry{},
			granted: map[string]bool{}, confirmed: map[string]bool{}, match: map[string]uint64{},
		}
	}
	return p.campaigns[key]
}

func (p *partial) ballot(key ballotKey) *ballot {
	if p.ballots[key] == nil {
		p.ballots[key] = new(ballot)
	}
	return p.ballots[key]
}

// identify records a member ID of the node, and reports whether it is the node's current ID.
func (p *partial) identify(node string, id uint64) bool {
	if !slices.Contains(p.ids[node], id) {
		if p.ids[node] = append(p.ids[node], id); len(p.ids[node]) > 1 {
			p.out.Event(node, "fresh", nil)
		}
	}
	return p.ids[node][len(p.ids[node])-1] == id
}

func (p *partial) delivered(string, *raftpb.Message) {}

func (p *partial) sent(from, to string, message *raftpb.Message, _ bool) {
	if isForwardable(message.Type) {
		return
	}
	p.identify(from, message.From)
	switch kind, term := message.Type, message.Term; {
	case isFromLeader(kind):
		p.sentAsLeader(from, message)
	case kind == raftpb.MsgVote:
		p.learnLast(p.campaign(term, message.From), position{message.Index, message.LogTerm})
		p.grant(from, from, ballotKey{term, message.From, message.From})
	case kind == raftpb.MsgPreVoteResp || kind == raftpb.MsgVoteResp && message.Reject:
		p.out.Event(from, "vote", Fields{"term": term, "cand": to, "granted": !message.Reject, "pre": kind == raftpb.MsgPreVoteResp})
	case kind == raftpb.MsgVoteResp:
		p.grant(from, to, ballotKey{term, message.From, message.To})
	case kind == raftpb.MsgAppResp && !message.Reject:
		if match := p.campaign(term, message.To).match; message.Index > match[from] {
			match[from] = message.Index
			p.out.Event(from, "ack", Fields{"term": term, "idx": message.Index, "to": to})
		}
	case kind == raftpb.MsgHeartbeatResp && len(message.Context) > 0:
		p.campaign(term, message.To).confirmed[from] = true
	}
}

func (p *partial) grant(voter, candidate string, key ballotKey) {
	p.campaign(key.term, key.candidate).granted[voter] = true
	if it := p.ballot(key); it.candidate == "" {
		it.candidate = candidate
		p.traceVote(voter, key)
	}
}

func (p *partial) traceVote(voter string, key ballotKey) {
	if it := p.ballot(key); it.candidate != "" && p.identify(voter, key.voter) {
		fields := Fields{"term": key.term, "cand": it.candidate, "granted": true, "pre": false}
		if last := p.campaign(key.term, key.candidate).last; last != nil {
			fields["cand_last_idx"], fields["cand_last_term"] = last.index, last.term
		}
		maps.Copy(fields, it.logged)
		p.out.Event(voter, "vote", fields)
	}
}

func (p *partial) elect(node string, c *campaign) {
	if c.leader == "" {
		c.leader, c.granted[node], c.confirmed[node] = node, true, true
		p.elected = append(p.elected, c)
		p.traceLeader(c, Fields{})
	}
}

func (p *partial) learnLast(c *campaign, last position) {
	if c.last == nil || *c.last != last {
		if c.last = &last; c.leader != "" {
			p.traceLeader(c, Fields{})
		}
	}
}

func (p *partial) traceLeader(c *campaign, fields Fields) {
	fields["term"] = c.term
	if c.last != nil {
		fields["last"], fields["last_term"] = c.last.index, c.last.term
	}
	p.out.Event(c.leader, "leader", fields)
}

func (p *partial) sentAsLeader(node string, message *raftpb.Message) {
	c := p.campaign(message.Term, message.From)
	p.elect(node, c)
	switch {
	case message.Type == raftpb.MsgApp:
		p.traceEntries(c, message)
		if message.Commit > c.commit {
			if c.commit = message.Commit; c.commit < p.firstChange.index {
				c.foundersCommit = c.commit
			}
			p.traceCommit(c, c.commit, Fields{})
		}
	case message.Type == raftpb.MsgReadIndexResp:
		c.read = message.Index
		p.out.Event(node, "read", Fields{"term": c.term, "mode": "index", "idx": c.read})
	case message.Type == raftpb.MsgSnap && message.Snapshot != nil:
		at := message.Snapshot.Metadata
		p.out.Event(node, "snap", Fields{"term": c.term, "op": "send", "idx": at.Index, "snap_term": at.Term})
	}
}

func (p *partial) traceEntries(c *campaign, message *raftpb.Message) {
	var unseen []*entry
	previous := position{message.Index, message.LogTerm}
	for i := range message.Entries {
		it := newEntry(&message.Entries[i], "")
		if it.term == c.term && previous.term < c.term {
			p.learnLast(c, previous)
		}
		if known := c.entries[it.index]; known == nil || known.hash != it.hash {
			c.entries[it.index], unseen = it, append(unseen, it)
		}
		if it.kind == "cfg" && it.term > bootstrapTerm {
			p.firstChange = position{min(p.firstChange.index, it.index), min(p.firstChange.term, it.term)}
			if it.index > max(c.commit, message.Commit) {
				p.proposed[c.leader] = it.index
			}
			// Errors are ignored: the result only supplies node names for `cfg` events, which are
			// not checked.
			_, _ = p.members.decodeChange(&message.Entries[i])
		}
		previous = it.position
	}
	if len(unseen) > 0 {
		p.out.Event(c.leader, "append", Fields{"term": c.term, "src": c.leader, "ents": tuples(unseen)})
	}
}

func (p *partial) traceCommit(c *campaign, index uint64, fields Fields) {
	fields["term"], fields["idx"], fields["src"] = c.term, index, c.leader
	if it := c.entries[index]; it != nil {
		fields["entry_term"], fields["ch"] = it.term, it.hash
	}
	p.out.Event(c.leader, "commit", fields)
}

func (p *partial) logged(node string, line logLine) {
	if found := becameLine.FindStringSubmatch(line.Msg); found != nil {
		id, role, term := hexadecimal(found[1]), found[2], decimal(found[3])
		p.members.names[id] = node
		p.identify(node, id)
		p.out.Event(node, "step", Fields{"term": term, "role": role})
		if role == "leader" {
			p.elect(node, p.campaign(term, id))
		}
	} else if found := castLine.FindStringSubmatch(line.Msg); found != nil {
		key := ballotKey{decimal(found[7]), hexadecimal(found[1]), hexadecimal(found[4])}
		p.ballot(key).logged = Fields{
			"last_term": decimal(found[2]), "last": decimal(found[3]),
			"cand_last_term": decimal(found[5]), "cand_last_idx": decimal(found[6]),
		}
		p.traceVote(node, key)
	} else if found := conflictLine.FindStringSubmatch(line.Msg); found != nil {
		p.out.Event(node, "trunc", Fields{"from_idx": decimal(found[1])})
	} else if found := restoredLine.FindStringSubmatch(line.Msg); found != nil {
		p.out.Event(node, "snap", Fields{"op": "install", "idx": decimal(found[1]), "snap_term": decimal(found[2])})
	} else if strings.HasPrefix(line.Msg, "saved snapshot") {
		p.out.Event(node, "snap", Fields{"op": "take", "idx": line.SnapshotIndex})
	} else if found := switchedLine.FindStringSubmatch(line.Msg); found != nil && p.proposed[node] > 0 {
		names := p.members.sortedNames
		p.out.Event(node, "cfg", Fields{"idx": p.proposed[node], "voters": names(decimals(found[1])), "learners": names(decimals(found[2]))})
		delete(p.proposed, node)
	}
}

func (p *partial) record(record *Record) error {
	if record.Type == "exit" {
		delete(p.proposed, record.Node)
	} else if record.Type == "end" {
		p.countQuorums()
	}
	return nil
}

// countQuorums runs at the end, when every response that a leader can have received is known.
func (p *partial) countQuorums() {
	voters := p.members.founders
	if len(voters) < 2 {
		return
	}
	for _, c := range p.elected {
		if c.term > p.firstChange.term {
			continue
		}
		p.traceLeader(c, Fields{"granted_by": slices.Sorted(maps.Keys(c.granted)), "voters": voters})
		// A commit index within the log that the leader had at its election may come from an
		// earlier leader, so its quorum is not checked.
		if index := c.foundersCommit; c.last != nil && c.last.index < index && index < p.firstChange.index {
			c.match[c.leader] = index
			p.traceCommit(c, index, Fields{"match": c.match, "voters": voters})
		}
		if c.read > 0 && c.term < p.firstChange.term {
			acks := slices.Sorted(maps.Keys(c.confirmed))
			p.out.Event(c.leader, "read", Fields{"term": c.term, "mode": "index", "idx": c.read, "acks": acks, "voters": voters})
		}
	}
}
