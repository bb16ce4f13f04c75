package main

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"

	"go.etcd.io/raft/v3/raftpb"
)

// position identifies a log entry.
type position struct{ index, term uint64 }

// entry is a log entry without its payload.
type entry struct {
	position
	kind, hash string
	config     *configuration // The configuration after this entry; only in traced runs.
}

// newEntry hashes raw together with parent, the previous entry's hash or "".
func newEntry(raw *raftpb.Entry, parent string) *entry {
	kind := "cmd"
	if raw.Type != raftpb.EntryNormal {
		kind = "cfg"
	} else if len(raw.Data) == 0 {
		kind = "noop"
	}
	head := binary.BigEndian.AppendUint64([]byte(parent+kind), raw.Term)
	sum := sha256.Sum256(append(binary.BigEndian.AppendUint64(head, raw.Index), raw.Data...))
	return &entry{position: position{raw.Index, raw.Term}, kind: kind, hash: hex.EncodeToString(sum[:8])}
}

// tuples formats entries for `append` and `start`.
func tuples(entries []*entry) [][4]any {
	formatted := make([][4]any, len(entries))
	for i, it := range entries {
		formatted[i] = [4]any{it.index, it.term, it.kind, it.hash}
	}
	return formatted
}

// raftLog holds consecutive entries. The first is the end of the snapshot, or has index 0.
type raftLog []*entry

func (l raftLog) last() *entry { return l[len(l)-1] }

// at returns nil for an index outside the log.
func (l raftLog) at(index uint64) *entry {
	if index < l[0].index || index > l.last().index {
		return nil
	}
	return l[index-l[0].index]
}

func (l raftLog) holds(at position) bool {
	found := l.at(at.index)
	return found != nil && found.term == at.term
}
