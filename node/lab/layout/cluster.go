package layout

import (
	"fmt"
	"math"
	"math/rand"
	"sync"
	"time"

	"whitewater.lab/solution"
)

const (
	peers = 3
	// noPeer stands for a peer that is absent, such as the isolated one while all are connected.
	noPeer = -1
	// The cluster has settled if nothing has changed for this long, which is several heartbeats.
	calm = 400 * time.Millisecond
	// The lab allows five seconds for an election.
	settleLimit = 10 * time.Second
	latency     = time.Millisecond
	// A Call whose request or reply is lost fails after this time.
	lossTimeout = 20 * time.Millisecond
)

// cluster is three peers in this process, as in the course's tests.
type cluster struct {
	solution.Solution
	// onVote runs when a peer has granted a vote.
	onVote func(voter, candidate, term int)

	mutex      sync.Mutex
	peers      [peers]*solution.Peer
	persisters [peers]*solution.Persister
	applied    [peers]int
	snapshots  [peers]int
	// isolated neither sends nor receives.
	isolated     int
	losesReplies bool
	// terms has the term that Start returned for each command, and commands what applyCh delivered.
	terms    map[string]int
	commands map[int]Entry
	// proposed has the indexes that Start returned.
	proposed map[int]bool
}

func (c *cluster) locked(do func()) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	do()
}

func (c *cluster) isolate(peer int) { c.locked(func() { c.isolated = peer }) }

// boot starts a peer, or replaces it.
func (c *cluster) boot(me int, contents solution.Contents) {
	// Some solutions seed their timeouts from the clock.
	time.Sleep(time.Duration(rand.Int63n(int64(10 * time.Millisecond))))

	persister := c.NewPersister(contents)
	c.locked(func() { c.persisters[me] = persister })
	peer := c.Start(me, peers, persister, func(to int, method string, args, reply any) bool {
		return c.call(me, to, method, args, reply)
	})
	c.locked(func() { c.peers[me] = peer })

	go func() {
		for delivery, isOpen := peer.Receive(); isOpen; delivery, isOpen = peer.Receive() {
			c.locked(func() {
				if delivery.Index > c.applied[me] {
					c.applied[me] = delivery.Index
				}
				if !delivery.IsSnapshot {
					c.commands[delivery.Index] = Entry{c.terms[delivery.Command], delivery.Command}
				} else if delivery.Index > c.snapshots[me] {
					c.snapshots[me] = delivery.Index
				}
			})
		}
	}()
}

func (c *cluster) call(from, to int, method string, args, reply any) bool {
	request := solution.Encode(args)
	time.Sleep(latency)

	var peer *solution.Peer
	isAnswered := false
	c.locked(func() {
		if from == to || from != c.isolated && to != c.isolated {
			peer = c.peers[to]
			isAnswered = peer != nil && !c.losesReplies
		}
	})

	if peer != nil {
		_, answer := peer.Handle(method, request)
		if term, isBallot := solution.Ballot(method, args); isBallot && from != to && solution.Summarize(answer).Agrees() {
			c.onVote(to, from, term)
		}
		if isAnswered {
			solution.Decode(solution.Encode(answer), reply)
			return true
		}
	}
	time.Sleep(lossTimeout)
	return false
}

// view is what the connected peers agree on.
type view struct{ leader, term, applied int }

// agreement returns the leader that all connected peers follow, and the range of their applied indexes.
func (c *cluster) agreement() (agreed view, lowest int, isAgreed bool) {
	leaders, terms := 0, map[int]bool{}
	lowest = math.MaxInt
	for i, peer := range c.peers {
		if i == c.isolated {
			continue
		}
		term, isLeader := peer.GetState()
		if agreed.term, terms[term] = term, true; isLeader {
			agreed.leader, leaders = i, leaders+1
		}
		c.locked(func() {
			if c.applied[i] < lowest {
				lowest = c.applied[i]
			}
			if c.applied[i] > agreed.applied {
				agreed.applied = c.applied[i]
			}
		})
	}
	return agreed, lowest, leaders == 1 && len(terms) == 1
}

// elect waits until the connected peers follow one leader. Some catch up only with the next command.
func (c *cluster) elect() view { return c.await(func(view, int) bool { return true }) }

// settle also waits until all have applied the same entries, at least up to an index.
func (c *cluster) settle(index int) view {
	return c.await(func(now view, lowest int) bool { return lowest == now.applied && lowest >= index })
}

// await panics with a stuck if the cluster does not reach such a state, and stay in it.
func (c *cluster) await(isDone func(now view, lowest int) bool) view {
	previous := view{leader: noPeer}
	for deadline := time.Now().Add(settleLimit); time.Now().Before(deadline); {
		time.Sleep(calm)
		now, lowest, isAgreed := c.agreement()
		if isAgreed && now == previous && isDone(now, lowest) {
			return now
		}
		previous = now
	}
	panic(stuck{})
}

type stuck struct{}

// propose passes commands to a leader's Start, and returns the index of the last.
func (c *cluster) propose(leader, count int) (last int) {
	for i := 0; i < count; i++ {
		var command string
		term, _ := c.peers[leader].GetState()
		c.locked(func() {
			command = fmt.Sprintf(`{"n":%d}`, len(c.terms))
			c.terms[command] = term
		})
		last, _ = c.peers[leader].Propose(command)
		c.proposed[last] = true
	}
	return last
}

// snapshot has the connected peers take a snapshot.
func (c *cluster) snapshot(index int) {
	state := solution.StateIn(nil)
	state.Index = index
	for i, peer := range c.peers {
		if i != c.isolated {
			peer.Snapshot(index, state.Snapshot())
			c.snapshotOf(i)
		}
	}
}

// snapshotOf returns the index of the last snapshot that a peer was seen to save or deliver. A later save
// may have erased it, which is a bug for the runs to report.
func (c *cluster) snapshotOf(me int) (index int) {
	saved := solution.StateIn(c.persisters[me].ReadSnapshot()).Index
	c.locked(func() {
		if saved > c.snapshots[me] {
			c.snapshots[me] = saved
		}
		index = c.snapshots[me]
	})
	return index
}
