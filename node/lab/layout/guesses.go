package layout

import (
	"reflect"
	"sort"
	"strings"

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

// fact is what the experiment knows about one peer at one moment.
type fact struct {
	raft   reflect.Value
	moment moment
	// term and isLeader are from GetState.
	term     int
	isLeader bool
	// last is the index of the last settled entry. snapshot is the last index in the snapshot of its Persister.
	last, snapshot int
	// vote is known only at the moments voted and restarted.
	vote int
	// commands has the term and the command of each index that applyCh has delivered.
	commands map[int]Entry
	// isCommandMissing says that the candidate has never had one of them.
	isCommandMissing bool
}

type moment int

const (
	// settled: all peers that are connected have applied the same entries.
	settled moment = iota
	// fresh: Make has just returned, with an empty Persister.
	fresh
	// voted: it has just granted a vote.
	voted
	// unacknowledged: the leader has entries after last, and gets no replies.
	unacknowledged
	// campaigning: it is cut off, and has raised its term.
	campaigning
	// restarted: Make has just returned, with the Persister of a settled peer.
	restarted
)

func (f fact) at(moments ...moment) bool {
	for _, moment := range moments {
		if f.moment == moment {
			return true
		}
	}
	return false
}

// guess says that a field holds some of the state.
type guess struct {
	tag string
	// score decides among the guesses that all facts agree with.
	score int
	// isNamed says that the field has the tag.
	isNamed bool
	// needsTrimming says that any constant would pass, as long as the log keeps its first element.
	needsTrimming bool
	holds         func(fact) bool
	apply         func(*Layout)
}

// candidate is a slice that may be the log, with the remaining guesses about all other state.
type candidate struct {
	log     Layout
	guesses []guess
	// The indexes of its commands and of its last entry, which differ from those on applyCh if the solution
	// hides entries of its own. first is that of element 0 until the first snapshot.
	indexes     map[string]int
	first, last int
	isTrimmed   bool
}

// field is a field that is no struct.
type field struct {
	Path
	Type reflect.Type
	tag  string
}

func (f field) isInteger() bool {
	return f.Type.Kind() >= reflect.Int && f.Type.Kind() <= reflect.Uint64
}

// fieldsOf lists the fields of a struct, and those of the solution's structs and the atomics within it.
func fieldsOf(t reflect.Type, parent field, ancestors ...reflect.Type) (fields []field) {
	for _, ancestor := range ancestors {
		if t == ancestor {
			return nil
		}
	}

	for i := 0; i < t.NumField(); i++ {
		declared := t.Field(i)
		name := strings.TrimPrefix(parent.Name+"."+declared.Name, ".")
		indexes := append(append([]int{}, parent.Fields...), i)
		next := field{Path{name, indexes}, solution.Direct(declared.Type), declared.Tag.Get("whitewater")}
		if t.PkgPath() == "sync/atomic" {
			next.tag = parent.tag
		}

		origin := next.Type.PkgPath()
		isOpen := origin == "" || origin == "sync/atomic" || strings.HasPrefix(origin, "solution/") && !solution.Mentions(next.Type.String(), "persister")
		switch {
		case next.Type.Kind() != reflect.Struct:
			fields = append(fields, next)
		case isOpen:
			fields = append(fields, fieldsOf(next.Type, next, append(ancestors, t)...)...)
		}
	}
	return fields
}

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

// inLogIndexes translates a fact from the indexes on applyCh to those of the log.
func (c *candidate) inLogIndexes(f fact) fact {
	entries := c.log.Entries(f.raft, 0)
	if f.at(fresh) && len(entries) == 0 {
		c.first = 1
	}

	// A command whose index is known gives those of the others.
	first, isPlaced := c.first, f.snapshot == 0
	for position, entry := range entries {
		if index, isKnown := c.indexes[entry.Command]; isKnown {
			first, isPlaced = index-position, true
		}
	}
	if f.at(settled) && isPlaced && len(entries) > 0 {
		c.last, c.isTrimmed = first+len(entries)-1, c.isTrimmed || first > c.first
		for position, entry := range entries {
			if entry.Command != "" {
				c.indexes[entry.Command] = first + position
			}
		}
	}

	delivered := f.commands
	f.last, f.snapshot, f.commands = c.last, c.indexes[delivered[f.snapshot].Command], map[int]Entry{}
	for _, entry := range delivered {
		if index, isKnown := c.indexes[entry.Command]; isKnown {
			f.commands[index] = entry
		} else if entry.Command != "" {
			f.isCommandMissing = true
		}
	}
	return f
}

// contradicted returns the positions of the guesses that a fact contradicts.
func (c *candidate) contradicted(f fact) map[int]bool {
	f, wrong := c.inLogIndexes(f), map[int]bool{}
	for i, guess := range c.guesses {
		if !guess.holds(f) {
			wrong[i] = true
		}
	}
	return wrong
}

// drop removes the wrong guesses. It keeps those that are excused, if no other for their tag remains,
// except for the end of the log, which is better unknown than wrong.
func (c *candidate) drop(wrong, excused map[int]bool) {
	// A field that the user has named remains, with the offset that the facts have agreed with longest.
	hasRight, hasNamed := map[string]bool{}, map[string]bool{}
	for i, guess := range c.guesses {
		hasRight[guess.tag] = hasRight[guess.tag] || !wrong[i]
		hasNamed[guess.tag] = hasNamed[guess.tag] || !wrong[i] && guess.isNamed
	}

	var kept []guess
	for i, guess := range c.guesses {
		if !wrong[i] || guess.isNamed && !hasNamed[guess.tag] || !hasRight[guess.tag] && excused[i] && guess.tag != tagLastIndex {
			kept = append(kept, guess)
		}
	}
	c.guesses = kept
}

// complete adds the best guess for each tag to a layout.
func (c *candidate) complete(l Layout) Layout {
	l.Log, l.EntryCommand, l.Unidentified = c.log.Log, c.log.EntryCommand, nil
	ranked := append([]guess{}, c.guesses...)
	sort.SliceStable(ranked, func(i, j int) bool {
		a, b := ranked[i], ranked[j]
		return a.isNamed && !b.isNamed || a.isNamed == b.isNamed && a.score > b.score
	})

	found := map[string]bool{}
	for _, guess := range ranked {
		isUntested := guess.needsTrimming && l.Snapshots && !c.isTrimmed && !guess.isNamed
		if !found[guess.tag] && !isUntested {
			found[guess.tag] = true
			guess.apply(&l)
		}
	}

	needed := []string{tagLog, tagTerm, tagRole, tagCommit, tagEntryTerm, tagFirstIndex}
	if l.Snapshots {
		needed = append(needed, tagSnapshotIndex, tagSnapshotTerm)
	}
	for _, tag := range needed {
		if !found[tag] {
			l.Unidentified = append(l.Unidentified, tag)
		}
	}
	return l
}
