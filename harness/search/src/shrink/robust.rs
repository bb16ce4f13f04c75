//! Chooses, among scenarios of similar size, the one that fails under the most seeds.
//!
//! A rebuild changes a run as much as another seed does. A test that fails under most seeds
//! therefore survives rebuilds, and needs few runs to show a fix.

use std::cmp::Reverse;

use judge::signature::Signature;
use results::Settings;

use super::job::Job;
use super::passes::reseeded;
use crate::executor::early_stop::Question;
use crate::executor::launcher::Launcher;
use crate::regressions::repetition::Repetition;
use crate::regressions::roles::Casting;

/// A scenario that fails with all of this many seeds needs no rival.
const FIRST_SEEDS: u64 = 4;
const SEEDS_MAX: u64 = 24;
/// A candidate is dropped once it has this many failures fewer than the best.
const LEAD: usize = 3;
/// The distance from the scenario's own seed. The passes have used the nearer ones.
const SEED_OFFSET: u64 = 1_000;

/// A failing scenario that is more robust than `smallest`. `larger` has its predecessors, the
/// smallest last.
pub fn choose(
    job: &Job<'_>,
    smallest: &Settings,
    larger: &[Settings],
    failure: &Signature,
) -> Option<Settings> {
    let question = Question { failure, is_cancelled: job.launcher.should_stop };
    let first = smallest.seed?.wrapping_add(SEED_OFFSET);
    let vary = |scenario: &Settings, offset| reseeded(scenario, Some(first.wrapping_add(offset)));
    let failing = |scenarios: Vec<Settings>| {
        let mut results = vec![false; scenarios.len()];
        let repetition = Repetition { launcher: job.launcher, workers: job.workers() };
        repetition.recurrences(failure, scenarios.into_iter().enumerate(), |at, has_failed| {
            results[at] = has_failed == Some(true);
            true
        });
        results
    };

    let probes = failing((0..FIRST_SEEDS).map(|it| vary(smallest, SEEDS_MAX + it)).collect());
    if !probes.contains(&false) || (question.is_cancelled)() {
        return None;
    }

    let run = Launcher { question: Some(question), ..job.launcher }.run(smallest)?.run_dir;
    let casting = Casting::of(&run);
    let _ = std::fs::remove_dir_all(run.path());
    let winner = race(&candidates(smallest, larger, &casting.ok()?), vary, failing)?;

    let always_fails = |scenario: &Settings| {
        let others = (0..FIRST_SEEDS).map(|it| vary(scenario, SEEDS_MAX + it));
        !failing(others.chain([scenario.clone()]).collect()).contains(&false)
    };
    Some(without_spare_faults(winner, smallest.fault.len(), always_fails))
}

/// A predecessor can win through one of its faults, and still has the others that the passes removed
/// later. Removes those, down to `least`.
fn without_spare_faults(
    mut winner: Settings,
    least: usize,
    always_fails: impl Fn(&Settings) -> bool,
) -> Settings {
    for at in (0..winner.fault.len()).rev() {
        let mut fewer = winner.clone();
        fewer.fault.remove(at);
        if fewer.fault.len() >= least && always_fails(&fewer) {
            winner = fewer;
        }
    }
    winner
}

/// `smallest`, and its rivals in order of preference.
fn candidates(smallest: &Settings, larger: &[Settings], casting: &Casting) -> Vec<Settings> {
    let events = |it: &Settings| it.fault.len() + it.op.len() + it.episodes().len();
    let similar = events(smallest)..=events(smallest) * 5 / 4 + 2;
    let is_similar = |it: &&Settings| {
        similar.contains(&events(it)) && it.op.is_empty() == smallest.op.is_empty()
    };

    let tied = casting.tie_all(smallest.clone());
    let rivals = [tied.clone(), casting.await_elections(tied.clone()), slower(tied)];
    let mut all = vec![smallest.clone()];
    for rival in rivals.into_iter().chain(larger.iter().find(is_similar).cloned()) {
        all.extend((!all.contains(&rival)).then_some(rival));
    }
    all
}

/// Doubles all times, so that a fault outlasts even a slow election, and statements keep their order.
fn slower(scenario: Settings) -> Settings {
    let has_statements = scenario.op.iter().any(|it| !it.statements.is_empty());
    if scenario.fault.is_empty() && !has_statements { scenario } else { stretched(scenario, 2.0) }
}

/// Multiplies the times of a script, and its length.
pub fn stretched(mut scenario: Settings, factor: f64) -> Settings {
    let faults = scenario
        .fault
        .iter_mut()
        .flat_map(|it| it.lasts.iter_mut().chain(&mut it.patience).chain([&mut it.at]));
    let ops = scenario
        .op
        .iter_mut()
        .flat_map(|it| it.statements.iter_mut().map(|it| &mut it.at).chain([&mut it.at]));
    faults
        .chain(ops)
        .chain([&mut scenario.time_limit])
        .for_each(|time| time.0 = time.0.mul_f64(factor));
    scenario
}

/// Runs all candidates with one seed after another, and drops those that fall behind. Returns the
/// winner with a seed that fails, unless it is the first candidate.
fn race<T: Clone>(
    candidates: &[T],
    vary: impl Fn(&T, u64) -> T,
    failing: impl Fn(Vec<T>) -> Vec<bool>,
) -> Option<T> {
    let mut field = Vec::from_iter((0..candidates.len()).map(|at| (at, Vec::new())));
    for seed in 0..SEEDS_MAX {
        let best = field.iter().map(|(_, runs)| runs.len()).max()?;
        field.retain(|(_, runs)| runs.len() + LEAD > best);
        if field.len() == 1 || best >= 2 * LEAD {
            break;
        }
        let round = Vec::from_iter(field.iter().map(|(at, _)| vary(&candidates[*at], seed)));
        let results = failing(round.clone()).into_iter().zip(round);
        for ((_, runs), (has_failed, scenario)) in field.iter_mut().zip(results) {
            runs.extend(has_failed.then_some(scenario));
        }
    }

    let (at, mut runs) = field.into_iter().max_by_key(|(at, runs)| (runs.len(), Reverse(*at)))?;
    runs.pop().filter(|_| at > 0)
}

#[cfg(test)]
mod tests {
    use results::Settings;

    #[test]
    fn a_larger_winner_keeps_only_the_faults_that_it_needs() {
        let fault = |kind| toml::from_str(&format!("kind = '{kind}'\nat = '1s'")).unwrap();
        let fault = ["kill", "stall", "pause", "kill"].map(fault).to_vec();
        let winner = Settings { fault, ..Settings::default() };
        let has_stall = |it: &Settings| it.fault.iter().any(|it| it.kind == "stall");
        let left = |least| super::without_spare_faults(winner.clone(), least, has_stall).fault;
        assert_eq!(left(1), winner.fault[1..2]);
        assert_eq!(left(4), winner.fault);
    }

    #[test]
    fn the_candidate_with_the_most_failing_seeds_wins_and_the_first_wins_a_tie() {
        let winner = |periods: &[u64]| {
            let vary =
                |period: &u64, seed: u64| period * u64::from((seed + 1).is_multiple_of(*period));
            super::race(periods, vary, |round| round.iter().map(|it| *it > 0).collect())
        };
        assert_eq!(
            [winner(&[9, 5, 2, 99]), winner(&[2, 2, 3]), winner(&[99, 98])],
            [Some(2), None, None]
        );
    }
}
