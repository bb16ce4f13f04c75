package main

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"strings"
)

const maxLineBytes = 1 << 16

type httpState int

const (
	inStartLine httpState = iota
	inHeaders
	inBody
	inChunkSize
	inChunk
	inChunkEnd
	inTrailers
)

// httpHead is the start line and the headers of a request or response.
type httpHead struct {
	start   []string          // Method and target, or version and status.
	headers map[string]string // By lower-case name.
}

// httpHandler receives the messages of one direction.
type httpHandler interface {
	// ready reports whether the next message may be parsed yet.
	ready() bool
	begin(head httpHead) error
	// body takes the next bytes of the body, which end at this offset of the TCP stream.
	body(data []byte, end int64) error
	finish(end int64) error
}

// httpParser is a push parser for one direction of HTTP/1.1. The parsers of net/http block on a
// reader and do not report stream offsets.
type httpParser struct {
	state     httpState
	buffer    []byte
	offset    int64 // The offset of buffer[0] in the TCP stream.
	head      httpHead
	remaining int64 // The unread bytes of the current body or chunk.
}

func (p *httpParser) write(data []byte, handler httpHandler) error {
	p.buffer = append(p.buffer, data...)
	for len(p.buffer) > 0 && (p.state != inStartLine || handler.ready()) {
		var err error
		if p.state == inBody || p.state == inChunk {
			err = p.content(handler)
		} else if p.state == inStartLine && (p.buffer[0] < 'A' || p.buffer[0] > 'Z') {
			err = fmt.Errorf("not plain HTTP (peer TLS is not supported): %.16q", p.buffer)
		} else if end := bytes.IndexByte(p.buffer, '\n'); end >= 0 {
			err = p.line(strings.TrimRight(string(p.take(end+1)), "\r\n"), handler)
		} else if len(p.buffer) > maxLineBytes {
			err = fmt.Errorf("HTTP line longer than %d bytes", maxLineBytes)
		} else {
			break
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *httpParser) take(count int) []byte {
	taken := p.buffer[:count]
	p.buffer, p.offset = p.buffer[count:], p.offset+int64(count)
	return taken
}

func (p *httpParser) content(handler httpHandler) error {
	data := p.take(int(min(p.remaining, int64(len(p.buffer)))))
	p.remaining -= int64(len(data))
	if err := handler.body(data, p.offset); err != nil || p.remaining > 0 {
		return err
	}
	if p.state == inChunk {
		p.state = inChunkEnd
		return nil
	}
	return p.finish(handler)
}

func (p *httpParser) finish(handler httpHandler) error {
	p.state = inStartLine
	return handler.finish(p.offset)
}

func (p *httpParser) line(line string, handler httpHandler) error {
	switch p.state {
	case inStartLine:
		p.head, p.state = httpHead{strings.Fields(line), map[string]string{}}, inHeaders
		if len(p.head.start) < 2 || !strings.Contains(line, "HTTP/1.") {
			return fmt.Errorf("malformed HTTP/1.1 start line %.80q", line)
		}
	case inHeaders:
		if line == "" {
			return p.beginBody(handler)
		}
		name, value, _ := strings.Cut(line, ":")
		p.head.headers[strings.ToLower(name)] = strings.TrimSpace(value)
	case inChunkSize:
		size, err := strconv.ParseUint(line, 16, 63)
		if err != nil {
			return fmt.Errorf("malformed chunk size %.80q", line)
		}
		p.remaining, p.state = int64(size), inChunk
		if size == 0 {
			p.state = inTrailers
		}
	case inChunkEnd:
		if line != "" {
			return fmt.Errorf("excess bytes after a chunk: %.80q", line)
		}
		p.state = inChunkSize
	case inTrailers:
		if line == "" {
			return p.finish(handler)
		}
	}
	return nil
}

func (p *httpParser) beginBody(handler httpHandler) error {
	if err := handler.begin(p.head); err != nil {
		return err
	}
	if p.head.headers["transfer-encoding"] == "chunked" {
		p.state = inChunkSize
		return nil
	}
	p.remaining, p.state = 0, inBody
	if text, found := p.head.headers["content-length"]; found {
		length, err := strconv.ParseUint(text, 10, 63)
		if err != nil {
			return fmt.Errorf("malformed Content-Length %.80q", text)
		}
		p.remaining = int64(length)
	} else if strings.HasPrefix(p.head.start[0], "HTTP/") && p.head.start[1] != "204" {
		p.remaining = math.MaxInt64 // The body ends with the connection.
	}
	if p.remaining == 0 {
		return p.finish(handler)
	}
	return nil
}
