package whitewater

import (
	"encoding/json"
	"slices"
	"strconv"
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

	names := make([]string, 0, 16) // On the stack.
	for name := range members {
		names = append(names, name)
	}
	slices.Sort(names)

	out = append(out, '{')
	for at, name := range names {
		if at > 0 {
			out = append(out, ',')
		}
		out = appendJSON(append(appendString(out, name), ':'), members[name])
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
func isPlain[T string | json.RawMessage](text T) bool {
	for at := range len(text) {
		if c := text[at]; c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			return false
		}
	}
	return true
}
