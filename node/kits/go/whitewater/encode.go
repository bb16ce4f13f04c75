package whitewater

import (
	"bytes"
	"encoding/json"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Encode returns the JSON encoding of a value, as json.Marshal does.
func Encode(value any) []byte { return appendJSON(make([]byte, 0, usualLength), value) }

// Decode parses the output of Encode.
func Decode[T any](text []byte) (value T) {
	Check(json.Unmarshal(text, &value))
	return value
}

// usualLength holds most replies and trace events.
const usualLength = 128

func encodeLine(value any) []byte { return append(Encode(value), '\n') }

// appendJSON encodes maps and their usual values itself, because json.Marshal takes six times as
// long for a trace event. Structs are fast enough there.
func appendJSON(out []byte, value any) []byte {
	switch v := value.(type) {
	case string:
		return appendString(out, v)
	case bool:
		return strconv.AppendBool(out, v)
	case int:
		return strconv.AppendInt(out, int64(v), 10)
	case time.Duration:
		return strconv.AppendInt(out, int64(v), 10)
	case uint64:
		return strconv.AppendUint(out, v, 10)
	case object:
		return appendObject(out, v)
	case Fields:
		return appendMap(out, v)
	case Reply:
		return appendMap(out, v)
	case map[string]uint64:
		return appendMap(out, v)
	case Entry:
		return appendList(out, []any{v.Index, v.Term, v.Kind, v.Chain})
	case []Entry:
		return appendList(out, v)
	case envelope:
		// The body comes from Encode, and so needs no second pass.
		out = appendString(append(out, `{"src":`...), v.Src)
		out = appendString(append(out, `,"dest":`...), v.Dest)
		return append(append(append(out, `,"body":`...), v.Body...), '}')
	}
	return append(out, Must(json.Marshal(value))...)
}

func appendMap[V any](out []byte, members map[string]V) []byte {
	if members == nil {
		return append(out, "null"...)
	}

	sorted := make(object, 0, 8) // On the stack.
	for name, value := range members {
		sorted = append(sorted, member{name, value})
	}
	slices.SortFunc(sorted, func(a, b member) int { return strings.Compare(a.name, b.name) })
	return appendObject(out, sorted)
}

// object is a JSON object whose members are sorted by name. It is cheaper to fill than a map.
type object []member

type member struct {
	name  string
	value any
}

func (o object) with(name string, value any) object {
	at, exists := slices.BinarySearchFunc(o, name, func(m member, name string) int { return strings.Compare(m.name, name) })
	if exists {
		o[at].value = value
		return o
	}
	return slices.Insert(o, at, member{name, value})
}

func appendObject(out []byte, members object) []byte {
	out = append(out, '{')
	for at, m := range members {
		if at > 0 {
			out = append(out, ',')
		}
		out = appendJSON(append(appendString(out, m.name), ':'), m.value)
	}
	return append(out, '}')
}

func appendList[V any](out []byte, elements []V) []byte {
	if elements == nil {
		return append(out, "null"...)
	}

	out = append(out, '[')
	for at, element := range elements {
		if at > 0 {
			out = append(out, ',')
		}
		out = appendJSON(out, element)
	}
	return append(out, ']')
}

func appendString(out []byte, text string) []byte {
	if !isPlain(text) {
		return append(out, Must(json.Marshal(text))...)
	}
	return append(append(append(out, '"'), text...), '"')
}

// isPlain reports whether json.Marshal escapes nothing in a text.
func isPlain[T string | ~[]byte](text T) bool {
	for at := range len(text) {
		if c := text[at]; c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			return false
		}
	}
	return true
}

// items splits a valid JSON object into its names and values, or an array into "" and its elements.
// json.Unmarshal takes six times as long for a step, which whitewater has validated already.
func items(text []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		var name []byte
		for at, start, depth := 0, 0, 0; at < len(text); at++ {
			c := text[at]
			switch c {
			case '"':
				for at++; text[at] != '"'; at++ {
					if text[at] == '\\' {
						at++
					}
				}
			case '{', '[':
				if depth++; depth == 1 {
					start = at + 1
				}
			case '}', ']':
				depth--
			}

			isEnd := c == ',' && depth == 1 || depth == 0 && (c == '}' || c == ']')
			if isEnd || c == ':' && depth == 1 {
				part := bytes.TrimSpace(text[start:at])
				if start = at + 1; !isEnd {
					name = unquote(part)
				} else if len(part) > 0 && !yield(name, part) {
					return
				}
			}
		}
	}
}

func unquote(text []byte) []byte {
	if inner := text[1 : len(text)-1]; isPlain(inner) {
		return inner
	}
	return []byte(Decode[string](text))
}
