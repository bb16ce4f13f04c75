package node

import (
	"fmt"
	"math/rand"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"
)

const (
	// Each run delays goroutines at one in this many places.
	placesPerSelected = 4
	// After a delay, a place rests for up to this many of the longest delays, so that hot code gets few.
	restFactor = 20
	// A goroutine sleeps briefly once in this many locks and unlocks. A loop that polls under a lock
	// without sleeping would otherwise stop virtual time.
	spinsPerSleep = 1000
	spinSleep     = time.Millisecond
)

// delays holds goroutines back at locks, at Call and at applyCh, as a busy scheduler may.
type delays struct {
	mutex  sync.Mutex
	random *rand.Rand
	// runSeed selects the places, which are then the same on all nodes.
	runSeed     uint64
	longest     time.Duration
	places      map[callers]*place
	spins       int
	suspensions int32
}

// callers is deep enough to reach the solution's code from a sync.Cond or a wrapper of its lock.
type callers [6]uintptr

type place struct {
	name       string
	isSelected bool
	restsUntil time.Time
}

func newDelays(seed int64, runSeed uint64, longest time.Duration) *delays {
	return &delays{random: rand.New(rand.NewSource(seed)), runSeed: runSeed, longest: longest, places: map[callers]*place{}}
}

// below returns a random time up to a limit.
func (d *delays) below(limit time.Duration) time.Duration {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	return time.Duration(d.random.Int63n(int64(limit) + 1))
}

// suspend stops all delays, until its result is called.
func (d *delays) suspend() (resume func()) {
	atomic.AddInt32(&d.suspensions, 1)
	return func() { atomic.AddInt32(&d.suspensions, -1) }
}

func (d *delays) outside(unsafe.Pointer) { d.maybe() }

// maybe delays the calling goroutine, if its place is selected and has rested.
func (d *delays) maybe() { time.Sleep(d.draw()) }

func (d *delays) draw() time.Duration {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	if d.spins++; d.spins%spinsPerSleep == 0 {
		return spinSleep
	}
	if d.longest == 0 || atomic.LoadInt32(&d.suspensions) > 0 {
		return 0
	}

	const ownFrames = 3
	var stack callers
	depth := runtime.Callers(ownFrames, stack[:])
	at := d.places[stack]
	if at == nil {
		at = &place{name: placeName(append([]uintptr{}, stack[:depth]...))}
		at.isSelected = rand.NewSource(int64(d.runSeed^hash(at.name))).Int63()%placesPerSelected == 0
		d.places[stack] = at
	}
	if !at.isSelected || d.random.Intn(2) == 0 {
		return 0
	}
	now := time.Now()
	if now.Before(at.restsUntil) {
		return 0
	}

	delay := time.Duration(d.random.Int63n(int64(d.longest)))
	at.restsUntil = now.Add(time.Duration(d.random.Int63n(int64(restFactor * d.longest))))
	log.add("whitewater delays a goroutine by %v at %s", delay.Round(time.Microsecond), at.name)
	return delay
}

// placeName returns the innermost of the solution's lines.
func placeName(stack []uintptr) string {
	for frames, more := runtime.CallersFrames(stack), true; more; {
		var frame runtime.Frame
		if frame, more = frames.Next(); strings.HasPrefix(frame.Function, "solution/") {
			return fmt.Sprint(filepath.Base(frame.File), ":", frame.Line)
		}
	}
	return "the service's end of applyCh"
}
