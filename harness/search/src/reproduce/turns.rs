//! Divides the CPU time of `reproduce` among the history, the Raft suite and ordinary runs.
//!
//! A bug that needs a rare schedule is found by chance, whatever the history says. Half of the time
//! therefore goes to the runs of a soak, unchanged, so that `reproduce` is at worst half as fast.

use std::time::Duration;

use results::{PartialSettings, Settings, Span};

use super::Reproduction;
use super::candidates::Tactic;
use crate::executor::frontend::usage;
use crate::guide::{Chooser, Lesson, Origin, Request, SearchPlan, Turn};
use crate::run::{Prepared, UsageError, resolve_for_search};
use crate::soak::plan::cells;

/// The share of ordinary runs, and that of the Raft suite in the rest.
const ORDINARY_SHARE: f64 = 0.5;
const SUITE_SHARE: f64 = 0.5;

struct Account {
    tactic: Tactic,
    share: f64,
    spent: Duration,
    begun: u32,
    running: u32,
}

impl Account {
    /// Its time, including what its unfinished runs will probably take, relative to its share.
    fn load(&self, usual: Duration) -> f64 {
        let mean = self.spent.checked_div(self.begun - self.running).unwrap_or(usual);
        (self.spent + mean * self.running).as_secs_f64() / self.share
    }
}

pub struct Turns {
    /// The first has the first turn.
    accounts: Vec<Account>,
    /// The CPU time that has been charged.
    charged: Duration,
}

impl Turns {
    pub fn new(of_history: &[Tactic], has_suite: bool) -> Turns {
        let rest = 1.0 - ORDINARY_SHARE;
        let suite = if of_history.is_empty() { rest } else { rest * SUITE_SHARE };
        let history = if has_suite { rest - suite } else { rest };

        let shares = of_history.iter().map(|it| (*it, history / of_history.len() as f64));
        let mut shares = Vec::from_iter(shares);
        shares.extend(has_suite.then_some((Tactic::Case, suite)));
        shares.push((Tactic::Random, ORDINARY_SHARE));
        let account = |(tactic, share)| Account {
            tactic,
            share,
            spent: Duration::ZERO,
            begun: 0,
            running: 0,
        };
        Turns { accounts: shares.into_iter().map(account).collect(), charged: Duration::ZERO }
    }

    /// The tactic that is furthest behind its share, and the number of its earlier runs.
    pub fn begin(&mut self) -> (Tactic, u32) {
        let ended = self.accounts.iter().map(|it| it.begun - it.running).sum();
        let usual = self.charged.checked_div(ended).unwrap_or(Duration::from_secs(1));
        let next = self.accounts.iter_mut().min_by(|a, b| a.load(usual).total_cmp(&b.load(usual)));

        let next = next.expect("there are ordinary runs");
        (next.begun, next.running) = (next.begun + 1, next.running + 1);
        (next.tactic, next.begun - 1)
    }

    /// Ends a run. The runs in progress have shared the CPU time since the last one ended.
    pub fn end(&mut self, tactic: Tactic, cpu: Duration) {
        let running = self.accounts.iter().map(|it| it.running).sum();
        let each = cpu.saturating_sub(self.charged).checked_div(running).unwrap_or_default();
        for account in &mut self.accounts {
            account.spent += each * account.running;
            account.running -= u32::from(account.tactic == tactic);
        }
        self.charged = cpu;
    }
}

/// The scenarios that a soak would run.
pub struct SoakRuns {
    /// With the history's workload and size.
    ordinary: Prepared,
    chooser: Chooser,
    /// With the system's own workload, which the staged cases need.
    of_suite: Settings,
    suite: Option<Chooser>,
}

impl SoakRuns {
    /// Those of a soak of this length, with what was inferred from the history.
    pub fn new(of: &Reproduction, length: Duration) -> Result<SoakRuns, UsageError> {
        let Settings { mode, workload, .. } = &of.candidates.base;
        let flags = PartialSettings { mode: Some(*mode), budget: None, ..of.flags.clone() };
        let prepare = |flags: &PartialSettings| {
            let cell = cells(flags, &[], Some(Span(length)), resolve_for_search).map_err(usage)?;
            of.prepared.for_scenario(cell[0].scenario.clone())
        };
        let plan = |prepared: &Prepared, given| {
            SearchPlan::new(prepared, Request { given, ..Request::default() }).map_err(usage)
        };

        let with_workload = PartialSettings { workload: Some(workload.clone()), ..flags.clone() };
        let usual = prepare(&flags).ok();
        let ordinary = match usual.as_ref().filter(|it| it.scenario().workload == *workload) {
            Some(usual) => usual.for_scenario(usual.scenario().clone())?,
            None => prepare(&with_workload)?,
        };
        let keys = flags.keys();
        let ordinary_plan = plan(&ordinary, &keys)?;

        // The size of the history's cluster excludes no case.
        let of_suite = usual.as_ref().unwrap_or(&ordinary);
        let suite_plan = plan(of_suite, &of.given)?;
        Ok(SoakRuns {
            of_suite: suite_plan.apply(of_suite.scenario()),
            suite: (!suite_plan.cases.varied.is_empty()).then(|| Chooser::new(&suite_plan)),
            chooser: Chooser::new(&ordinary_plan),
            ordinary: ordinary.for_scenario(ordinary_plan.apply(ordinary.scenario()))?,
        })
    }

    pub fn has_suite(&self) -> bool {
        self.suite.is_some()
    }

    /// The `nth` run of the Raft suite, or else the `nth` ordinary run.
    pub fn next(&mut self, is_of_suite: bool, nth: u64, seed: u64) -> (Origin, Settings) {
        let suite = self.suite.as_mut().filter(|_| is_of_suite);
        let origin = suite.and_then(|it| it.case(seed).or_else(|| it.variation(nth, seed)));
        let origin = origin.unwrap_or_else(|| {
            let (prepared, index, index_in_shard) = (&self.ordinary, nth, nth);
            self.chooser.choose(&Turn {
                prepared,
                seed,
                index,
                index_in_shard,
                has_room_for_cases: false,
            })
        });

        // A case keeps the history's workload if it can.
        let scenario = origin.of(self.ordinary.scenario());
        let fits = origin.case.is_none() || self.ordinary.for_scenario(scenario.clone()).is_ok();
        let scenario = if fits { scenario } else { origin.of(&self.of_suite) };
        (origin, scenario)
    }

    pub fn learn(&mut self, origin: &Origin, lesson: &Lesson) {
        let chooser = self.suite.as_mut().filter(|_| origin.case.is_some());
        chooser.unwrap_or(&mut self.chooser).learn(origin, lesson, &self.ordinary);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_comes_first_and_ordinary_runs_get_half_of_the_time() {
        let cost = |tactic| Duration::from_millis(if tactic == Tactic::Random { 900 } else { 70 });
        let mut turns = Turns::new(&[Tactic::Counterexample, Tactic::History], true);
        let (mut all, mut ordinary, mut order) = (Duration::ZERO, Duration::ZERO, Vec::new());
        for _ in 0..1_000 {
            let (tactic, _) = turns.begin();
            all += cost(tactic);
            ordinary += cost(tactic) * u32::from(tactic == Tactic::Random);
            turns.end(tactic, all);
            order.push(tactic);
        }

        assert_eq!(order[0], Tactic::Counterexample);
        assert!(order.contains(&Tactic::History) && order.contains(&Tactic::Case));
        assert!((0.48..0.52).contains(&ordinary.div_duration_f64(all)), "{ordinary:?} of {all:?}");
    }
}
