//! The first candidates of shrinking (*cuts*): the parts of a run that its finding suggests, the
//! smallest first.
//!
//! A finding often cites the operations or names the keys that matter. Trying those first, with few
//! faults or none, can remove most of a scenario in a few runs, where ddmin would need many.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster::manifest::{DifferingField, Manifest};
use cluster::system::api::Save;
use engine::coordinator::position_in;
use protocol::NodeId;
use results::ops::Op;
use results::script::{ScriptedFault, ScriptedOp, micro_operations};
use results::timeline::Subject;
use results::{Error, RunDir, Settings, Span};

use super::explicit::{Operation, is_fence, operations, timed_faults, with_faults};
use super::finding_time::workload_end;
use super::passes::nodes::{as_kill, is_restart};
use super::passes::time::{GAPS, with_gaps};
use super::passes::workload::with_micro_operations;

/// The last operations and faults before the onset that are tried alone.
const LAST_OPERATIONS: usize = 30;
const LAST_FAULTS: usize = 3;

/// The operations that a finding may need. Each is a set of history lines.
struct Circles {
    /// Its own, or else the last on the objects that it names.
    cited: BTreeSet<u64>,
    /// With the writes that directly precede them, and with what created their objects.
    near: BTreeSet<u64>,
    /// With all writes to their objects.
    touching: BTreeSet<u64>,
}

/// # Errors
/// A file of the run cannot be read.
pub fn cuts(
    run: &RunDir,
    manifest: &Manifest,
    subject: &Subject,
    reason: &str,
) -> Result<Vec<Settings>, Error> {
    let (scenario, all) = (with_faults(run, manifest)?, workload(run, manifest, subject));
    let earlier =
        Vec::from_iter(all.iter().map(|it| &it.recorded).filter(|it| it.invoked <= subject.time));
    let divergence = manifest.internal.states.iter().flat_map(|it| &it.divergence);
    let field = divergence.flat_map(|it| &it.fields).find(|it| reason.contains(&it.place()));
    let circles = if manifest.internal.states.is_some() {
        of_commands(&earlier, field)
    } else {
        of_operations(&earlier, subject)
    };

    let script = |lines: BTreeSet<u64>| {
        Vec::from_iter(
            all.iter().filter(|it| lines.contains(&it.recorded.line)).map(|it| it.scripted.clone()),
        )
    };
    let [mut cited, near, touching] = [circles.cited, circles.near, circles.touching].map(script);
    let everything = Vec::from_iter(all.iter().map(|it| it.scripted.clone()));
    // Alone, they lack the writes to which their positions refer.
    let has_positions = everything.iter().any(|it| it.position.is_some());
    cited.retain(|_| !has_positions || subject.cited.is_empty());
    // A finding without an object, such as a crash, may need no operation.
    let first = Vec::from_iter(everything.first().filter(|_| touching.is_empty()).cloned());

    let ready = manifest.times.ready.unwrap_or(0);
    let since_ready = |time: u64| Duration::from_nanos(time.saturating_sub(ready));
    let timed = timed_faults(run, manifest)?;
    let before = &timed[..timed.partition_point(|it| it.at.0 <= since_ready(subject.onset))];
    let last = &before[before.len().saturating_sub(LAST_FAULTS)..];

    let restart =
        Vec::from_iter(last_restart(before, &Vec::from_iter(subject.nodes.iter().cloned())));

    let healed = since_ready(manifest.times.healed_at.unwrap_or(u64::MAX));
    let cut = |op: &[ScriptedOp], fault: &[ScriptedFault]| scripted(&scenario, op, fault, healed);
    let mut cuts = vec![
        hurried(cut(&cited, &[])),
        hurried(at_once(&cut(&cited, &[]), subject)),
        hurried(cut(&near, &[])),
        hurried(cut(&touching, &[])),
        hurried(cut(&cited, &restart)),
        hurried(cut(&touching, &restart)),
        hurried(cut(&near, last)),
        cut(&cited, &scenario.fault),
        cut(&first, &scenario.fault),
        cut(&touching, &timed),
        cut(&touching, &scenario.fault),
        cut(&everything, &[]),
        cut(&everything, &restart),
        cut(&everything, &timed),
        cut(&everything, &scenario.fault),
    ];

    let has_early_fault = manifest.times.first_fault.is_some_and(|it| it <= subject.time);
    cuts.retain(|it| !it.op.is_empty() && (has_early_fault || it.fault.is_empty()));
    Ok(cuts)
}

/// The last restart of one of these nodes, or else of any. Its effect lasts, however many faults follow it.
fn last_restart(faults: &[ScriptedFault], nodes: &[NodeId]) -> Option<ScriptedFault> {
    let restarts =
        faults.iter().filter_map(|it| if is_restart(it) { Some(it.clone()) } else { as_kill(it) });
    restarts.max_by_key(|it| it.targets.iter().any(|node| nodes.contains(node)))
}

/// The operations that a script must have. The harness adds fences, and ends it with reads of its keys.
fn workload(run: &RunDir, manifest: &Manifest, subject: &Subject) -> Vec<Operation> {
    let (mut all, healed) =
        (operations(run, manifest), manifest.times.healed_at.unwrap_or(u64::MAX));
    all.retain(|Operation { recorded: op, scripted }| {
        let is_underived = scripted.key.is_none() && scripted.value.is_object();
        let is_workload = op.invoked < workload_end(manifest) || is_underived;
        !is_fence(manifest, op)
            && (op.invoked < healed || is_workload && op.invoked <= subject.time)
    });
    all
}

fn lines<'a>(ops: impl IntoIterator<Item = &'a &'a Op>) -> BTreeSet<u64> {
    ops.into_iter().map(|it| it.line).collect()
}

fn of_operations(all: &[&Op], subject: &Subject) -> Circles {
    let requests =
        BTreeSet::from_iter(subject.cited.iter().filter(|it| !it.writes).map(Op::request));
    let is_poll = |op: &Op| !op.writes && requests.contains(&op.request());
    let is_write = |op: &Op| op.writes && subject.is_touched_by(op);
    let mut cited = lines(all.iter().filter(|it| subject.cites(it)));
    let touching = lines(all.iter().filter(|it| is_write(it) || is_poll(it)));

    // The latest write of each kind, as of each cited operation.
    let (mut near, mut latest) = (cited.clone(), BTreeMap::new());
    for op in all {
        if subject.cites(op) {
            near.extend(latest.values());
        } else if subject.has_revision(op) {
            near.insert(op.line);
        } else if is_write(op) && op.is_ok() {
            latest.insert((op.f.as_str(), op.key.to_string()), op.line);
        }
    }
    if cited.len() < subject.cited.len() {
        near.extend(latest.values());
    }
    if subject.cited.is_empty() {
        cited = with_creators(
            all,
            lines(all.iter().rev().filter(|it| subject.is_touched_by(it)).take(LAST_OPERATIONS)),
        );
        near.extend(lines(
            all.iter().rev().filter(|it| it.invoked <= subject.onset).take(LAST_OPERATIONS),
        ));
    }

    Circles { cited, near: with_creators(all, near), touching }
}

/// A finding of the workload `api` cites nothing, but a divergence has a group and a read.
fn of_commands(all: &[&Op], field: Option<&DifferingField>) -> Circles {
    let text = |op: &Op| op.argument.as_str().unwrap_or_default().to_owned();
    let words = |text: &str| {
        BTreeSet::from_iter(text.split(|it: char| !it.is_alphanumeric()).map(str::to_owned))
    };
    // The general path lacks the values that the read's template draws.
    let objects = field.map_or_default(|it| &words(&it.read) - &words(&it.path));

    let is_in_group = |op: &Op| {
        field.is_none_or(|it| {
            [&*it.group, cluster::system::api::WORKLOAD].iter().any(|name| op.key == *name)
        })
    };
    let group = Vec::from_iter(all.iter().copied().filter(|it| is_in_group(it)));
    let last = lines(group.iter().rev().take(LAST_OPERATIONS));
    let naming = group.iter().rev().filter(|it| !words(&text(it)).is_disjoint(&objects));
    let accepted = lines(group.iter().filter(|it| it.value()["refused"] != true));

    Circles {
        cited: with_creators(all, lines(naming.take(LAST_OPERATIONS))),
        touching: &accepted | &last,
        near: with_creators(all, last),
    }
}

/// Adds the operations that created the streams, consumers, leases, positions and saved values that these use.
fn with_creators(all: &[&Op], mut kept: BTreeSet<u64>) -> BTreeSet<u64> {
    let mut used = BTreeSet::new();
    for op in all.iter().rev() {
        let (kind, key, value) = (op.f.as_str(), &op.key, &op.argument);
        let (command, save) = Save::split(value.as_str().unwrap_or_default());
        let named = ["lease", "consumer"]
            .into_iter()
            .find_map(|it| Some(format!("{key} {it} {}", value.get(it)?)));

        let creates = ["create", "subscribe", "lease-grant"].contains(&kind);
        let own = named.clone().or(Some(key.to_string())).filter(|_| creates);
        let created = save.map(|it| it.name.to_owned()).or(own).filter(|_| op.is_ok());
        let position = |value| position_in(value).map(|it| format!("{key} at {it}"));
        let is_referred_to = op.writes && position(op.value()).is_some_and(|it| used.contains(&it));
        if created.as_ref().is_some_and(|it| used.remove(it)) || is_referred_to {
            kept.insert(op.line);
        }

        if kept.contains(&op.line) {
            used.extend(position(value));
            used.extend(
                named
                    .into_iter()
                    .chain([key.to_string()])
                    .filter(|it| Some(it) != created.as_ref()),
            );
            used.extend(
                command.split('<').skip(1).filter_map(|it| Some(it.split_once('>')?.0.to_owned())),
            );
        }
    }
    kept
}

/// A script that goes on after the last heal must still end its faults there.
fn scripted(
    scenario: &Settings,
    op: &[ScriptedOp],
    fault: &[ScriptedFault],
    healed: Duration,
) -> Settings {
    let mut cut = Settings { op: op.to_vec(), fault: fault.to_vec(), ..scenario.clone() };
    if let Some(last) = op.last().filter(|it| it.at >= scenario.time_limit) {
        cut.time_limit = Span(last.at.0 + Duration::from_millis(1));
        for fault in &mut cut.fault {
            let left = Span(healed.saturating_sub(fault.at.0).max(Duration::from_millis(1)));
            fault.lasts = Some(fault.lasts.map_or(left, |lasts| lasts.min(left)));
        }
    }
    cut
}

/// Transactions may have overlapped only because they waited for others, so these begin together,
/// on the finding's keys alone.
fn at_once(cut: &Settings, subject: &Subject) -> Settings {
    let mut cut = with_micro_operations(cut, |_, _, key| subject.has_key(key));
    cut.op.retain(|it| micro_operations(&it.value).is_some());
    cut.op.iter_mut().for_each(|it| it.at = Span::default());
    cut
}

/// An idle cluster costs CPU time too. Faults need longer pauses, for their elections.
fn hurried(cut: Settings) -> Settings {
    with_gaps(&cut, GAPS[if cut.fault.is_empty() { 1 } else { 2 }])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_last_restart_of_the_failed_node_is_tried_alone_and_as_a_plain_kill() {
        let faults = [
            ("kill-one", "n1"),
            ("disk-write-error", "n1"),
            ("kill-one", "n2"),
            ("pause-one", "n1"),
        ];
        let faults = faults.map(|(kind, node)| {
            serde_json::from_value(json!({ "kind": kind, "targets": [node] })).unwrap()
        });

        let own = last_restart(&faults[1..], &["n1".into()]).unwrap();
        assert_eq!((&*own.kind, &own.targets[0]), ("kill-one", &"n1".into()));
        assert_eq!(last_restart(&faults, &["n3".into()]).as_ref(), Some(&faults[2]));
    }

    #[test]
    fn a_divergence_suggests_the_commands_on_its_object_and_what_they_use() {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create_unlinked(out.path(), 0, || 0).unwrap();
        let commands =
            ["NEW => id.1 = /id", "NEW => id.1 = /id", "SET k1 <id.1>", "SET k12 x", "DEL k1"];
        let event = |kind, value| {
            format!("{}\n", json!({ "process": 0, "type": kind, "key": "g", "value": value }))
        };
        std::fs::write(
            run.history(),
            commands.map(|it| event("invoke", it) + &event("ok", it)).concat(),
        )
        .unwrap();

        let field = json!({
            "nodes": ["n1", "n2"], "group": "g", "read": "GET k1", "path": "GET <key>",
            "pointer": "", "selector": "", "is_of_order": false, "values": ["", ""],
        });
        let ops = Vec::from_iter(Op::all(&run));
        let circles =
            of_commands(&Vec::from_iter(&ops), Some(&serde_json::from_value(field).unwrap()));
        assert_eq!((circles.cited, circles.touching.len()), ([3, 5, 9].into(), 5));
    }
}
