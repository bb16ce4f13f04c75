package node

import (
	"bytes"
	"fmt"
	"sync"
	"syscall"
)

// log is our part of the node's log. Syscalls are most of a run's cost, so routine lines wait for one
// whose time matters.
var log bufferedLog

type bufferedLog struct {
	mutex  sync.Mutex
	buffer bytes.Buffer
}

func (l *bufferedLog) add(format string, args ...any) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	fmt.Fprintf(&l.buffer, format+"\n", args...)
}

func (l *bufferedLog) flush() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	rawWrite(uintptr(syscall.Stderr), l.buffer.Bytes(), -1)
	l.buffer.Reset()
}
