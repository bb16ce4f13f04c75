// Package node runs a solution as a node of whitewater, over standard input and output (PROTOCOL.md).
package node

import (
	"bufio"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"math/rand"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"whitewater.lab/hooks"
	"whitewater.lab/layout"
	"whitewater.lab/solution"
)

const (
	lineMax = 64 << 20
	// Peers of the course share one process and its random numbers. Here, those that seed from the clock
	// would have equal timeouts if they started together.
	startJitter = 50 * time.Millisecond
)

type fields = map[string]any

type launch struct {
	ID          string `json:"id"`
	Incarnation uint64 `json:"incarnation"`
	DataDir     string `json:"data_dir"`
	Seed        uint64 `json:"seed"`
	Options     struct {
		SnapshotEntries  int `json:"snapshot_entries"`
		RPCTimeoutMs     int `json:"rpc_timeout_ms"`
		GoroutineDelayMs int `json:"goroutine_delay_ms"`
	} `json:"options"`
}

type envelope struct {
	Src  string `json:"src"`
	Body struct {
		request
		rpc
		Launch *launch  `json:"launch"`
		Nodes  []string `json:"node_ids"`
	} `json:"body"`
}

type node struct {
	solution.Solution
	launch
	layout layout.Layout
	nodes  []string
	// ready is closed when peer is set.
	ready chan struct{}
	peer  *solution.Peer

	sending  sync.Mutex
	disk     *disk
	observer *observer
	delays   *delays
	network
	service
}

// Main takes one argument: "experiment", or the file with the experiment's result.
func Main(s solution.Solution) {
	// Before Go 1.20, every process gets the same numbers unless it sets a seed. The course's tests do.
	rand.Seed(time.Now().UnixNano())

	if len(os.Args) != 2 {
		fatal(2, "usage: node experiment|LAYOUT")
	}
	if os.Args[1] == "experiment" {
		hooks.Outside = newDelays(0, 0, 0).outside
		out := json.NewEncoder(os.NewFile(hooks.Stdout, "stdout"))
		layout.Find(s, func(found layout.Layout) { check(out.Encode(found)) })
		return
	}

	n := &node{Solution: s}
	text, err := os.ReadFile(os.Args[1])
	check(err)
	check(json.Unmarshal(text, &n.layout))

	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	go func() { <-terminated; log.flush(); os.Exit(0) }()

	lines := bufio.NewScanner(rawStdin())
	for lines.Buffer(nil, lineMax); lines.Scan(); {
		n.receive(lines.Bytes())
	}
	log.flush()
}

func (n *node) receive(line []byte) {
	var message envelope
	err := json.Unmarshal(line, &message)
	switch body := &message.Body; {
	case n.ready == nil:
		if err != nil || body.Launch == nil || body.Launch.DataDir == "" {
			fatal(2, "invalid launch")
		}
		n.launch, n.nodes, n.ready = *body.Launch, body.Nodes, make(chan struct{})
		body.Client = message.Src
		go n.boot(body.request)
	case n.number(message.Src) < 0:
		body.Client = message.Src
		go n.serve(body.request, err == nil)
	case body.Method != "":
		go n.answer(message.Src, body.Type, body.MsgID, body.rpc)
	default:
		n.complete(body.rpc)
	}
}

// number returns a node's index in the solution's `peers`, and -1 for a client.
func (n *node) number(id string) int {
	for i, node := range n.nodes {
		if node == id {
			return i
		}
	}
	return -1
}

func (n *node) boot(init request) {
	seed := int64(hash(fmt.Sprint(n.Seed, n.ID, n.Incarnation)))
	rand.Seed(seed)
	n.delays = newDelays(seed, n.Seed, time.Duration(n.Options.GoroutineDelayMs)*time.Millisecond)
	time.Sleep(n.delays.below(startJitter))

	n.disk = openDisk(n.DataDir)
	n.observer = &observer{layout: &n.layout, nodes: n.nodes, me: n.number(n.ID), disk: n.disk}
	n.network = network{calls: map[uint64]chan []byte{}, lastCall: n.Incarnation << 32}
	persister := n.NewPersister(n.disk.saved.Contents)
	n.restore(persister.ReadSnapshot())

	// Each method of the Persister ends with an unlock, so that is when a save becomes durable.
	hooks.Locked = n.observer.locked
	hooks.Unlocking = func(lock unsafe.Pointer) {
		if !persister.HasLock(lock) {
			n.observer.unlocking(lock)
		} else if n.disk.saveContents(persister.Contents()) {
			n.observer.saved()
		}
	}
	hooks.Outside = func(lock unsafe.Pointer) {
		if !persister.HasLock(lock) {
			n.delays.outside(lock)
		}
	}

	n.peer = n.Start(n.number(n.ID), len(n.nodes), persister, n.call)
	n.observer.begin(n.peer)
	n.reply(init, fields{"type": "init_ok"})
	close(n.ready)
	n.applyAll()
}

// send prints the state that a message may depend on, and then the message.
func (n *node) send(to string, body fields) {
	n.observer.publish()
	line, err := json.Marshal(struct {
		Src  string `json:"src"`
		Dest string `json:"dest"`
		Body fields `json:"body"`
	}{n.ID, to, body})
	check(err)

	n.sending.Lock()
	defer n.sending.Unlock()
	rawWrite(hooks.Stdout, append(line, '\n'), -1)
}

func hash(text string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(text))
	return h.Sum64()
}

func fatal(code int, why any) {
	fmt.Fprintln(os.Stderr, "whitewater's adapter:", why)
	os.Exit(code)
}

func check(err error) {
	if err != nil {
		fatal(1, err)
	}
}
