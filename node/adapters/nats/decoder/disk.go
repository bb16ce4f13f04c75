// Mirrors the nodes' Raft files, and passes their changes to the replicas.

package main

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

const maxFileBytes = 1 << 28

// livePath matches the files that a server reads at startup. Any other file matters only once it is
// renamed to such a path.
var livePath = regexp.MustCompile(`(?:^|/)_js_/([^./][^/]*)/(?:(tav\.idx)|msgs/(\d{1,9})\.blk|snapshots/snap\.(\d{1,19})\.(\d{1,19}))$`)

// disk holds a node's files, by path.
type disk map[string]*file

type file struct {
	data    []byte
	durable int // The length of the durable prefix.

	// These fields are set if the path matches livePath. If block and snapshot are both nil, the
	// file is tav.idx.
	owner    *replica
	block    *block
	snapshot *position
}

func (f *file) resize(size int) {
	f.data = append(f.data, make([]byte, max(0, size-len(f.data)))...)[:size]
	f.durable = min(f.durable, size)
}

func (d *decoder) fileRecord(record *Record) error {
	files := d.disks[record.Node]
	switch record.Type {
	case "rename":
		return d.rename(record.Node, record.Path, record.To)
	case "sync":
		if record.Path == "" {
			return d.syncAll(record.Node)
		}
	case "unlink":
		if f := files[record.Path]; f != nil {
			delete(files, record.Path)
			d.detach(f)
		}
		return nil
	}
	if min(record.Offset, record.Size) < 0 || max(record.Offset, record.Size) > maxFileBytes {
		return fmt.Errorf("the file exceeds %d bytes", maxFileBytes)
	}
	f := files[record.Path]
	if f == nil {
		f = &file{}
		files[record.Path] = f
		if record.Type != "file" {
			d.attach(record.Node, record.Path, f)
		}
	}
	unchanged := len(f.data)
	switch offset := int(record.Offset); record.Type {
	case "file", "write":
		f.resize(max(len(f.data), int(record.Size), offset+len(record.Data)))
		copy(f.data[offset:], record.Data)
		unchanged, f.durable = offset, min(f.durable, offset)
	case "truncate":
		unchanged = int(record.Size)
		f.resize(unchanged)
	}
	if !d.powerLoss || record.Type == "sync" || record.Type == "file" {
		f.durable = len(f.data)
	}
	if f.owner == nil {
		return nil
	}
	return f.owner.changed(f, unchanged)
}

func (d *decoder) syncAll(node string) error {
	for _, path := range sortedKeys(d.disks[node]) {
		if err := d.fileRecord(&Record{Type: "sync", Node: node, Path: path}); err != nil {
			return err
		}
	}
	return nil
}

// rename moves a file or a directory.
func (d *decoder) rename(node, from, to string) error {
	files, moved := d.disks[node], disk{}
	for path, f := range files {
		if rest, found := strings.CutPrefix(path, from); found && (rest == "" || rest[0] == '/') {
			moved[to+rest] = f
			delete(files, path)
		}
	}
	for _, path := range sortedKeys(moved) {
		f := moved[path]
		d.detach(f)
		if old := files[path]; old != nil && old.block != nil {
			old.owner.dropBlock(old.block)
		}
		files[path] = f
		if d.attach(node, path, f) {
			if err := f.owner.changed(f, 0); err != nil {
				return err
			}
		}
	}
	return nil
}

// attach gives a file to its replica, if the path is live.
func (d *decoder) attach(node, path string, f *file) bool {
	parts := livePath.FindStringSubmatch(path)
	if parts == nil {
		return false
	}
	number := func(i int) uint64 {
		n, _ := strconv.ParseUint(parts[i], 10, 64) // livePath limits the digits.
		return n
	}
	g := d.group(parts[1])
	if g.deleted() {
		g = d.newGroup(g.name, g.generation+1)
		d.groups[g.name] = g
	}
	f.owner = g.replica(node)
	switch {
	case parts[2] != "":
		g.stored[node] = true
	case parts[3] != "":
		f.block = f.owner.addBlock(f, int(number(3)))
	default:
		f.snapshot = &position{number(4), number(5)}
	}
	return true
}

func (d *decoder) detach(f *file) {
	if f.owner != nil {
		f.owner.removed(f)
	}
	f.owner, f.block, f.snapshot = nil, nil, nil
}

// deleted reports whether every replica was deleted. Losing files in a crash does not count as
// deletion.
func (g *group) deleted() bool {
	for _, stored := range g.stored {
		if stored {
			return false
		}
	}
	return len(g.stored) > 0
}

// dropLog handles the deletion of a replica. If it held the last copy of the log while empty
// replicas exist, those begin a new log under the same name. They may already have taken part in the
// old group, so the generations cannot be told apart, and the group is no longer judged.
func (g *group) dropLog(node string) {
	wasLast := g.hasLog[node] && len(g.hasLog) == 1
	delete(g.hasLog, node)
	if wasLast && !g.deleted() {
		g.decoder.dissolved[g.name] = true
	}
}

// recoverFiles reports the state that an incarnation starts with.
func (d *decoder) recoverFiles(node string) {
	files, byGroup := d.disks[node], map[string][]*file{}
	for _, path := range sortedKeys(files) {
		if f := files[path]; d.attach(node, path, f) {
			byGroup[f.owner.group.name] = append(byGroup[f.owner.group.name], f)
		}
	}
	for _, name := range sortedKeys(byGroup) {
		byGroup[name][0].owner.recoverFrom(byGroup[name])
	}
}
