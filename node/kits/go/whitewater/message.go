package whitewater

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
)

const protocolVersion = 1

// Error codes. All but Timeout and Crash are definite: the request never takes effect.
const (
	Timeout            = 0
	NodeNotFound       = 1
	NotSupported       = 10
	Unavailable        = 11
	MalformedRequest   = 12
	Crash              = 13
	KeyDoesNotExist    = 20
	PreconditionFailed = 22
)

type envelope struct {
	Src  string          `json:"src"`
	Dest string          `json:"dest"`
	Body json.RawMessage `json:"body"`
}

// Request is a validated client request. Its JSON encoding can serve as a log entry's payload.
type Request struct {
	// Client and MsgID identify the request within a run.
	Client string          `json:"client"`
	MsgID  uint64          `json:"msg_id"`
	Type   string          `json:"type"`
	Key    json.RawMessage `json:"key,omitempty"`
	Value  json.RawMessage `json:"value,omitempty"`
	From   json.RawMessage `json:"from,omitempty"`
	To     json.RawMessage `json:"to,omitempty"`
	// Voters and Learners are the target of change_members, sorted.
	Voters   []string `json:"voters,omitempty"`
	Learners []string `json:"learners,omitempty"`
	// Transferee is the target of transfer_leader.
	Transferee string `json:"-"`
	// Body is the whole message body, for the requests of other workloads.
	Body json.RawMessage `json:"-"`

	respond func(Reply)
}

// Reply answers the request. Later calls do nothing, as do calls on a decoded copy.
func (r *Request) Reply(reply Reply) {
	if respond := r.respond; respond != nil {
		r.respond = nil
		respond(reply)
	}
}

// dispatch answers hello and invalid requests, and passes all others to handle.
func dispatch(launch *Launch, features []string, message envelope, send func(envelope), handle func(*Request)) {
	// The outer MsgID hides the request's, and tells 0 from none.
	var parsed struct {
		Request
		MsgID json.RawMessage `json:"msg_id"`
	}
	err := json.Unmarshal(message.Body, &parsed)
	id, idErr := strconv.ParseUint(string(parsed.MsgID), 10, 64)
	hasID := idErr == nil

	request := &parsed.Request
	request.Client, request.MsgID, request.Body = message.Src, id, message.Body
	request.respond = func(reply Reply) {
		body := Reply{}
		maps.Copy(body, reply)
		if hasID {
			body["in_reply_to"] = id
		}
		send(envelope{launch.ID, message.Src, Encode(body)})
	}
	switch {
	case err != nil || !hasID || !request.validate(launch):
		request.Reply(Error(MalformedRequest, "missing or invalid field"))
	case message.Dest != launch.ID:
		request.Reply(Error(NodeNotFound, "this node is "+launch.ID))
	case request.Type == "hello":
		request.Reply(Reply{"type": "hello_ok", "version": protocolVersion, "features": features})
	default:
		handle(request)
	}
}

func (r *Request) validate(launch *Launch) bool {
	switch r.Type {
	case "read":
		return r.Key != nil
	case "write":
		return r.Key != nil && r.Value != nil
	case "cas":
		return r.Key != nil && r.From != nil && r.To != nil
	case "transfer_leader":
		return json.Unmarshal(r.To, &r.Transferee) == nil && slices.Contains(launch.Nodes(), r.Transferee)
	case "change_members":
		slices.Sort(r.Voters)
		slices.Sort(r.Learners)
		members := slices.Concat(r.Voters, r.Learners)
		known := slices.DeleteFunc(launch.Nodes(), func(id string) bool { return !slices.Contains(members, id) })
		return len(r.Voters) > 0 && len(known) == len(members)
	}
	return r.Type != ""
}

// Reply is the body of a reply.
type Reply map[string]any

// Error returns an error reply.
func Error(code int, text string) Reply {
	return Reply{"type": "error", "code": code, "text": text}
}

// NotLeader refuses a request that was not proposed. leader is empty if unknown.
func NotLeader(leader string) Reply {
	return Error(Unavailable, "not the leader").withLeader(leader)
}

// Status returns the reply to status. leader is empty if unknown.
func Status(role string, term uint64, leader string, commit, applied uint64) Reply {
	return Reply{"type": "status_ok", "role": role, "term": term, "commit": commit, "applied": applied}.withLeader(leader)
}

func (r Reply) withLeader(leader string) Reply {
	if leader != "" {
		r["leader"] = leader
	}
	return r
}
