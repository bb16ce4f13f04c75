// Renders gRPC requests as shell commands, for bug reports.

package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// shellLine returns a command that makes the request, or "" if there is none. An empty user is anonymous.
func shellLine(endpoint, user string, request any) string {
	// The default format omits revisions, and --count-only accepts only `fields`.
	format := "json"
	if r, isRange := request.(*pb.RangeRequest); isRange && r.CountOnly {
		format = "fields"
	}
	etcdctl := []string{"etcdctl", "--endpoints=" + endpoint, "-w", format}
	if user != "" {
		etcdctl = append(etcdctl, "--user="+user+":"+password)
	}

	switch r := request.(type) {
	case *pb.LeaseGrantRequest:
		// etcdctl cannot choose a lease's ID.
		if r.ID != 0 {
			return gatewayLine(endpoint, user, "lease/grant", fmt.Sprintf(`{"ID":"%d","TTL":%d}`, r.ID, r.TTL))
		}
	case *pb.AuthenticateRequest:
		return loginLine(endpoint, r.Name, r.Password)
	case *pb.AuthUserChangePasswordRequest:
		return ShellLine("echo", r.Password) + " | " + ShellLine(append(etcdctl, "user", "passwd", "--interactive=false", r.Name)...)
	case *pb.TxnRequest:
		if input := txnInput(r); input != "" {
			return input + " | " + ShellLine(append(etcdctl, "txn")...)
		}
	case *pb.WatchRequest:
		if w := r.GetCreateRequest(); len(w.GetFilters()) > 0 {
			// etcdctl has no filters.
			body, _ := json.Marshal(Fields{"create_request": w})
			return gatewayLine(endpoint, user, "watch", string(body)) + " -N &"
		} else if w != nil {
			if line := ShellLine(append(etcdctl, watchArguments(w)...)...); line != "" {
				return line + " &"
			}
		}
	}
	if words := arguments(request); words != nil {
		return ShellLine(append(etcdctl, words...)...)
	}
	return ""
}

// gatewayLine returns a command that posts to the JSON gateway, which takes a token instead of a password.
func gatewayLine(endpoint, user, path, body string) string {
	line := ShellLine("curl", "-sS", "http://"+endpoint+"/v3/"+path, "-d", body)
	if user != "" {
		line += ` -H "Authorization: $(` + loginLine(endpoint, user, password) + ` | jq -r .token)"`
	}
	return line
}

func loginLine(endpoint, user, password string) string {
	return gatewayLine(endpoint, "", "auth/authenticate", fmt.Sprintf(`{"name":%q,"password":%q}`, user, password))
}

func flagIf(isSet bool, name string) []string {
	if !isSet {
		return nil
	}
	return []string{"--" + name}
}

func number(name string, value int64) []string {
	return flagIf(value != 0, fmt.Sprint(name, "=", value))
}

// command ends the options where an operand could be taken for one.
func command(name string, options []string, operands ...string) []string {
	isOption := func(it string) bool { return strings.HasPrefix(it, "-") }
	return slices.Concat([]string{name}, options, flagIf(slices.ContainsFunc(operands, isOption), ""), operands)
}

func onRange(name string, options []string, key, end []byte) []string {
	switch string(end) {
	case "":
		return command(name, options, string(key))
	case "\x00":
		return command(name, append(options, "--from-key"), strings.TrimPrefix(string(key), "\x00"))
	}
	return command(name, options, string(key), string(end))
}

// arguments returns those of etcdctl, or nil. Requests that name a member have none, because its ID
// differs in every cluster.
func arguments(request any) []string {
	switch r := request.(type) {
	case *pb.PutRequest:
		return command("put", flagIf(r.Lease != 0, fmt.Sprintf("lease=%x", r.Lease)), string(r.Key), string(r.Value))
	case *pb.RangeRequest:
		return onRange("get", rangeOptions(r), r.Key, r.RangeEnd)
	case *pb.DeleteRangeRequest:
		// Without --range, etcdctl warns and waits for two seconds.
		hasEnd := len(r.RangeEnd) > 0 && string(r.RangeEnd) != "\x00"
		return onRange("del", flagIf(hasEnd, "range"), r.Key, r.RangeEnd)
	case *pb.CompactionRequest:
		return command("compact", flagIf(r.Physical, "physical"), fmt.Sprint(r.Revision))
	case *pb.DefragmentRequest:
		return []string{"defrag"}
	case *pb.LeaseGrantRequest:
		return []string{"lease", "grant", fmt.Sprint(r.TTL)}
	case *pb.LeaseRevokeRequest:
		return []string{"lease", "revoke", fmt.Sprintf("%x", r.ID)}
	case *pb.LeaseKeepAliveRequest:
		return []string{"lease", "keep-alive", "--once", fmt.Sprintf("%x", r.ID)}
	case *pb.LeaseTimeToLiveRequest:
		return slices.Concat([]string{"lease", "timetolive", fmt.Sprintf("%x", r.ID)}, flagIf(r.Keys, "keys"))
	case *pb.MemberAddRequest:
		return slices.Concat([]string{"member", "add", "new", "--peer-urls=" + strings.Join(r.PeerURLs, ",")}, flagIf(r.IsLearner, "learner"))
	}
	return authArguments(request)
}

func rangeOptions(r *pb.RangeRequest) []string {
	options := slices.Concat(
		number("rev", r.Revision), number("limit", r.Limit), number("max-create-rev", r.MaxCreateRevision),
		flagIf(r.Serializable, "consistency=s"), flagIf(r.CountOnly, "count-only"),
	)
	if r.SortOrder != pb.RangeRequest_NONE {
		target := r.SortTarget.String()
		if r.SortTarget == pb.RangeRequest_MOD {
			target = "MODIFY"
		}
		options = append(options, "--sort-by="+target, "--order="+r.SortOrder.String())
	}
	return options
}

// authArguments covers the requests that manage users and roles. Each permission is for a single key.
func authArguments(request any) []string {
	switch r := request.(type) {
	case *pb.AuthEnableRequest:
		return []string{"auth", "enable"}
	case *pb.AuthUserAddRequest:
		return []string{"user", "add", r.Name + ":" + r.Password}
	case *pb.AuthUserDeleteRequest:
		return []string{"user", "delete", r.Name}
	case *pb.AuthUserGrantRoleRequest:
		return []string{"user", "grant-role", r.User, r.Role}
	case *pb.AuthUserRevokeRoleRequest:
		return []string{"user", "revoke-role", r.Name, r.Role}
	case *pb.AuthRoleAddRequest:
		return []string{"role", "add", r.Name}
	case *pb.AuthRoleDeleteRequest:
		return []string{"role", "delete", r.Role}
	case *pb.AuthRoleGrantPermissionRequest:
		return []string{"role", "grant-permission", r.Name, strings.ToLower(r.Perm.PermType.String()), string(r.Perm.Key)}
	case *pb.AuthRoleRevokePermissionRequest:
		return []string{"role", "revoke-permission", r.Role, string(r.Key)}
	}
	return nil
}

// watchArguments has no `--`, which would introduce a command to run.
func watchArguments(w *pb.WatchCreateRequest) []string {
	words := slices.Concat([]string{"watch"}, number("rev", w.StartRevision), flagIf(w.PrevKv, "prev-kv"), flagIf(w.ProgressNotify, "progress-notify"))
	switch key, end := string(w.Key), string(w.RangeEnd); {
	case end == "":
		return append(words, key)
	case key == "\x00" && end == key:
		return append(words, "--prefix", "")
	default:
		return append(words, key, end)
	}
}

// txnInput returns a command that prints the input of `etcdctl txn`: the comparisons and the two
// branches, each followed by an empty line.
func txnInput(txn *pb.TxnRequest) string {
	lines := []string{"printf", `%s\n`}
	for _, c := range txn.Compare {
		target, value := "value", string(c.GetValue())
		switch c.Target {
		case pb.Compare_MOD:
			target, value = "mod", fmt.Sprint(c.GetModRevision())
		case pb.Compare_CREATE:
			target, value = "create", fmt.Sprint(c.GetCreateRevision())
		case pb.Compare_VERSION:
			target, value = "version", fmt.Sprint(c.GetVersion())
		case pb.Compare_LEASE:
			return "" // Not every release of etcdctl can compare leases.
		}
		lines = append(lines, fmt.Sprintf("%s(%q) %s %q", target, c.Key, []string{"=", ">", "<", "!="}[c.Result], value))
	}

	for _, branch := range [][]*pb.RequestOp{txn.Success, txn.Failure} {
		lines = append(lines, "")
		for _, op := range branch {
			var words []string
			switch op := op.Request.(type) {
			case *pb.RequestOp_RequestPut:
				words = arguments(op.RequestPut)
			case *pb.RequestOp_RequestRange:
				words = arguments(op.RequestRange)
			case *pb.RequestOp_RequestDeleteRange:
				words = arguments(op.RequestDeleteRange)
			default:
				return ""
			}
			lines = append(lines, strings.Join(each(words, txnWord), " "))
		}
	}
	return ShellLine(append(lines, "")...)
}

func txnWord(word string) string {
	if quoted := strconv.Quote(word); word == "" || len(quoted) > len(word)+2 || strings.ContainsAny(word, " '") {
		return quoted
	}
	return word
}
