package layout

import (
	"reflect"

	"whitewater.lab/solution"
)

// The state that is looked for. A user names a field with one of these in a struct tag, as in
// `whitewater:"commit"`.
const (
	tagLog           = "log"
	tagTerm          = "term"
	tagVote          = "vote"
	tagRole          = "role"
	tagCommit        = "commit"
	tagMatch         = "match"
	tagEntryTerm     = "entry-term"
	tagFirstIndex    = "first-index"
	tagLastIndex     = "last-index"
	tagSnapshotIndex = "snapshot-index"
	tagSnapshotTerm  = "snapshot-term"
)

// candidatesOf lists each slice whose elements have a field that can hold a command.
func candidatesOf(raft reflect.Type) (candidates []*candidate) {
	fields := fieldsOf(raft, field{})
	for _, log := range fields {
		if log.Type.Kind() != reflect.Slice || solution.Direct(log.Type.Elem()).Kind() != reflect.Struct {
			continue
		}
		entryFields := fieldsOf(solution.Direct(log.Type.Elem()), field{}, raft)
		for _, command := range entryFields {
			if command.Type.Kind() == reflect.Interface {
				c := &candidate{log: Layout{Log: log.Path, EntryCommand: command.Path}, indexes: map[string]int{}}
				c.add(log, tagLog, 0, c.hasCommands, func(*Layout) {})
				c.guessEntries(entryFields)
				c.guessFields(fields)
				candidates = append(candidates, c)
			}
		}
	}
	return candidates
}

func (c *candidate) add(f field, tag string, score int, holds func(fact) bool, apply func(*Layout)) {
	c.guesses = append(c.guesses, guess{tag: tag, score: score, isNamed: f.tag == tag, holds: holds, apply: apply})
}

// likeness scores a name. Earlier words count more.
func likeness(name string, words ...string) (score int) {
	for i, word := range words {
		if solution.Mentions(name, word) {
			score += len(words) - i
		}
	}
	return score
}

// hasCommands reports whether the log has all commands after the snapshot.
func (c *candidate) hasCommands(f fact) bool {
	return c.eachCommand(f, c.log, func(int, int, Entry) bool { return true })
}

// eachCommand tests the elements with the commands after the snapshot, none of which may be missing.
func (c *candidate) eachCommand(f fact, l Layout, holds func(position, index int, entry Entry) bool) bool {
	if !f.at(settled, restarted) {
		return true
	}
	if f.isCommandMissing {
		return false
	}
	entries, positions := l.Entries(f.raft, 0), map[string]int{}
	for position, entry := range entries {
		positions[entry.Command] = position
	}

	for index := f.snapshot + 1; index <= f.last; index++ {
		command := f.commands[index].Command
		if position, exists := positions[command]; command != "" && (!exists || !holds(position, index, entries[position])) {
			return false
		}
	}
	return true
}

func (c *candidate) guessEntries(fields []field) {
	c.guessIndexes(field{}, Number{Source: Constant})
	for _, next := range fields {
		f, l := next, c.log
		if l.EntryTerm = f.Path; !f.isInteger() {
			continue
		}
		c.add(f, tagEntryTerm, likeness(f.Name, "term"), func(known fact) bool {
			return c.eachCommand(known, l, func(_, index int, entry Entry) bool { return entry.Term == known.commands[index].Term })
		}, func(l *Layout) { l.EntryTerm = f.Path })

		c.guessIndexes(f, Number{Source: FirstEntry, Path: f.Path})
		c.guessIndexes(f, Number{Source: LastEntry, Path: f.Path})
	}
}

func (c *candidate) guessFields(fields []field) {
	for _, f := range fields {
		c.guessRole(f)
		if f.isInteger() || f.Type.Kind() == reflect.Interface {
			c.guessNumber(f)
			c.guessEnd(f)
			c.guessIndexes(f, Number{Source: Field, Path: f.Path})
		}
		// The name counts, because nextIndex behaves alike in a log that counts from 0.
		isMatchName := solution.Mentions(f.Name, "match", "replicated") || f.tag == tagMatch
		if f.Type.Kind() == reflect.Slice && (field{Type: f.Type.Elem()}).isInteger() && isMatchName {
			c.guessMatch(f)
		}
	}
}

// guessNumber guesses that a field is the term, the vote or the commit index.
func (c *candidate) guessNumber(f field) {
	number := Number{Source: Field, Path: f.Path}
	value := func(known fact) int { return c.log.Read(known.raft, number) }

	c.add(f, tagTerm, likeness(f.Name, "term", "cur"), func(known fact) bool {
		return known.at(fresh) || value(known) == known.term
	}, func(l *Layout) { l.Term = number })

	c.add(f, tagVote, likeness(f.Name, "for", "vot"), func(known fact) bool {
		return !known.at(voted, restarted) || known.vote == None || value(known) == known.vote
	}, func(l *Layout) { l.Vote = number })

	// The applied index passes too, and is safe: it only lags behind. Some logs count from 0.
	for _, plus := range []int{0, 1} {
		index := Number{Source: Field, Path: f.Path, Plus: plus}
		c.add(f, tagCommit, likeness(f.Name, "commit", "index"), func(known fact) bool {
			return !known.at(settled, unacknowledged) || c.log.Read(known.raft, index) == known.last
		}, func(l *Layout) {
			l.Commit, l.CommitMayLag = index, f.tag != tagCommit && !solution.Mentions(f.Name, "commit")
		})
	}
}

// guessEnd guesses that a field marks the end of the log. Some solutions truncate by lowering it, and leave
// the elements in the slice.
func (c *candidate) guessEnd(f field) {
	isPlausible := solution.Mentions(f.Name, "last", "len", "size", "tail") && !solution.Mentions(f.Name, "new", "appl", "commit", "sent", "match")
	if !isPlausible && f.tag != tagLastIndex {
		return
	}

	for _, next := range []End{{IsLength: true}, {}, {Number: Number{Plus: -1}}} {
		end := next
		end.Source, end.Path = Field, f.Path
		c.add(f, tagLastIndex, 0, func(known fact) bool {
			value := c.log.Read(known.raft, end.Number)
			switch {
			case end.IsLength:
				return value == c.log.Length(known.raft)
			case known.at(unacknowledged) && known.isLeader:
				return value > known.last
			}
			return !known.at(settled, restarted) || value == known.last
		}, func(l *Layout) { l.End = end })
	}
}

// guessIndexes guesses that a number gives the index of the log's element 0, or describes the snapshot.
func (c *candidate) guessIndexes(f field, base Number) {
	// What is read from the log itself cannot disagree with the log.
	trust := map[Source]int{Constant: 30, FirstEntry: 20, Field: 10}[base.Source]
	hasLog := func(known fact) bool { return known.at(settled, fresh, restarted) }

	if base.Source != LastEntry {
		c.add(f, tagSnapshotTerm, trust+likeness(f.Name, "includ", "last", "snap", "term"), func(known fact) bool {
			if !hasLog(known) || known.snapshot == 0 {
				return true
			}
			// The first element may be an entry before or after the snapshot's last, and have its term by chance.
			isPlaceholder := c.log.Length(known.raft) == known.last-known.snapshot+1
			return c.log.Read(known.raft, base) == known.commands[known.snapshot].Term && (base.Source != FirstEntry || isPlaceholder)
		}, func(l *Layout) { l.SnapshotTerm = base })
	}

	for rank, variant := range []Number{{}, {Plus: 1}, {Plus: -1}, {Plus: 2}, {SkipsZero: true}} {
		number := Number{base.Source, base.Path, variant.Plus, variant.SkipsZero}
		score := trust - rank + likeness(f.Name, "includ", "snap", "index")

		c.add(f, tagFirstIndex, score, func(known fact) bool {
			first, length := c.log.Read(known.raft, number), c.log.Length(known.raft)
			if !hasLog(known) || length == 0 {
				return true
			}
			isPlaced := func(position, index int, _ Entry) bool { return first+position == index }
			return c.eachCommand(known, c.log, isPlaced) && first+length-1 == known.last
		}, func(l *Layout) { l.First = number })
		c.guesses[len(c.guesses)-1].needsTrimming = base.Source != LastEntry

		c.add(f, tagSnapshotIndex, score, func(known fact) bool {
			index := c.log.Read(known.raft, number)
			return !hasLog(known) || index == known.snapshot || index < 0 && known.snapshot == 0
		}, func(l *Layout) { l.SnapshotIndex = number })
	}
}

func (c *candidate) guessRole(f field) {
	// A plain number must have a telling name, because a count of votes can behave like a role among three peers.
	score := likeness(f.Name, "role", "stat", "leader", "ident", "mode")
	isLabel := f.Type.Kind() == reflect.String || f.Type.Kind() == reflect.Interface || f.Type.PkgPath() != "" && f.isInteger()
	if isScalar := f.isInteger() || f.Type.Kind() == reflect.Bool; !isLabel && !(isScalar && (score > 0 || f.tag == tagRole)) {
		return
	}

	values := map[bool]string{}
	c.add(f, tagRole, score, func(known fact) bool {
		value := label(f.In(known.raft))
		if _, isSeen := values[known.isLeader]; !isSeen && known.at(settled) {
			values[known.isLeader] = value
		}
		leader, hasLeader := values[true]
		isAsSeen := !known.at(settled) || value == values[known.isLeader]
		return isAsSeen && (!hasLeader || known.isLeader == (value == leader))
	}, func(l *Layout) { l.Role, l.Leader, l.Follower = f.Path, values[true], values[false] })
}

func (c *candidate) guessMatch(f field) {
	l := Layout{Match: f.Path}
	c.add(f, tagMatch, likeness(f.Name, "match"), func(known fact) bool {
		if !known.isLeader || !known.at(settled, unacknowledged) {
			return true
		}
		// The leader's own element is either unused or its last index.
		indexes, atLast, beyond := l.MatchIndexes(known.raft), 0, 0
		for _, index := range indexes {
			if index == known.last {
				atLast++
			} else if index > known.last {
				beyond++
			}
		}
		return len(indexes) == peers && atLast >= 1 && beyond <= 1
	}, func(l *Layout) { l.Match = f.Path })
}
