package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
)

const chunkedOK = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"

type marshaler interface{ Marshal() ([]byte, error) }

func marshal(value marshaler) []byte {
	data, err := value.Marshal()
	if err != nil {
		panic(err)
	}
	return data
}

func be(value int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(value)) }

func prefixed(value marshaler) []byte { return append(be(len(marshal(value))), marshal(value)...) }

func chunked(data []byte, size int) (out []byte) {
	for chunk := range slices.Chunk(data, size) {
		out = fmt.Appendf(out, "%x\r\n%s\r\n", len(chunk), chunk)
	}
	return out
}

func post(message *raftpb.Message) []byte {
	return fmt.Appendf(nil, "POST /raft HTTP/1.1\r\nContent-Length: %d\r\n\r\n%s", message.Size(), marshal(message))
}

func get(stream string) []byte {
	return []byte("GET /raft/stream/" + stream + "/2 HTTP/1.1\r\nX-Raft-To: 1\r\n\r\n")
}

func command(index, term uint64) *raftpb.Entry {
	return &raftpb.Entry{Index: index, Term: term, Data: []byte("put")}
}

// exchange decodes a connection in sends of the given size.
func exchange(requests, responses []byte, size int) (frames []frame, err error) {
	conn := newConnection("n2", "n1", func(_ *direction, it frame) { frames = append(frames, it) })
	for i, side := range []*direction{&conn.requests, &conn.responses} {
		for piece := range slices.Chunk([][]byte{requests, responses}[i], size) {
			if err := conn.send(side, piece); err != nil {
				return frames, err
			}
		}
	}
	return frames, nil
}

var (
	fullAppend    = &raftpb.Message{Type: raftpb.MsgApp, From: 1, To: 2, Term: 3, LogTerm: 2, Index: 4, Entries: []raftpb.Entry{*command(5, 3)}}
	compactAppend = &raftpb.Message{Type: raftpb.MsgApp, From: 1, To: 2, Term: 3, LogTerm: 3, Index: 5, Commit: 5, Entries: []raftpb.Entry{*command(6, 3)}}
	transports    = map[string][2][]byte{
		"msgappv2": {get("msgapp"), append([]byte(chunkedOK), chunked(slices.Concat(
			[]byte{msgTypeApp}, prefixed(fullAppend), []byte{msgTypeLinkHeartbeat, msgTypeAppEntries}, be(1), prefixed(command(6, 3)), be(5)), 7)...)},
		"message stream after a refusal": {slices.Concat(get("message"), get("message")), slices.Concat(
			[]byte("HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\n\r\nno"+chunkedOK),
			chunked(slices.Concat(prefixed(fullAppend), prefixed(&raftpb.Message{Type: raftpb.MsgHeartbeat}), prefixed(compactAppend)), 50))},
		"snapshot, then pipeline": {slices.Concat(
			[]byte("POST /raft/snapshot HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"),
			chunked(append(prefixed(fullAppend), "the database file"...), 9), []byte("0\r\n\r\n"), post(compactAppend)),
			bytes.Repeat([]byte("HTTP/1.1 204 No Content\r\n\r\n"), 2)},
	}
)

func TestTransportsAtEverySegmentSize(t *testing.T) {
	for name, it := range transports {
		for size := 1; size < 300; size++ {
			frames, err := exchange(it[0], it[1], size)
			if err != nil || len(frames) != 2 || !reflect.DeepEqual(frames[0].message, fullAppend) || !reflect.DeepEqual(frames[1].message, compactAppend) {
				t.Fatalf("%s in sends of %d bytes: %v, %v", name, size, frames, err)
			}
		}
	}
}

func TestResponseBeforeItsRequest(t *testing.T) {
	count, it := 0, transports["msgappv2"]
	conn := newConnection("n2", "n1", func(*direction, frame) { count++ })
	if conn.send(&conn.responses, it[1]) != nil || conn.send(&conn.requests, it[0]) != nil || count != 2 {
		t.Fatalf("decoded %d messages", count)
	}
}

func TestUndecodableTraffic(t *testing.T) {
	for want, it := range map[string][2]string{
		"TLS":         {"\x16\x03\x01", ""},
		"stream type": {string(get("v3")), chunkedOK},
		"frame type":  {string(get("msgapp")), chunkedOK + "1\r\n\x09"},
		"message of":  {string(get("message")), chunkedOK + "8\r\nzzzzzzzz"},
		"chunk size":  {string(get("message")), chunkedOK + "-1\r\n"},
	} {
		if _, err := exchange([]byte(it[0]), []byte(it[1]), 100); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func FuzzConnection(f *testing.F) {
	for _, it := range transports {
		f.Add(it[0], it[1], uint8(3))
	}
	f.Fuzz(func(t *testing.T, requests, responses []byte, size uint8) {
		whole, errWhole := exchange(requests, responses, 1<<20)
		split, errSplit := exchange(requests, responses, int(size)+1)
		if errWhole == nil && errSplit == nil && !reflect.DeepEqual(whole, split) {
			t.Fatalf("segmentation changes the result: %v, %v", whole, split)
		}
	})
}

// walWriter encodes records as etcd does.
type walWriter struct {
	data []byte
	crc  uint32
}

type metadata byte

func (m metadata) Marshal() ([]byte, error) { return []byte{1 << 3, byte(m)}, nil }

func (w *walWriter) add(values ...marshaler) []byte {
	from := len(w.data)
	for _, value := range values {
		record := walpb.Record{Type: metadataType, Data: marshal(value)}
		switch value.(type) {
		case *raftpb.Entry:
			record.Type = entryType
		case *raftpb.HardState:
			record.Type = stateType
		case *walpb.Snapshot:
			record.Type = snapshotType
		}
		w.crc = crc32.Update(w.crc, castagnoli, record.Data)
		record.Crc = w.crc
		w.frame(&record)
	}
	return w.data[from:]
}

func (w *walWriter) frame(record *walpb.Record) {
	header, padding := uint64(record.Size()), -record.Size()&7
	if padding > 0 {
		header |= uint64(0x80|padding) << 56
	}
	w.data = slices.Concat(binary.LittleEndian.AppendUint64(w.data, header), marshal(record), make([]byte, padding))
}

func image(data []byte) *segmentImage {
	return &segmentImage{slices.Clone(bytes.TrimRight(data, "\x00")), 1 << 16}
}

func hard(term, vote, commit uint64) *raftpb.HardState {
	return &raftpb.HardState{Term: term, Vote: vote, Commit: commit}
}

func TestTornTailAtEveryByte(t *testing.T) {
	var w walWriter
	var ends []int
	for index := range uint64(5) {
		w.add(command(index+1, 2))
		ends = append(ends, len(bytes.TrimRight(w.data, "\x00")))
	}
	for cut := range len(w.data) + 1 {
		want, _ := slices.BinarySearch(ends, cut+1)
		if records, _, _ := readWAL(map[string]*segmentImage{"0": image(w.data[:cut])}); len(records) != want {
			t.Fatalf("%d bytes: %d records, want %d", cut, len(records), want)
		}
	}
}

func TestRotation(t *testing.T) {
	var first, second walWriter
	var tail walTail
	_, errFirst := tail.write(walPosition{"0", 0}, first.add(metadata(1), command(1, 2)))
	second.crc = first.crc
	second.frame(&walpb.Record{Type: crcType, Crc: first.crc})
	second.add(metadata(1))
	at := walPosition{"1", int64(len(second.data))}
	if records, err := tail.write(at, second.add(command(2, 2))); errFirst != nil || err != nil || len(records) != 1 {
		t.Fatal(records, errFirst, err)
	}
	records, end, torn := readWAL(map[string]*segmentImage{"0": image(first.data), "1": image(second.data)})
	if torn || end != tail.end || replayWAL(records).last() != (position{2, 2}) {
		t.Fatal(records, end, torn)
	}
	if _, err := tail.write(at, second.data); err == nil {
		t.Fatal("an overwrite was accepted")
	}
}

// The model is a whole log of terms, which is never compacted.
func TestReplayAgainstModel(t *testing.T) {
	for seed := range int64(300) {
		random, terms, commit := rand.New(rand.NewSource(seed)), []uint64{0}, 0
		var records []walRecord
		for term := uint64(1); term < 15; term++ {
			index := commit + random.Intn(len(terms)-commit)
			switch random.Intn(3) {
			case 0: // Overwrite a suffix.
				terms = terms[:index+1]
				for range 1 + random.Intn(5) {
					records, terms = append(records, walRecord{entry: command(uint64(len(terms)), term)}), append(terms, term)
				}
			case 1: // Install a snapshot.
				index++
				terms = append(terms[:index], term)
				fallthrough
			case 2: // Take a snapshot.
				commit = index
				records = append(records, walRecord{snapshot: &walpb.Snapshot{Index: uint64(index), Term: terms[index]}}, walRecord{state: hard(term, 0, uint64(index))})
			}
			if got, want := replayWAL(records).last(), (position{uint64(len(terms) - 1), terms[len(terms)-1]}); got != want {
				t.Fatalf("seed %d: the log ends at %v, want %v", seed, got, want)
			}
		}
	}
}

func FuzzWAL(f *testing.F) {
	f.Add(new(walWriter).add(metadata(1), command(1, 1), hard(1, 0, 1), &walpb.Snapshot{Index: 1, Term: 1}))
	f.Fuzz(func(t *testing.T, data []byte) {
		stored, end, _ := readWAL(map[string]*segmentImage{"0": {slices.Clone(data), int64(len(data))}})
		if live, err := new(walTail).write(walPosition{"0", 0}, data[:end.offset]); err != nil || !reflect.DeepEqual(live, stored) {
			t.Fatalf("written %v, read back %v: %v", live, stored, err)
		}
		unchecked, _ := new(walTail).write(walPosition{"0", 0}, data)
		replayWAL(unchecked)
	})
}

func TestServeTurnsPanicIntoError(t *testing.T) {
	var output strings.Builder
	err := Serve(strings.NewReader("{}\n{}\n"), &output, func(_ *Record, out *Outputs) error {
		out.Message("discarded", 1, nil)
		panic("boom")
	})
	if want := `[{"type":"error","what":"the decoder panicked: boom"}]` + "\n[]\n"; err != nil || output.String() != want {
		t.Fatal(output.String(), err)
	}
}
