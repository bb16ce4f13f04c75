package layout

import (
	"reflect"
	"sort"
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
