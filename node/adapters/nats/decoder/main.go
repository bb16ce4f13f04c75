// Decoder turns the routes and Raft files of nats-server into partial traces. See README.md.
package main

import (
	"fmt"
	"slices"
)

func main() { Main(newDecoder().handle) }

type decoder struct {
	traced, powerLoss bool
	nodes             map[string]string // By peer id.
	routes            map[direction]*route
	inboxes           map[string]inbox  // By subject.
	groups            map[string]*group // The latest generation, by name.
	disks             map[string]disk   // By node.
	starts            map[string]int    // By node.
	damaged           map[string]bool   // Nodes whose files a fault corrupted.
	dissolved         map[string]bool   // Groups whose name may denote two logs at once.
	out               *Outputs          // The answer to the current record.
}

func newDecoder() *decoder {
	return &decoder{
		nodes:     map[string]string{},
		routes:    map[direction]*route{},
		inboxes:   map[string]inbox{},
		groups:    map[string]*group{},
		starts:    map[string]int{},
		damaged:   map[string]bool{},
		dissolved: map[string]bool{},
		disks:     map[string]disk{},
	}
}

func (d *decoder) handle(record *Record, out *Outputs) error {
	d.out = out
	switch record.Type {
	case "init":
		d.init(record)
	case "start":
		d.start(record.Node)
	case "damage":
		d.damaged[record.Node] = true
	case "exit":
		clear(d.disks[record.Node])
	case "send":
		if err := d.send(record); err != nil {
			return fmt.Errorf("route from %s to %s: %w", record.From, record.To, err)
		}
	case "deliver":
		d.route(record).deliver(record.Bytes)
	case "file", "write", "truncate", "sync", "rename", "unlink":
		if err := d.fileRecord(record); err != nil {
			return fmt.Errorf("%s on %s: %w", record.Path, record.Node, err)
		}
	}
	return nil
}

func (d *decoder) init(record *Record) {
	d.traced, d.powerLoss = record.Traced, record.PowerLoss
	for _, node := range record.Nodes {
		d.nodes[peerID(node.ID)] = node.ID
		d.disks[node.ID] = disk{}
	}
	events := map[string]string{"leader": "durable", "vote": "durable", "append": "early", "commit": "early", "cfg": "early"}
	notCovered := map[string]string{
		"commit-safety":        "commits that no append entry announces, and quorums while their size changes",
		"leader-completeness":  "a group after it was scaled to one replica or recreated during its deletion, as in all invariants",
		"membership-safety":    "evictions, which bypass the log, and the meta group's discovery of its servers",
		"state-machine-safety": "how committed entries are applied to streams",
	}
	if d.traced {
		events["hard"], events["synced"], events["ack"] = "durable", "durable", "durable"
		events["trunc"], events["snap"] = "early", "early"
		if !d.powerLoss {
			notCovered["durable-before-sent"] = "fsync, which NATS promises only with sync_interval: always"
		}
	} else {
		notCovered["log-matching"] = "the logs of followers, which need --mode lockstep"
	}
	d.out.Supplies(events, notCovered)
}

func (d *decoder) start(node string) {
	d.starts[node]++
	for _, g := range d.groups {
		delete(g.replicas, node)
	}
	d.recoverFiles(node)
}

func sortedKeys[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for key := range m {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}
