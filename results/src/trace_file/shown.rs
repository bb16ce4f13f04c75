//! Selects the Raft group that timelines, reports and exports show.

use crate::evidence::Evidence;
use crate::manifest::RunManifest;
use crate::observers::Observed;
use crate::window::traced;
use crate::{Check, RunDir, compressed};

/// Restricts the run to one group, and also returns the group's name. Selects the first group with
/// a finding in `checks`, or else the one with the largest traces. A run without groups is returned
/// unchanged.
pub fn shown_group<'a>(
    run: &RunDir,
    checks: impl IntoIterator<Item = &'a Check>,
) -> (RunDir, Option<String>) {
    let observed = RunManifest::read(&run.manifest()).and_then(|it| Observed::read(run, &it));
    let groups = observed.ok().flatten().unwrap_or_default().groups;
    let bytes = |group: &usize| -> u64 {
        let run = run.of_group(*group);
        let paths = traced(&run).into_iter().map(|(node, number)| run.node_trace(&node, number));
        paths.filter_map(|path| compressed::length(&path).ok()).sum()
    };
    let accused = checks.into_iter().find_map(|check| Evidence::of(check).group_index);
    match accused.or_else(|| (0..groups.len()).max_by_key(bytes)) {
        Some(group) => (run.of_group(group), groups.get(group).cloned()),
        None => (run.clone(), None),
    }
}
