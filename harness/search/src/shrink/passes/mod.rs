//! The shrinking passes and their order.
//!
//! A pass maps a failing scenario to a failing scenario that is no larger. The list is repeated
//! until a fixed point, a limit on rounds, or the end of the budget.

mod episodes;
mod faults;
pub mod nodes;
pub mod time;
pub mod workload;

use results::Settings;

use super::ddmin::{ddmin, sweep};
use super::shrinker::{Oracle, Shrinker};

type Pass = fn(&Shrinker<'_>, Settings) -> Settings;

/// The oracles with which a pass runs.
#[derive(Clone, Copy)]
enum Scope {
    Both,
    Deterministic,
    /// Protocol lockstep, which can afford thousands of candidates.
    Protocol,
    Traced,
    Statistical,
}

/// The passes, in order. The traced and the statistical oracle can afford only dozens of candidates,
/// so they skip the fine-grained passes, and begin with those that remove the most.
const PASSES: &[(Scope, Pass)] = &[
    (Scope::Deterministic, episodes::remove_episodes),
    (Scope::Deterministic, remove_forks),
    (Scope::Traced, faults::remove_all_faults),
    (Scope::Traced, nodes::keep_one_node),
    (Scope::Traced, faults::remove_fault_kinds),
    (Scope::Traced, time::truncate_if_generated),
    (Scope::Traced, time::shorten_gaps),
    (Scope::Traced, workload::simplify_statements),
    (Scope::Traced, workload::sweep_keys),
    (Scope::Traced, workload::remove_operation_kinds),
    (Scope::Traced, faults::sweep_faults),
    (Scope::Traced, nodes::remove_nodes),
    (Scope::Protocol, nodes::lower_options),
    (Scope::Protocol, workload::sample_operations),
    (Scope::Protocol, time::truncate_by_sixteenths),
    (Scope::Traced, workload::sweep_operations),
    (Scope::Traced, time::trim_end),
    (Scope::Traced, time::shorten_gaps),
    (Scope::Protocol, faults::remove_faults),
    (Scope::Statistical, faults::remove_faults),
    (Scope::Statistical, time::remove_idle_start),
    (Scope::Statistical, time::truncate_by_quarters),
    (Scope::Protocol, workload::remove_clients),
    (Scope::Protocol, workload::remove_operations),
    (Scope::Deterministic, workload::sweep_micro_operations),
    (Scope::Traced, nodes::reset_options),
    (Scope::Traced, faults::keep_unsynced_writes),
    (Scope::Traced, faults::remove_faults),
    (Scope::Protocol, nodes::remove_nodes),
    (Scope::Statistical, nodes::remove_nodes),
    (Scope::Statistical, workload::reduce_load),
    (Scope::Both, workload::reduce_commands),
    (Scope::Both, faults::simplify_faults),
    (Scope::Protocol, nodes::reset_options),
    (Scope::Protocol, faults::remove_links),
    (Scope::Statistical, faults::remove_links),
    (Scope::Statistical, nodes::reset_options),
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
        Scope::Protocol => is_deterministic && !shrinker.oracle.is_traced(),
        Scope::Traced => shrinker.oracle.is_traced(),
        Scope::Statistical => !is_deterministic,
    });
    for _ in 0..if is_deterministic { DETERMINISTIC_ROUNDS_MAX } else { STATISTICAL_ROUNDS_MAX } {
        let before = best.clone();
        best = passes
            .clone()
            .take_while(|_| !shrinker.should_stop())
            .fold(best, |best, (_, pass)| pass(shrinker, best));
        if best == before || shrinker.should_stop() {
            break;
        }
    }
    if is_deterministic { time::trim_end(shrinker, best) } else { best }
}

/// The scenario with this seed. Changing the seed also removes the scenario's forks, because
/// their seeds would override it.
pub fn reseeded(scenario: &Settings, seed: Option<u64>) -> Settings {
    match seed == scenario.seed {
        true => scenario.clone(),
        false => Settings { seed, ..scenario.clone().unforked() },
    }
}

fn remove_forks(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    let candidate = best.clone().unforked();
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

/// Accepts the first candidate that fails with `seed` or with one of the oracle's further seeds, and
/// sets `seed` to that one.
fn first_failing_reseeded(
    shrinker: &Shrinker<'_>,
    candidates: &[Settings],
    seed: &mut Option<u64>,
) -> Option<usize> {
    let count = match shrinker.oracle {
        Oracle::Deterministic { seeds } => seeds,
        Oracle::Statistical { .. } => 1,
    };
    // Try every candidate with one seed before moving to the next seed. A candidate that fails often
    // is then found early.
    let seeds = (0..count).map(|offset| seed.map(|seed| seed.wrapping_add(offset)));
    let all =
        Vec::from_iter(seeds.flat_map(|seed| candidates.iter().map(move |it| reseeded(it, seed))));

    let at = shrinker.first_failing(&all)?;
    *seed = all[at].seed;
    Some(at % candidates.len())
}

/// Removes whole kinds of item.
fn remove_kinds<T: Clone>(
    shrinker: &Shrinker<'_>,
    items: &[T],
    kind_of: impl Fn(&T) -> &str,
    candidate: impl Fn(Vec<T>) -> Settings,
) -> Settings {
    let of_kinds = |kinds: &Vec<&str>| {
        candidate(items.iter().filter(|it| kinds.contains(&kind_of(it))).cloned().collect())
    };
    let mut kinds = Vec::new();
    for kind in items.iter().map(&kind_of) {
        kinds.extend((!kinds.contains(&kind)).then_some(kind));
    }

    // Kinds pay only if many have several items.
    let pays = items.len() * 2 > kinds.len() * 3;
    if pays { sweep_items(shrinker, kinds, |it| of_kinds(&it)) } else { of_kinds(&kinds) }
}

/// Removes single items with [`sweep`].
fn sweep_items<T: Clone>(
    shrinker: &Shrinker<'_>,
    items: Vec<T>,
    candidate: impl Fn(Vec<T>) -> Settings,
) -> Settings {
    candidate(sweep(items, &|| shrinker.should_stop(), |lists| {
        shrinker.first_failing(&Vec::from_iter(lists.iter().cloned().map(&candidate)))
    }))
}
