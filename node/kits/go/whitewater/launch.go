// Package whitewater implements the node side of whitewater's node contract (PROTOCOL.md).
//
// A sans-IO node calls [Run], which provides transport and timers in all three modes. A library
// with its own goroutines and sockets uses [ReadLaunch] and [Serve]. [Journal], [Trace] and [Store]
// serve both. I/O errors are fatal, as the contract requires, so few functions return errors.
package whitewater

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

// Launch is the configuration of a node: the content of node.json, or the launch field of init.
type Launch struct {
	ID          string            `json:"id"`
	Incarnation uint64            `json:"incarnation"`
	DataDir     string            `json:"data_dir"`
	ClientAddr  string            `json:"client_addr"`
	PeerAddr    string            `json:"peer_addr"`
	Peers       map[string]string `json:"peers"`
	// Trace is nil if tracing is disabled.
	Trace    *string                    `json:"trace"`
	Timing   Timing                     `json:"timing"`
	Seed     uint64                     `json:"seed"`
	EpochNs  int64                      `json:"epoch_ns"`
	Options  map[string]json.RawMessage `json:"options"`
	Lockstep *Lockstep                  `json:"lockstep"`
	Bugs     []string                   `json:"bugs"`

	steps *stepper // Nil in real time.
}

// Timing holds the election timeout range and the heartbeat interval, in milliseconds.
type Timing struct {
	ElectionMin int64 `json:"election_timeout_ms_min"`
	ElectionMax int64 `json:"election_timeout_ms_max"`
	Heartbeat   int64 `json:"heartbeat_ms"`
}

// Lockstep is set in mode lockstep.
type Lockstep struct {
	Version int    `json:"version"`
	Disk    string `json:"disk"`
}

// ReadLaunch reads node.json. From then on, SIGTERM ends the process with code 0.
func ReadLaunch(path string) *Launch {
	exitOnSIGTERM()
	text, err := os.ReadFile(path)
	if err != nil {
		Misconfigured(err)
	}
	return parseLaunch(text)
}

func parseLaunch(text []byte) *Launch {
	launch := new(Launch)
	if err := json.Unmarshal(text, launch); err != nil {
		Misconfigured(fmt.Errorf("launch: %w", err))
	}
	if launch.ID == "" || launch.DataDir == "" || launch.Timing.Heartbeat <= 0 {
		Misconfigured(errors.New("launch: id, data_dir or timing is missing"))
	}
	if len(launch.Bugs) > 0 {
		Misconfigured(fmt.Errorf("unknown bugs %q: this node has no seeded bugs", launch.Bugs))
	}
	return launch
}

// Nodes returns the ids of all nodes, in the same order on each.
func (l *Launch) Nodes() []string {
	nodes := []string{l.ID}
	for id := range l.Peers {
		nodes = append(nodes, id)
	}
	slices.Sort(nodes)
	return nodes
}

// Option returns the value of an option of the system file, or fallback if it is not set.
func Option[T any](launch *Launch, name string, fallback T) T {
	if text, given := launch.Options[name]; given {
		if err := json.Unmarshal(text, &fallback); err != nil {
			Misconfigured(fmt.Errorf("option %s: %w", name, err))
		}
	}
	return fallback
}

// Milliseconds converts one of Timing's numbers.
func Milliseconds(number int64) time.Duration {
	return time.Duration(number) * time.Millisecond
}

// Misconfigured reports an invalid configuration and exits with code 2.
func Misconfigured(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(2)
}

// Check reports a non-nil error and exits with code 1.
func Check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "fatal:", err)
		os.Exit(1)
	}
}

// Must is Check for a call that also returns a value.
func Must[T any](value T, err error) T {
	Check(err)
	return value
}

func exitOnSIGTERM() {
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	go func() {
		<-terminated
		os.Exit(0)
	}()
}
