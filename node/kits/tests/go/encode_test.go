package main

import (
	"bytes"
	"encoding/json"
	"testing"
	"time"

	ww "my-raft/whitewater"
)

func FuzzEncodeAgreesWithTheLibrary(f *testing.F) {
	for at, text := range []string{"", "n1", `a"b\c`, "<&>", "é\u2028", "\xff\x00\n\x7f"} {
		f.Add(text, "key"+text, int64(at-2)<<(10*at))
	}
	f.Fuzz(func(t *testing.T, text, key string, number int64) {
		entry := ww.Entry{Index: uint64(number), Term: 1, Kind: text, Chain: key}
		own := ww.Fields{
			key: text, text: number, "int": int(number), "time": time.Duration(number), "odd": number%2 == 1, "none": nil,
			"entries": []ww.Entry{entry, entry}, "no entries": []ww.Entry(nil), "empty": []ww.Entry{},
			"match": map[string]uint64{key: uint64(number), "n2": 0}, "reply": ww.Reply{key: ww.Fields(nil), "a": ww.Fields{}},
		}
		if got, want := ww.Encode(own), ww.Must(json.Marshal(own)); !bytes.Equal(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
		if got, want := ww.Encode(entry), ww.Must(json.Marshal([]any{entry.Index, 1, text, key})); !bytes.Equal(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}
