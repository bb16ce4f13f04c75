package main

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/anishathalye/porcupine"
)

// Porcupine models. States are numbers or strings, for fast comparison; lists
// are packed into strings, eight bytes per item. An indeterminate operation is
// legal in every state, and takes effect where it can.

// modelOf gives a model and its operations' partition by key.
func modelOf(kind, init string, known *values) porcupine.Model {
	model := porcupine.Model{
		Equal:     func(one, two interface{}) bool { return one == two },
		Partition: byKey,
	}
	set := func(initial interface{}, step func(state interface{}, in input, out output) (bool, interface{})) {
		model.Init = func() interface{} { return initial }
		model.Step = func(state, in, out interface{}) (bool, interface{}) {
			return step(state, in.(input), out.(output))
		}
	}
	natural := init == "" || init == "nil" || init == "empty" || init == "free"
	list := func() string {
		if natural {
			return ""
		}
		return pack(known.list(json.RawMessage(init)))
	}
	switch kind {
	case "cas-register":
		initial := absent
		if !natural {
			initial = known.number(json.RawMessage(init))
		}
		set(initial, register)
	case "multi-register":
		initial := ""
		if !natural {
			for _, pair := range registersOf(init, known) {
				initial = write(initial, pair[0], pair[1])
			}
		}
		set(initial, transaction)
		model.Partition = nil
	case "kv-append":
		initial := ""
		if !natural {
			initial = text(json.RawMessage(init))
		}
		set(initial, kvAppend)
	case "mutex":
		set(!natural && init != "false", mutex)
	case "set":
		if natural {
			set("", setStep)
		} else {
			set(pack(sorted(known.list(json.RawMessage(init)))), setStep)
		}
	case "counter":
		initial := int64(0)
		if !natural && init != "0" {
			initial = integer(json.RawMessage(init))
		}
		set(initial, counter)
	case "queue":
		set(list(), queue)
	case "log":
		set(list(), logStep)
	default:
		fail(fmt.Errorf("no model is named %s", kind))
	}
	return model
}

func byKey(operations []porcupine.Operation) [][]porcupine.Operation {
	places := map[value]int{}
	var parts [][]porcupine.Operation
	for _, operation := range operations {
		key := operation.Input.(input).key
		place, known := places[key]
		if !known {
			place = len(parts)
			places[key] = place
			parts = append(parts, nil)
		}
		parts[place] = append(parts[place], operation)
	}
	return parts
}

func register(state interface{}, in input, out output) (bool, interface{}) {
	now := state.(value)
	switch in.f {
	case "read":
		return out.unknown || out.value == now, now
	case "write":
		return true, in.new
	case "cas":
		switch {
		case out.unknown && now == in.old:
			return true, in.new
		case out.unknown:
			return true, now
		case out.applied:
			return now == in.old, in.new
		case out.absent:
			return now == absent, now
		default:
			return now != in.old, now
		}
	}
	panic("no such operation: " + in.f)
}

func kvAppend(state interface{}, in input, out output) (bool, interface{}) {
	now := state.(string)
	switch in.f {
	case "get":
		return out.unknown || out.text == now, now
	case "put":
		return true, in.text
	case "append":
		return true, now + in.text
	}
	panic("no such operation: " + in.f)
}

func mutex(state interface{}, in input, out output) (bool, interface{}) {
	held := state.(bool)
	fits := held == (in.f == "release")
	if !fits {
		return out.unknown, held
	}
	return true, !held
}

func counter(state interface{}, in input, out output) (bool, interface{}) {
	now := state.(int64)
	if in.f == "add" {
		return true, now + in.number
	}
	return out.unknown || out.number == now, now
}

func queue(state interface{}, in input, out output) (bool, interface{}) {
	now := state.(string)
	if in.f == "enqueue" {
		return true, now + pack([]value{in.new})
	}
	if now == "" {
		return out.unknown || out.value == absent, now
	}
	first := value(binary.BigEndian.Uint64([]byte(now[:8])))
	return out.unknown || out.value == first, now[8:]
}

func logStep(state interface{}, in input, out output) (bool, interface{}) {
	now := state.(string)
	if in.f == "append" {
		if !out.unknown && out.value != absent && out.number != int64(len(now)/8) {
			return false, now
		}
		return true, now + pack([]value{in.new})
	}
	return out.unknown || pack(out.items) == now, now
}

func setStep(state interface{}, in input, out output) (bool, interface{}) {
	now := state.(string)
	switch in.f {
	case "read":
		return out.unknown || pack(sorted(out.items)) == now, now
	case "contains":
		return out.unknown || out.truth == (find(now, in.new) >= 0), now
	case "remove":
		at := find(now, in.new)
		if !out.unknown && out.truth != (at >= 0) {
			return false, now
		}
		if at < 0 {
			return true, now
		}
		return true, now[:at] + now[at+8:]
	case "add":
		if find(now, in.new) >= 0 {
			return true, now
		}
		return true, pack(sorted(append(unpack(now), in.new)))
	}
	panic("no such operation: " + in.f)
}

// transaction stores register-value pairs, sorted by register. An unlisted
// register holds null.
func transaction(state interface{}, in input, out output) (bool, interface{}) {
	now := state.(string)
	for place, step := range in.steps {
		if step.writes {
			now = write(now, step.register, step.value)
		} else if !out.unknown {
			if out.steps[place].value != registerValue(now, step.register) {
				return false, state
			}
		}
	}
	return true, now
}

func registerValue(state string, register value) value {
	pairs := unpack(state)
	for at := 0; at < len(pairs); at += 2 {
		if pairs[at] == register {
			return pairs[at+1]
		}
	}
	return absent
}

func write(state string, register, written value) string {
	pairs := unpack(state)
	at := 0
	for at < len(pairs) && pairs[at] < register {
		at += 2
	}
	if at < len(pairs) && pairs[at] == register {
		pairs[at+1] = written
	} else {
		rest := append([]value{register, written}, pairs[at:]...)
		pairs = append(pairs[:at:at], rest...)
	}
	return pack(pairs)
}

// registersOf reads an initial state: x=0,y=0 or [["x",0],…].
func registersOf(init string, known *values) [][2]value {
	var pairs [][2]value
	if strings.HasPrefix(init, "[") {
		var given [][2]json.RawMessage
		if err := json.Unmarshal([]byte(init), &given); err != nil {
			fail(err)
		}
		for _, pair := range given {
			pairs = append(pairs, [2]value{known.number(pair[0]), known.number(pair[1])})
		}
		return pairs
	}
	for _, pair := range strings.Split(init, ",") {
		name, initial, _ := strings.Cut(pair, "=")
		quoted, _ := json.Marshal(name)
		pairs = append(pairs, [2]value{known.number(quoted), known.number(json.RawMessage(initial))})
	}
	return pairs
}

func pack(items []value) string {
	packed := make([]byte, 0, 8*len(items))
	for _, item := range items {
		packed = binary.BigEndian.AppendUint64(packed, uint64(item))
	}
	return string(packed)
}

func unpack(state string) []value {
	items := make([]value, len(state)/8)
	for place := range items {
		items[place] = value(binary.BigEndian.Uint64([]byte(state[8*place:])))
	}
	return items
}

// find gives the place of an item in a packed list, or -1.
func find(state string, item value) int {
	for at := 0; at < len(state); at += 8 {
		if value(binary.BigEndian.Uint64([]byte(state[at:at+8]))) == item {
			return at
		}
	}
	return -1
}
