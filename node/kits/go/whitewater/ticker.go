package whitewater

import "time"

// idleMax keeps a deadline from overflowing.
const idleMax = 1 << 20

// Ticker ticks a library that counts ticks, and sleeps through those that only count.
type Ticker struct {
	period, next time.Duration
	// The number of ticks from next on that Deadline has put off.
	deferred time.Duration
}

// NewTicker returns a ticker whose first tick is one period from now.
func NewTicker(now, period time.Duration) *Ticker {
	return &Ticker{period: period, next: now + period}
}

// Deadline returns the time of the next tick that can act. idle is a number of ticks that certainly
// cannot, unless an input comes first. Too low a number costs only time.
func (t *Ticker) Deadline(idle int) time.Duration {
	t.deferred = time.Duration(min(max(idle, 0), idleMax))
	return t.next + t.deferred*t.period
}

// Due returns the idle ticks to make up for, and whether another one follows. Make them before any
// input. Only a missed deadline shows a pause. Each period beyond it cancels an idle tick.
func (t *Ticker) Due(now time.Duration) (idle int, isActive bool) {
	deferred := t.deferred
	t.deferred = 0
	if now < t.next {
		return 0, false
	}

	late := (now-t.next)/t.period - deferred
	if late >= 0 {
		t.next = now + t.period
		return int(max(deferred-late, 0)), true
	}
	passed := (now-t.next)/t.period + 1
	t.next += passed * t.period
	return int(passed), false
}
