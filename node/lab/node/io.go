package node

import (
	"io"
	"os"
	"syscall"
	"unsafe"
)

// The node's syscalls are raw. An ordinary one wakes Go's monitor thread, whose own syscalls would be most
// of a run's cost under the tracer. A raw one also lets no other goroutine run in the middle of a save.

// rawWrite writes all of data at an offset, or for a negative one at the descriptor's position.
func rawWrite(descriptor uintptr, data []byte, offset int) {
	call := uintptr(syscall.SYS_PWRITE64)
	if offset < 0 {
		call = syscall.SYS_WRITE
	}
	for done := 0; done < len(data); {
		count, _, errno := syscall.RawSyscall6(call, descriptor, uintptr(unsafe.Pointer(&data[done])), uintptr(len(data)-done), uintptr(offset+done), 0, 0)
		if errno == 0 {
			done += int(count)
		} else if errno != syscall.EINTR {
			check(errno)
		}
	}
}

// rawReader waits in Go's poller, and not in read(2).
type rawReader struct{ syscall.RawConn }

func rawStdin() io.Reader {
	check(syscall.SetNonblock(0, true))
	stdin, err := os.NewFile(0, "stdin").SyscallConn()
	check(err)
	return rawReader{stdin}
}

func (r rawReader) Read(into []byte) (int, error) {
	var count uintptr
	var errno syscall.Errno
	err := r.RawConn.Read(func(descriptor uintptr) (isDone bool) {
		count, _, errno = syscall.RawSyscall(syscall.SYS_READ, descriptor, uintptr(unsafe.Pointer(&into[0])), uintptr(len(into)))
		return errno != syscall.EAGAIN
	})

	switch {
	case err != nil:
		return 0, err
	case errno != 0:
		return 0, errno
	case count == 0:
		return 0, io.EOF
	}
	return int(count), nil
}
