//! Describes fault events for the timeline.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::NodeId;

use super::links::{Graph, each_side};
use super::{Step, listed};
use crate::fault_group::Group;
use crate::fault_log::{
    Cause, FaultEvidence, FaultParams, LinkEffect, LinkParams, LinkShape, MatchedEvent,
};
use crate::power_loss::PowerLoss;
use crate::{FaultEvent, FaultOp, Span};

/// Longer lists of links are summarised.
const LINKS_SHOWN: usize = 4;
const LOST_WRITES_SHOWN: usize = 3;
/// Faults are extended in steps of this length. A smaller delay is that of a timer.
const EXTENSION_MIN_NS: u64 = 50_000_000;

pub(super) fn push_faults(faults: &[FaultEvent], steps: &mut Vec<Step>) {
    let mut planned_ends = BTreeMap::new();
    for event in faults {
        let group = Group::of_fault(&event.fault);
        let lasts = event
            .lasts_ns
            .filter(|_| event.op == FaultOp::Inject && event.params.contains_key("links"));
        planned_ends.extend(lasts.map(|it| (event.id, event.time.saturating_add(it))));
        let extension = planned_ends.get(&event.id).map_or(0, |it| event.time.saturating_sub(*it));

        let text = match event.op {
            FaultOp::Inject => Some(injected(event, group)),
            FaultOp::Heal if extension >= EXTENSION_MIN_NS => healed(event, group).map(|text| {
                format!(
                    "{text}, {} ms late: a fault on links lasts until it has affected a message",
                    extension / 1_000_000
                )
            }),
            FaultOp::Heal => healed(event, group),
            FaultOp::Evidence => observed(event),
            FaultOp::Skip => None,
        };
        steps.extend(text.map(|text| Step::new(event.time, "", text)));
    }
}

/// Describes the effect that an `evidence` event records.
fn observed(event: &FaultEvent) -> Option<String> {
    use FaultEvidence::*;
    Some(match event.observed() {
        Killed { node, power_loss: Some(PowerLoss { lost, .. }), .. } if !lost.is_empty() => {
            let (shown, rest) = lost.split_at(lost.len().min(LOST_WRITES_SHOWN));
            let more = if rest.is_empty() { "" } else { "; more in faults.jsonl" };
            format!("{node} loses unsynced writes: {}{more}", shown.join("; "))
        }
        CrashedAgain { crashed, .. } => format!("{crashed} was restarted, and is killed again"),
        Terminated { terminated, exit } => format!("{terminated} exits after SIGTERM ({exit})"),
        Refused { refused_by, exit } | DataRefused { refused_by, exit, .. } => {
            format!("{refused_by} exits after the storage fault ({exit})")
        }
        DataReplaced { data_of, .. } => {
            format!("{data_of} is down, and its data directory is replaced")
        }
        Switched { switched, .. } => format!("{switched} is up with the other version"),
        _ => return None,
    })
}

/// Describes an injected fault in one sentence.
pub fn describe_fault(event: &FaultEvent) -> String {
    injected(event, Group::of_fault(&event.fault))
}

/// `group` is `None` for a fault that this version does not know.
fn injected(event: &FaultEvent, group: Option<Group>) -> String {
    let effect = effect(event, group);
    let Cause::Fired { when, event: MatchedEvent::Site { site, function, file, line, .. }, .. } =
        event.cause()
    else {
        return effect;
    };

    let [site, function, file] = [site, function, file].map(|it| crate::shown(it.as_ref()));
    let source = if file.is_empty() { file } else { format!(" ({file}:{line})") };
    // A site named `FILE:LINE` does not show its function, so the function is appended.
    let function =
        if site.starts_with(&function) { String::new() } else { format!(" in {function}") };
    match (group, when.after) {
        (Some(Group::Stall), _) => format!("{effect} at {site}{function}{source}"),
        (_, None) => format!("{effect}, as a thread reaches {site}{function}{source}"),
        (_, Some(_)) => effect,
    }
}

fn effect(event: &FaultEvent, group: Option<Group>) -> String {
    let targets = names(&event.targets);
    let are = if event.targets.len() == 1 { "is" } else { "are" };

    match (group, event.parameters()) {
        _ if event.params.contains_key(super::kills::SURVIVED) => {
            format!("{} is injected on {targets}, with no recorded exit", event.fault)
        }
        (_, FaultParams::Kill { halt_after: Some(after), .. }) => {
            format!(
                "{targets} {are} killed while handling an input, after {after} of the resulting messages and disk operations"
            )
        }
        (_, FaultParams::Kill { between_syncs: Some(_), .. }) => {
            format!("{targets} {are} killed between two fsyncs")
        }
        (Some(Group::Kill), _) => format!("{targets} {are} killed"),
        (Some(Group::Restart | Group::Upgrade), _) => format!("{targets} {are} {}", restart(event)),
        (Some(Group::Pause), _) => format!("{targets} {are} stopped"),
        (Some(Group::Stall), _) => format!("a thread of {targets} stalls"),
        (_, FaultParams::Process { process }) => {
            let hit = if event.fault == "process-kill" { "killed" } else { "stopped" };
            format!("process {process} of {targets} is {hit}")
        }

        (_, FaultParams::Disk { once, errno, drop_dirty, .. }) => {
            format!("the disk of {targets} {}", disk(&event.fault, once, errno, drop_dirty))
        }
        (Some(Group::Damage), _) if event.fault == "damage-truncate" => {
            format!("{targets} {are} killed, and a file is truncated")
        }
        (Some(Group::Damage), _) => format!("{targets} {are} killed, and a bit on disk flips"),
        (_, FaultParams::Clock { offset_ns, rate_ppb, .. }) => {
            format!("the clock of {targets} {}", clock(offset_ns, rate_ppb))
        }

        (Some(Group::Lie), _) => format!("{targets} {are} told to lie"),
        (Some(Group::Transfer), _) => {
            format!("the leader is asked to transfer leadership to {targets}")
        }
        (_, FaultParams::Membership { members }) => {
            let steps = members.iter().map(|it| match &it.learners[..] {
                [] => format!("voters {}", names(&it.voters)),
                learners => {
                    format!("voters {}, and learners {}", names(&it.voters), names(learners))
                }
            });
            format!("a membership change is requested: {}", Vec::from_iter(steps).join("; then "))
        }
        (_, FaultParams::Links(links)) => injected_on_links(event, &links),
        _ => format!("fault {}", event.fault),
    }
}

fn restart(event: &FaultEvent) -> &'static str {
    match event.fault.as_str() {
        "restart-graceful" => "sent SIGTERM",
        "restart-crash" => "killed, and will be killed again during recovery",
        "restart-empty" => "killed, and will restart with an empty data directory",
        "restart-stale" => "killed for a backup, and will later be reverted to it",
        "upgrade-node" => "due to restart with the target version",
        "upgrade-rollback" => "due to restart with the initial version",
        _ => "restarted",
    }
}

/// Describes a disk fault: `fails one sync with EIO`.
fn disk(fault: &str, once: Option<bool>, errno: Option<String>, drops: Option<bool>) -> String {
    let errno = errno.as_deref().unwrap_or("an error");
    let which = if once == Some(true) { "one" } else { "every" };
    let loss = if drops == Some(true) { ", and drops the dirty pages" } else { "" };
    match fault {
        "disk-write-error" => format!("fails {which} write with {errno}"),
        "disk-sync-error" => format!("fails {which} sync with {errno}{loss}"),
        "disk-short-write" => format!("shortens {which} write that spans sectors"),
        "disk-stall" => "stalls".to_owned(),
        other => format!("has fault {other}"),
    }
}

/// Describes a clock fault: `is set 1500ms ahead`, `runs 20 % too slow`.
fn clock(offset_ns: Option<i64>, rate_ppb: Option<i64>) -> String {
    let offset = offset_ns.filter(|it| *it != 0).map(|offset| {
        let side = if offset > 0 { "ahead" } else { "back" };
        format!("is set {} {side}", Span(Duration::from_nanos(offset.unsigned_abs())))
    });
    let rate = rate_ppb.filter(|it| *it != 0).map(|rate| {
        let side = if rate > 0 { "fast" } else { "slow" };
        format!("runs {} % too {side}", rate.unsigned_abs() as f64 / 1e7)
    });
    let parts: Vec<String> = offset.into_iter().chain(rate).collect();
    if parts.is_empty() { "is correct".to_owned() } else { parts.join(" and ") }
}

fn injected_on_links(event: &FaultEvent, params: &LinkParams) -> String {
    let groups =
        |all: &Vec<Vec<NodeId>>| Vec::from_iter(all.iter().map(|it| names(it))).join(" | ");
    match (&params.shape, &params.effect) {
        (Some(LinkShape::Messages { .. }), _) => {
            format!(
                "individual messages are dropped or delayed: {}",
                serde_json::json!(event.params)
            )
        }
        (Some(LinkShape::Ring { ring }), _) => {
            format!("{} form a ring, in which each reaches a different majority", names(ring))
        }
        (Some(LinkShape::Zones { zones }), Some(LinkEffect::Delay { min, .. })) => {
            format!("messages between the zones {} take {min}", groups(zones))
        }
        (Some(LinkShape::Rounds { rounds, every }), _) => {
            let then = format!("; after {}: ", every.unwrap_or_default());
            format!(
                "twins are partitioned: {}",
                Vec::from_iter(rounds.iter().map(groups)).join(&then)
            )
        }
        (Some(LinkShape::Flap { down, up, .. }), Some(effect)) => {
            format!("{}, repeatedly: {down} down, {up} up", link_effect(params, effect))
        }
        (_, Some(LinkEffect::Block | LinkEffect::Cut))
            if event.group() == Some(Group::ClientLinks) =>
        {
            let links = params.links.as_deref().unwrap_or_default();
            format!("clients' traffic is blocked on {}", Graph::of(links).summary())
        }
        (_, Some(effect)) if event.fault == "partition-bridge" && !event.targets.is_empty() => {
            format!("{}, which both reach {}", link_effect(params, effect), names(&event.targets))
        }
        (_, Some(effect)) => link_effect(params, effect),
        (_, None) => format!("fault {}", event.fault),
    }
}

fn link_effect(params: &LinkParams, effect: &LinkEffect) -> String {
    use LinkEffect::*;
    let all = params.links.as_deref().unwrap_or_default();
    let graph = Graph::of(all);
    let links = match all.len() > LINKS_SHOWN {
        true => graph.summary(),
        false => listed(all.iter().map(String::as_str)),
    };

    match effect {
        Block | Cut => match graph.sides().as_deref() {
            Some([one, other]) => format!("a partition separates {one} from {other}"),
            Some(sides) => format!("a partition separates {} from each other", each_side(sides)),
            None => format!("all traffic is blocked on {links}"),
        },
        Withhold { types } if types.is_empty() => {
            format!("all traffic is held back on {links}")
        }
        Withhold { types } => {
            format!("{} are held back on {links}", listed(types.iter().map(String::as_str)))
        }
        Intercept => format!("a man in the middle substitutes its key on {links}"),
        Reset { .. } => format!("connections are reset at random on {links}"),
        HalfOpen => format!("connections become half-open: the RST is lost on {links}"),
        Throttle { bytes_per_second } => {
            format!("bandwidth is limited to {bytes_per_second} bytes/s on {links}")
        }
        Fragment { .. } => format!("data arrives in tiny segments on {links}"),
        Corrupt { .. } => format!("random bits flip on {links}"),
        LoseReply { .. } => format!("random replies are lost on {links}"),
        Drop { .. } => format!("messages are randomly dropped on {links}"),
        Delay { .. } => format!("messages are delayed on {links}"),
        Duplicate { .. } => format!("messages are randomly duplicated on {links}"),
        Reorder { .. } => format!("messages are randomly reordered on {links}"),
        Replay { .. } => format!("messages are randomly delivered again later on {links}"),
    }
}

fn names(nodes: &[NodeId]) -> String {
    listed(nodes.iter().map(NodeId::as_str))
}

fn healed(event: &FaultEvent, group: Option<Group>) -> Option<String> {
    let targets = listed(event.targets.iter().map(|id| id.as_str()));
    Some(match group {
        Some(Group::Kill | Group::Damage) => format!("the downtime of {targets} ends"),
        Some(Group::Restart) => match event.healing().restarted {
            Some(nodes) => format!("restart of {}", names(&nodes)),
            None => format!("the downtime of {targets} ends"),
        },
        Some(Group::Upgrade) => format!("the version change of {targets} ends"),
        Some(Group::Disk) => format!("the disk of {targets} works again"),
        Some(Group::Pause) => format!("{targets} gets SIGCONT"),
        Some(Group::Process) if event.fault == "process-kill" => {
            format!("the downtime of the killed process of {targets} ends")
        }
        Some(Group::Process) => format!("the stopped process of {targets} gets SIGCONT"),
        Some(Group::Twins) => "the partition between the twins is healed".to_owned(),
        Some(Group::Lie) => format!("the order to lie is lifted for {targets}"),
        Some(Group::Clock) => format!("the clock of {targets} is restored"),
        Some(Group::Membership) => "the original membership is requested".to_owned(),
        Some(Group::Adversary) => {
            "the held messages are delivered (global stabilisation time)".to_owned()
        }
        Some(Group::Stall) => format!("the stall of {targets} ends"),
        Some(Group::Mitm) => "the man in the middle leaves".to_owned(),
        // A leadership transfer has nothing to undo.
        Some(Group::Transfer) => return None,
        Some(
            Group::Partition
            | Group::Drop
            | Group::Delay
            | Group::Duplicate
            | Group::Reorder
            | Group::Replay
            | Group::ClientLinks,
        )
        | Some(Group::Tcp)
        | None => match targets.as_str() {
            "" => format!("the fault {} is healed", crate::vacuity::kind_of(&event.fault)),
            _ => format!(
                "the fault {} on {targets} is healed",
                crate::vacuity::kind_of(&event.fault)
            ),
        },
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn clocks_are_described_in_words() {
        for (params, expected) in [
            (
                json!({ "offset_ns": 1_500_000_000, "rate_ppb": 0 }),
                "the clock of n1 is set 1500ms ahead",
            ),
            (json!({ "offset_ns": -7_000_000 }), "the clock of n1 is set 7ms back"),
            (json!({ "rate_ppb": -460_000_000 }), "the clock of n1 runs 46 % too slow"),
            (
                json!({ "offset_ns": 1_000_000, "rate_ppb": 5_000_000 }),
                "the clock of n1 is set 1ms ahead and runs 0.5 % too fast",
            ),
        ] {
            let event = json!({
                "id": 0, "time": 1, "op": "inject", "fault": "clock-jump", "targets": ["n1"], "params": params,
                "trigger": "schedule", "evidence": null
            });
            assert_eq!(describe_fault(&serde_json::from_value(event).unwrap()), expected);
        }
    }

    #[test]
    fn later_kills_lost_writes_and_restarts_are_steps() {
        let event =
            |op, evidence| FaultEvent { evidence, ..FaultEvent::new(0, 0, op, "restart-crash") };
        let kill =
            |lost| json!({ "node": "n1", "exit": "SIGKILL", "power_loss": { "lost": lost } });
        let log = [
            event(FaultOp::Evidence, kill(json!(["create a"]))),
            event(FaultOp::Evidence, kill(json!([]))),
            event(FaultOp::Evidence, json!({ "crashed": "n1", "incarnation": 1 })),
            event(FaultOp::Heal, json!({ "restarted": ["n1"] })),
        ];
        let mut steps = Vec::new();
        push_faults(&log, &mut steps);
        let shown: Vec<&str> = steps.iter().map(|step| step.text.as_str()).collect();
        assert_eq!(
            shown,
            [
                "n1 loses unsynced writes: create a",
                "n1 was restarted, and is killed again",
                "restart of n1"
            ]
        );
    }

    #[test]
    fn a_partition_that_outlasts_its_duration_says_why() {
        let mut inject = FaultEvent::new(0, 0, FaultOp::Inject, "partition-one");
        inject.lasts_ns = Some(200_000_000);
        inject.params.insert("links".into(), json!(["n1->n2"]));

        for (time, is_late) in [(201_000_000, false), (700_000_000, true)] {
            let (heal, mut steps) =
                (FaultEvent::new(0, time, FaultOp::Heal, "partition-one"), Vec::new());
            push_faults(&[inject.clone(), heal], &mut steps);
            assert_eq!(steps[1].text.contains("ms late"), is_late, "{}", steps[1].text);
        }
    }
}
