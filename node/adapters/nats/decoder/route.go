// The route protocol (server/route.go, server/parser.go), with its optional S2 compression.

package main

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/klauspost/compress/s2"
)

const (
	raftPrefix      = "$NRG."
	maxControlLine  = 1 << 20
	payloadSizeBits = 28

	s2Compressed   = 0x00
	s2Uncompressed = 0x01
	s2Skippable    = 0x80
	s2Identifier   = 0xff
	s2HeaderBytes  = 4
	s2CRCBytes     = 4
	s2MaxBlock     = 4 << 20
)

var crlf = []byte("\r\n")

// operation is one protocol message. Only Raft's messages have a subject, reply and payload.
type operation struct {
	verb, subject, reply string
	payload              []byte
	size                 int // The uncompressed size in bytes.
}

// routeParser parses one direction of a route.
type routeParser struct {
	compressed bool
	chunks     []byte // Not yet decompressed.
	plain      []byte // Not yet parsed.
}

// feed returns the operations that end in data.
func (p *routeParser) feed(data []byte) ([]operation, error) {
	if !p.compressed {
		p.plain = append(p.plain, data...)
	} else if err := p.decompress(data); err != nil {
		return nil, err
	}
	var ops []operation
	for len(p.plain) > 0 {
		// Compression starts between two operations. The first byte of an S2 stream marks the
		// switch, because no protocol verb starts with that byte.
		if !p.compressed && p.plain[0] == s2Identifier {
			rest := p.plain
			p.compressed, p.plain = true, nil
			more, err := p.feed(rest)
			return append(ops, more...), err
		}
		op, err := parseOperation(p.plain)
		if err != nil || op.size == 0 {
			return ops, err
		}
		ops, p.plain = append(ops, op), p.plain[op.size:]
	}
	return ops, nil
}

// decompress does the framing itself, because s2.Reader cannot resume after a short read.
func (p *routeParser) decompress(data []byte) error {
	p.chunks = append(p.chunks, data...)
	for len(p.chunks) >= s2HeaderBytes {
		kind, end := p.chunks[0], s2HeaderBytes+int(le.Uint32(p.chunks)>>8)
		if len(p.chunks) < end {
			break
		}
		body := p.chunks[s2HeaderBytes:end]
		p.chunks = p.chunks[end:]
		if kind >= s2Skippable {
			continue
		}
		if kind > s2Uncompressed || len(body) < s2CRCBytes {
			return fmt.Errorf("malformed S2 chunk of type %#x", kind)
		}
		body = body[s2CRCBytes:]
		if kind == s2Compressed {
			size, err := s2.DecodedLen(body)
			if err != nil || size > s2MaxBlock {
				return errors.New("invalid length of an S2 block")
			}
			if body, err = s2.Decode(nil, body); err != nil {
				return err
			}
		}
		p.plain = append(p.plain, body...)
	}
	return nil
}

// parseOperation parses the first operation. Its size is 0 if it is incomplete.
func parseOperation(data []byte) (operation, error) {
	line, rest, complete := bytes.Cut(data, crlf)
	if !complete {
		if len(data) > maxControlLine {
			return operation{}, errors.New("unterminated control line")
		}
		return operation{}, nil
	}
	verb, arguments, _ := strings.Cut(string(line), " ")
	op := operation{verb: verb, size: len(line) + len(crlf)}
	sizes := 1
	switch verb {
	case "INFO", "CONNECT", "PING", "PONG", "RS+", "RS-", "LS+", "LS-", "+OK", "-ERR":
		return op, nil
	case "RMSG":
	case "HMSG", "LMSG":
		sizes = 2
	default:
		return operation{}, fmt.Errorf("unknown route operation %.40q", line)
	}
	words := strings.Fields(arguments)
	if len(words) <= sizes {
		return operation{}, fmt.Errorf("too few arguments in %.80q", line)
	}
	var header uint64
	total, err := strconv.ParseUint(words[len(words)-1], 10, payloadSizeBits)
	if err == nil && sizes == 2 {
		header, err = strconv.ParseUint(words[len(words)-2], 10, payloadSizeBits)
	}
	if err != nil || header > total {
		return operation{}, fmt.Errorf("invalid size in %.80q", line)
	}
	if op.size += int(total) + len(crlf); len(data) < op.size {
		return operation{}, nil
	}
	if !bytes.HasPrefix(rest[total:], crlf) {
		return operation{}, fmt.Errorf("no CRLF after the payload of %.80q", line)
	}
	// Pooled routes name the account first; the route pinned to the system account does not.
	if words = words[:len(words)-sizes]; !strings.HasPrefix(words[0], raftPrefix) {
		words = words[1:]
	}
	if len(words) > 0 && strings.HasPrefix(words[0], raftPrefix) {
		op.subject, op.payload = words[0], rest[header:total]
		if len(words) > 1 {
			op.reply = words[1]
		}
	}
	return op, nil
}
