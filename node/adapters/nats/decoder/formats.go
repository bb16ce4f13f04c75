// The binary formats of server/raft.go and server/filestore.go. nats-server does not export them.

package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/fnv"

	"github.com/minio/highwayhash"
)

const (
	idLen              = 8
	appendEntryBaseLen = idLen + 4*8 + 2
	voteRequestLen     = 24 + idLen
	voteResponseLen    = 8 + idLen + 1
	snapshotRequestLen = 16 + idLen
	appendResponseLen  = 16 + idLen + 1

	msgHdrSize   = 22
	checksumSize = 8
	ebit         = 1 << 63 // In a sequence number: an erased record.
	tbit         = 1 << 62 // In a sequence number: a tombstone.
)

const (
	entryNormal = iota
	entryOldSnapshot
	entryPeerState
	entryAddPeer
	entryRemovePeer
	entryLeaderTransfer
	entrySnapshot
)

var (
	le = binary.LittleEndian

	errAppendEntry = errors.New("malformed append entry")
)

// peerID is the Raft id of the server with this name.
func peerID(name string) string {
	const digits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	sum := sha256.Sum256([]byte(name))
	for i := range idLen {
		sum[i] = digits[int(sum[i])%len(digits)]
	}
	return string(sum[:idLen])
}

// position identifies a log entry.
type position struct{ term, index uint64 }

// item is an Entry of NATS. All items of an append entry share one log index.
type item struct {
	kind byte
	data []byte
}

// appendEntry is both the RPC and the stored log entry. Without items it is a heartbeat.
type appendEntry struct {
	leader       string
	term, commit uint64
	prev         position
	items        []item
	content      uint64 // A hash of the items.
}

func parseAppendEntry(data []byte) (*appendEntry, error) {
	if len(data) < appendEntryBaseLen {
		return nil, errAppendEntry
	}
	ae := &appendEntry{
		leader: string(data[:idLen]),
		term:   le.Uint64(data[8:]),
		commit: le.Uint64(data[16:]),
		prev:   position{le.Uint64(data[24:]), le.Uint64(data[32:])},
	}
	rest, sum := data[appendEntryBaseLen:], fnv.New64a()
	for range le.Uint16(data[40:]) {
		if len(rest) < 4 {
			return nil, errAppendEntry
		}
		end := 4 + uint64(le.Uint32(rest))
		if end == 4 || end > uint64(len(rest)) {
			return nil, errAppendEntry
		}
		ae.items = append(ae.items, item{rest[4], rest[5:end]})
		sum.Write(rest[:end])
		rest = rest[end:]
	}
	// The remaining bytes hold the term of the leader that runs a catch-up. They differ between
	// copies of an entry, so they are not hashed.
	ae.content = sum.Sum64()
	return ae, nil
}

// isSnapshot reports whether a catch-up message is the snapshot that ends at prev.
func (ae *appendEntry) isSnapshot() bool {
	return len(ae.items) == 2 && ae.items[0].kind == entrySnapshot && ae.items[1].kind == entryPeerState
}

// entry is a log entry without its payload.
type entry struct {
	position
	kind              string
	prevTerm, content uint64
}

func (ae *appendEntry) entry() entry {
	kind := "noop"
	for _, item := range ae.items {
		if item.kind == entryAddPeer || item.kind == entryRemovePeer {
			kind = "cfg"
			break
		}
		if item.kind != entryPeerState && item.kind != entryLeaderTransfer {
			kind = "cmd"
		}
	}
	return entry{position{ae.term, ae.prev.index + 1}, kind, ae.prev.term, ae.content}
}

// ch returns the entry's chain hash. The hash covers the predecessor's term, so equal hashes at all
// positions imply Log Matching by induction.
func (e entry) ch() string {
	const odd = 0x9e3779b97f4a7c15
	return fmt.Sprintf("%016x", e.content+e.prevTerm*odd)
}

// peerState is a configuration. During bootstrap, size may exceed the number of known peers.
type peerState struct {
	size  int
	known []string
}

func parsePeerState(data []byte) (peerState, error) {
	if len(data) < 8 || uint64(le.Uint32(data[4:]))*idLen > uint64(len(data)-8) {
		return peerState{}, errors.New("malformed peer state")
	}
	state := peerState{size: int(le.Uint32(data))}
	for i := range int(le.Uint32(data[4:])) {
		state.known = append(state.known, string(data[8+i*idLen:][:idLen]))
	}
	return state, nil
}

// ballot is a term and a candidate's peer id, which is empty for no vote.
type ballot struct {
	term      uint64
	candidate string
}

// parseTermVote parses tav.idx as leniently as the server does.
func parseTermVote(data []byte) (b ballot) {
	if len(data) >= 8 {
		b.term = le.Uint64(data)
	}
	if len(data) >= 8+idLen {
		b.candidate = string(data[8:])
	}
	return b
}

// blockChecksum is the checksum function of a group's block file with this number.
func blockChecksum(group string, number int) hash.Hash64 {
	key := sha256.Sum256(fmt.Appendf(nil, "%s-%d", group, number))
	sum, _ := highwayhash.New64(key[:]) // Fails only for a key of another length.
	return sum
}

// parseBlockRecord parses the first record of a block file; size is 0 if it is incomplete.
// Records of a Raft log have neither subject nor headers.
func parseBlockRecord(data []byte, sum hash.Hash64) (seq uint64, msg []byte, size int, err error) {
	if len(data) < msgHdrSize {
		return 0, nil, 0, nil
	}
	length := le.Uint32(data)
	if length < msgHdrSize+checksumSize || length>>payloadSizeBits != 0 || le.Uint16(data[20:]) != 0 {
		return 0, nil, 0, errors.New("malformed record header")
	}
	if size = int(length); len(data) < size {
		return 0, nil, 0, nil
	}
	msg = data[msgHdrSize : size-checksumSize]
	sum.Reset()
	sum.Write(data[4:20])
	sum.Write(msg)
	if !bytes.Equal(sum.Sum(nil), data[size-checksumSize:size]) {
		return 0, nil, 0, errors.New("wrong record checksum")
	}
	return le.Uint64(data[4:]), msg, size, nil
}
