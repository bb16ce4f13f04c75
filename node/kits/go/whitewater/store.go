package whitewater

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// Store is the replicated state: JSON values by key. Its JSON form is the same on all nodes that
// hold the same values.
type Store map[string]json.RawMessage

// Apply executes a read, write or cas.
func (s Store) Apply(request *Request) Reply {
	if request.Type == "read" {
		return s.Read(request.Key)
	}
	key := canonical(request.Key)
	if request.Type == "write" {
		s[key] = request.Value
		return Reply{"type": "write_ok"}
	}
	value, exists := s[key]
	if !exists {
		return Error(KeyDoesNotExist, "no such key")
	}
	if canonical(value) != canonical(request.From) {
		return Error(PreconditionFailed, fmt.Sprintf("the value is %s", value))
	}
	s[key] = request.To
	return Reply{"type": "cas_ok"}
}

// Read returns the reply to a read.
func (s Store) Read(key json.RawMessage) Reply {
	value, exists := s[canonical(key)]
	if !exists {
		return Error(KeyDoesNotExist, "no such key")
	}
	return Reply{"type": "read_ok", "value": value}
}

// canonical returns the same text for values that are equal as JSON.
func canonical(value json.RawMessage) string {
	last := len(value) - 1
	isPlainString := last > 0 && value[0] == '"' && value[last] == '"' && isPlain(value[1:last])
	if isDigits := len(bytes.Trim(value, "0123456789")) == 0; isPlainString || isDigits {
		return string(value)
	}

	decoder := json.NewDecoder(bytes.NewReader(value))
	decoder.UseNumber()
	var parsed any
	if err := decoder.Decode(&parsed); err != nil {
		return string(value)
	}
	text, err := json.Marshal(parsed)
	if err != nil {
		return string(value)
	}
	return string(text)
}
