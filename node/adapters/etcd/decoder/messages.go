package main

import "go.etcd.io/raft/v3/raftpb"

// sent traces what a message reveals about its sender. Messages leave asynchronously, so the WAL
// may be in a later term already.
func (n *node) sent(to *node, message *raftpb.Message, isStale bool) {
	switch kind := message.Type; {
	case isFromLeader(kind):
		n.sentAsLeader(to, message, isStale)
	case isStale && (message.From != n.id || kind == raftpb.MsgAppResp || kind == raftpb.MsgPreVote):
	case kind == raftpb.MsgVote || kind == raftpb.MsgPreVote:
		n.campaign(message)
	case kind == raftpb.MsgVoteResp || kind == raftpb.MsgPreVoteResp:
		n.traceVote(to.name, candidacy{message.Term, message.To, kind == raftpb.MsgPreVoteResp}, !message.Reject)
	case kind == raftpb.MsgAppResp && !message.Reject && message.Index > 0:
		n.relyOnInherited()
		n.enter(message.Term, false)
		// A later leader may have overwritten the entries of a late acknowledgement.
		if message.Term == n.term {
			n.event("ack", Fields{"idx": message.Index, "to": to.name})
		}
	}
	if message.Type == raftpb.MsgHeartbeatResp && message.Term == n.term && n.role == "candidate" {
		n.step("follower")
	}
}

func (n *node) campaign(request *raftpb.Message) {
	key, last := candidacy{request.Term, request.From, request.Type == raftpb.MsgPreVote}, position{request.Index, request.LogTerm}
	if key.pre && key.term == n.term+1 {
		n.step("pre-candidate")
	}
	if known, found := n.cluster.candidacies[key]; !found || known != last {
		n.cluster.candidacies[key] = last
		n.traceVote(n.name, key, true)
	}
}

func (n *node) traceVote(candidate string, key candidacy, granted bool) {
	term := min(key.term, n.term)
	if granted && !key.pre {
		n.relyOnInherited()
		n.enter(key.term, candidate == n.name)
		term = key.term
	}
	last := n.cluster.candidacies[key]
	n.event("vote", Fields{
		"term": term, "cand": candidate, "granted": granted, "pre": key.pre,
		"cand_last_term": last.term, "cand_last_idx": last.index,
	})
}

func (n *node) sentAsLeader(to *node, message *raftpb.Message, isStale bool) {
	isCurrent := message.Term >= n.term && !isStale
	if leader := n.cluster.leaders[message.Term]; isCurrent {
		n.enter(message.Term, true)
		n.becomeLeader()
	} else if leader == "" {
		n.cluster.leaders[message.Term] = n.name
	} else { // A `leader` event cannot name a past term.
		n.always(oneLeader, leader == n.name, "term %d is led by %s", message.Term, leader)
	}
	to.announced = max(to.announced, message.Commit)
	switch {
	case message.Type == raftpb.MsgSnap && message.Snapshot != nil:
		metadata := &message.Snapshot.Metadata
		at := position{metadata.Index, metadata.Term}
		to.offered[at], to.announced = true, max(to.announced, at.index)
		n.traceSnapshot("send", at, &metadata.ConfState)
	case !isCurrent:
	case message.Type == raftpb.MsgApp:
		n.observeCommit(message.Commit)
	case message.Type == raftpb.MsgHeartbeat:
		// A heartbeat's Commit is capped by the follower's match index, so it does not reveal the
		// leader's commit index.
		match := n.lead.match[message.To]
		n.always(heartbeatMatched, message.Commit <= match, "index %d; %s acknowledged %d", message.Commit, to.name, match)
		if len(message.Context) > 0 {
			n.lead.rounds[string(message.Context)] = n.cluster.clock
		}
	case message.Type == raftpb.MsgReadIndexResp && len(message.Entries) > 0:
		n.traceRead(message.Entries[0].Data, message.Index)
	}
}

// delivered records a message that reached the node's socket. The node may not have processed it
// yet.
func (n *node) delivered(message *raftpb.Message) {
	switch from := message.From; {
	case message.Reject:
	case message.Type == raftpb.MsgVoteResp:
		n.grants[message.Term] = with(n.grants[message.Term], from)
	case message.Type == raftpb.MsgReadIndex && len(message.Entries) > 0:
		if context := string(message.Entries[0].Data); n.reads[context].arrived == 0 {
			n.reads[context] = readRequest{n.cluster.clock, n.commit}
		}
	case n.lead == nil || message.Term != n.term:
	case message.Type == raftpb.MsgAppResp:
		n.lead.match[from] = max(n.lead.match[from], message.Index)
	case message.Type == raftpb.MsgHeartbeatResp:
		n.lead.confirmed[from] = max(n.lead.confirmed[from], n.lead.rounds[string(message.Context)])
	}
}
