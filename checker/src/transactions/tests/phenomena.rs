//! Compares the levels that Adya defines by cycles with an enumeration of all simple cycles, and
//! the session guarantees with their definitions. The histories are of lists, and a last read
//! reveals each version order.

use super::super::graph::Kind::{self, Process, RealTime, Rw, Wr, Ww};
use super::super::{InitialState, Isolation, Level};
use super::levels::assess;
use super::oracle::{Draw, Keys, Step, Transaction};
use super::survey::survey;
use crate::history::EventKind;
use crate::transactions::{Dependencies, Order};

const KEYS: usize = 3;

/// A transaction accesses a key at most once, and appends its own number.
struct History {
    transactions: Vec<Transaction>,
    /// By key: its writers in order.
    orders: [Vec<i64>; KEYS],
}

/// A dependency, with the indices of the steps behind it.
#[derive(Clone, Copy)]
struct Edge {
    kind: Kind,
    to: usize,
    exit: usize,
    entry: usize,
}

impl History {
    fn draw(draw: &mut Draw) -> History {
        let (mut transactions, mut orders) = (Vec::new(), <[Vec<i64>; KEYS]>::default());
        for number in 0..3 + draw.below(4) {
            let (first, stride) = (draw.below(KEYS), 1 + draw.below(2));
            let steps = (0..1 + draw.below(KEYS)).map(|at| {
                let key = (first + stride * at) % KEYS;
                let order = &mut orders[key];
                if draw.chance(55) {
                    return Step::Read(key, order.clone());
                }
                let position = if draw.chance(5) { 0 } else { order.len() };
                order.insert(position, number as i64);
                Step::Append(key, number as i64)
            });
            let (steps, began) = (steps.collect(), 2 * number);
            let process = draw.below(3) as i64;
            transactions.push(Transaction {
                process,
                kind: EventKind::Ok,
                steps,
                began,
                ended: began + 1,
            });
        }

        for step in transactions.iter_mut().flat_map(|it| &mut it.steps) {
            let Step::Read(key, list) = step else { continue };
            let length = match draw.below(20) {
                0 => orders[*key].len(),
                1..9 => draw.below(list.len() + 1),
                _ => list.len(),
            };
            *list = orders[*key][..length].to_vec();
        }

        let steps = (0..KEYS).map(|key| Step::Read(key, orders[key].clone())).collect();
        transactions.push(Transaction {
            process: 9,
            kind: EventKind::Ok,
            steps,
            began: 98,
            ended: 99,
        });
        History { transactions, orders }
    }

    fn dependency(&self, from: &Step, to: &Step) -> Option<Kind> {
        match (from, to) {
            (Step::Append(key, older), Step::Append(same, newer)) if key == same => {
                self.orders[*key].windows(2).any(|it| it == [*older, *newer]).then_some(Ww)
            }
            (Step::Append(key, value), Step::Read(same, list)) if key == same => {
                (list.last() == Some(value)).then_some(Wr)
            }
            (Step::Read(key, list), Step::Append(same, value)) if key == same => {
                (self.orders[*key].get(list.len()) == Some(value)).then_some(Rw)
            }
            _ => None,
        }
    }

    fn edges(&self, from: usize) -> Vec<Edge> {
        let (source, mut edges) = (&self.transactions[from], Vec::new());
        for (to, target) in self.transactions.iter().enumerate() {
            for (exit, one) in source.steps.iter().enumerate() {
                for (entry, other) in target.steps.iter().enumerate() {
                    edges.extend(self.dependency(one, other).map(|kind| Edge {
                        kind,
                        to,
                        exit,
                        entry,
                    }));
                }
            }
            let kind = if source.process == target.process { Process } else { RealTime };
            edges.extend((from < to).then_some(Edge { kind, to, exit: 0, entry: 0 }));
        }
        edges
    }

    fn cycles(&self) -> Vec<Vec<Edge>> {
        let edges = Vec::from_iter((0..self.transactions.len()).map(|it| self.edges(it)));
        let mut cycles = Vec::new();
        for start in 0..edges.len() {
            let mut paths: Vec<Vec<Edge>> = vec![Vec::new()];
            while let Some(path) = paths.pop() {
                for &edge in &edges[path.last().map_or(start, |it| it.to)] {
                    if edge.to >= start && path.iter().all(|it| it.to != edge.to) {
                        let list = if edge.to == start { &mut cycles } else { &mut paths };
                        list.push([&path[..], &[edge]].concat());
                    }
                }
            }
        }
        cycles
    }

    fn proscribes(&self, level: Isolation, cycle: &[Edge]) -> bool {
        let count = |kind| cycle.iter().filter(|it| it.kind == kind).count();
        let order = match (count(RealTime), count(Process)) {
            (0, 0) => Order::Any,
            (0, _) => Order::Session,
            _ => Order::RealTime,
        };
        let pairs = cycle.iter().zip(cycle.iter().cycle().skip(1));
        let mut into_rw = pairs.filter(|(_, next)| next.kind == Rw);
        let is_read_only = |it: &&Edge| {
            self.transactions[it.to].steps.iter().all(|it| matches!(it, Step::Read(..)))
        };

        match level {
            Isolation::Level(level) => match level.acyclic() {
                (_, known) if known < order => false,
                (Dependencies::Writes, _) => count(Rw) + count(Wr) == 0,
                (Dependencies::Reads, _) => count(Rw) == 0,
                (Dependencies::Snapshots, _) => into_rw.all(|(before, _)| before.kind != Rw),
                (Dependencies::All, _) => true,
            },
            Isolation::MonotonicWrites if count(Ww) + count(Process) == cycle.len() => true,
            _ if order != Order::Any => false,
            _ if count(Rw) == 0 => true,
            Isolation::ConsistentView => count(Rw) == 1,
            Isolation::MonotonicView => {
                count(Rw) == 1 && into_rw.all(|(it, rw)| it.entry < rw.exit)
            }
            Isolation::UpdateSerializable => cycle.iter().filter(is_read_only).count() <= 1,
            Isolation::Prefix => into_rw.all(|(before, _)| before.kind == Wr),
            _ => false,
        }
    }

    /// The steps of the transactions that precede one in its process.
    fn session(&self, one: usize) -> impl Iterator<Item = &Step> {
        let process = self.transactions[one].process;
        self.transactions[..one]
            .iter()
            .filter(move |it| it.process == process)
            .flat_map(|it| &it.steps)
    }

    /// The keys and elements that a step must reflect.
    fn visible(&self, level: Isolation, reader: usize, step: usize) -> Vec<(usize, i64)> {
        let written = |step: &Step| match *step {
            Step::Append(key, value) => Some((key, value)),
            Step::Read(..) => None,
        };
        let read = |step: &Step| match step {
            Step::Read(key, list) => Vec::from_iter(list.iter().map(|it| (*key, *it))),
            Step::Append(..) => Vec::new(),
        };
        let writers = |step: &Step| read(step).into_iter().map(|(_, writer)| writer as usize);
        let steps = |one: usize| self.transactions[one].steps.iter();
        let own = steps(reader).take(step);
        let observed = self.session(reader).chain(own.clone()).flat_map(writers);

        match level {
            Isolation::MonotonicAtomicView => {
                own.flat_map(writers).flat_map(steps).filter_map(written).collect()
            }
            Isolation::ReadYourWrites => self.session(reader).filter_map(written).collect(),
            Isolation::MonotonicReads => self.session(reader).flat_map(read).collect(),
            Isolation::MonotonicWrites => {
                observed.flat_map(|it| self.session(it)).filter_map(written).collect()
            }
            Isolation::WritesFollowReads => {
                observed.flat_map(|it| self.session(it).chain(steps(it))).flat_map(read).collect()
            }
            _ => Vec::new(),
        }
    }

    fn has_stale_read(&self, level: Isolation) -> bool {
        self.transactions.iter().enumerate().any(|(reader, one)| {
            one.steps.iter().enumerate().any(|(at, step)| {
                let Step::Read(key, list) = step else { return false };
                self.visible(level, reader, at)
                    .iter()
                    .any(|(of, it)| of == key && !list.contains(it))
            })
        })
    }
}

#[test]
fn levels_of_lists_agree_with_their_definitions() {
    use Isolation::*;
    let by_cycles = [ConsistentView, MonotonicView, UpdateSerializable, Prefix];
    let by_reads =
        [MonotonicAtomicView, ReadYourWrites, MonotonicReads, MonotonicWrites, WritesFollowReads];
    let levels = Vec::from_iter(
        self::Level::ALL.map(Isolation::from).into_iter().chain(by_cycles).chain(by_reads),
    );

    let count: u64 = std::env::var("HISTORIES").map_or(500, |text| text.parse().unwrap());
    for seed in 1..=count {
        let history = History::draw(&mut Draw::of_seed(seed));
        let cycles = history.cycles();
        let is_cyclic = |level| cycles.iter().any(|it| history.proscribes(level, it));

        let all = assess(Keys::Lists, &history.transactions, &InitialState::Empty);
        for judged in all.iter().map(|it| &it.judgement).filter(|it| levels.contains(&it.level)) {
            let level = judged.level;
            let holds = !is_cyclic(level) && !history.has_stale_read(level);
            let may_be_undecided = level == MonotonicView
                || level == WritesFollowReads
                    && is_cyclic(self::Level::StrongSessionReadCommitted.into());
            assert!(
                judged.holds.map_or(may_be_undecided, |it| it == holds),
                "{seed}: {level} holds: {holds}, not {:?}: {:?}",
                judged.holds,
                history.transactions
            );
        }
    }
}

#[test]
fn a_waiver_passes_exactly_the_histories_without_another_cycle() {
    const NAMES: [&str; 5] = ["G0", "G1c", "G-single", "G-nonadjacent", "G2"];
    let mut passed = 0;
    for seed in 1..=600 {
        let mut draw = Draw::of_seed(seed);
        let history = History::draw(&mut draw);
        let waived = Vec::from_iter(NAMES.into_iter().filter(|_| draw.chance(65)));

        // Between two transactions, only the first of ww, wr and rw counts.
        let is_strongest = |cycle: &Vec<Edge>| {
            cycle.iter().zip(cycle.iter().cycle().skip(1)).all(|(before, edge)| {
                history.edges(before.to).iter().all(|it| it.to != edge.to || edge.kind <= it.kind)
            })
        };
        let name = |cycle: &Vec<Edge>| {
            let levels = ["PL-1", "PL-2", "PL-2+", "PL-SI", "PL-3"].into_iter();
            levels.zip(NAMES).find(|(it, _)| history.proscribes(it.parse().unwrap(), cycle))
        };
        let mut others = history.cycles();
        others.retain(|it| {
            it.iter().all(|edge| edge.kind <= Rw)
                && name(it).is_some_and(|(_, name)| !waived.contains(&name))
        });

        let found = survey(Keys::Lists, &history.transactions, "PL-3", &waived.join(" "));
        match found.judgement.holds {
            Some(true) => assert!(!others.iter().any(is_strongest), "{seed}"),
            Some(false) => assert!(!others.is_empty(), "{seed}"),
            None => panic!("{seed} is undecided"),
        }
        passed += u32::from(found.judgement.holds == Some(true) && !found.waived.is_empty());
    }
    assert!(passed > 50, "{passed}");
}
