package whitewater

import (
	"bufio"
	"os"
	"runtime"
	"syscall"
	"time"
)

// Values of Lockstep.Disk. With any other value, unsynced writes are lost and syncs are immediate.
const (
	realDisk = "real"
	lateSync = "late-sync"
)

type step struct {
	Number    uint64        `json:"step"`
	Now       time.Duration `json:"now_ns"`
	Deliver   []envelope    `json:"deliver"`
	Synced    uint64        `json:"synced"`
	HaltAfter *int          `json:"halt_after"`
	// With the feature "disk-errors", the errors of the step's writes and syncs.
	WriteError syscall.Errno `json:"write_error"`
	SyncError  syscall.Errno `json:"sync_error"`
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
		s.step, s.effects = Decode[step](line), 0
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
		idle := Fields{"step": s.step.Number}
		if deadline, exists := n.fireTimers(); exists {
			idle["wake_ns"] = deadline
		}
		s.print(Fields{"idle": idle})
		Check(s.out.Flush())
	})
}

// effect prints an effect that has just been performed. Outside lockstep mode, s is nil and
// nothing is printed.
func (s *stepper) effect(effect any) {
	if s == nil {
		return
	}
	s.print(effect)
	s.effects++
	s.haltIfDue()
}

func (s *stepper) print(line any) {
	Must(s.out.Write(append(appendJSON(s.out.AvailableBuffer(), line), '\n')))
}

// failIf reports an injected disk error, and ends the process as a real one would.
func (s *stepper) failIf(operation string, errno syscall.Errno) {
	if errno != 0 {
		s.effect(Fields{"disk_error": Fields{}})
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
