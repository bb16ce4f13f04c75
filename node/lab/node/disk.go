package node

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"sync"

	"whitewater.lab/solution"
)

// disk keeps the Persister's contents across kills. As in the lab, a save is atomic and there is no power
// loss. So it needs no fsync, but alternates between two files, in case a kill tears a write.
type disk struct {
	mutex sync.Mutex
	files [2]*os.File
	saved record
}

type record struct {
	Number uint64
	// Granted is the last vote that a state line has shown.
	Granted  vote
	Contents solution.Contents
}

type vote struct{ Term, Candidate int }

// noTerm is below all terms. Some solutions begin with -1.
const noTerm = -2

func openDisk(directory string) *disk {
	d := &disk{saved: record{Granted: vote{Term: noTerm}}}
	for slot := range d.files {
		path := filepath.Join(directory, fmt.Sprint("persister.", slot))
		file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
		check(err)
		data, err := os.ReadFile(path)
		check(err)

		d.files[slot] = file
		if found, isWhole := decodeRecord(data); isWhole && found.Number > d.saved.Number {
			d.saved = found
		}
	}
	return d
}

// saveContents reports whether they have changed.
func (d *disk) saveContents(contents solution.Contents) (isChanged bool) {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	isChanged = len(contents) != len(d.saved.Contents)
	for i := 0; i < len(contents) && !isChanged; i++ {
		isChanged = !bytes.Equal(contents[i], d.saved.Contents[i])
	}

	if isChanged {
		d.saved.Contents = contents
		d.write()
	}
	return isChanged
}

func (d *disk) saveGranted(granted vote) {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	d.saved.Granted = granted
	d.write()
}

func (d *disk) write() {
	d.saved.Number++
	rawWrite(d.files[d.saved.Number%2].Fd(), d.saved.encode(), 0)
}

// header precedes the contents, each of which has its length before it. A checksum follows them.
type header struct {
	Number                 uint64
	Term, Candidate, Count int64
}

var order = binary.LittleEndian

func (r record) encode() []byte {
	var out bytes.Buffer
	_ = binary.Write(&out, order, header{r.Number, int64(r.Granted.Term), int64(r.Granted.Candidate), int64(len(r.Contents))})
	for _, field := range r.Contents {
		_ = binary.Write(&out, order, uint32(len(field)))
		out.Write(field)
	}
	_ = binary.Write(&out, order, crc32.ChecksumIEEE(out.Bytes()))
	return out.Bytes()
}

// decodeRecord ignores what follows the record, which is the rest of a longer one.
func decodeRecord(data []byte) (r record, isWhole bool) {
	in := bytes.NewBuffer(data)
	var head header
	var length, checksum uint32
	if binary.Read(in, order, &head) != nil {
		return r, false
	}

	r = record{Number: head.Number, Granted: vote{int(head.Term), int(head.Candidate)}}
	for int64(len(r.Contents)) < head.Count && binary.Read(in, order, &length) == nil {
		r.Contents = append(r.Contents, in.Next(int(length)))
	}
	read := data[:len(data)-in.Len()]
	return r, binary.Read(in, order, &checksum) == nil && checksum == crc32.ChecksumIEEE(read)
}
