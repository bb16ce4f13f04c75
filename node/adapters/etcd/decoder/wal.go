package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
)

// Record types of etcd's wal package.
const (
	metadataType = iota + 1
	entryType
	stateType
	crcType
	snapshotType
)

const (
	walPageBytes    = 4096
	maxSegmentBytes = 1 << 30
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// walPosition is an offset in a segment. Segment names sort in the order of their creation.
type walPosition struct {
	segment string
	offset  int64
}

func (p walPosition) before(other walPosition) bool {
	return p.segment < other.segment || p.segment == other.segment && p.offset < other.offset
}

// walRecord is a decoded record. At most one of member, entry, state and snapshot is set.
type walRecord struct {
	at       walPosition
	member   uint64
	entry    *raftpb.Entry
	state    *raftpb.HardState
	snapshot *walpb.Snapshot
}

// readFrame decodes the first frame of data and returns its size. A frame begins with 8 bytes,
// little-endian: the length in the low 56 bits, and the padding in the top byte.
func readFrame(data []byte) (record walpb.Record, size int, err error) {
	if len(data) < 8 {
		return record, 0, errIncomplete
	}
	length, padding := binary.LittleEndian.Uint64(data)&(1<<56-1), uint64(data[7]&7)
	if length > maxSegmentBytes {
		return record, 0, fmt.Errorf("record of %d bytes", length)
	}
	if size = int(8 + length + padding); size > len(data) {
		return record, size, errIncomplete
	}
	err = record.Unmarshal(data[8 : 8+length])
	return record, size, err
}

func decodeRecord(raw walpb.Record, at walPosition) (record walRecord, err error) {
	record.at = at
	switch raw.Type {
	case metadataType:
		// NodeID is field 1 of etcdserverpb.Metadata. It is decoded by hand, because importing that
		// package would link all of gRPC.
		if len(raw.Data) > 0 && raw.Data[0] == 1<<3 {
			record.member, _ = binary.Uvarint(raw.Data[1:])
		}
		if record.member == 0 {
			err = errors.New("metadata without a member ID")
		}
	case entryType:
		record.entry = new(raftpb.Entry)
		err = record.entry.Unmarshal(raw.Data)
	case stateType:
		record.state = new(raftpb.HardState)
		err = record.state.Unmarshal(raw.Data)
	case snapshotType:
		record.snapshot = new(walpb.Snapshot)
		err = record.snapshot.Unmarshal(raw.Data)
	case crcType:
	default:
		err = fmt.Errorf("unknown record type %d", raw.Type)
	}
	return record, err
}

// walTail decodes the writes of a running member. Rotation needs no handling: etcd writes only a
// CRC and copies of earlier records to the .tmp file, and continues at a frame boundary after the
// rename.
type walTail struct {
	end     walPosition // The end of the last complete frame.
	partial []byte
}

func (t *walTail) write(at walPosition, data []byte) ([]walRecord, error) {
	if len(t.partial) == 0 && t.end.segment < at.segment {
		t.end = at
	}
	if next := (walPosition{t.end.segment, t.end.offset + int64(len(t.partial))}); at != next {
		return nil, fmt.Errorf("the write does not continue at offset %d of %s", next.offset, next.segment)
	}
	t.partial = append(t.partial, data...)
	var records []walRecord
	for {
		raw, size, err := readFrame(t.partial)
		if err == errIncomplete {
			return records, nil
		} else if err != nil {
			return nil, err
		}
		record, err := decodeRecord(raw, t.end)
		if err != nil {
			return nil, err
		}
		records = append(records, record)
		t.partial, t.end.offset = t.partial[size:], t.end.offset+int64(size)
	}
}

// mayBeInSave reports whether more records of the same WAL.Save may follow: etcd splits large
// batches at page boundaries.
func (t *walTail) mayBeInSave() bool { return len(t.partial) > 0 || t.end.offset%walPageBytes == 0 }

// segmentImage is a segment as a restart finds it. Zeros follow data, up to size.
type segmentImage struct {
	data []byte
	size int64
}

func (s *segmentImage) extend(length int64) {
	s.data = append(s.data, make([]byte, max(0, length-int64(len(s.data))))...)
}

func (s *segmentImage) add(record *Record) error {
	if record.Offset < 0 || record.Offset > record.Size || record.Size > maxSegmentBytes {
		return fmt.Errorf("a segment of %d bytes is not supported", record.Size)
	}
	s.size = record.Size
	s.extend(record.Offset + int64(len(record.Data)))
	copy(s.data[record.Offset:], record.Data)
	return nil
}

// readWAL returns the records before the first invalid record, the position at which they end, and
// whether it found an invalid record.
func readWAL(segments map[string]*segmentImage) (records []walRecord, end walPosition, torn bool) {
	var crc uint32
	for _, name := range slices.Sorted(maps.Keys(segments)) {
		image := segments[name]
		for end = (walPosition{name, 0}); end.offset+8 <= image.size; {
			image.extend(end.offset + 8)
			if binary.LittleEndian.Uint64(image.data[end.offset:]) == 0 {
				break
			}
			raw, size, err := readFrame(image.data[end.offset:])
			if err == errIncomplete && end.offset+int64(size) <= image.size {
				image.extend(end.offset + int64(size))
				continue
			}
			if crc = crc32.Update(crc, castagnoli, raw.Data); raw.Type == crcType {
				crc = raw.Crc
			}
			record, invalid := decodeRecord(raw, end)
			if err != nil || invalid != nil || crc != raw.Crc {
				return records, end, true
			}
			records = append(records, record)
			end.offset += int64(size)
		}
	}
	return records, end, false
}

// storedState is the Raft state that a sequence of records represents.
type storedState struct {
	member   uint64
	hard     raftpb.HardState
	snapshot walpb.Snapshot
	entries  []*raftpb.Entry // The entries after the snapshot.
}

func replayWAL(records []walRecord) (stored storedState) {
	for _, record := range records {
		if record.state != nil {
			stored.hard = *record.state
		} else if record.member != 0 {
			stored.member = record.member
		}
	}
	// As in wal.ValidSnapshotEntries, a snapshot beyond the commit index was never installed.
	for _, record := range records {
		if it := record.snapshot; it != nil && it.Index > stored.snapshot.Index && it.Index <= stored.hard.Commit {
			stored.snapshot = *it
		}
	}
	base := position{stored.snapshot.Index, stored.snapshot.Term}
	followsBase := true
	for _, record := range records {
		switch entry := record.entry; {
		case record.snapshot != nil && record.snapshot.Index == base.index && !followsBase:
			stored.entries, followsBase = nil, true
		case entry == nil:
		case entry.Index <= base.index:
			stored.entries, followsBase = nil, position{entry.Index, entry.Term} == base
		case entry.Index-base.index-1 <= uint64(len(stored.entries)):
			stored.entries = append(stored.entries[:entry.Index-base.index-1], entry)
		}
	}
	return stored
}

func (s storedState) last() position {
	if len(s.entries) == 0 {
		return position{s.snapshot.Index, s.snapshot.Term}
	}
	entry := s.entries[len(s.entries)-1]
	return position{entry.Index, entry.Term}
}
