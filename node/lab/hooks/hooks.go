// Package hooks connects the code that is linked into a solution with the node that runs it.
package hooks

import (
	"os"
	"strconv"
	"strings"
	"syscall"
	"unsafe"
)

// The node sets these before it calls Make.
var (
	// Outside runs before each lock and after each unlock. It may sleep.
	Outside = func(lock unsafe.Pointer) {}
	// Locked runs just after a write lock, and Unlocking just before its unlock.
	Locked    = func(lock unsafe.Pointer) {}
	Unlocking = func(lock unsafe.Pointer) {}
)

// Stdout is the original standard output, which carries the protocol. What a solution prints goes to
// the node's log instead. All its packages import this one, so the exchange precedes their initializers.
var Stdout = func() uintptr {
	original, err := syscall.Dup(1)
	if err != nil || syscall.Dup3(2, 1, 0) != nil {
		panic("cannot redirect standard output")
	}
	return uintptr(original)
}()

// directories has the names of the package's subdirectories, with commas between them. The build sets it.
var directories string

// The course's tests restart a peer within one process, so a solution may expect to create its debug logs
// only once. Each process therefore gets an empty working directory.
func init() {
	for number := 0; ; number++ {
		name := "work." + strconv.Itoa(number)
		if err := os.Mkdir(name, 0o755); !os.IsExist(err) {
			_ = os.Chdir(name)
			break
		}
	}
	for _, name := range strings.Split(directories, ",") {
		_ = os.Mkdir(name, 0o755)
	}
}
