package whitewater

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"sort"
	"time"
)

// Handler is a sans-IO node. Its methods and all timers run on one goroutine and must not block.
type Handler interface {
	// Request handles a client's request. Call its Reply now or later.
	Request(request *Request)
	// Message handles a body that a peer passed to Send.
	Message(from string, body json.RawMessage)
}

// Node is the environment of a Handler. For determinism, use no other clock or random source.
type Node struct {
	*Launch
	// Rand and Entropy are two views of one stream, seeded by the run, the node and its incarnation.
	Rand    *rand.Rand
	Entropy *rand.ChaCha8

	features []string
	start    func(*Node) Handler
	handler  Handler
	now      func() time.Duration
	send     func(envelope)
	timers   []*timer // Sorted by deadline.
	ticks    *ticks

	stateLines StateLines
}

// ticks holds the arguments of Node.Ticks.
type ticks struct {
	*Ticker
	tick func()
	idle func() int
}

type timer struct {
	deadline time.Duration
	fire     func()
}

// Description is the part of the output of "describe" that depends on the node.
type Description struct {
	Version string
	// Features lists the optional features that the handler implements, such as "status" and "trace".
	// Run adds "hello", "halt" and "forgetful-disk"; the last two assume storage in a Journal.
	Features []string
}

// Run is the main function of a sans-IO node. The program's arguments are "describe", or the
// placeholders {mode} and {config}. start recovers the node's state and returns its handler.
func Run(description Description, start func(*Node) Handler) {
	n := &Node{start: start, features: append([]string{"hello", "halt", "forgetful-disk"}, description.Features...)}
	exitOnSIGTERM()
	switch args := append(slices.Clone(os.Args[1:]), "", ""); args[0] {
	case "describe":
		Must(os.Stdout.Write(encodeLine(Fields{
			"version": description.Version, "protocol": protocolVersion, "family": "raft",
			"modes": []string{"tcp", "stdio", "lockstep"}, "features": n.features, "bugs": []string{},
		})))
	case "lockstep", "":
		n.runLockstep()
	case "stdio":
		n.runStdio()
	case "tcp":
		n.runTCP(ReadLaunch(args[1]))
	default:
		Misconfigured(fmt.Errorf("usage: %s describe | lockstep | stdio | tcp NODE.JSON", os.Args[0]))
	}
}

// Now reads the node's monotonic clock.
func (n *Node) Now() time.Duration { return n.now() }

// Send sends a message to a peer. It may be lost, duplicated or reordered. body must encode as a
// JSON object with a "type".
func (n *Node) Send(peer string, body any) {
	if peer == n.ID {
		text := Encode(body)
		n.After(0, func() { n.handler.Message(peer, text) })
		return
	}

	n.printState()
	n.send(envelope{n.ID, peer, Encode(body)})
}

// After calls fire once after a delay, unless cancel is called first.
func (n *Node) After(delay time.Duration, fire func()) (cancel func()) {
	t := &timer{n.now() + max(delay, 1), fire}
	at := sort.Search(len(n.timers), func(i int) bool { return n.timers[i].deadline > t.deadline })
	n.timers = slices.Insert(n.timers, at, t)
	return func() { n.timers = slices.DeleteFunc(n.timers, func(other *timer) bool { return other == t }) }
}

// Every calls fire periodically. Periods missed during a pause are skipped.
func (n *Node) Every(period time.Duration, fire func()) {
	n.After(period, func() {
		n.Every(period, fire)
		fire()
	})
}

// Ticks is Every for a library that counts ticks; call it once. idle returns a number of ticks that
// will only count, such as timeout - elapsed - 1. In lockstep they cost no step, and precede the
// next input. If one of them acts, the node stops.
func (n *Node) Ticks(period time.Duration, tick func(), idle func() int) {
	n.ticks = &ticks{NewTicker(n.now(), period), tick, idle}
}

// tick makes the due ticks. steps is nil in real time.
func (n *Node) tick(steps *stepper) {
	if n.ticks == nil {
		return
	}

	idle, isActive := n.ticks.Due(n.now())
	for range idle {
		n.ticks.tick()
	}
	if steps != nil && steps.effects > 0 {
		Misconfigured(errors.New("the wrapper counts too many ticks as idle: one of them has acted"))
	}
	if isActive {
		n.ticks.tick()
	}
	if idle > 0 || isActive {
		n.printState()
	}
}

// ElectionTimeout draws a timeout from the configured range.
func (n *Node) ElectionTimeout() time.Duration {
	low, high := Milliseconds(n.Timing.ElectionMin), Milliseconds(n.Timing.ElectionMax)
	return low + time.Duration(n.Rand.Int64N(int64(max(high-low, 1))))
}

// fireTimers fires the expired timers and returns the next deadline, if any.
func (n *Node) fireTimers() (deadline time.Duration, exists bool) {
	for now := n.now(); len(n.timers) > 0 && n.timers[0].deadline <= now; {
		next := n.timers[0]
		n.timers = n.timers[1:]
		next.fire()
		n.printState()
	}

	deadline = math.MaxInt64
	if len(n.timers) > 0 {
		deadline = n.timers[0].deadline
	}
	if n.ticks != nil {
		idle := 0
		if n.steps != nil {
			idle = n.ticks.idle()
		}
		deadline = min(deadline, n.ticks.Deadline(idle))
	}
	return deadline, deadline < math.MaxInt64
}

func (n *Node) boot(launch *Launch) {
	n.Launch = launch
	n.Entropy = rand.NewChaCha8(sha256.Sum256(Encode([]any{launch.Seed, launch.ID, launch.Incarnation})))
	n.Rand = rand.New(n.Entropy)
	n.handler = n.start(n)
	n.printState()
}

func (n *Node) handleMessage(message envelope) {
	n.handler.Message(message.Src, message.Body)
	n.printState()
}

func (n *Node) handleRequest(request *Request) {
	respond := request.respond
	request.respond = func(reply Reply) {
		n.printState()
		respond(reply)
	}

	n.handler.Request(request)
	n.printState()
}

// deliver handles a message from standard input. steps is nil in real time.
func (n *Node) deliver(message envelope, steps *stepper) {
	if n.Launch == nil {
		n.initialize(message, steps)
	} else if _, isPeer := n.Peers[message.Src]; isPeer {
		n.handleMessage(message)
	} else {
		dispatch(n.Launch, n.features, message, n.send, n.handleRequest)
	}
}

func (n *Node) initialize(message envelope, steps *stepper) {
	body := Decode[map[string]json.RawMessage](message.Body)
	launch := parseLaunch(body["launch"])
	if steps != nil {
		if launch.Lockstep == nil || launch.Lockstep.Version != protocolVersion {
			Misconfigured(errors.New("launch: lockstep.version must be 1"))
		}
		launch.steps, steps.disk = steps, launch.Lockstep.Disk
	}
	n.send(envelope{launch.ID, message.Src, Encode(Reply{"type": "init_ok", "in_reply_to": body["msg_id"]})})
	n.boot(launch)
}
