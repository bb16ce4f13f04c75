//! Greedy schedulers that search for a valid order of register transactions.
//!
//! Deciding serializability is NP-complete (C. Papadimitriou, "The Serializability of Concurrent
//! Database Updates", Journal of the ACM 26(4), 1979). These heuristics of our own extend a
//! topological sort and never backtrack. Unique values leave few choices: a version cannot be
//! overwritten while it has outstanding readers.
//!
//! Every read is validated against the order, so success is a proof, and failure proves nothing.
//! The cost is O(E + V log V), plus the retries of blocked transactions.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::accesses::Registers;
use crate::transactions::graph::{EdgeFilter, Graph, Kind, Node, edge_filter};
use crate::transactions::history::record::{Access, Version};
use crate::transactions::levels::level::{CycleClass, Dependencies, Order};

/// A min-heap of transactions by completion, the order in which most stores commit.
type ByEnd = BinaryHeap<Reverse<(u32, u32)>>;

/// A transaction with its priority, and the key that it was blocked on if it has just been woken.
type Candidate = (Reverse<(u64, u32)>, Option<u32>);

/// An incremental topological sort (Kahn's algorithm), optionally constrained by real time.
struct Frontier<'a> {
    graph: &'a Graph,
    filter: EdgeFilter,
    in_degree: Vec<u32>,
    /// For real-time order: the transactions by completion, and the index of the first unscheduled
    /// one.
    by_end: Option<(Vec<(u32, u32)>, usize)>,
    taken: Vec<bool>,
    /// Transactions that are blocked only by real-time order, by invocation.
    waiting: BinaryHeap<Reverse<(u32, u32)>>,
    count: u32,
}

impl<'a> Frontier<'a> {
    fn new(
        registers: &Registers<'_>,
        graph: &'a Graph,
        filter: EdgeFilter,
        order: Order,
    ) -> Frontier<'a> {
        let mut in_degree = vec![0; graph.nodes().len()];
        for node in graph.nodes() {
            graph.next(filter, node).for_each(|(_, to)| in_degree[to as usize] += 1);
        }
        let ended = |one: u32| (registers.span(one).ended, one);
        let mut by_end: Vec<(u32, u32)> = registers.transactions().map(ended).collect();
        by_end.sort_unstable();
        Frontier {
            graph,
            filter,
            in_degree,
            by_end: (order == Order::RealTime).then_some((by_end, 0)),
            taken: vec![false; graph.nodes().len()],
            waiting: BinaryHeap::new(),
            count: registers.took_effect.len() as u32,
        }
    }

    /// The transactions that are ready initially.
    fn begin(&mut self, registers: &Registers<'_>) -> Vec<u32> {
        let free: Vec<Node> =
            self.graph.nodes().filter(|node| self.in_degree[*node as usize] == 0).collect();
        let mut ready = Vec::new();
        for node in free {
            self.free(registers, node, &mut ready);
        }
        ready.extend(self.by_time());
        ready
    }

    fn free(&mut self, registers: &Registers<'_>, node: Node, ready: &mut Vec<u32>) {
        if node >= self.count {
            // A virtual node is scheduled at once.
            self.release_successors(registers, node, ready);
        } else if self.by_end.is_some() && registers.took_effect[node as usize] {
            self.waiting.push(Reverse((registers.span(node).began, node)));
        } else if registers.took_effect[node as usize] {
            ready.push(node);
        }
    }

    fn release_successors(&mut self, registers: &Registers<'_>, node: Node, ready: &mut Vec<u32>) {
        let mut open = vec![node];
        while let Some(node) = open.pop() {
            let next: Vec<Node> = self.graph.next(self.filter, node).map(|(_, to)| to).collect();
            for to in next {
                self.in_degree[to as usize] -= 1;
                if self.in_degree[to as usize] != 0 {
                    continue;
                }
                if to >= self.count { open.push(to) } else { self.free(registers, to, ready) }
            }
        }
    }

    /// Schedules a transaction, and returns those that become ready.
    fn take(&mut self, registers: &Registers<'_>, one: u32) -> Vec<u32> {
        self.taken[one as usize] = true;
        let mut ready = Vec::new();
        self.release_successors(registers, one, &mut ready);
        ready.extend(self.by_time());
        ready
    }

    /// Releases the waiting transactions that were invoked before the earliest unscheduled
    /// completion.
    fn by_time(&mut self) -> Vec<u32> {
        let Some((by_end, at)) = &mut self.by_end else { return Vec::new() };
        while by_end.get(*at).is_some_and(|(_, one)| self.taken[*one as usize]) {
            *at += 1;
        }
        let end = by_end.get(*at).map_or(u32::MAX, |(end, _)| *end);
        let mut ready = Vec::new();
        while let Some(Reverse((began, one))) = self.waiting.peek().copied() {
            if began >= end {
                break;
            }
            self.waiting.pop();
            ready.push(one);
        }
        ready
    }
}

/// By transaction: its scheduling priority, lowest first. Transactions whose writes are never read
/// come first, because they block no later writer. The others are ordered by the completion of
/// their earliest reader.
pub(crate) fn priorities(registers: &Registers<'_>) -> Vec<u64> {
    const IS_READ: u64 = 1 << 32;
    let priority = |one: u32| {
        let readers =
            registers.writes(one).iter().flat_map(|write| registers.readers(write.version));
        let first = readers.map(|reader| registers.span(*reader).ended).min();
        first.map_or(registers.span(one).ended.into(), |first| IS_READ + u64::from(first))
    };
    (0..registers.took_effect.len() as u32).map(priority).collect()
}

/// Whether a serial order was found in which every read returns the current version.
pub(crate) fn serial(registers: &Registers<'_>, graph: &Graph, order: Order) -> bool {
    let filter = edge_filter((Dependencies::All, order));
    let mut frontier = Frontier::new(registers, graph, filter, order);
    let keys = registers.keys();
    let mut current: Vec<Version> = (0..keys).map(|key| registers.first(key)).collect();
    // By version: the number of outstanding readers.
    let mut readers: Vec<u32> =
        (0..registers.versions() as Version).map(|it| registers.readers(it).len() as u32).collect();
    let mut for_version: Vec<Vec<u32>> = vec![Vec::new(); registers.versions()];
    let mut for_key = vec![BinaryHeap::new(); keys as usize];

    let priorities = priorities(registers);
    let ranked = |one: u32| Reverse((priorities[one as usize], one));
    let mut ready: BinaryHeap<Candidate> =
        frontier.begin(registers).into_iter().map(|one| (ranked(one), None)).collect();
    let mut left = registers.transactions().count();

    while let Some((Reverse((_, one)), woken_by)) = ready.pop() {
        let reads = registers.reads(one);
        let is_not_current = |read: &&Access| current[read.key as usize] != read.version;
        let premature = reads.iter().find(is_not_current);
        let is_update = |key: u32| reads.iter().any(|read| read.key == key);
        let is_needed = |write: &&Access| {
            let others = readers[current[write.key as usize] as usize];
            others > u32::from(is_update(write.key))
        };
        let needed = registers.writes(one).iter().find(is_needed);

        if premature.is_some() || needed.is_some() {
            let blocked_on = match (premature, needed) {
                (Some(read), _) => {
                    for_version[read.version as usize].push(one);
                    None
                }
                (None, Some(write)) => {
                    for_key[write.key as usize].push(ranked(one));
                    Some(write.key)
                }
                (None, None) => None,
            };
            // Wake the next transaction that waits for the same key.
            if let Some(key) = woken_by.filter(|key| Some(*key) != blocked_on) {
                ready.extend(for_key[key as usize].pop().map(|next| (next, Some(key))));
            }
            continue;
        }

        left -= 1;
        for read in reads {
            readers[read.version as usize] -= 1;
        }
        for write in registers.writes(one) {
            current[write.key as usize] = write.version;
            let waiting = std::mem::take(&mut for_version[write.version as usize]);
            ready.extend(waiting.into_iter().map(|one| (ranked(one), None)));
        }

        for access in reads.iter().chain(registers.writes(one)) {
            let next = for_key[access.key as usize].pop();
            ready.extend(next.map(|next| (next, Some(access.key))));
        }
        let next = frontier.take(registers, one);
        ready.extend(next.into_iter().map(|one| (ranked(one), None)));
    }
    left == 0
}

/// Whether a commit order was found in which every transaction has a valid snapshot: a point before
/// its commit that explains its reads, with no conflicting write in between.
pub(crate) fn snapshots(registers: &Registers<'_>, graph: &Graph, class: CycleClass) -> bool {
    // The commit order must respect the ww and wr edges.
    let reads = EdgeFilter { dependencies: Dependencies::Reads, ..edge_filter(class) };
    let mut frontier = Frontier::new(registers, graph, reads, class.1);
    let mut ready: ByEnd =
        frontier.begin(registers).into_iter().map(|one| by_end(registers, one)).collect();

    let mut positions = vec![u32::MAX; registers.took_effect.len()];
    let mut commits = Vec::new();
    while let Some(Reverse((_, one))) = ready.pop() {
        positions[one as usize] = commits.len() as u32;
        commits.push(one);
        let next = frontier.take(registers, one);
        ready.extend(next.into_iter().map(|one| by_end(registers, one)));
    }
    if commits.len() != registers.transactions().count() {
        return false;
    }

    // By version: the position of the commit that wrote it (`written`), of the commit that
    // overwrote it (`replaced`), and of the commit that wrote its predecessor (`replaces`).
    let mut written = vec![0_u32; registers.versions()];
    let mut replaced = vec![u32::MAX; registers.versions()];
    let mut replaces = vec![0_u32; registers.versions()];
    let mut current: Vec<Version> = (0..registers.keys()).map(|key| registers.first(key)).collect();
    for (position, one) in (1..).zip(&commits) {
        for write in registers.writes(*one) {
            let before = std::mem::replace(&mut current[write.key as usize], write.version);
            replaced[before as usize] = position;
            written[write.version as usize] = position;
            replaces[write.version as usize] = written[before as usize];
        }
    }

    let floors = SnapshotFloors::new(registers, graph, &positions, class.1);
    (1..).zip(&commits).all(|(position, one)| {
        let reads = registers.reads(*one).iter();
        let (from, to) = reads.fold((0, position), |(from, to), read| {
            let version = read.version as usize;
            (from.max(written[version]), to.min(replaced[version]))
        });
        let writes = registers.writes(*one).iter();
        let from = writes.fold(from, |from, write| from.max(replaces[write.version as usize]));
        // The snapshot must follow commit `from` and precede commit `to`.
        from.max(floors.before(*one)) < to
    })
}

fn by_end(registers: &Registers<'_>, one: u32) -> Reverse<(u32, u32)> {
    Reverse((registers.span(one).ended, one))
}

/// The last commit that each snapshot must include because of process or real-time order.
struct SnapshotFloors<'a> {
    registers: &'a Registers<'a>,
    order: Order,
    /// For real-time order: the time of each completion, and the highest commit position among the
    /// transactions that had completed by then.
    by_end: Vec<(u32, u32)>,
    /// For process order: the commit of the previous transaction of the same process.
    sessions: Vec<u32>,
}

impl<'a> SnapshotFloors<'a> {
    fn new(
        registers: &'a Registers<'a>,
        graph: &Graph,
        positions: &[u32],
        order: Order,
    ) -> SnapshotFloors<'a> {
        let ended = |one: u32| (registers.span(one).ended, positions[one as usize] + 1);
        let mut by_end: Vec<(u32, u32)> = registers.transactions().map(ended).collect();
        by_end.sort_unstable();
        let mut last = 0;
        for (_, position) in &mut by_end {
            last = last.max(*position);
            *position = last;
        }
        let mut sessions = vec![0; positions.len()];
        for one in registers.transactions() {
            let sessions_only =
                EdgeFilter { dependencies: Dependencies::Writes, with_sessions: true };
            for (kind, to) in graph.next(sessions_only, one) {
                if kind == Kind::Process {
                    sessions[to as usize] = positions[one as usize] + 1;
                }
            }
        }
        SnapshotFloors { registers, order, by_end, sessions }
    }

    fn before(&self, one: u32) -> u32 {
        match self.order {
            Order::Any => 0,
            Order::Session => self.sessions[one as usize],
            Order::RealTime => {
                let began = self.registers.span(one).began;
                let count = self.by_end.partition_point(|(ended, _)| *ended < began);
                count.checked_sub(1).map_or(0, |last| self.by_end[last].1)
            }
        }
    }
}
