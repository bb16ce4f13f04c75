package whitewater

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
)

// Journal is an append-only file of JSON records, one per line. A record is atomic. The file is
// never compacted, and a disk error ends the process. A Journal is not safe for concurrent use.
type Journal[T any] struct {
	file  *os.File
	steps *stepper
	// unsynced buffers records when the harness simulates power loss.
	unsynced []byte
}

// OpenJournal opens a file in the data directory and passes its records to replay, in order.
// It truncates the file at the first torn record: power loss may damage any unsynced one.
func OpenJournal[T any](launch *Launch, name string, replay func(T)) *Journal[T] {
	file := Must(os.OpenFile(filepath.Join(launch.DataDir, name), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o644))
	text := Must(io.ReadAll(file))
	length := 0
	for line := range bytes.Lines(text) {
		if !bytes.HasSuffix(line, []byte("\n")) || !json.Valid(line) {
			break
		}
		replay(Decode[T](line))
		length += len(line)
	}
	Check(file.Truncate(int64(length)))
	// The previous incarnation may have left these records in the page cache.
	Check(file.Sync())
	dir := Must(os.Open(launch.DataDir))
	defer dir.Close()
	Check(dir.Sync())
	return &Journal[T]{file: file, steps: launch.steps}
}

// Append writes a record. It is not durable before the next Sync.
func (j *Journal[T]) Append(record T) {
	if j.steps != nil {
		j.steps.failIf("write", j.steps.step.WriteError)
	}
	line := encodeLine(record)
	if j.steps == nil || j.steps.disk == realDisk {
		Must(j.file.Write(line))
	} else {
		j.unsynced = append(j.unsynced, line...)
	}
	j.steps.effect(object{{"write", object{{"bytes", len(line)}}}})
}

// Sync makes all records durable. If the node declares the feature "late-sync", it may only start
// the sync; continue in WhenSynced.
func (j *Journal[T]) Sync() {
	if j.steps != nil {
		j.steps.failIf("fsync", j.steps.step.SyncError)
	}
	data := j.unsynced
	j.unsynced = nil
	complete := func() {
		if len(data) > 0 {
			Must(j.file.Write(data))
		}
		// In lockstep, the buffer simulates the page cache, and the file simulates the disk.
		if j.steps == nil {
			Check(j.file.Sync())
		}
	}
	if j.steps != nil && j.steps.disk == lateSync {
		j.steps.requested++
		j.steps.whenSynced(complete)
	} else {
		complete()
	}
	j.steps.effect(object{{"fsync", object{}}})
}

// WhenSynced calls done once all earlier calls of Sync have completed, which may be immediately.
// Callbacks run in the order of their registration.
func (j *Journal[T]) WhenSynced(done func()) {
	if j.steps == nil || len(j.steps.pending) == 0 {
		done()
		return
	}
	j.steps.whenSynced(done)
}
