// Package layout finds out which parts of the lab a solution has, and in which fields it keeps Raft's state.
//
// An experiment drives a small cluster through elections, snapshots and a restart. It begins with every
// possible guess, and drops those that contradict what Start, GetState, applyCh or the Persister have
// shown. Names only break ties.
package layout

import (
	"fmt"
	"reflect"

	"whitewater.lab/solution"
)

// Layout is the result of an experiment. The harness reads the fields up to Unidentified.
type Layout struct {
	// IsTraced says that the solution can run in virtual time. Spins says that its busy loop prevents that.
	IsTraced, Spins bool
	// A part counts as present until the experiment shows that it is missing, so that a bug cannot
	// exempt it from testing.
	Replicates, Persists, Snapshots bool
	// SkipsOwnEntries says that applyCh has gaps at the entries that the solution adds itself.
	SkipsOwnEntries bool
	// ElectionTimeoutMs is the longest that the experiment has seen.
	ElectionTimeoutMs int
	// Problem says why the experiment did not reach its end.
	Problem string
	// Unidentified has the tags of the state that no field was found for.
	Unidentified []string

	// Stage counts the steps of the experiment. IsComplete says that another could find no more.
	Stage      int
	IsComplete bool

	// TermOffset is added to all terms, because state lines have no negative ones.
	TermOffset int

	Log, Role, Match Path
	// These lead from an element of the log.
	EntryTerm, EntryCommand Path
	// The values of Role.
	Leader, Follower string
	// First is the index of the log's element 0.
	Term, Vote, Commit, First, SnapshotIndex, SnapshotTerm Number
	// CommitMayLag says that Commit may be the applied index.
	CommitMayLag bool
	// End is optional.
	End End
}

// End is the last index of the log, or the number of elements of the slice that are in use.
type End struct {
	Number
	IsLength bool
}

// Unknown is the layout of a solution that has not passed the first step.
func Unknown() Layout {
	return Layout{Replicates: true, Persists: true, Snapshots: true, Problem: "three peers without faults crash, or elect no leader"}
}

// IsKnown reports whether the state can be read.
func (l *Layout) IsKnown() bool { return l.Problem == "" && len(l.Unidentified) == 0 }

// HasVote is false for a solution that needs no such field, because it votes only as it enters a term.
func (l *Layout) HasVote() bool { return l.Vote.Source != "" }

// Path leads from a struct to a field.
type Path struct {
	Name   string
	Fields []int
}

// In returns the field, or an invalid value if a pointer on the way is nil.
func (p Path) In(value reflect.Value) reflect.Value {
	for _, field := range p.Fields {
		if value = solution.Unwrap(value); !value.IsValid() {
			break
		}
		value = value.Field(field)
	}
	return value
}

// Source says where a Number is read.
type Source string

const (
	Constant Source = "constant"
	Field    Source = "field"
	// FirstEntry is a field of the log's first element.
	FirstEntry Source = "first entry"
	// LastEntry is a field of its last element, less that element's position.
	LastEntry Source = "last entry"
)

// Number is the value at a source, plus an offset.
type Number struct {
	Source Source
	Path
	Plus int
	// SkipsZero is for a log that has no placeholder entry until its first snapshot: 0 is read as 1.
	SkipsZero bool
}

// None is the value behind a nil pointer, or in an empty log. Solutions use it for "no vote" too.
const None = -1

// Read returns a number of the Raft struct.
func (l *Layout) Read(raft reflect.Value, n Number) int {
	from, position := raft, 0
	switch length := l.Length(raft); {
	case n.Source == Constant:
		return n.Plus
	case n.Source != Field && length == 0:
		return None
	case n.Source == FirstEntry:
		from = l.element(raft, 0)
	case n.Source == LastEntry:
		from, position = l.element(raft, length-1), length-1
	}

	value := solution.Unwrap(n.In(from))
	if !value.IsValid() && n.Plus == 0 && !n.SkipsZero {
		return None
	}
	if number := solution.Integer(value) - position + n.Plus; number > 0 || !n.SkipsZero {
		return number
	}
	return 1
}

// LastIndex returns the last index according to the field End, if there is one.
func (l *Layout) LastIndex(raft reflect.Value) (index int, isKnown bool) {
	if l.End.Source == "" {
		return 0, false
	}
	if index = l.Read(raft, l.End.Number); l.End.IsLength {
		index += l.Read(raft, l.First) - 1
	}
	return index, true
}

// Length is the number of elements of the log, including a placeholder.
func (l *Layout) Length(raft reflect.Value) int {
	if log := solution.Unwrap(l.Log.In(raft)); log.Kind() == reflect.Slice {
		return log.Len()
	}
	return 0
}

func (l *Layout) element(raft reflect.Value, position int) reflect.Value {
	return solution.Unwrap(l.Log.In(raft)).Index(position)
}

// Entry is an entry of the log.
type Entry struct {
	Term    int
	Command string
}

// Entries returns the log's elements from a position on.
func (l *Layout) Entries(raft reflect.Value, from int) (entries []Entry) {
	log := solution.Unwrap(l.Log.In(raft))
	for position := from; log.IsValid() && position < log.Len(); position++ {
		element := log.Index(position)
		term := solution.Integer(solution.Unwrap(l.EntryTerm.In(element)))
		entries = append(entries, Entry{term, solution.Command(l.EntryCommand.In(element))})
	}
	return entries
}

// RoleOf returns "leader", "follower" or "candidate".
func (l *Layout) RoleOf(raft reflect.Value) string {
	switch label(l.Role.In(raft)) {
	case l.Leader:
		return "leader"
	case l.Follower:
		return "follower"
	}
	return "candidate"
}

// MatchIndexes returns nil if the solution has none.
func (l *Layout) MatchIndexes(raft reflect.Value) (indexes []int) {
	slice := solution.Unwrap(l.Match.In(raft))
	for i := 0; slice.Kind() == reflect.Slice && i < slice.Len(); i++ {
		indexes = append(indexes, solution.Integer(slice.Index(i)))
	}
	return indexes
}

// label shows a role: a number, a flag, a string, or the type of a struct in an interface.
func label(value reflect.Value) string {
	switch value = solution.Unwrap(value); value.Kind() {
	case reflect.String:
		return value.String()
	case reflect.Bool:
		return fmt.Sprint(value.Bool())
	case reflect.Struct:
		return value.Type().Name()
	}
	return fmt.Sprint(solution.Integer(value))
}
