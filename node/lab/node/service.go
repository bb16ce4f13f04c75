package node

import (
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"whitewater.lab/solution"
)

// Error codes of PROTOCOL.md.
const (
	notSupported       = 10
	unavailable        = 11
	malformed          = 12
	crashed            = 13
	keyDoesNotExist    = 20
	preconditionFailed = 22
)

const (
	// A follower names the leader to clients for this long after its last AppendEntries.
	hintLifetime = 200 * time.Millisecond
	// A node that knows no leader refuses after this time. Otherwise the clients' retries would be nine in
	// ten of all messages.
	refusalDelay = 100 * time.Millisecond
	// No heartbeat of a solution is slower than this.
	heartbeatMax = time.Second
)

// request is a client's request. Its JSON is the command in the log.
type request struct {
	Client string          `json:"client"`
	MsgID  *uint64         `json:"msg_id"`
	Type   string          `json:"type"`
	Key    json.RawMessage `json:"key,omitempty"`
	Value  json.RawMessage `json:"value,omitempty"`
	From   json.RawMessage `json:"from,omitempty"`
	To     json.RawMessage `json:"to,omitempty"`
	Echo   json.RawMessage `json:"echo,omitempty"`
}

// service is a key-value store, which sends reads through the log too.
type service struct {
	serviceMutex sync.Mutex
	state        solution.State
	// waiting has the commands whose clients wait, and proposed has them by the index that Start returned.
	waiting  map[string]request
	proposed map[int][]string
	applier
}

func failure(code int, text string) fields {
	return fields{"type": "error", "code": code, "text": text}
}

func (n *node) reply(r request, body fields) {
	body["in_reply_to"] = r.MsgID
	n.send(r.Client, body)
}

func (n *node) serve(r request, isWellFormed bool) {
	<-n.ready
	switch {
	case r.Type == "status":
		body := fields{"type": "status_ok", "role": "follower"}
		term, isLeader := n.peer.GetState()
		if body["term"] = term; isLeader {
			body["role"] = "leader"
		}
		n.reply(r, body)
	case r.Type == "echo":
		n.reply(r, n.echo(r))
	case r.Type != "read" && r.Type != "write" && r.Type != "cas" && r.Type != "":
		n.reply(r, failure(notSupported, "unknown type"))
	case !isWellFormed || r.Key == nil || r.Type == "write" && r.Value == nil || r.Type == "cas" && (r.From == nil || r.To == nil):
		n.reply(r, failure(malformed, "missing or invalid field"))
	default:
		n.propose(r)
	}
}

// echo is the workload of a solution that only elects leaders. It succeeds while the node has one.
func (n *node) echo(r request) fields {
	if _, isLeader := n.peer.GetState(); isLeader || n.leaderWithin(heartbeatMax) != "" {
		return fields{"type": "echo_ok", "echo": r.Echo}
	}
	time.Sleep(refusalDelay)
	return failure(unavailable, "no leader")
}

func (n *node) propose(r request) {
	// The command may be applied before Start returns.
	text, _ := json.Marshal(r)
	command := string(text)
	n.serviceMutex.Lock()
	n.waiting[command] = r
	n.serviceMutex.Unlock()

	term, wasLeader := n.peer.GetState()
	index, isLeader := n.peer.Propose(command)

	n.serviceMutex.Lock()
	if isLeader {
		n.proposed[index] = append(n.proposed[index], command)
	} else {
		delete(n.waiting, command)
	}
	n.serviceMutex.Unlock()
	if isLeader {
		return
	}

	// Some solutions wait in Start, and return false if they are deposed after they have appended the command.
	if later, _ := n.peer.GetState(); wasLeader || later != term {
		n.reply(r, failure(crashed, "the leader has changed"))
		return
	}

	body := failure(unavailable, "not the leader")
	if leader := n.leaderWithin(hintLifetime); leader != "" {
		body["leader"] = leader
	} else {
		time.Sleep(refusalDelay)
	}
	n.reply(r, body)
}

// execute applies the command at an index, and answers the clients that wait for that index.
func (n *node) execute(index int, command string) {
	n.state.Index, n.state.Chain = index, hash(fmt.Sprint(n.state.Chain, command))
	finish := func(command string, body fields) {
		if r, isWaiting := n.waiting[command]; isWaiting {
			delete(n.waiting, command)
			n.reply(r, body)
		}
	}

	if r := (request{}); json.Unmarshal([]byte(command), &r) == nil {
		finish(command, run(n.state.Values, r))
	}
	for _, other := range n.proposed[index] {
		finish(other, failure(crashed, "another command took its index"))
	}
	delete(n.proposed, index)
}

func run(values map[string]json.RawMessage, r request) fields {
	key := canonical(r.Key)
	value, exists := values[key]
	switch {
	case r.Type == "write":
		values[key] = r.Value
		return fields{"type": "write_ok"}
	case !exists:
		return failure(keyDoesNotExist, "no such key")
	case r.Type == "read":
		return fields{"type": "read_ok", "value": value}
	case canonical(value) != canonical(r.From):
		return failure(preconditionFailed, "the value is "+string(value))
	}
	values[key] = r.To
	return fields{"type": "cas_ok"}
}

// canonical sorts the keys of objects.
func canonical(value json.RawMessage) string {
	var parsed any
	if len(value) == 0 || value[0] != '{' && value[0] != '[' || json.Unmarshal(value, &parsed) != nil {
		return string(value)
	}
	sorted, _ := json.Marshal(parsed)
	return string(sorted)
}
