// Runs the commands of raft_log.py and ticker.py, or the node of idle_ticks.py, on the Go kit.
package main

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"time"

	ww "my-raft/whitewater"
)

func printEntry(entry ww.LogEntry) {
	fmt.Printf(" %d:%d:%s", entry.Index, entry.Term, entry.Data)
}

func runTicker() {
	ticker := ww.NewTicker(0, 10)
	for {
		var now time.Duration
		var idle int
		if _, err := fmt.Scan(&now, &idle); err != nil {
			return
		}
		due, isActive := ticker.Due(now)
		if isActive {
			due++
		}
		fmt.Println(due, int64(ticker.Deadline(idle)))
	}
}

func startTicking(node *ww.Node) ww.Handler {
	ticks := 0
	node.Ticks(10*time.Millisecond, func() {
		if ticks++; ticks%5 == 0 {
			node.Send("n2", ww.Fields{"type": "beat"})
		}
	}, func() int { return 4 - ticks%5 + ww.Option(node.Launch, "excess", 0) })
	return nil
}

func main() {
	switch os.Args[1] {
	case "ticker":
		runTicker()
		return
	case "lockstep":
		ww.Run(ww.Description{}, startTicking)
		return
	}

	log := ww.OpenRaftLog(ww.ReadLaunch(os.Args[1]), true)
	for {
		var command string
		var entry ww.LogEntry
		if _, err := fmt.Scan(&command, &entry.Index, &entry.Term, &entry.Data); err != nil {
			break
		}

		switch command {
		case "term":
			log.SaveTerm(entry.Term, strings.Trim(string(entry.Data), "-"))
		case "append":
			log.Append(entry)
		case "truncate":
			log.Truncate(entry.Index)
		case "snapshot":
			log.SaveSnapshot(entry)
		case "compact":
			log.Compact(entry.Index)
		case "sync":
			log.Sync()
		case "lead":
			log.Lead(entry.Term)
		case "step-down":
			log.StepDown()
		case "commit":
			log.Commit(entry.Index, entry.Term)
		}
	}

	state := log.State()
	fmt.Printf("%d %s", state.Term, cmp.Or(state.Vote, "-"))
	printEntry(state.Snapshot)
	for index := state.First; index <= state.Last; index++ {
		entry, _ := log.Entry(index)
		printEntry(entry)
	}
}
