package node

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"whitewater.lab/solution"
)

func TestATornWriteLeavesThePreviousSave(t *testing.T) {
	directory := t.TempDir()
	first, second := solution.Contents{[]byte("first state"), []byte("snapshot")}, solution.Contents{[]byte("second"), []byte("x")}
	d := openDisk(directory)
	d.saveContents(first)
	if d.saveContents(first) || !d.saveContents(second) {
		t.Fatal("only a change is a save")
	}

	path, whole := filepath.Join(directory, "persister.0"), d.saved.encode()
	for length := 0; length <= len(whole); length++ {
		check(os.WriteFile(path, whole[:length], 0o644))
		expected := first
		if length == len(whole) {
			expected = second
		}
		if found := openDisk(directory).saved.Contents; !reflect.DeepEqual(found, expected) {
			t.Fatalf("%d bytes give %q", length, found)
		}
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(record{3, vote{2, 1}, solution.Contents{[]byte("state"), nil}}.encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		if found, isWhole := decodeRecord(data); isWhole {
			if again, isWhole := decodeRecord(found.encode()); !isWhole || !reflect.DeepEqual(again, found) {
				t.Fatalf("%v is read back as %v", found, again)
			}
		}
	})
}
