//! Keeps a frequent failure from crowding out the others: once it is well recorded, most random runs
//! omit a fault that it needs.

use cluster::nemesis;
use judge::signature::Signature;
use workloads::random::Stream;

use crate::soak::store::log::Omitted;
use crate::soak::tally::Tally;
use crate::soak::tally::groups::Group;

/// A failure is well recorded after this many runs, which is enough for its clues.
const FAILURES_MIN: u64 = 8;
/// It is frequent if one in this many unsteered runs has it.
const RARITY_MAX: u64 = 10;
/// The share of runs that omit its fault. The others measure its rate, and test that fault.
const SHARE: f64 = 0.6;
/// A fault is drawn again after this many failures without it, unless their rate has halved.
const RECURRENCES_MIN: u64 = 2;
/// A run omits at most this many faults.
const OMITTED_MAX: usize = 2;

/// The faults that the run with this seed omits, of the `drawn` ones. Some fault always remains.
pub fn omitted(tally: &Tally, cell: usize, seed: u64, drawn: &[&nemesis::FaultKind]) -> Omitted {
    let mut draw = Stream::new(seed, "damping").at(0);
    let runs = tally.cells[cell].unsteered.runs;
    let is_frequent = |it: &Group| {
        it.cells.get(&cell).is_some_and(|it| *it >= FAILURES_MIN)
            && it.unsteered * RARITY_MAX >= runs
    };
    let groups = tally.groups.iter().filter(|(_, group)| is_frequent(group));
    let mut groups = Vec::from_iter(groups.map(|(key, group)| (&key.signature, group)));
    if groups.is_empty() || !draw.chance(SHARE) {
        return Omitted::new();
    }

    draw.shuffle(&mut groups);
    let (mut all, mut left) = (Omitted::new(), drawn.to_vec());
    for (signature, group) in groups {
        let Some(name) = need(tally, signature, group, drawn) else { continue };
        let hit = left.iter().filter(|it| it.is_called(&name)).count();
        if all.len() < OMITTED_MAX && (1..left.len()).contains(&hit) {
            left.retain(|it| !it.is_called(&name));
            all.insert(signature.clone(), name);
        }
    }
    all
}

/// A fault or group that a failure needs: the last of its shrunk scenario, or else one that is
/// peculiar to its runs. Another fault may do as well, which shows once it recurs without that one.
fn need(
    tally: &Tally,
    signature: &Signature,
    group: &Group,
    drawn: &[&nemesis::FaultKind],
) -> Option<String> {
    let last = group.shrink_result().and_then(|it| it.last_fault.clone());
    let kinds = Vec::from_iter(drawn.iter().flat_map(|it| [it.name, it.group_name()]));
    let peculiar = tally.contrast.peculiar_faults(signature, &kinds).into_iter();
    let mut names =
        last.into_iter().chain(peculiar.filter(|it| group.may_need(it)).map(str::to_owned));

    let unsteered: u64 = tally.cells.iter().map(|it| it.unsteered.runs).sum();
    names.find(|name| {
        let omitted = tally.cells.iter().flat_map(|it| &it.omitted);
        let runs: u64 = omitted.filter(|(it, _)| it.fault == *name).map(|(_, runs)| runs).sum();
        let failed = group.despite.get(name).copied().unwrap_or(0);
        let has_rate_halved = || 2 * failed * unsteered < group.unsteered * runs;
        failed < RECURRENCES_MIN || has_rate_halved()
    })
}

#[cfg(test)]
mod tests {
    use results::Overall;

    use super::*;
    use crate::soak::store::log::{Record, ShrinkResult};
    use crate::soak::testing::{failed, record};

    /// How many of 100 seeds omit `kill-all`, after so many failures in so many runs, and so many
    /// without that fault.
    fn omissions((failures, runs, despite): (u64, u64, u64), drawn: &[&str]) -> usize {
        let mut tally = Tally::new(1, Default::default());
        (0..failures).for_each(|run| tally.add(&failed(run, &["crash: gap"]), ""));
        (failures..runs).for_each(|run| tally.add(&record(run, Overall::Valid, &[]), ""));
        for run in runs..runs + despite {
            let omitted = [("crash: gap".into(), "kill-all".to_owned())].into();
            tally.add(&Record { omitted, is_steered: true, ..failed(run, &["crash: gap"]) }, "");
        }

        let shrunk = serde_json::json!({
            "run": 0, "violated": [], "signature": "crash: gap", "runs": 1, "failed": 1,
            "last_fault": "kill-all",
        });
        tally.add_shrink_result(serde_json::from_value::<ShrinkResult>(shrunk).unwrap());

        let drawn = Vec::from_iter(drawn.iter().filter_map(|it| nemesis::by_name(it)));
        let all = (0..100).flat_map(|seed| omitted(&tally, 0, seed, &drawn));
        all.inspect(|it| assert_eq!(it.1, "kill-all")).count()
    }

    #[test]
    fn only_a_frequent_and_well_recorded_failure_is_avoided_and_not_in_every_run() {
        let both = ["kill-all", "pause-one"];
        assert!((45..75).contains(&omissions((8, 20, 0), &both)));
        assert_eq!(omissions((8, 20, 2), &both), 0, "it does not need that fault");
        assert_eq!(omissions((7, 20, 0), &both), 0);
        assert_eq!(omissions((8, 81, 0), &both), 0);
        assert_eq!(omissions((8, 20, 0), &["kill-all"]), 0);
    }
}
