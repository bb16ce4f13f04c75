package whitewater

import (
	"bufio"
	"os"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// Values of Lockstep.Disk. With any other value, unsynced writes are lost and syncs are immediate.
const (
	realDisk = "real"
	lateSync = "late-sync"
)

type step struct {
	Number    uint64
	Now       time.Duration
	Deliver   []envelope
	Synced    uint64
	HaltAfter *int
	// With the feature "disk-errors", the errors of the step's writes and syncs.
	WriteError, SyncError syscall.Errno
}

func parseStep(line []byte) (s step) {
	number := func(text []byte) uint64 { return Must(strconv.ParseUint(string(text), 10, 64)) }
	for name, value := range items(line) {
		switch string(name) {
		case "step":
			s.Number = number(value)
		case "now_ns":
			s.Now = time.Duration(number(value))
		case "deliver":
			for _, message := range items(value) {
				s.Deliver = append(s.Deliver, parseEnvelope(message))
			}
		case "synced":
			s.Synced = number(value)
		case "halt_after":
			s.HaltAfter = new(int(number(value)))
		case "write_error":
			s.WriteError = syscall.Errno(number(value))
		case "sync_error":
			s.SyncError = syscall.Errno(number(value))
		}
	}
	return s
}

func parseEnvelope(text []byte) (message envelope) {
	for name, value := range items(text) {
		switch string(name) {
		case "src":
			message.Src = string(unquote(value))
		case "dest":
			message.Dest = string(unquote(value))
		case "body":
			message.Body = slices.Clone(value)
		}
	}
	return message
}

// stepper prints and counts the effects of the current step, and tracks late syncs.
type stepper struct {
	out       *bufio.Writer
	step      step
	effects   int
	disk      string
	requested uint64 // Number of late syncs so far.
	pending   []completion
}

type completion struct {
	sync uint64
	run  func()
}

func (n *Node) runLockstep() {
	// Steps are sequential, and idle threads would spend a quarter of the CPU time looking for work.
	runtime.GOMAXPROCS(1)

	in, out := lockstepPipes()
	s := &stepper{out: bufio.NewWriter(out)}
	n.now = func() time.Duration { return s.step.Now }
	n.send = func(message envelope) { s.effect(message) }
	eachLine(in, func(line []byte) {
		s.step, s.effects = parseStep(line), 0
		s.haltIfDue()
		n.tick(s)
		for len(s.pending) > 0 && s.pending[0].sync <= s.step.Synced {
			next := s.pending[0]
			s.pending = s.pending[1:]
			next.run()
			n.printState()
		}
		for _, message := range s.step.Deliver {
			n.deliver(message, s)
		}
		s.idle(n.fireTimers())
	})
}

// idle ends the step.
func (s *stepper) idle(deadline time.Duration, hasDeadline bool) {
	line := strconv.AppendUint(append(s.out.AvailableBuffer(), `{"idle":{"step":`...), s.step.Number, 10)
	if hasDeadline {
		line = strconv.AppendInt(append(line, `,"wake_ns":`...), int64(deadline), 10)
	}
	Must(s.out.Write(append(line, "}}\n"...)))
	Check(s.out.Flush())
}

// effect prints an effect that has just been performed. Outside lockstep mode, s is nil and
// nothing is printed.
func (s *stepper) effect(effect any) {
	if s == nil {
		return
	}
	Must(s.out.Write(append(appendJSON(s.out.AvailableBuffer(), effect), '\n')))
	s.effects++
	s.haltIfDue()
}

// failIf reports an injected disk error, and ends the process as a real one would.
func (s *stepper) failIf(operation string, errno syscall.Errno) {
	if errno != 0 {
		s.effect(object{{"disk_error", object{}}})
		Check(s.out.Flush())
		Check(os.NewSyscallError(operation, errno))
	}
}

// haltIfDue blocks at a crash point until the process is killed.
func (s *stepper) haltIfDue() {
	for s.step.HaltAfter != nil && s.effects >= *s.step.HaltAfter {
		Check(s.out.Flush())
		time.Sleep(time.Hour)
	}
}

func (s *stepper) whenSynced(run func()) {
	s.pending = append(s.pending, completion{s.requested, run})
}
