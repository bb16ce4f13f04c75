//! Passes that remove clients and operations.

use std::collections::BTreeSet;

use results::Settings;
use results::script::{ScriptedOp, micro_operations};
use serde_json::Value as Json;

use super::{Shrinker, ddmin_nonempty, remove_kinds, sweep_items};

/// Clients and operations per second that [`reduce_load`] tests, lightest first.
const LOADS: [(u32, f64); 3] = [(2, 10.0), (3, 30.0), (5, 50.0)];

/// Keeps every n-th operation. If the failure only needs some operation at the right moment, this
/// is much faster than ddmin, which removes contiguous ranges.
pub fn sample_operations(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing operations", &best);
    let every = |nth: &usize| {
        let op = best.op.iter().step_by(*nth).cloned().collect();
        Settings { op, ..best.clone() }
    };
    let strides = [32, 16, 8, 4, 2].iter().filter(|stride| **stride < best.op.len());
    let candidates = strides.map(every).collect();
    shrinker.improve(best, candidates)
}

/// The scenario with the micro-operations that `keeps` selects, by the index of their transaction,
/// their own index and their key. An empty transaction is removed.
pub fn with_micro_operations(
    scenario: &Settings,
    keeps: impl Fn(usize, usize, &Json) -> bool,
) -> Settings {
    let reduced = |(at, op): (usize, &ScriptedOp)| {
        let Some(steps) = micro_operations(&op.value) else { return Some(op.clone()) };
        let kept = steps.iter().enumerate().filter(|(own, it)| keeps(at, *own, &it[1]));
        let kept = Vec::from_iter(kept.map(|(_, it)| it.clone()));
        let planned = op
            .statements
            .iter()
            .enumerate()
            .filter(|(own, _)| steps.get(*own).is_none_or(|it| keeps(at, *own, &it[1])));
        let statements = planned.map(|(_, it)| *it).collect();
        (!kept.is_empty()).then(|| ScriptedOp { value: kept.into(), statements, ..op.clone() })
    };
    Settings {
        op: scenario.op.iter().enumerate().filter_map(reduced).collect(),
        ..scenario.clone()
    }
}

/// Removes all operations and micro-operations on a key at once.
pub fn sweep_keys(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing keys", &best);
    let keys_of = |op: &ScriptedOp| match micro_operations(&op.value) {
        Some(steps) => Vec::from_iter(steps.iter().map(|it| it[1].to_string())),
        None => vec![op.key.as_ref().unwrap_or(&op.value["key"]).to_string()],
    };

    let keys = BTreeSet::from_iter(best.op.iter().flat_map(keys_of));
    sweep_items(shrinker, Vec::from_iter(keys), |keys| {
        let has = |key: &String| keys.binary_search(key).is_ok();
        let mut fewer = with_micro_operations(&best, |_, _, key| has(&key.to_string()));
        fewer.op.retain(|op| keys_of(op).iter().any(has));
        fewer
    })
}

pub fn sweep_micro_operations(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing micro-operations", &best);
    let lengths = best.op.iter().map(|it| micro_operations(&it.value).map_or(0, <[Json]>::len));
    let all = lengths.enumerate().flat_map(|(at, length)| (0..length).map(move |own| (at, own)));
    sweep_items(shrinker, all.collect(), |kept| {
        with_micro_operations(&best, |at, own, _| kept.binary_search(&(at, own)).is_ok())
    })
}

/// Replaces the index, and each update that an insert may follow, by the default statement.
pub fn simplify_statements(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    let mut plain = best.clone();
    plain.op.iter_mut().flat_map(|it| &mut it.statements).for_each(|it| it.by = None);
    if plain == best { best } else { shrinker.improve(best, vec![plain]) }
}

pub fn remove_operation_kinds(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing kinds of operation", &best);
    remove_kinds(shrinker, &best.op, |it| &it.f, |op| Settings { op, ..best.clone() })
}

pub fn sweep_operations(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing operations", &best);
    let with = |op| Settings { op, ..best.clone() };
    sweep_items(shrinker, best.op.clone(), with)
}

/// Runs ddmin on the clients of the scripted operations.
pub fn remove_clients(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing clients", &best);
    let clients: BTreeSet<u32> = best.op.iter().map(|op| op.client).collect();
    let with = |clients: &[u32]| {
        let mut op = best.op.clone();
        op.retain(|op| clients.contains(&op.client));
        Settings { op, ..best.clone() }
    };
    with(&ddmin_nonempty(shrinker, clients.into_iter().collect(), with))
}

/// Runs ddmin on the scripted operations.
pub fn remove_operations(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing operations", &best);
    let with = |op: &[ScriptedOp]| Settings { op: op.to_vec(), ..best.clone() };
    with(&ddmin_nonempty(shrinker, best.op.clone(), with))
}

/// Runs fewer test commands at once, and starts them less often.
pub fn reduce_commands(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    if !cluster::system::test_commands::TestCommands::is_workload(&best.workload) {
        return best;
    }
    shrinker.report("removing clients", &best);
    let (clients, rate) =
        (best.clients.div_ceil(2), best.rate.map(|it| (it / 2.0).max(it.min(1.0))));
    let with = |(clients, rate)| Settings { clients, rate, ..best.clone() };
    let candidates = [(1, rate), (clients, best.rate), (best.clients, rate)].map(with);
    let candidates = candidates.into_iter().filter(|it| *it != best).collect();
    shrinker.improve(best, candidates)
}

/// Gives a generated workload fewer clients, a lower rate and a single key.
pub fn reduce_load(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing clients", &best);
    if !best.op.is_empty() {
        return best;
    }
    let is_lighter = |(clients, rate): &(u32, f64)| {
        *clients < best.clients && best.rate.is_none_or(|current| *rate < current)
    };
    let with = |(clients, rate)| Settings { clients, rate: Some(rate), keys: 1, ..best.clone() };
    let candidates = LOADS.into_iter().filter(is_lighter).map(with).collect();
    shrinker.improve(best, candidates)
}
