//! What a run without a violation has left out.

use results::fault_group::Group;
use results::scenario::Mode;
use results::{Check, CheckVerdict, RunManifest, RunVerdict};

/// They test a protocol that tolerates lying nodes, so no other system misses them.
const BYZANTINE: [Group; 4] = [Group::Adversary, Group::Twins, Group::Lie, Group::Mitm];

/// One line for the run's mode, one for the faults that never took effect, and one for each reason
/// why checks were skipped. A history has no `manifest`.
pub fn lines(verdict: &RunVerdict, manifest: Option<&RunManifest>) -> Vec<String> {
    let of_run =
        manifest.into_iter().flat_map(|it| [Some(mode(it)), faults(verdict, it)]).flatten();
    of_run.chain(skipped(verdict)).collect()
}

fn mode(manifest: &RunManifest) -> String {
    let mode = manifest.scenario.mode;
    match mode {
        Mode::Lockstep => format!("real time: the run had a virtual clock (--mode {mode})"),
        _ => format!(
            "rare orders of events, which --mode lockstep explores: the run was in real time (--mode {mode})"
        ),
    }
}

fn faults(verdict: &RunVerdict, manifest: &RunManifest) -> Option<String> {
    let effective = verdict.faults.iter().filter(|it| it.effective > 0);
    let happened = Vec::from_iter(effective.filter_map(|it| Group::of_fault(&it.fault)));
    if happened.is_empty() {
        return Some("faults: none took effect".to_owned());
    }

    let applies = |it: &&Group| !BYZANTINE.contains(it) || !manifest.byzantine.is_empty();
    let missing = Group::ALL.iter().filter(applies).filter(|it| !happened.contains(it));
    let names = Vec::from_iter(missing.map(|it| match it {
        // Killed nodes restart too.
        Group::Restart => "restart (after SIGTERM)",
        Group::Process => "process (one of a node's several)",
        _ => it.name(),
    }));
    (!names.is_empty()).then(|| format!("faults that never happened: {}", names.join(", ")))
}

fn skipped(verdict: &RunVerdict) -> Vec<String> {
    let mut groups: Vec<(&str, Vec<&str>)> = Vec::new();
    let all = verdict.checks.iter().filter(|it| it.verdict == CheckVerdict::Skipped);
    for check in all.clone().filter(|it| it.name != Check::NOT_COVERED) {
        match groups.iter_mut().find(|(reason, _)| *reason == check.reason) {
            Some((_, names)) => names.push(&check.name),
            None => groups.push((&check.reason, vec![&check.name])),
        }
    }

    let groups =
        groups.iter().map(|(why, names)| format!("not checked: {} ({why})", names.join(", ")));
    let limits = all.filter(|it| it.name == Check::NOT_COVERED);
    groups.chain(limits.map(|it| format!("not covered: {}", it.reason))).collect()
}
