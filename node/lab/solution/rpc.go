package solution

import (
	"reflect"
	"strings"
)

// The kinds of RPC, with the names that whitewater's triggers know.
const (
	RequestVote     = "request_vote"
	AppendEntries   = "append_entries"
	InstallSnapshot = "install_snapshot"
)

// Kind recognises an RPC by the names of its method and of its arguments' type.
func Kind(method string, args any) string {
	name := method + Direct(reflect.TypeOf(args)).Name()
	switch {
	case Mentions(method, "snap"):
		return InstallSnapshot
	case Mentions(name, "append", "heartbeat"):
		return AppendEntries
	case Mentions(name, "vote", "elect"):
		return RequestVote
	case Mentions(name, "snap"):
		return InstallSnapshot
	}
	return method
}

// Mentions reports whether a name contains one of these words, which are in lower case.
func Mentions(name string, words ...string) bool {
	name = strings.ToLower(name)
	for _, word := range words {
		if strings.Contains(name, word) {
			return true
		}
	}
	return false
}

// Summary has the numbers, flags and lengths in an RPC's arguments or reply, by their names.
type Summary map[string]any

func Summarize(message any) Summary {
	summary := Summary{}
	summary.add(Unwrap(reflect.ValueOf(message)))
	return summary
}

func (s Summary) add(value reflect.Value) {
	for i := 0; value.Kind() == reflect.Struct && i < value.NumField(); i++ {
		switch declared, field := value.Type().Field(i), value.Field(i); {
		case declared.Anonymous:
			s.add(Unwrap(field))
		case !declared.IsExported():
		case field.CanInt(), field.CanUint():
			s[declared.Name] = Integer(field)
		case field.Kind() == reflect.Bool:
			s[declared.Name] = field.Bool()
		case field.Kind() == reflect.Slice:
			s[declared.Name] = field.Len()
		}
	}
}

// Agrees reports whether a reply has a flag such as VoteGranted or Success, and all such flags are set.
func (s Summary) Agrees() bool {
	isSet := false
	for name, value := range s {
		if flag, isFlag := value.(bool); isFlag && isAgreement(name) {
			if isSet = flag; !flag {
				break
			}
		}
	}
	return isSet
}

func isAgreement(name string) bool {
	return Mentions(name, "grant", "vote", "succ", "accept", "agree", "ok", "status", "result") &&
		!Mentions(name, "pre", "not", "reject", "refus", "deni", "fail", "already")
}

// Ballot returns the term in which a request asks for a vote. The result is false for a pre-vote, and for
// any other RPC.
func Ballot(method string, args any) (term int, isBallot bool) {
	if Kind(method, args) != RequestVote || Mentions(method, "pre") {
		return 0, false
	}

	// The sender's term is at least that of its last entry.
	for name, value := range Summarize(args) {
		if Mentions(name, "pre") && value == true {
			return 0, false
		}
		if number, isNumber := value.(int); isNumber && Mentions(name, "term") && (!isBallot || number > term) {
			term, isBallot = number, true
		}
	}
	return term, isBallot
}
