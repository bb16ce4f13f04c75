// This test needs the kit's private names, so it runs in a copy of the kit's package.
package whitewater

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"
)

func FuzzStepsParseAsWithTheLibrary(f *testing.F) {
	for _, body := range []string{`{}`, `{"a":[1,{"b":"}],:\"\\"}],"c":[]}`, "{ \"é\\u0041\" :\tnull }", `[[],{}]`, `"\\"`, `-1e3`} {
		f.Add(body, "n1", uint32(len(body)))
		f.Add(body, `<"\é:,`, uint32(0))
	}
	f.Fuzz(func(t *testing.T, body, src string, number uint32) {
		if !json.Valid([]byte(body)) {
			t.Skip()
		}
		message := fmt.Sprintf(`{ "body" : %s, "other":{"src":1},"src":%s ,"dest":"n2"}`, body, Must(json.Marshal(src)))
		line := fmt.Appendf(nil, `{"step":%d,"now_ns":%[1]d,"deliver":[%s, %[2]s],"synced":2,"halt_after":0,"sync_error":5}`, number, message)

		want, got := Decode[struct{ Deliver []envelope }](line), parseStep(line)
		if !reflect.DeepEqual(got.Deliver, want.Deliver) {
			t.Errorf("got %q, want %q", got.Deliver, want.Deliver)
		}
		if got.Number != uint64(number) || got.Now.Nanoseconds() != int64(number) || got.Synced != 2 || *got.HaltAfter != 0 || got.SyncError != 5 {
			t.Errorf("got %+v for %s", got, line)
		}
		if empty := parseStep([]byte(`{"step":0,"deliver":[ ]}`)); !reflect.DeepEqual(empty, step{}) {
			t.Errorf("got %+v for an empty step", empty)
		}
	})
}
