//! Constructs a snapshot-isolation schedule, which orders the writers of unread elements.
//!
//! A transaction has two events: its start, where it takes its snapshot, and its commit. These are
//! its two states in the graph: an rw edge leads from a start to a commit, and every other edge
//! from a commit to a start. Writers of one key must not overlap. Edges already order the writers
//! of elements that were read; each other writer locks the key from its start to its commit.
//!
//! This heuristic of our own schedules the commits in completion order, each after a depth-first
//! search of its prerequisites, so that transactions start as late as possible. A cycle is a
//! deadlock. The search then reverses one pair of writers on it, and rolls the schedule back to the
//! start of the earlier one. If the cycle has no other reversible pair, the new order is final.
//!
//! The cost is O(V + E), plus the rollbacks, which are short if transactions are. The budget is
//! linear in the length of the history. A failed search proves nothing.

use std::cmp::Reverse;
use std::ops::Range;

use rustc_hash::FxHashMap;

use super::order::Lists;
use crate::transactions::cycles::ShouldStop;
use crate::transactions::graph::{Edge, EdgeFilter, Graph, Kind, Node, Span, edge_filter};
use crate::transactions::levels::level::{CycleClass, Dependencies, Order};

/// The budget of steps: a constant, plus an allowance per edge.
const STEPS_MIN: usize = 1_000_000;
const STEPS_PER_EDGE: usize = 50;

/// A filter that accepts every edge of the prerequisite graph.
const EVERY: EdgeFilter = EdgeFilter { dependencies: Dependencies::All, with_sessions: true };

/// A state of the dependency graph, or a point in real time.
type Event = u32;

/// Two writers of a key.
type Pair = (Node, Node);

/// For each of [`Lists::unread`]: its writers in the order of a schedule.
///
/// # Errors
/// The search was abandoned. Returns the pairs that it reversed, latest first, each in ascending
/// order.
pub(super) fn find(
    lists: &Lists<'_>,
    graph: &Graph,
    class: CycleClass,
    should_stop: ShouldStop<'_>,
) -> Result<Vec<Vec<Node>>, Vec<Pair>> {
    let transactions = lists.record.transactions.len() as Node;
    let prerequisites = prerequisites(graph, class, transactions);
    let edges: usize = prerequisites.nodes().map(|it| prerequisites.edge_range(it).len()).sum();
    let mut search = Search::new(lists, &prerequisites);
    for step in 0..STEPS_MIN + STEPS_PER_EDGE * edges {
        if search.next == transactions {
            return Ok(search.started);
        }
        if step % 4096 == 4095 && should_stop() || !search.step() {
            break;
        }
    }
    let mut reversed: Vec<_> = search.reversals.into_iter().collect();
    reversed.sort_unstable_by_key(|(_, reversal)| Reverse(reversal.number));
    Err(reversed.into_iter().map(|(pair, _)| pair).collect())
}

fn start(transaction: Node) -> Event {
    2 * transaction
}

fn commit(transaction: Node) -> Event {
    2 * transaction + 1
}

/// A graph with an edge from each event to the events that must precede it.
fn prerequisites(graph: &Graph, class: CycleClass, transactions: Node) -> Graph {
    let filter = edge_filter(class);
    let states = graph.states(filter) as Event;
    // Event `states + n` follows the first n + 1 completions. Transactions are numbered in
    // completion order.
    let is_timed = |one: &Node| class.1 == Order::RealTime && graph.span(*one).ended != u32::MAX;
    let completed: Vec<Node> = (0..transactions).filter(is_timed).collect();
    Graph::new(vec![Span::NONE; states as usize + completed.len()], |emit| {
        let mut needs = |from, to| emit(Edge { from, to, kind: Kind::Virtual });
        for state in 0..states {
            graph.next(filter, state).for_each(|(_, later)| needs(later, state));
        }
        for (time, one) in (states..).zip(&completed) {
            if time > states {
                needs(time, time - 1);
            }
            needs(time, commit(*one));
        }
        for one in 0..transactions {
            let began = graph.span(one).began;
            let count = completed.partition_point(|other| graph.span(*other).ended < began);
            if count > 0 {
                needs(start(one), states + count as Event - 1);
            }
            // Add the start as the commit's last prerequisite. The start takes the locks, so they
            // are then taken as late as possible.
            needs(commit(one), start(one));
        }
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Unscheduled,
    /// The event is on the stack, waiting for its prerequisites.
    Waiting,
    Scheduled,
}

#[derive(Clone, Copy, Default)]
struct Reversal {
    count: u32,
    /// Whether the pair may not be reversed again, because the opposite order is impossible.
    is_final: bool,
    /// The sequence number of this pair's latest reversal, among the reversals of all pairs.
    number: usize,
}

struct Search<'a> {
    prerequisites: &'a Graph,
    /// By writer: the keys that it locks, as indices into `started`.
    locks: FxHashMap<Node, Vec<usize>>,
    /// By key: the writers that have started, in order. Only the last may still be running.
    started: Vec<Vec<Node>>,
    /// By writer: the writers that precede it because of a reversal.
    after: FxHashMap<Node, Vec<Node>>,
    /// The reversals of each pair of writers. The key has the lower-numbered writer first.
    reversals: FxHashMap<Pair, Reversal>,
    reversal_count: usize,
    progress: Vec<Progress>,
    schedule: Vec<Event>,
    /// The depth-first search stack: events with their unvisited prerequisite edges. Each event
    /// waits for the event above it. A waiting event with no edges left is a start that waits for
    /// another writer to commit.
    stack: Vec<(Event, Range<u32>)>,
    /// The next transaction to commit. All lower-numbered transactions have committed.
    next: Node,
}

impl<'a> Search<'a> {
    fn new(lists: &Lists<'_>, prerequisites: &'a Graph) -> Search<'a> {
        let mut locks: FxHashMap<Node, Vec<usize>> = FxHashMap::default();
        for (key, writers) in lists.unread().enumerate() {
            writers.iter().for_each(|writer| locks.entry(*writer).or_default().push(key));
        }
        Search {
            prerequisites,
            locks,
            started: vec![Vec::new(); lists.unread().count()],
            after: FxHashMap::default(),
            reversals: FxHashMap::default(),
            reversal_count: 0,
            progress: vec![Progress::Unscheduled; prerequisites.nodes().len()],
            schedule: Vec::new(),
            stack: Vec::new(),
            next: 0,
        }
    }

    /// Advances by one edge or event. Returns false at a deadlock that no reversal can resolve.
    fn step(&mut self) -> bool {
        let needed = match self.stack.last() {
            None => commit(self.next),
            Some((event, edges)) if edges.is_empty() => match self.blocker(*event) {
                Some(writer) => commit(writer),
                None => {
                    self.schedule(*event);
                    return true;
                }
            },
            Some((event, edges)) => {
                let Some((_, needed)) = self.prerequisites.along(EVERY, *event, edges.start) else {
                    return false;
                };
                needed
            }
        };
        match (self.progress[needed as usize], self.stack.last_mut()) {
            (Progress::Scheduled, Some((_, edges))) => edges.start += 1,
            (Progress::Scheduled, None) => self.next += 1,
            (Progress::Waiting, _) => return self.break_deadlock(needed),
            (Progress::Unscheduled, _) => {
                self.progress[needed as usize] = Progress::Waiting;
                self.stack.push((needed, self.prerequisites.edge_range(needed)));
            }
        }
        true
    }

    /// The keys that an event locks.
    fn keys(locks: &FxHashMap<Node, Vec<usize>>, event: Event) -> &[usize] {
        locks.get(&(event / 2)).filter(|_| event.is_multiple_of(2)).map_or(&[], Vec::as_slice)
    }

    /// A writer that must commit before this event because of a lock or a reversal, rather than an
    /// edge.
    fn blocker(&self, event: Event) -> Option<Node> {
        let keys = Self::keys(&self.locks, event);
        let earlier = keys.first().and_then(|_| self.after.get(&(event / 2))).into_iter().flatten();
        let holders = keys.iter().filter_map(|key| self.started[*key].last());
        let is_open = |one: &Node| self.progress[commit(*one) as usize] != Progress::Scheduled;
        earlier.chain(holders).copied().find(is_open)
    }

    /// Schedules the event at the top of the stack.
    fn schedule(&mut self, event: Event) {
        self.stack.pop();
        self.schedule.push(event);
        self.progress[event as usize] = Progress::Scheduled;
        Self::keys(&self.locks, event).iter().for_each(|key| self.started[*key].push(event / 2));
    }

    /// Reverses a pair on the cycle from `needed` to the top of the stack.
    fn break_deadlock(&mut self, needed: Event) -> bool {
        let ascending = |(one, other): Pair| (one.min(other), one.max(other));
        let reversal = |pair| self.reversals.get(&ascending(pair)).copied().unwrap_or_default();
        let (mut pairs, mut awaited) = (Vec::new(), needed);
        for (event, edges) in self.stack.iter().rev() {
            let pair = (awaited / 2, event / 2);
            pairs.extend((edges.is_empty() && !reversal(pair).is_final).then_some(pair));
            awaited = *event;
            if awaited == needed {
                break;
            }
        }
        // Choose the pair with the fewest reversals so far. On a tie, prefer a pair whose current
        // order contradicts completion order.
        let chosen = pairs.iter().min_by_key(|pair| (reversal(**pair).count, pair.0 < pair.1));
        let Some(&(first, second)) = chosen else { return false };
        self.reversal_count += 1;
        let reversal = Reversal {
            count: reversal((first, second)).count + 1,
            is_final: pairs.len() == 1,
            number: self.reversal_count,
        };
        self.reversals.insert(ascending((first, second)), reversal);
        self.after.entry(second).or_default().retain(|earlier| *earlier != first);
        self.after.entry(first).or_default().push(second);
        self.roll_back(start(first));
        true
    }

    /// Clears the stack, and unschedules `from` and all later events.
    fn roll_back(&mut self, from: Event) {
        for (event, _) in self.stack.drain(..) {
            self.progress[event as usize] = Progress::Unscheduled;
        }
        while self.progress[from as usize] == Progress::Scheduled
            && let Some(event) = self.schedule.pop()
        {
            self.progress[event as usize] = Progress::Unscheduled;
            Self::keys(&self.locks, event).iter().for_each(|key| _ = self.started[*key].pop());
            if event == commit(event / 2) {
                self.next = self.next.min(event / 2);
            }
        }
    }
}
