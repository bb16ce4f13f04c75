// A flaky test for docs/guide/flaky-tests.md. It almost always passes natively.
package future

import (
	"sync/atomic"
	"testing"
)

type future struct {
	done   chan struct{}
	result atomic.Int64
}

// The mistake: the future is completed before its result is stored.
func (f *future) respond(result int64) {
	close(f.done)
	f.store(result)
}

//go:noinline
func (f *future) store(result int64) { f.result.Store(result) }

func TestFuture(t *testing.T) {
	f := &future{done: make(chan struct{})}
	go f.respond(42)
	<-f.done
	if got := f.result.Load(); got != 42 {
		t.Fatalf("got %d, want 42", got)
	}
}
