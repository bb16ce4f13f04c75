//! Beam search for a linearization of a counter history.
//!
//! Each level of the search appends one add to a prefix of the order, followed by every open read
//! that returns the new sum. Of the open adds with the same amount, only the one that completes
//! first is tried, and an indeterminate add only if no acknowledged one is open. This loses no
//! solution, because swapping two equal adds in this way preserves a linearization. If all adds
//! have the same amount, each level thus has one candidate, and the search is greedy and complete.
//!
//! With several amounts, the problem is at least as hard as subset sum. The beam keeps the cheapest
//! prefixes; at a dead end it backtracks to a checkpoint and widens. Costs affect only whether an
//! order is found: every prefix is legal, and giving up proves nothing.

use std::collections::{BTreeMap, VecDeque};

use rustc_hash::FxHashSet;

use super::surplus::Surplus;
use super::{is_read, value};
use crate::budget::{Exhausted, Meter};
use crate::direct::is_wide;
use crate::model::Call;
use crate::models::CounterOp;

/// The settings of one pass over the history.
#[derive(Clone, Copy)]
struct Pass {
    width: usize,
    /// The cost of placing an indeterminate add, which is then unavailable to later reads.
    indeterminate: f64,
    /// An extra cost for placing an indeterminate add. It is divided by the square root of the
    /// number of unplaced indeterminate adds with the same amount.
    scarcity: f64,
}

/// Backtracking cannot recover an indeterminate add that was placed long ago, so each later pass
/// restarts with higher costs for such adds. Histories with indeterminate adds and little
/// concurrency skip the first pass.
const PASSES: [Pass; 3] = [
    Pass { width: 4, indeterminate: 2.0, scarcity: 4.0 },
    Pass { width: 16, indeterminate: 8.0, scarcity: 20.0 },
    Pass { width: 128, indeterminate: 12.0, scarcity: 60.0 },
];

/// The maximum beam width. The width doubles every [`ATTEMPTS_PER_WIDTH`] attempts at one dead end.
const WIDTH_MAX: usize = 1_024;
const ATTEMPTS_PER_WIDTH: usize = 4;
const ATTEMPTS_MAX: usize = 32;
/// The number of levels between checkpoints. The next two constants limit the number of
/// checkpoints, and the number of prefixes per checkpoint.
const CHECKPOINT_LEVELS: usize = 16;
const CHECKPOINTS_MAX: usize = 128;
const CHECKPOINT_WIDTH: usize = 64;
/// The limit on candidates is this constant, plus `CANDIDATES_PER_CALL` for each call that the
/// search has reached.
const CANDIDATES_MIN: usize = 10_000_000;
const CANDIDATES_PER_CALL: usize = 2_000;

// Weights, tuned on simulated histories. Costs are in units of the mean call duration. Distances
// between counter values are in units of the mean amount of an add.
/// The reward for placing a read when adds have both signs: the counter may never return to the
/// value that was read.
const READ_REWARD: f64 = 1.0;
/// The reward for large adds to a monotonic counter: small adds are better saved, since they fit
/// more gaps between reads.
const AMOUNT_REWARD: f64 = 0.7;
/// The cost per unit of distance between the sum and an open read's result. It is divided by the
/// time until the read completes plus [`SLACK_MIN`].
const DISTANCE_COST: f64 = 0.1;
const SLACK_MIN: f64 = 0.3;
/// The cost per unit of *drift*: the difference between the sum of the placed indeterminate adds
/// and its estimate, the [`Surplus`] averaged over [`SURPLUS_WINDOW`].
const DRIFT_COST: f64 = 0.5;
const SURPLUS_WINDOW: f64 = 3.0;
/// The additional drift that each new attempt tolerates.
const DRIFT_PER_ATTEMPT: f64 = 0.5;
/// After a dead end, the rewards for the blocking call and for the adds that lead towards its
/// result.
const BLAME_REWARD: f64 = 2.0;
const BLAME_PULL: f64 = 0.2;
/// A deterministic perturbation, so that attempts differ.
const NOISE: f64 = 0.2;

/// A linearization, as indexes into `calls`, if one is found.
pub(super) fn order(
    initial: i128,
    calls: &[Call<CounterOp>],
    meter: &mut Meter<'_>,
) -> Result<Option<Vec<u32>>, Exhausted> {
    let passes = if calls.iter().all(|call| call.required) {
        &PASSES[..1]
    } else {
        &PASSES[usize::from(!is_wide(calls))..]
    };
    for &pass in passes {
        if let Some(search) = Search::new(initial, calls, pass)
            && let Some(order) = run(search, meter)?
        {
            return Ok(Some(order));
        }
    }
    Ok(None)
}

fn run(mut search: Search<'_>, meter: &mut Meter<'_>) -> Result<Option<Vec<u32>>, Exhausted> {
    let mut beam = vec![search.root()];
    let mut checkpoints: VecDeque<Checkpoint> = VecDeque::new();
    let (mut level, mut attempt, mut dead_end) = (0_usize, 0_usize, 0);
    loop {
        if let Some(complete) = beam.iter().find(|prefix| prefix.deadline() == u32::MAX) {
            return Ok(Some(search.replay(complete)));
        }

        if checkpoints.back().is_none_or(|last| last.level + CHECKPOINT_LEVELS <= level) {
            if checkpoints.len() == CHECKPOINTS_MAX {
                checkpoints.pop_front();
            }
            let kept = beam.iter().take(CHECKPOINT_WIDTH).cloned().collect();
            checkpoints.push_back(Checkpoint { level, trail: search.trail.len(), beam: kept });
            let saved: usize = checkpoints.iter().map(|saved| saved.beam.len()).sum();
            let prefixes = (saved + 2 * beam.len()) * beam[0].bytes();
            meter.hold((prefixes + size_of_val(&search.trail[..])) as u64)?;
        }

        let reached = beam[0].admitted;
        if search.tried > CANDIDATES_MIN + CANDIDATES_PER_CALL * reached {
            return Ok(None);
        }

        if reached > dead_end + CHECKPOINT_LEVELS {
            attempt = 0;
        }
        search.attempt = attempt;
        let width = WIDTH_MAX.min(search.pass.width << attempt.div_ceil(ATTEMPTS_PER_WIDTH));
        let next = search.expand(&beam, width, meter)?;
        if !next.is_empty() {
            search.spare.append(&mut beam);
            search.spare.truncate(2 * width);
            (beam, level) = (next, level + 1);
            continue;
        }

        (attempt, dead_end) = (attempt + 1, dead_end.max(reached));
        if attempt > ATTEMPTS_MAX {
            return Ok(None);
        }

        let blocking = search.blame(&beam[0]);
        let margin = (CHECKPOINT_LEVELS * attempt) << ((attempt - 1) % ATTEMPTS_PER_WIDTH) >> 2;
        let is_earlier = |saved: &Checkpoint| saved.beam[0].admitted + margin <= blocking;
        let earlier = checkpoints.iter().rposition(is_earlier).unwrap_or(0);
        checkpoints.truncate(earlier + 1);
        let saved = &checkpoints[checkpoints.len() - 1];
        search.trail.truncate(saved.trail);
        (beam, level) = (saved.beam.clone(), saved.level);
    }
}

struct Checkpoint {
    level: usize,
    trail: usize,
    beam: Vec<Prefix>,
}

/// An acknowledged call that may be placed next.
#[derive(Clone, Copy)]
struct Open {
    call: u32,
    until: u32,
    /// The amount of an add, or the result of a read.
    value: i64,
}

/// A prefix of a linearization.
#[derive(Clone, Default)]
struct Prefix {
    sum: i64,
    /// How many calls were invoked before the deadline.
    admitted: usize,
    /// The open adds and reads, each sorted by completion.
    adds: Vec<Open>,
    reads: Vec<Open>,
    /// How many adds of each of [`Search::pools`] are placed.
    drawn: Vec<u32>,
    drawn_sum: i64,
    /// A hash of the set of placed calls. A collision only loses a candidate.
    hash: u64,
    cost: f64,
    /// The last add, in [`Search::trail`].
    last: Option<u32>,
}

impl Prefix {
    /// The earliest completion of a call that is not placed.
    fn deadline(&self) -> u32 {
        let first = |open: &[Open]| open.first().map_or(u32::MAX, |open| open.until);
        first(&self.adds).min(first(&self.reads))
    }

    fn bytes(&self) -> usize {
        let open = self.adds.capacity() + self.reads.capacity();
        size_of::<Prefix>() + open * size_of::<Open>() + size_of_val(&self.drawn[..])
    }
}

/// A prefix extended by one add.
struct Candidate {
    rank: f64,
    parent: u32,
    add: u32,
}

struct Search<'a> {
    calls: &'a [Call<CounterOp>],
    initial: i64,
    pass: Pass,
    /// The indeterminate adds of each amount, ordered by amount.
    pools: Vec<(i64, Vec<u32>)>,
    /// 1 if the counter only grows, -1 if it only shrinks, else 0.
    direction: i64,
    /// For each call index, the minimum of `result * direction` over the reads from that index on.
    /// A monotonic counter must not pass this value.
    ceilings: Vec<i64>,
    /// The reduction in cost for placing each call.
    rewards: Vec<f64>,
    mean_duration: f64,
    mean_amount: f64,
    /// Placed adds, each with its predecessor.
    trail: Vec<(Option<u32>, u32)>,
    tried: usize,
    attempt: usize,
    /// The deadline of the best prefix, and the estimated [`Surplus`] at that time.
    now: f64,
    target: f64,
    surplus: Surplus,
    /// Allocations for reuse.
    spare: Vec<Prefix>,
}

fn hash(call: u32) -> u64 {
    let bits = (u64::from(call) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (bits ^ bits >> 31).wrapping_mul(0xbf58_476d_1ce4_e5b9)
}

fn mean(numbers: impl Iterator<Item = f64>) -> f64 {
    let (sum, count) = numbers.fold((1.0, 1.0), |(sum, count), one| (sum + one, count + 1.0));
    sum / count
}

impl<'a> Search<'a> {
    /// `None` if a sum may overflow 64 bits.
    fn new(initial: i128, calls: &'a [Call<CounterOp>], pass: Pass) -> Option<Search<'a>> {
        let amounts = || calls.iter().filter(|call| !is_read(call)).map(value);
        let total: i128 = amounts().map(|amount| i128::from(amount).abs()).sum();
        i64::try_from(initial.abs() + total).ok()?;

        let direction =
            i64::from(amounts().any(i64::is_positive)) - i64::from(amounts().any(i64::is_negative));
        let mut ceilings = vec![i64::MAX; calls.len() + 1];
        for (index, call) in calls.iter().enumerate().rev() {
            let own = if is_read(call) { value(call).saturating_mul(direction) } else { i64::MAX };
            ceilings[index] = own.min(ceilings[index + 1]);
        }

        let mut pools: BTreeMap<i64, Vec<u32>> = BTreeMap::new();
        for (index, call) in (0..).zip(calls).filter(|(_, call)| !call.required) {
            pools.entry(value(call)).or_default().push(index);
        }

        let required = calls.iter().filter(|call| call.required);
        let mean_amount = mean(amounts().map(|amount| amount.unsigned_abs() as f64));
        let reward = |call| match is_read(call) {
            true if direction == 0 => READ_REWARD,
            true => 0.0,
            false => AMOUNT_REWARD * (value(call) * direction) as f64 / mean_amount,
        };

        Some(Search {
            calls,
            initial: initial as i64,
            pass,
            pools: pools.into_iter().collect(),
            direction,
            ceilings,
            rewards: calls.iter().map(reward).collect(),
            mean_duration: mean(required.map(|call| f64::from(call.until - call.invoked))),
            mean_amount,
            trail: Vec::new(),
            tried: 0,
            attempt: 0,
            now: 0.0,
            target: 0.0,
            surplus: Surplus::new(initial as f64, calls),
            spare: Vec::new(),
        })
    }

    fn empty(&self) -> Prefix {
        Prefix { sum: self.initial, drawn: vec![0; self.pools.len()], ..Prefix::default() }
    }

    fn root(&self) -> Prefix {
        let mut root = self.empty();
        self.observe(&mut root, |_| {});
        root
    }

    /// Admits calls up to the deadline, and places the observers that agree with the sum.
    fn observe(&self, prefix: &mut Prefix, mut placed: impl FnMut(u32)) {
        let (sum, mut reward, mut hashes) = (prefix.sum, 0.0, 0);
        let mut place = |call: u32| {
            reward += self.rewards[call as usize];
            hashes ^= hash(call);
            placed(call);
        };
        prefix.reads.extract_if(.., |read| read.value == sum).for_each(|read| place(read.call));
        while let Some(call) = self.calls.get(prefix.admitted)
            && call.invoked < prefix.deadline()
        {
            let open = Open { call: prefix.admitted as u32, until: call.until, value: value(call) };
            prefix.admitted += 1;
            if call.op == CounterOp::Read(sum) || call.op == CounterOp::Add(0) {
                place(open.call);
            } else if call.required {
                let list = if is_read(call) { &mut prefix.reads } else { &mut prefix.adds };
                list.insert(list.partition_point(|other| other.until < open.until), open);
            }
        }
        prefix.cost -= reward;
        prefix.hash ^= hashes;
    }

    /// How many adds of a pool are invoked and not placed.
    fn left(&self, prefix: &Prefix, pool: usize) -> i64 {
        let invoked = self.pools[pool].1.partition_point(|&add| (add as usize) < prefix.admitted);
        invoked as i64 - i64::from(prefix.drawn[pool])
    }

    /// The cost of placing an add. Adds that complete early are cheaper, since postponing the
    /// others keeps more choices open.
    fn cost(&self, prefix: &Prefix, add: u32) -> f64 {
        let call = &self.calls[add as usize];
        let (until, extra) = if call.required {
            (call.until, 0.0)
        } else {
            let pool = self.pools.partition_point(|pool| pool.0 < value(call));
            let scarcity = self.pass.scarcity / (self.left(prefix, pool) as f64).sqrt();
            (prefix.deadline(), self.pass.indeterminate + scarcity)
        };
        f64::from(until) / self.mean_duration + extra - self.rewards[add as usize]
    }

    fn place(&self, prefix: &mut Prefix, add: u32) {
        let call = &self.calls[add as usize];
        prefix.cost += self.cost(prefix, add);
        prefix.sum += value(call);
        prefix.hash ^= hash(add);
        if call.required {
            prefix.adds.remove(prefix.adds.partition_point(|open| open.until < call.until));
        } else {
            prefix.drawn[self.pools.partition_point(|pool| pool.0 < value(call))] += 1;
            prefix.drawn_sum += value(call);
        }
    }

    /// Whether the next call to complete is a read that the remaining adds cannot reach.
    fn is_dead(&self, prefix: &Prefix) -> bool {
        let Some(read) = prefix.reads.first().filter(|read| read.until == prefix.deadline()) else {
            return false;
        };
        let pools = (0..self.pools.len()).map(|pool| self.pools[pool].0 * self.left(prefix, pool));
        let amounts = prefix.adds.iter().map(|add| add.value).chain(pools);
        let mut gap = read.value.abs_diff(prefix.sum);
        amounts.filter(|amount| amount.is_positive() == (read.value > prefix.sum)).all(|amount| {
            gap = gap.saturating_sub(amount.unsigned_abs());
            gap > 0
        })
    }

    /// Whether an indeterminate add of this amount may be placed. With adds of both signs, the
    /// search could repair any bad prefix with indeterminate adds, and leave none for the reads
    /// that need them. Early attempts therefore backtrack rather than increase the drift.
    fn may_draw(&self, prefix: &Prefix, amount: i64) -> bool {
        let drift = prefix.drawn_sum as f64 - self.target;
        let tolerance = DRIFT_PER_ATTEMPT * self.attempt as f64 * self.mean_amount;
        self.direction != 0 || (drift + amount as f64).abs() <= drift.abs().max(tolerance)
    }

    /// Fills `moves` with the adds that can follow a prefix, one per amount, as `(call, amount)`.
    fn moves(&self, prefix: &Prefix, moves: &mut Vec<(u32, i64)>) {
        moves.clear();
        if self.is_dead(prefix) {
            return;
        }
        let open = prefix.reads.iter().map(|read| read.value.saturating_mul(self.direction));
        let ceiling = open.fold(self.ceilings[prefix.admitted], i64::min);
        let fits = |amount: i64| (prefix.sum + amount) * self.direction <= ceiling;
        for add in &prefix.adds {
            if fits(add.value) && moves.iter().all(|known| known.1 != add.value) {
                moves.push((add.call, add.value));
            }
        }
        // If no read is open, there is no need to place an indeterminate add yet.
        if prefix.reads.is_empty() {
            return;
        }
        let acknowledged = moves.len();
        for ((amount, pool), &drawn) in self.pools.iter().zip(&prefix.drawn) {
            if let Some(&add) = pool.get(drawn as usize)
                && (add as usize) < prefix.admitted
                && fits(*amount)
                && self.may_draw(prefix, *amount)
                && moves[..acknowledged].iter().all(|known| known.1 != *amount)
            {
                moves.push((add, *amount));
            }
        }
    }

    /// The cost after an add, plus an estimated cost for the open reads.
    fn rank(&self, prefix: &Prefix, add: u32, sum: i64) -> f64 {
        let noise = (hash(add ^ prefix.hash as u32 ^ self.tried as u32) >> 54) as f64 / 1024.0;
        let cost = prefix.cost + self.cost(prefix, add) + NOISE * noise;
        if self.direction != 0 {
            return cost;
        }
        let served = prefix.reads.iter().filter(|read| read.value == sum);
        let reward: f64 = served.map(|read| self.rewards[read.call as usize]).sum();
        let pressure = |read: &Open| {
            let slack = (f64::from(read.until) - self.now).max(0.0) / self.mean_duration;
            read.value.abs_diff(sum) as f64 * self.rewards[read.call as usize] / (SLACK_MIN + slack)
        };
        let distance = prefix.reads.iter().map(pressure).fold(0.0, f64::max);
        let drawn = if self.calls[add as usize].required { 0 } else { sum - prefix.sum };
        let drift = ((prefix.drawn_sum + drawn) as f64 - self.target).abs();
        let estimate = (DISTANCE_COST * distance + DRIFT_COST * drift) / self.mean_amount;
        cost - reward + estimate
    }

    /// The beam of the next level: up to `width` distinct extensions, best first.
    fn expand(
        &mut self,
        beam: &[Prefix],
        width: usize,
        meter: &mut Meter<'_>,
    ) -> Result<Vec<Prefix>, Exhausted> {
        self.now = f64::from(beam[0].deadline());
        self.target = self.surplus.around(self.now, SURPLUS_WINDOW * self.mean_duration);

        let (mut candidates, mut moves) = (Vec::with_capacity(16 * beam.len()), Vec::new());
        for (parent, prefix) in (0..).zip(beam) {
            meter.step()?;
            self.moves(prefix, &mut moves);
            for &(add, amount) in &moves {
                let rank = self.rank(prefix, add, prefix.sum + amount);
                candidates.push(Candidate { rank, parent, add });
            }
        }
        self.tried += candidates.len();
        candidates.sort_unstable_by(|one, two| one.rank.total_cmp(&two.rank));

        let (mut next, mut seen) = (Vec::new(), FxHashSet::default());
        for Candidate { parent, add, .. } in candidates {
            let parent = &beam[parent as usize];
            let Prefix { mut adds, mut reads, mut drawn, .. } =
                self.spare.pop().unwrap_or_default();
            adds.clone_from(&parent.adds);
            reads.clone_from(&parent.reads);
            drawn.clone_from(&parent.drawn);
            let last = Some(self.trail.len() as u32);
            let mut child = Prefix { adds, reads, drawn, last, ..*parent };

            self.place(&mut child, add);
            self.observe(&mut child, |_| {});
            if !seen.insert(child.hash) {
                self.spare.push(child);
                continue;
            }

            self.trail.push((parent.last, add));
            next.push(child);
            if next.len() == width {
                break;
            }
        }

        Ok(next)
    }

    /// Makes the next attempt prefer the call that blocks a prefix, and returns that call.
    fn blame(&mut self, prefix: &Prefix) -> usize {
        let first = prefix.adds.first().into_iter().chain(prefix.reads.first());
        let blocking = first.min_by_key(|open| open.until).map_or(0, |open| open.call as usize);
        self.rewards[blocking] +=
            if self.direction == 0 { BLAME_REWARD } else { BLAME_REWARD / 4.0 };
        let read = &self.calls[blocking];
        if self.direction == 0 && is_read(read) {
            // Favour the concurrent adds that move the sum towards the read's result, and penalise
            // the others.
            let pull = if value(read) > prefix.sum { BLAME_PULL } else { -BLAME_PULL };
            for index in blocking.saturating_sub(2 * self.mean_duration as usize)..prefix.admitted {
                let add = &self.calls[index];
                if !is_read(add) && add.required && add.until > read.invoked {
                    self.rewards[index] += pull * value(add) as f64 / self.mean_amount;
                }
            }
        }
        blocking
    }

    /// The calls of a prefix in order.
    fn replay(&self, complete: &Prefix) -> Vec<u32> {
        let links = std::iter::successors(complete.last, |&link| self.trail[link as usize].0);
        let adds: Vec<u32> = links.map(|link| self.trail[link as usize].1).collect();
        let (mut prefix, mut order) = (self.empty(), Vec::with_capacity(self.calls.len()));
        self.observe(&mut prefix, |call| order.push(call));
        for &add in adds.iter().rev() {
            self.place(&mut prefix, add);
            order.push(add);
            self.observe(&mut prefix, |call| order.push(call));
        }
        order
    }
}
