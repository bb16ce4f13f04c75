//! Maelstrom's pn-counter checker: all replicas of a counter converge.
//!
//! Each final read must equal the sum of the acknowledged adds and some subset of the indeterminate
//! ones. Any read must lie within the bounds of the adds invoked before it completed. O(n log n),
//! plus the subset sums, whose number is capped.

use super::final_reads::{FinalReads, Role};
use super::{Anomalies, Anomaly, Checker, Coverage, HasSettled, NOT_CONVERGED, ok_value};
use crate::history::{Operation, Outcome};
use crate::value::Value;

/// Maximum number of subset sums to enumerate. Beyond it, every value between the least and the
/// greatest sum is accepted.
const SUMS_MAX: usize = 10_000;

/// The possible values of a counter, given its acknowledged and indeterminate adds.
pub struct Sums {
    /// Disjoint inclusive ranges, in ascending order. Sums of small deltas form few ranges.
    ranges: Vec<(i128, i128)>,
}

impl Sums {
    /// `sure` is the sum of the acknowledged deltas, and `perhaps` lists the indeterminate ones.
    pub fn new(sure: i128, perhaps: &[i128]) -> Sums {
        let mut ranges = vec![(sure, sure)];
        for added in perhaps {
            ranges
                .extend(ranges.clone().into_iter().map(|(low, high)| (low + added, high + added)));
            ranges.sort();
            ranges.dedup_by(|next, kept| {
                let touches = next.0 <= kept.1.saturating_add(1);
                if touches {
                    kept.1 = kept.1.max(next.1);
                }
                touches
            });
            if ranges.iter().map(|(low, high)| (high - low) as usize + 1).sum::<usize>() > SUMS_MAX
            {
                let least = sure + perhaps.iter().filter(|it| **it < 0).sum::<i128>();
                let greatest = sure + perhaps.iter().filter(|it| **it > 0).sum::<i128>();
                return Sums { ranges: vec![(least, greatest)] };
            }
        }
        Sums { ranges }
    }

    /// Whether `sum` is a possible value.
    pub fn have(&self, sum: i128) -> bool {
        let at = self.ranges.partition_point(|(_, high)| *high < sum);
        self.ranges.get(at).is_some_and(|(low, _)| *low <= sum)
    }
}

#[derive(Default)]
pub(super) struct PnCounter {
    acknowledged: i128,
    /// The deltas of indeterminate adds.
    indeterminate: Vec<i128>,
    reads: FinalReads,
    /// Adds that did not fail, as (invocation position, delta).
    attempts: Vec<(u64, i64)>,
    /// Reads of a new minimum or maximum, in completion order.
    extremes: Vec<(i64, Operation)>,
    /// A read of something other than an integer.
    malformed_read: Option<String>,
    least: i64,
    greatest: i64,
    malformed: Option<String>,
}

impl PnCounter {
    /// Finds a read outside the possible range. Even a stale read must lie between the sum of the
    /// negative deltas and the sum of the positive deltas that were invoked before it completed.
    fn out_of_bounds(&mut self) -> Option<Anomaly> {
        self.attempts.sort_unstable();
        let mut attempts = self.attempts.iter().peekable();
        let (mut least, mut greatest) = (0_i128, 0_i128);
        self.extremes.iter().find_map(|(value, read)| {
            let end = read.completed?.position;
            while let Some((_, added)) = attempts.next_if(|(invoked, _)| *invoked < end) {
                *(if *added < 0 { &mut least } else { &mut greatest }) += i128::from(*added);
            }
            (!(least..=greatest).contains(&(*value).into())).then(|| {
                let why = format!(
                    "read out of bounds: a read returned {value}, but the adds invoked by then \
                     allow {least} to {greatest}"
                );
                Anomaly::new("out-of-bounds", why, vec![read.clone()])
            })
        })
    }
}

impl Checker for PnCounter {
    fn observe(&mut self, operation: Operation) {
        let adds = &*operation.f == "add";
        self.reads.observe(&operation, if adds { Role::Update } else { Role::Read });
        if adds && !matches!(operation.outcome, Outcome::Failed(_)) {
            self.attempts
                .extend(operation.input.as_int().map(|it| (operation.invoked.position, it)));
        }
        match (adds, &operation.outcome, operation.input.as_int()) {
            (false, &Outcome::Ok(Value::Int(value)), _)
                if value < self.least || value > self.greatest =>
            {
                (self.least, self.greatest) = (self.least.min(value), self.greatest.max(value));
                self.extremes.push((value, operation));
            }
            (true, Outcome::Ok(_), Some(added)) => self.acknowledged += i128::from(added),
            (true, Outcome::Unknown, Some(added)) => self.indeterminate.push(added.into()),
            (true, Outcome::Ok(_) | Outcome::Unknown, None) => {
                let (line, input) = (operation.invoked.line, &operation.input);
                self.malformed
                    .get_or_insert_with(|| format!("line {line}: {input} is not an integer"));
            }
            (false, Outcome::Ok(value), _) if !matches!(value, Value::Int(_) | Value::Null) => {
                let line = operation.invoked.line;
                self.malformed_read
                    .get_or_insert_with(|| format!("line {line}: {value} is not an integer"));
            }
            _ => {}
        }
    }

    fn finish(mut self: Box<Self>, has_settled: HasSettled<'_>, found: &mut Anomalies) -> Coverage {
        if let Some(malformed) = self.malformed {
            return Err(malformed);
        }
        found.extend(self.out_of_bounds());

        let deltas = || self.attempts.iter().map(|(_, delta)| i128::from(*delta));
        let bounds =
            deltas().map(|it| it.min(0)).sum::<i128>()..=deltas().map(|it| it.max(0)).sum();
        let sums = Sums::new(self.acknowledged, &self.indeterminate);
        let last = self.reads.finals();
        if last.is_empty() {
            return Err("there is no read after the last addition".to_owned());
        }

        let count = last.len();
        let mut inconclusive = None;
        for read in last {
            let value = match ok_value(read) {
                // A counter that does not exist yet is 0.
                Some(Value::Null) => Some(0),
                value => value.and_then(Value::as_int),
            };
            // A value out of bounds has its own finding.
            if value.map(i128::from).is_none_or(|it| bounds.contains(&it) && !sums.have(it)) {
                let shown = ok_value(read).map_or_else(String::new, ToString::to_string);
                let others = match self.indeterminate.len() {
                    0 => String::new(),
                    count => format!(", and {count} adds are indeterminate"),
                };
                let why = format!(
                    "wrong final value: a replica returned {shown}, but adds totalling {} \
                     were acknowledged{others}",
                    self.acknowledged
                );
                if has_settled(read) {
                    found.push(Anomaly::new("wrong-final-value", why, vec![read.clone()]));
                    inconclusive = None;
                    break;
                }
                inconclusive.get_or_insert(why);
            }
        }

        match inconclusive.map(|why| why + NOT_CONVERGED).or(self.malformed_read) {
            Some(why) => Err(why),
            None => Ok(format!("the final reads of {count} clients returned the sum")),
        }
    }
}
