//! The shrinking passes and their order.
//!
//! A pass maps a failing scenario to a failing scenario that is no larger. The list is repeated
//! until a fixed point, a limit on rounds, or the end of the budget.

pub mod cluster;
mod episodes;
mod faults;
pub mod time;
mod workload;

use results::Settings;

use super::ddmin::ddmin;
use super::shrinker::Shrinker;

type Pass = fn(&Shrinker<'_>, Settings) -> Settings;

/// The oracles with which a pass runs.
#[derive(Clone, Copy)]
enum Scope {
    Both,
    Deterministic,
    Statistical,
}

/// The passes, in order. The statistical oracle can afford only dozens of candidates, so it skips
/// the fine-grained passes, and begins with those that remove the most.
const PASSES: &[(Scope, Pass)] = &[
    (Scope::Deterministic, episodes::remove_episodes),
    (Scope::Deterministic, remove_branches),
    (Scope::Deterministic, cluster::lower_options),
    (Scope::Deterministic, workload::sample_operations),
    (Scope::Deterministic, time::truncate_by_sixteenths),
    (Scope::Both, faults::remove_faults),
    (Scope::Statistical, time::remove_idle_start),
    (Scope::Statistical, time::truncate_by_quarters),
    (Scope::Deterministic, workload::remove_clients),
    (Scope::Deterministic, workload::remove_operations),
    (Scope::Both, cluster::remove_nodes),
    (Scope::Statistical, workload::reduce_load),
    (Scope::Both, workload::reduce_commands),
    (Scope::Both, faults::simplify_faults),
    (Scope::Deterministic, cluster::reset_options),
    (Scope::Both, faults::remove_links),
    (Scope::Statistical, cluster::reset_options),
    (Scope::Deterministic, faults::drop_single_messages),
    (Scope::Deterministic, time::round_times),
];

const DETERMINISTIC_ROUNDS_MAX: usize = 6;
const STATISTICAL_ROUNDS_MAX: usize = 3;

/// Applies the passes to a failing scenario, and returns the smallest failing one found.
pub fn reduce(shrinker: &Shrinker<'_>, mut best: Settings) -> Settings {
    let is_deterministic = shrinker.oracle.is_deterministic();
    let passes = PASSES.iter().filter(|(scope, _)| match scope {
        Scope::Both => true,
        Scope::Deterministic => is_deterministic,
        Scope::Statistical => !is_deterministic,
    });
    for _ in 0..if is_deterministic { DETERMINISTIC_ROUNDS_MAX } else { STATISTICAL_ROUNDS_MAX } {
        let before = best.clone();
        best = passes.clone().fold(best, |best, (_, pass)| pass(shrinker, best));
        if best == before || shrinker.should_stop() {
            break;
        }
    }
    if is_deterministic { time::trim_end(shrinker, best) } else { best }
}

/// The scenario with this seed. Changing the seed also removes the scenario's branches, because
/// their seeds would override it.
pub fn reseeded(scenario: &Settings, seed: Option<u64>) -> Settings {
    match seed == scenario.seed {
        true => scenario.clone(),
        false => update!(Settings { seed, ..scenario.clone().unbranched() }),
    }
}

fn remove_branches(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    let candidate = best.clone().unbranched();
    shrinker.improve(best, vec![candidate])
}

/// Runs ddmin on `items`, from which `candidate` builds a scenario. The empty list is never tested:
/// a scenario without scripted operations, for example, generates them from its seed.
fn ddmin_nonempty<T: Clone>(
    shrinker: &Shrinker<'_>,
    items: Vec<T>,
    candidate: impl Fn(&[T]) -> Settings,
) -> Vec<T> {
    ddmin(items, |lists| match lists {
        [only] if only.is_empty() => None,
        _ => shrinker.first_failing(&Vec::from_iter(lists.iter().map(|list| candidate(list)))),
    })
}
