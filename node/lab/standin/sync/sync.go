// Package sync replaces the standard package, and go-deadlock, in a solution. Its locks tell the node
// when a critical section ends, and let it delay a goroutine.
package sync

import (
	"io"
	std "sync"
	"time"
	"unsafe"

	"whitewater.lab/hooks"
)

type (
	Cond      = std.Cond
	Locker    = std.Locker
	Map       = std.Map
	Once      = std.Once
	Pool      = std.Pool
	WaitGroup = std.WaitGroup
)

func NewCond(lock Locker) *Cond { return std.NewCond(lock) }

func OnceFunc(do func()) func() {
	var once Once
	return func() { once.Do(do) }
}

func OnceValue[T any](compute func() T) func() T {
	var value T
	once := OnceFunc(func() { value = compute() })
	return func() T { once(); return value }
}

// Opts has the settings of go-deadlock, which have no effect here.
var Opts struct {
	Disable, DisableLockOrderDetection, PrintAllCurrentGoroutines bool
	DeadlockTimeout                                               time.Duration
	OnPotentialDeadlock                                           func()
	MaxMapSize                                                    int
	LogBuf                                                        io.Writer
}

type Mutex struct{ inner std.Mutex }

func (m *Mutex) Lock()         { lock(unsafe.Pointer(m), &m.inner) }
func (m *Mutex) Unlock()       { unlock(unsafe.Pointer(m), &m.inner) }
func (m *Mutex) TryLock() bool { return tried(unsafe.Pointer(m), m.inner.TryLock()) }

type RWMutex struct{ inner std.RWMutex }

func (m *RWMutex) Lock()           { lock(unsafe.Pointer(m), &m.inner) }
func (m *RWMutex) Unlock()         { unlock(unsafe.Pointer(m), &m.inner) }
func (m *RWMutex) TryLock() bool   { return tried(unsafe.Pointer(m), m.inner.TryLock()) }
func (m *RWMutex) RLock()          { hooks.Outside(unsafe.Pointer(m)); m.inner.RLock() }
func (m *RWMutex) RUnlock()        { m.inner.RUnlock(); hooks.Outside(unsafe.Pointer(m)) }
func (m *RWMutex) TryRLock() bool  { return m.inner.TryRLock() }
func (m *RWMutex) RLocker() Locker { return m.inner.RLocker() }

func lock(address unsafe.Pointer, inner Locker) {
	hooks.Outside(address)
	inner.Lock()
	hooks.Locked(address)
}

func unlock(address unsafe.Pointer, inner Locker) {
	hooks.Unlocking(address)
	inner.Unlock()
	hooks.Outside(address)
}

func tried(address unsafe.Pointer, isLocked bool) bool {
	if isLocked {
		hooks.Locked(address)
	}
	return isLocked
}
