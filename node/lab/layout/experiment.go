package layout

import (
	"sync"
	"time"

	"whitewater.lab/solution"
)

const (
	// Each term gets this many entries, so that no index equals a term or the number of a peer.
	entriesPerTerm = 17
	// The number of election timeouts that are measured.
	campaigns = 6
	// A solution that restores its state in a goroutine has done so after this time.
	restoreTime = 50 * time.Millisecond
)

type experiment struct {
	*cluster
	result Layout
	report func(Layout)

	// judging guards the candidates, which the handlers of votes test too.
	judging    sync.Mutex
	candidates []*candidate
	votes      int
}

// Find runs the experiment. It reports the layout before each step, because the solution may crash or
// hang in it. The last report is the result.
func Find(s solution.Solution, report func(Layout)) {
	e := &experiment{result: Unknown(), report: report}
	e.cluster = &cluster{Solution: s, onVote: e.testVote, isolated: noPeer, terms: map[string]int{}, commands: map[int]Entry{}, proposed: map[int]bool{}}
	defer func() {
		if cause := recover(); cause != nil && cause != (stuck{}) {
			panic(cause)
		}
	}()

	e.start()
	now := e.elect()

	e.begin("three peers without faults crash, or do not apply a command")
	if index := e.propose(now.leader, entriesPerTerm); index < 0 {
		// That is the result of the course's skeleton.
		e.result.Replicates, e.result.Persists, e.result.Snapshots = false, false, false
		e.end("Start appends nothing")
		return
	}
	now = e.replicate(now)
	e.result.Persists = e.persisters[now.leader].RaftStateSize() > 0
	e.result.Snapshots = e.result.Snapshots && e.result.Persists

	e.begin("three peers crash or make no progress after a change of leader")
	now = e.replicate(e.depose(e.withhold(now)))
	startOfTerm := now.applied - entriesPerTerm + 1
	now = e.replicate(e.depose(now))

	if e.result.Snapshots {
		e.begin("three peers crash or make no progress after a snapshot")
		now = e.compact(now, startOfTerm)
	}

	e.begin("a peer that is cut off, or restarts, crashes or hangs")
	follower := (now.leader + 1) % peers
	e.isolate(follower)
	e.campaign(follower)
	if e.result.Persists && !e.restart(follower, now) {
		e.end("Make returns before it has restored the state")
		return
	}
	e.end("")
}

func (e *experiment) begin(problem string) {
	e.result.Problem = problem
	e.result.Stage++
	e.report(e.result)
}

// end reports the candidate that leaves the least unidentified.
func (e *experiment) end(problem string) {
	e.judging.Lock()
	defer e.judging.Unlock()
	best := e.result
	best.Unidentified = []string{tagLog}
	for i, candidate := range e.candidates {
		if next := candidate.complete(e.result); i == 0 || len(next.Unidentified) < len(best.Unidentified) {
			best = next
		}
	}
	// A leader whose votes go unseen would be accused of lacking a majority.
	if e.votes == 0 && problem == "" {
		problem = "no RPC is recognised as RequestVote, with the fields Term and VoteGranted"
	}

	best.Problem, best.Stage = problem, best.Stage+1
	best.IsComplete = problem != "" || best.IsKnown()
	e.report(best)
}

func (e *experiment) start() {
	// The guesses exist before the first election, and each fresh peer is seen before it has company.
	for me := 0; me < peers; me++ {
		if e.boot(me, nil); me == 0 {
			e.candidates = candidatesOf(e.peers[0].Struct.Type())
			e.result.Snapshots = e.peers[0].HasSnapshots()
			if term, _ := e.peers[0].GetState(); term < 0 {
				e.result.TermOffset = -term
			}
			e.test(fact{raft: e.peers[0].Struct, moment: fresh})
		}
	}
	e.begin(e.result.Problem)
}

// replicate commits more entries.
func (e *experiment) replicate(now view) view {
	now = e.settle(e.propose(now.leader, entriesPerTerm))
	e.testAll(settled)

	for index, delivered := 1, e.delivered(); index < now.applied; index++ {
		_, isDelivered := delivered[index]
		e.result.SkipsOwnEntries = e.result.SkipsOwnEntries || !isDelivered && !e.proposed[index]
	}
	return now
}

// withhold separates the commit index and the match indexes from the last index.
func (e *experiment) withhold(now view) view {
	e.locked(func() { e.losesReplies = true })
	time.Sleep(lossTimeout)
	e.propose(now.leader, 2)
	time.Sleep(calm / 2)
	e.testAll(unacknowledged)

	e.locked(func() { e.losesReplies = false })
	return e.elect()
}

// depose begins a new term.
func (e *experiment) depose(now view) view {
	e.isolate(now.leader)
	e.elect()
	e.isolate(noPeer)
	return e.elect()
}

// compact takes a snapshot that ends with the first command of an earlier term, one that a peer that was cut off must install,
// and one of the whole log.
func (e *experiment) compact(now view, index int) view {
	leader, size := now.leader, e.persisters[now.leader].RaftStateSize()
	e.snapshot(index)
	now = e.elect()
	if e.result.Snapshots = e.snapshotOf(leader) > 0 || e.persisters[leader].RaftStateSize() < size; !e.result.Snapshots {
		return now
	}
	e.testAll(settled)

	e.isolate((now.leader + 1) % peers)
	now = e.replicate(e.elect())
	e.snapshot(now.applied - 2)
	e.isolate(noPeer)
	now = e.replicate(e.elect())

	e.snapshot(now.applied)
	e.elect()
	e.testAll(settled)
	return now
}

// campaign measures the election timeouts of a peer that is cut off. With PreVote, its term never rises.
func (e *experiment) campaign(me int) {
	term, _ := e.peers[me].GetState()
	for count, since := 0, time.Now(); count < campaigns && time.Since(since) < settleLimit/2; {
		time.Sleep(lossTimeout)
		if next, _ := e.peers[me].GetState(); next > term {
			if ms := int(time.Since(since).Milliseconds()); ms > e.result.ElectionTimeoutMs {
				e.result.ElectionTimeoutMs = ms
			}
			term, count, since = next, count+1, time.Now()
			e.test(e.fact(me, campaigning))
		}
	}
}

// restart prefers the fields that Make restores. If it restores none for some state, that is a bug for
// the runs to report. The result is false if it restores one only later, which would look like that bug.
func (e *experiment) restart(me int, now view) (isReadable bool) {
	term, _ := e.peers[me].GetState()
	e.boot(me, e.persisters[me].Contents())
	known := fact{raft: e.peers[me].Struct, moment: restarted, term: term, vote: None, commands: e.delivered()}
	if known.snapshot = e.snapshotOf(me); term > now.term {
		known.vote = me
	}

	e.judging.Lock()
	defer e.judging.Unlock()
	var atOnce []map[int]bool
	for _, candidate := range e.candidates {
		atOnce = append(atOnce, candidate.contradicted(known))
	}
	time.Sleep(restoreTime)

	isReadable = true
	for i, candidate := range e.candidates {
		later, lacking := candidate.contradicted(known), len(candidate.complete(e.result).Unidentified)
		candidate.drop(atOnce[i], later)
		isReadable = isReadable && (lacking > 0 || len(candidate.complete(e.result).Unidentified) == 0)
	}
	return isReadable
}

func (e *experiment) delivered() map[int]Entry {
	commands := map[int]Entry{}
	e.locked(func() {
		for index, entry := range e.commands {
			commands[index] = entry
		}
	})
	return commands
}

func (e *experiment) fact(me int, moment moment) fact {
	f := fact{raft: e.peers[me].Struct, moment: moment, commands: e.delivered()}
	f.snapshot = e.snapshotOf(me)
	f.term, f.isLeader = e.peers[me].GetState()
	return f
}

func (e *experiment) testAll(moment moment) {
	for me := range e.peers {
		if me != e.isolated {
			e.test(e.fact(me, moment))
		}
	}
}

func (e *experiment) testVote(voter, candidate, term int) {
	if f := e.fact(voter, voted); f.term == term {
		f.vote = candidate
		e.test(f)
	}
}

func (e *experiment) test(f fact) {
	e.judging.Lock()
	defer e.judging.Unlock()
	if f.moment == voted {
		e.votes++
	}
	for _, candidate := range e.candidates {
		candidate.drop(candidate.contradicted(f), nil)
	}
}
