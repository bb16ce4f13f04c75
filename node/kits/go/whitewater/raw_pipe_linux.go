package whitewater

import (
	"io"
	"runtime"
	"syscall"
	"unsafe"
)

func lockstepPipes() (io.Reader, io.Writer) { return rawPipe(syscall.Stdin), rawPipe(syscall.Stdout) }

// rawPipe reads and writes without telling Go's scheduler. In lockstep every call blocks briefly.
// The scheduler would hand its only processor to another thread and back, which triples the
// context switches of a step.
type rawPipe int32

func (p rawPipe) Read(buffer []byte) (int, error) {
	p.awaitInput()
	count, err := p.transfer(syscall.SYS_READ, buffer)
	if count == 0 && err == nil {
		return 0, io.EOF
	}
	return count, err
}

func (p rawPipe) Write(text []byte) (written int, err error) {
	for written < len(text) && err == nil {
		var count int
		count, err = p.transfer(syscall.SYS_WRITE, text[written:])
		written += count
	}
	return written, err
}

// awaitInput lets other goroutines run, such as the handler of SIGTERM, whenever the runtime sends
// its preemption signal. That signal would restart read(2), but always ends ppoll(2): see signal(7).
func (p rawPipe) awaitInput() {
	const pollIn = 1
	request := struct {
		fd               int32
		events, returned int16
	}{fd: int32(p), events: pollIn}
	for {
		if _, _, errno := syscall.RawSyscall6(syscall.SYS_PPOLL, uintptr(unsafe.Pointer(&request)), 1, 0, 0, 0, 0); errno != syscall.EINTR {
			return
		}
		runtime.Gosched()
	}
}

func (p rawPipe) transfer(call uintptr, data []byte) (int, error) {
	count, _, errno := syscall.RawSyscall(call, uintptr(p), uintptr(unsafe.Pointer(unsafe.SliceData(data))), uintptr(len(data)))
	if errno != 0 {
		return 0, errno
	}
	return int(count), nil
}
