// Dispatches the $NRG subjects to their groups.

package main

import (
	"errors"
	"fmt"
	"strings"
)

type direction struct {
	conn uint64
	from string
}

// route is one direction of a connection.
type route struct {
	parser          routeParser
	sent, delivered int64
	inFlight        []arrival
	starts          int // How often its sender had started when it first sent.
}

// arrival is the effect of a response on its receiver. The effect is deferred until the byte at
// offset `start` has been delivered.
type arrival struct {
	start  int64
	effect func()
}

// inbox is a reply subject. Responses name no group, so the group is taken from the request that
// introduced the subject.
type inbox struct {
	group   *group
	expects string // The kind of message.
}

const (
	kindVoteResponse   = "vote_response"
	kindAppendResponse = "append_response"
	kindCatchup        = "catchup"
)

func (d *decoder) route(record *Record) *route {
	key := direction{record.Conn, record.From}
	if d.routes[key] == nil {
		d.routes[key] = &route{starts: d.starts[record.From]}
	}
	return d.routes[key]
}

func (r *route) deliver(bytes int64) {
	r.delivered += bytes
	for len(r.inFlight) > 0 && r.inFlight[0].start < r.delivered {
		r.inFlight[0].effect()
		r.inFlight = r.inFlight[1:]
	}
}

// rpc is a Raft message with its endpoints.
type rpc struct {
	operation
	from, to string
	route    *route
}

func (m rpc) onArrival(effect func()) {
	m.route.inFlight = append(m.route.inFlight, arrival{m.route.sent, effect})
}

func (d *decoder) send(record *Record) error {
	route := d.route(record)
	ops, err := route.parser.feed(record.Data)
	if err != nil {
		return err
	}
	for _, op := range ops {
		kind := op.verb
		if op.subject != "" {
			if kind, err = d.dispatch(rpc{op, record.From, record.To, route}); err != nil {
				return fmt.Errorf("%.80q: %w", op.subject, err)
			}
		}
		d.out.Message(kind, op.size, fieldsOf(kind, op.payload))
	}
	route.sent += int64(len(record.Data))
	if !d.traced {
		route.deliver(int64(len(record.Data)))
	}
	return nil
}

// fieldsOf returns the fields that the message log shows. dispatch has checked the payload's length.
func fieldsOf(kind string, payload []byte) Fields {
	number := func(offset int) uint64 { return le.Uint64(payload[offset:]) }
	switch kind {
	case "vote_request":
		return Fields{"term": number(0), "last_term": number(8), "last_index": number(16)}
	case kindVoteResponse:
		return Fields{"term": number(0), "granted": payload[16]&1 != 0}
	case kindAppendResponse, "append_rejection":
		return Fields{"last_term": number(0), "last_index": number(8)}
	}
	return nil
}

// dispatch handles a message and returns its kind.
func (d *decoder) dispatch(m rpc) (string, error) {
	class, name, _ := strings.Cut(strings.TrimPrefix(m.subject, raftPrefix), ".")
	switch class {
	case "V":
		return "vote_request", d.voteRequest(d.register(m.reply, d.group(name), kindVoteResponse), m)
	case "AE":
		return d.appendEntry(d.register(m.reply, d.group(name), kindAppendResponse), m)
	case "P":
		return "proposal", nil
	case "RP":
		return "remove_peer", nil
	case "CP":
		return "catchup_progress", nil // Flow control, which counts towards no quorum.
	}
	switch inbox := d.inboxes[m.subject]; inbox.expects {
	case kindVoteResponse:
		return kindVoteResponse, d.voteResponse(inbox.group, m)
	case kindAppendResponse:
		return d.appendResponse(inbox.group, m)
	case kindCatchup:
		return d.catchup(inbox.group, m)
	}
	return "", errors.New("unknown subject")
}

// register records a reply subject, and returns the first group that used the subject.
func (d *decoder) register(subject string, g *group, expects string) *group {
	// A restarted server can draw the same subject again, for another purpose.
	if old := d.inboxes[subject]; old.expects == expects && old.group.name == g.name {
		return old.group
	}
	d.inboxes[subject] = inbox{g, expects}
	return g
}

// checkSender checks the length of a message, and the peer id at an offset.
func (d *decoder) checkSender(m rpc, length, offset int) error {
	if len(m.payload) != length {
		return fmt.Errorf("%d bytes instead of %d", len(m.payload), length)
	}
	if id := string(m.payload[offset:][:idLen]); d.nodes[id] != m.from {
		return fmt.Errorf("peer id %q is not that of %s: server_name must be the node id", id, m.from)
	}
	return nil
}

func (d *decoder) voteRequest(g *group, m rpc) error {
	if err := d.checkSender(m, voteRequestLen, 24); err != nil {
		return err
	}
	last := position{le.Uint64(m.payload[8:]), le.Uint64(m.payload[16:])}
	g.replica(m.from).campaign(le.Uint64(m.payload), last)
	return nil
}

func (d *decoder) voteResponse(g *group, m rpc) error {
	if err := d.checkSender(m, voteResponseLen, 8); err != nil {
		return err
	}
	term, granted := le.Uint64(m.payload), m.payload[16]&1 != 0
	g.replica(m.from).vote(term, m.to, granted)
	if granted {
		m.onArrival(func() { g.candidacy(m.to, term).grantedBy[m.from] = true })
	}
	return nil
}

func (d *decoder) appendEntry(g *group, m rpc) (string, error) {
	ae, err := parseAppendEntry(m.payload)
	if err == nil {
		err = d.checkSender(m, len(m.payload), 0)
	}
	if err != nil {
		return "", err
	}
	kind := "append_entry"
	if len(ae.items) == 0 {
		kind = "heartbeat"
	} else if ae.items[0].kind == entryLeaderTransfer {
		kind = "leader_transfer"
	}
	return kind, g.replica(m.from).lead(ae)
}

func (d *decoder) appendResponse(g *group, m rpc) (string, error) {
	if m.reply != "" {
		d.register(m.reply, g, kindCatchup)
	}
	if len(m.payload) == snapshotRequestLen {
		return "snapshot_request", nil
	}
	if err := d.checkSender(m, appendResponseLen, 16); err != nil {
		return "", err
	}
	if m.reply != "" {
		return "catchup_request", nil
	}
	if m.payload[24] != 1 {
		return "append_rejection", nil
	}
	// The term is that of the follower's last entry, not its current term.
	last := position{le.Uint64(m.payload), le.Uint64(m.payload[8:])}
	// A send may be recorded after its sender has restarted. Do not attribute such a send to the
	// new incarnation.
	if m.route.starts == d.starts[m.from] {
		g.replica(m.from).acknowledge(last, m.to)
	}
	m.onArrival(func() { g.acknowledged(m.to, m.from, last.index) })
	return kindAppendResponse, nil
}

// catchup handles a stored entry or a snapshot that a leader sends to a lagging follower. The
// leader, term and commit fields date from the entry's creation.
func (d *decoder) catchup(g *group, m rpc) (string, error) {
	ae, err := parseAppendEntry(m.payload)
	if err != nil {
		return "", err
	}
	if m.reply != "" {
		d.register(m.reply, g, kindAppendResponse)
	}
	sender := g.replica(m.from)
	if ae.isSnapshot() {
		g.replica(m.to).offered[ae.prev] = true
		sender.emitSnap("send", ae.prev)
		return "snapshot", nil
	}
	if len(ae.items) > 0 {
		g.trackAssignments(ae)
		sender.holds(ae.entry())
	}
	return kindCatchup, nil
}
