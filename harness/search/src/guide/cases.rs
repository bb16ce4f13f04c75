//! The order in which a search takes the cases of the Raft suite, and the time that they get.

use std::collections::BTreeMap;
use std::time::Duration;

use workloads::random::Stream;

use crate::run::{OpenCases, RUNS_PER_CASE};
use crate::suite::cases::{self, Case};

/// The cases that have shown the most bugs of real libraries, and then the most broken rules of the
/// paper. The others follow in the order of their table.
const PRODUCTIVE: [&str; 14] = [
    "stale-ack",
    "figure-8",
    "snapshot-conflict",
    "figure-7",
    "deposed-leader",
    "restart-roles",
    "compacted-vote",
    "snapshot-serves",
    "stale-append",
    "late-copies",
    "late-request",
    "idle-leader",
    "split-vote",
    "first-read",
];

/// The runs that cases had before this process began, by id.
#[derive(Default)]
pub struct Earlier {
    /// In earlier soaks.
    pub nights: BTreeMap<String, u64>,
    /// In this soak, before it was interrupted.
    pub tonight: BTreeMap<String, u64>,
}

struct Waiting {
    case: &'static Case,
    /// Its runs in all soaks.
    runs: u64,
    /// The runs that it has yet to get in this one.
    left: u64,
}

pub(super) struct Queue {
    /// The most productive first.
    waiting: Vec<Waiting>,
    varied: Vec<&'static Case>,
}

impl Queue {
    /// The cases of shard number `shard.0`, from 0, of `shard.1`.
    pub fn new(open: &OpenCases, earlier: &Earlier, (shard, shards): (u64, u64)) -> Queue {
        let named = |ids: &[String]| Vec::from_iter(ids.iter().flat_map(|id| cases::named(id)));
        let mut judged = named(&open.judged);
        judged.sort_by_key(|case| {
            PRODUCTIVE.iter().position(|id| *id == case.id).unwrap_or(usize::MAX)
        });

        let own = judged.into_iter().skip(shard as usize).step_by(shards as usize);
        let waiting = own.map(|case| {
            let [nights, tonight] =
                [&earlier.nights, &earlier.tonight].map(|it| it.get(case.id).copied().unwrap_or(0));
            let left = RUNS_PER_CASE.saturating_sub(tonight);
            Waiting { case, runs: nights.saturating_add(tonight), left }
        });
        Queue { waiting: waiting.collect(), varied: named(&open.varied) }
    }

    /// The case that has had the fewest runs, and its attempt.
    pub fn next(&mut self) -> Option<(&'static Case, u64)> {
        let next = self.waiting.iter_mut().filter(|it| it.left > 0).min_by_key(|it| it.runs)?;
        let attempt = next.runs % RUNS_PER_CASE;
        (next.runs, next.left) = (next.runs.saturating_add(1), next.left - 1);
        Some((next.case, attempt))
    }

    /// The case of a search's `nth` variation.
    ///
    /// The two kinds of case alternate. The few under load come in order, so that a short search has
    /// the most general ones.
    pub fn varied(&self, nth: u64, seed: u64) -> Option<&'static Case> {
        let (staged, loaded): (Vec<&Case>, Vec<_>) =
            self.varied.iter().copied().partition(|it| it.is_staged());
        let kinds = if staged.is_empty() { 1 } else { 2 };
        match nth % kinds {
            0 => loaded.get((nth / kinds) as usize % loaded.len().max(1)).copied(),
            _ => Stream::new(seed, "situation").at(0).pick(&staged).copied(),
        }
    }

    /// Gives up the cases that need a cluster of this size.
    pub fn exclude_size(&mut self, nodes: u32) {
        self.waiting.retain(|it| it.case.nodes() != Some(nodes));
        self.varied.retain(|it| it.nodes() != Some(nodes));
    }
}

/// Keeps the cases and their variations within half of a search. Most bugs are outside of them.
#[derive(Default)]
pub struct Allowance {
    /// The runs that have begun, and the time of those that have ended.
    begun: u64,
    ended: u64,
    spent: Duration,
    /// The longest run of a case, and of any kind.
    longest_case: Option<Duration>,
    longest: Duration,
}

impl Allowance {
    /// Whether another case fits into a search with this time on all workers, and this many runs.
    /// One run is set aside, because the first is never a case.
    pub fn has_room(&self, time: Option<Duration>, runs: Option<u64>) -> bool {
        let unfinished = u32::try_from(self.begun - self.ended + 1).unwrap_or(u32::MAX);
        let expected = self.longest_case.unwrap_or(self.longest).saturating_mul(unfinished);
        time.is_none_or(|all| self.spent + expected <= all / 2)
            && runs.is_none_or(|all| self.begun < all.saturating_sub(1) / 2)
    }

    pub fn begin(&mut self, is_case: bool) {
        self.begun += u64::from(is_case);
    }

    pub fn end(&mut self, is_case: bool, took: Duration) {
        self.longest = self.longest.max(took);
        if is_case {
            (self.ended, self.spent) = (self.ended + 1, self.spent + took);
            self.longest_case = self.longest_case.max(Some(took));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::cases::CASES;

    fn all() -> OpenCases {
        let ids = Vec::from_iter(CASES.iter().map(|case| case.id.to_owned()));
        OpenCases { varied: ids.clone(), judged: ids, ..OpenCases::default() }
    }

    fn runs(earlier: &Earlier, shard: (u64, u64)) -> Vec<(&'static str, u64)> {
        let mut queue = Queue::new(&all(), earlier, shard);
        std::iter::from_fn(|| queue.next()).map(|(case, attempt)| (case.id, attempt)).collect()
    }

    #[test]
    fn every_case_runs_once_before_any_runs_twice_and_shards_divide_them() {
        let mut whole = runs(&Earlier::default(), (0, 1));
        assert_eq!(whole.len(), CASES.len() * RUNS_PER_CASE as usize);
        assert!(whole.is_sorted_by_key(|it| it.1));
        assert!(whole.iter().zip(PRODUCTIVE).all(|(run, id)| run.0 == id));

        let mut parts = Vec::from_iter((0..5).flat_map(|it| runs(&Earlier::default(), (it, 5))));
        parts.sort_unstable();
        whole.sort_unstable();
        assert_eq!(parts, whole);
    }

    #[test]
    fn the_next_night_and_a_resumed_soak_continue() {
        let whole = runs(&Earlier::default(), (0, 1));
        let done = BTreeMap::from_iter(whole[..7].iter().map(|it| (it.0.to_owned(), 1)));

        let next_night = runs(&Earlier { nights: done.clone(), ..Earlier::default() }, (0, 1));
        assert_eq!(next_night, [&whole[7..], &whole[..7]].concat());
        assert_eq!(runs(&Earlier { tonight: done, ..Earlier::default() }, (0, 1)), whole[7..]);
    }

    #[test]
    fn variations_take_every_case_except_those_of_a_size_that_never_served() {
        let mut queue = Queue::new(&all(), &Earlier::default(), (0, 1));
        let taken = |queue: &Queue| Vec::from_iter((0..600).filter_map(|it| queue.varied(it, it)));
        assert!(CASES.iter().all(|case| taken(&queue).iter().any(|it| it.id == case.id)));

        queue.exclude_size(5);
        assert!(taken(&queue).iter().all(|it| it.nodes() != Some(5)));
        assert_eq!(queue.next().unwrap().0.id, "deposed-leader");
    }

    #[test]
    fn cases_get_at_most_half_of_the_time_and_of_the_runs() {
        let admitted = |time: Option<u64>, runs| {
            let (mut allowance, mut count) = (Allowance::default(), 0);
            allowance.end(false, Duration::from_secs(2));
            while allowance.has_room(time.map(Duration::from_secs), runs) {
                allowance.begin(true);
                allowance.end(true, Duration::from_secs(7));
                count += 1;
            }
            count
        };
        assert_eq!([3, 60].map(|it| admitted(Some(it), None)), [0, 4]);
        assert_eq!([1, 2, 9].map(|it| admitted(None, Some(it))), [0, 0, 4]);
    }
}
