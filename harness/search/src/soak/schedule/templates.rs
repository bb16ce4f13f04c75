//! Chooses the command templates that a run of the workload `api` omits.
//!
//! A template that seems to cause a frequent failure is omitted from most runs (*suppressed*), so
//! that this failure does not hide others.

use cluster::system::api::Api;
use workloads::random::Stream;

use crate::guide::RUNS_PER_GROUP;
use crate::soak::store::log::Omitted;
use crate::soak::tally::Tally;

/// A failure is suppressed once this many runs have it, in this share of the runs.
const FAILURES_MIN: u64 = 3;
const SUPPRESSED_SHARE: f64 = 0.75;
/// The share of runs that may still draw a group that never succeeds.
const RETRY_SHARE: f64 = 0.05;

/// For each frequent failure, the template that most often was in its last burst. A wrong choice
/// corrects itself, because the failure then recurs with the others.
pub fn suppressed(tally: &Tally, api: &Api, cell: usize, seed: u64) -> Omitted {
    let (mut draw, mut all) = (Stream::new(seed, "damped templates").at(0), Omitted::new());
    let mut left = Vec::from_iter(&api.commands);

    for (key, group) in &tally.groups {
        let is_frequent = group.cells.get(&cell).is_some_and(|it| *it >= FAILURES_MIN);
        if !is_frequent || !draw.chance(SUPPRESSED_SHARE) {
            continue;
        }
        let signature = &key.signature;

        // Every run has a group's first template, and one without it may test nothing.
        let weight =
            |(name, count): (&String, &u64)| if api.is_first(name) { *count } else { 2 * count };
        let bursts = group
            .last_bursts
            .iter()
            .filter(|(name, _)| !tally.cells[cell].refusals.is_needed(name));
        let most = bursts.clone().map(weight).max();
        let suspects = bursts.filter(|it| Some(weight(*it)) == most);
        let suspects = Vec::from_iter(suspects.map(|(name, _)| name));
        let is_covered = suspects.iter().any(|name| all.values().any(|it| it == *name));
        let chosen =
            draw.pick(&suspects).and_then(|name| left.iter().position(|it| it.name == **name));

        // Each group keeps at least half of its templates.
        let has_enough = |at: &usize| {
            let is_sibling = |group: &&String| **group == left[*at].group;
            let all = api.commands.iter().map(|it| &it.group).filter(is_sibling).count();
            2 * (left.iter().map(|it| &it.group).filter(is_sibling).count() - 1) >= all
        };
        if let Some(at) = chosen.filter(|it| !is_covered && has_enough(it)) {
            all.insert(signature.clone(), left.remove(at).name.clone());
        }
    }
    all
}

/// The groups that a run omits, because none of their templates has ever succeeded. A few runs keep
/// them, since another configuration or version may accept them.
pub fn futile_groups(tally: &Tally, api: &Api, cell: usize, seed: u64) -> Vec<String> {
    let has_succeeded = |source: &String| {
        tally.exercised.as_ref().is_some_and(|it| it.templates.get(source) == Some(&true))
    };
    let is_futile = |group: &&str| {
        let mut sources = api.commands.iter().filter(|it| it.group == *group).map(|it| &it.source);
        !sources.clone().any(has_succeeded)
            && sources.any(|it| tally.cells[cell].refusals.of(it) >= RUNS_PER_GROUP)
    };

    let futile = Vec::from_iter(api.groups().into_iter().filter(is_futile).map(str::to_owned));
    let is_retry = Stream::new(seed, "futile groups").at(0).chance(RETRY_SHARE);
    if is_retry || futile.len() == api.groups().len() { Vec::new() } else { futile }
}

#[cfg(test)]
mod tests {
    use results::Overall;

    use super::*;
    use crate::soak::store::log::Record;
    use crate::soak::testing::{failed, record};

    #[test]
    fn the_template_that_precedes_a_frequent_failure_is_omitted_from_most_runs() {
        let (api, mut tally) = (cluster::testing::api(), Tally::new(1, Default::default()));
        for (run, other) in (0..).zip(["DELETE-ids", "POST-ids", "DELETE-ids"]) {
            assert!(suppressed(&tally, &api, 0, run).is_empty());
            let last_burst = ["PUT-kv", "PUT-kv-2", other].map(str::to_owned).into();
            tally.add(&Record { last_burst, ..failed(run, &["replicas: kv"]) }, "");
        }

        let all = Vec::from_iter(
            (0..100).flat_map(|seed| suppressed(&tally, &api, 0, seed).into_values()),
        );
        assert!((60..90).contains(&all.len()) && all.iter().all(|it| it == "PUT-kv-2"), "{all:?}");
    }

    #[test]
    fn a_template_is_restored_if_another_stops_succeeding() {
        let (api, mut tally) = (cluster::testing::api(), Tally::new(1, Default::default()));
        let is_omitted =
            |tally: &Tally| (0..20).any(|seed| !suppressed(tally, &api, 0, seed).is_empty());
        for run in 0..3 {
            tally.add(
                &Record {
                    last_burst: ["POST-ids".into()].into(),
                    ..failed(run, &["replicas: ids"])
                },
                "",
            );
        }

        for run in 3..6 {
            assert!(is_omitted(&tally));
            let omitted = [("replicas: ids".into(), "POST-ids".into())].into();
            let refused = ["DELETE /ids/<id>".into()].into();
            tally.add(&Record { omitted, refused, ..record(run, Overall::Valid, &[]) }, "");
        }
        assert!(!is_omitted(&tally));
    }

    #[test]
    fn a_group_is_omitted_until_one_of_its_templates_succeeds() {
        let (api, mut tally) = (cluster::testing::api(), Tally::new(1, Default::default()));
        let omitting = |tally: &Tally| {
            (0..100).filter(|it| futile_groups(tally, &api, 0, *it) == ["kv"]).count()
        };
        for run in 0..2 {
            assert_eq!(omitting(&tally), 0);
            let refused = ["PUT /kv/<key> 1".into()].into();
            tally.add(&Record { refused, ..record(run, Overall::Unknown, &[]) }, "");
        }
        assert!((80..100).contains(&omitting(&tally)));

        tally.exercised.get_or_insert_default().templates.insert("PUT /kv/<key> 2".into(), true);
        assert_eq!(omitting(&tally), 0);
    }
}
