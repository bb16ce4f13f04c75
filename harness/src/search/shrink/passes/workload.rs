//! Passes that remove clients and operations.

use std::collections::BTreeSet;

use results::Settings;
use results::script::ScriptedOp;

use super::{Shrinker, ddmin_nonempty, remove_kinds, sweep_items};
use crate::search::shrink::ddmin::sweep;

/// Clients and operations per second that [`reduce_load`] tests, lightest first.
const LOADS: [(u32, f64); 3] = [(2, 10.0), (3, 30.0), (5, 50.0)];

/// Keeps every n-th operation. If the failure only needs some operation at the right moment, this
/// is much faster than ddmin, which removes contiguous ranges.
pub fn sample_operations(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing operations", &best);
    let every = |nth: &usize| {
        let op = best.op.iter().step_by(*nth).cloned().collect();
        update!(Settings { op, ..best.clone() })
    };
    let strides = [32, 16, 8, 4, 2].iter().filter(|stride| **stride < best.op.len());
    let candidates = strides.map(every).collect();
    shrinker.improve(best, candidates)
}

/// Removes all operations on a key at once.
pub fn sweep_keys(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing keys", &best);
    let key_of = |op: &ScriptedOp| op.key.as_ref().map(ToString::to_string);
    let with = |keys: &Vec<Option<String>>| {
        let op = best.op.iter().filter(|it| keys.contains(&key_of(it))).cloned().collect();
        update!(Settings { op, ..best.clone() })
    };
    let keys = Vec::from_iter(BTreeSet::from_iter(best.op.iter().map(key_of)));
    with(&sweep(keys, &|| shrinker.should_stop(), |lists| {
        shrinker.first_failing(&Vec::from_iter(lists.iter().map(with)))
    }))
}

pub fn remove_operation_kinds(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing kinds of operation", &best);
    remove_kinds(shrinker, &best.op, |it| &it.f, |op| update!(Settings { op, ..best.clone() }))
}

pub fn sweep_operations(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing operations", &best);
    let with = |op| update!(Settings { op, ..best.clone() });
    sweep_items(shrinker, best.op.clone(), with)
}

/// Runs ddmin on the clients of the scripted operations.
pub fn remove_clients(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing clients", &best);
    let clients: BTreeSet<u32> = best.op.iter().map(|op| op.client).collect();
    let with = |clients: &[u32]| {
        let mut op = best.op.clone();
        op.retain(|op| clients.contains(&op.client));
        update!(Settings { op, ..best.clone() })
    };
    with(&ddmin_nonempty(shrinker, clients.into_iter().collect(), with))
}

/// Runs ddmin on the scripted operations.
pub fn remove_operations(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing operations", &best);
    let with = |op: &[ScriptedOp]| update!(Settings { op: op.to_vec(), ..best.clone() });
    with(&ddmin_nonempty(shrinker, best.op.clone(), with))
}

/// Runs fewer test commands at once, and starts them less often.
pub fn reduce_commands(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    if !crate::system::test_commands::TestCommands::is_workload(&best.workload) {
        return best;
    }
    shrinker.report("removing clients", &best);
    let (clients, rate) =
        (best.clients.div_ceil(2), best.rate.map(|it| (it / 2.0).max(it.min(1.0))));
    let with = |(clients, rate)| update!(Settings { clients, rate, ..best.clone() });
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
    let with =
        |(clients, rate)| update!(Settings { clients, rate: Some(rate), keys: 1, ..best.clone() });
    let candidates = LOADS.into_iter().filter(is_lighter).map(with).collect();
    shrinker.improve(best, candidates)
}
