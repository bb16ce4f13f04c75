package node

import (
	"encoding/json"
	"fmt"
)

// state has the fields of a line whose change makes a new line.
type state struct {
	Term          int     `json:"term"`
	Vote          *string `json:"vote"`
	Role          string  `json:"role"`
	Commit        int     `json:"commit"`
	Last          int     `json:"last"`
	SnapshotIndex int     `json:"snapshot_index"`
	SnapshotTerm  int     `json:"snapshot_term"`
}

// printer numbers the lines, and leaves out unchanged entries.
type printer struct {
	seq          int
	printed      state
	printedLog   durable
	isLogChanged bool
}

// firstChanged returns the index of the first entry that no line has shown.
func (p *printer) firstChanged(d *durable) int {
	if !p.isLogChanged {
		return d.last() + 1
	}
	index := d.snapshotIndex + 1
	for index <= d.last() && index <= p.printedLog.last() && d.at(index) == p.printedLog.at(index) {
		index++
	}
	p.isLogChanged = index <= d.last()
	return index
}

func (p *printer) isNew(s state, d *durable) bool {
	return p.seq == 0 || s != p.printed || p.firstChanged(d) <= d.last()
}

func (p *printer) print(s state, d *durable, voters []string, match map[string]int, termOffset int) {
	entries := [][3]any{}
	for index := p.firstChanged(d); index <= d.last(); index++ {
		entry := d.at(index)
		entries = append(entries, [3]any{index, entry.Term + termOffset, fmt.Sprintf("%08x", uint32(hash(entry.Command)))})
	}

	shown := s
	if shown.Term += termOffset; s.SnapshotIndex > 0 {
		shown.SnapshotTerm += termOffset
	}
	line, _ := json.Marshal(struct {
		Seq int `json:"seq"`
		state
		Entries [][3]any       `json:"entries"`
		Voters  []string       `json:"voters"`
		Match   map[string]int `json:"match,omitempty"`
	}{p.seq, shown, entries, voters, match})
	log.add("whitewater_state %s", line)
	log.flush()
	p.seq, p.printed, p.printedLog, p.isLogChanged = p.seq+1, s, *d, false
}
