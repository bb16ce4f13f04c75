//! Describes fault events for the timeline.

use std::time::Duration;

use serde_json::Value as Json;

use super::{Step, listed};
use crate::fault_group::Group;
use crate::power_loss::PowerLoss;
use crate::{FaultEvent, FaultOp, Span};

/// Longer lists of links are replaced by a count.
const LINKS_SHOWN: usize = 8;
const LOST_WRITES_SHOWN: usize = 3;

pub(super) fn push_faults(faults: &[FaultEvent], steps: &mut Vec<Step>) {
    for event in faults {
        let group = Group::of_fault(&event.fault);
        let text = match event.op {
            FaultOp::Inject => Some(injected(event, group)),
            FaultOp::Heal => healed(event, group),
            FaultOp::Evidence => observed(event),
            FaultOp::Skip => None,
        };
        steps.extend(text.map(|text| Step::new(event.time, "", text)));
    }
}

/// Describes the effect that an `evidence` event records.
fn observed(event: &FaultEvent) -> Option<String> {
    let field = |key: &str| event.evidence.get(key).and_then(Json::as_str);
    let exit = field("exit").unwrap_or("?");
    if let Some(PowerLoss { lost, .. }) = PowerLoss::of(event).filter(|it| !it.lost.is_empty()) {
        let (shown, rest) = lost.split_at(lost.len().min(LOST_WRITES_SHOWN));
        let more = if rest.is_empty() { "" } else { "; more in faults.jsonl" };
        return Some(format!(
            "{} loses unsynced writes: {}{more}",
            field("node")?,
            shown.join("; ")
        ));
    }
    [
        ("crashed", "was restarted, and is killed again".to_owned()),
        ("terminated", format!("exits after SIGTERM ({exit})")),
        ("refused_by", format!("exits after the storage fault ({exit})")),
        ("data_of", "is down, and its data directory is replaced".to_owned()),
        ("switched", "is up with the other version".to_owned()),
    ]
    .into_iter()
    .find_map(|(key, text)| Some(format!("{} {text}", field(key)?)))
}

/// Describes an injected fault in one sentence.
pub fn describe_fault(event: &FaultEvent) -> String {
    injected(event, Group::of_fault(&event.fault))
}

/// `group` is `None` for a fault that this version does not know.
fn injected(event: &FaultEvent, group: Option<Group>) -> String {
    let (effect, hit) = (effect(event, group), &event.trigger["event"]);
    let shown = |text: &str| crate::shown(text.as_ref());
    let field = |key: &str| hit[key].as_str().filter(|it| !it.is_empty()).map(shown);
    let Some(site) = field("site") else { return effect };
    let source = field("file").map_or(String::new(), |file| format!(" ({file}:{})", hit["line"]));
    // A site named `FILE:LINE` does not show its function, so the function is appended.
    let function = field("function").filter(|it| !site.starts_with(&**it));
    let function = function.map_or(String::new(), |it| format!(" in {it}"));
    match (group, event.trigger["when"].get("after")) {
        (Some(Group::Stall), _) => format!("{effect} at {site}{function}{source}"),
        (_, None) => format!("{effect}, as a thread reaches {site}{function}{source}"),
        (_, Some(_)) => effect,
    }
}

fn effect(event: &FaultEvent, group: Option<Group>) -> String {
    let targets = listed(event.targets.iter().map(|id| id.as_str()));
    let are = if event.targets.len() == 1 { "is" } else { "are" };
    match group {
        _ if event.params.contains_key(super::kills::SURVIVED) => {
            format!("{} is injected on {targets}, with no recorded exit", event.fault)
        }
        Some(Group::Partition) if event.fault == "partition-flap" => {
            let (down, up) = (text_param(event, "down"), text_param(event, "up"));
            format!("{}, repeatedly: {down} down, {up} up", injected_on_links(event))
        }
        Some(Group::Kill) => match event.params.get("halt_after") {
            Some(after) => {
                format!("{targets} {are} killed within a step, after {after} effects")
            }
            None if event.params.contains_key("between_syncs") => {
                format!("{targets} {are} killed between two fsyncs")
            }
            None => format!("{targets} {are} killed"),
        },
        Some(Group::Disk) => format!("the disk of {targets} {}", disk(event)),
        Some(Group::Damage) if event.fault == "damage-truncate" => {
            format!("{targets} {are} killed, and a file is truncated")
        }
        Some(Group::Damage) => format!("{targets} {are} killed, and a bit on disk flips"),
        Some(Group::Restart | Group::Upgrade) => format!("{targets} {are} {}", restart(event)),
        Some(Group::Pause) => format!("{targets} {are} stopped"),
        Some(Group::Stall) => format!("a thread of {targets} stalls"),
        Some(Group::Process) => {
            let hit = if event.fault == "process-kill" { "killed" } else { "stopped" };
            format!("process {} of {targets} is {hit}", text_param(event, "process"))
        }
        Some(Group::Twins) => twins(event),
        Some(Group::Lie) => format!("{targets} {are} told to lie"),
        Some(Group::Adversary | Group::Mitm) => injected_on_links(event),
        Some(Group::Clock) => format!("the clock of {targets} {}", clock(event)),
        Some(Group::Transfer) => format!("the leader is asked to transfer leadership to {targets}"),
        Some(Group::Membership) => {
            let members = members(event).unwrap_or_else(|| params(event));
            format!("a membership change is requested: {members}")
        }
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
        | None => injected_on_links(event),
    }
}

/// Describes a twins fault: `twins are partitioned: n1, n2, n3 | n4, n5`.
fn twins(event: &FaultEvent) -> String {
    let rounds = event.params.get("rounds").and_then(Json::as_array).into_iter().flatten();
    let sides = |round: &Vec<Json>| round.iter().filter_map(names).collect::<Vec<_>>().join(" | ");
    let rounds: Vec<String> = rounds.filter_map(Json::as_array).map(sides).collect();
    let then = format!("; after {}: ", text_param(event, "every"));
    format!("twins are partitioned: {}", rounds.join(&then))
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
fn disk(event: &FaultEvent) -> String {
    let is_set = |key: &str| event.params.get(key) == Some(&Json::Bool(true));
    let errno = event.params.get("errno").and_then(Json::as_str).unwrap_or("an error");
    let which = if is_set("once") { "one" } else { "every" };
    let loss = if is_set("drop_dirty") { ", and drops the dirty pages" } else { "" };
    match event.fault.as_str() {
        "disk-write-error" => format!("fails {which} write with {errno}"),
        "disk-sync-error" => format!("fails {which} sync with {errno}{loss}"),
        "disk-short-write" => format!("shortens {which} write that spans sectors"),
        "disk-stall" => "stalls".to_owned(),
        other => format!("has fault {other}"),
    }
}

/// Describes a clock fault: `is set 1500ms ahead`, `runs 20 % too slow`.
fn clock(event: &FaultEvent) -> String {
    let number = |name: &str| event.params.get(name).and_then(Json::as_i64).filter(|it| *it != 0);
    let offset = number("offset_ns").map(|offset| {
        let side = if offset > 0 { "ahead" } else { "back" };
        format!("is set {} {side}", Span(Duration::from_nanos(offset.unsigned_abs())))
    });
    let rate = number("rate_ppb").map(|rate| {
        let side = if rate > 0 { "fast" } else { "slow" };
        format!("runs {} % too {side}", rate.unsigned_abs() as f64 / 1e7)
    });
    let parts: Vec<String> = offset.into_iter().chain(rate).collect();
    if parts.is_empty() { "is correct".to_owned() } else { parts.join(" and ") }
}

fn injected_on_links(event: &FaultEvent) -> String {
    if event.params.contains_key("messages") {
        return format!("individual messages are dropped or delayed: {}", params(event));
    }
    if let Some(ring) = event.params.get("ring").and_then(names) {
        return format!("{ring} form a ring, in which each reaches a different majority");
    }
    if let Some(Json::Array(zones)) = event.params.get("zones") {
        let zones = zones.iter().filter_map(names).collect::<Vec<_>>().join(" | ");
        return format!("messages between the zones {zones} take {}", text_param(event, "min"));
    }
    if let Some(sides) = sides(event) {
        return format!("{sides} cannot reach each other");
    }
    let links = match event.params.get("links").and_then(Json::as_array) {
        Some(links) if links.len() > LINKS_SHOWN => format!("{} links", links.len()),
        Some(links) => listed(links.iter().filter_map(Json::as_str)),
        None => String::new(),
    };
    match event.params.get("effect").and_then(Json::as_str) {
        Some("block" | "cut") => format!("all traffic is blocked on {links}"),
        Some("withhold") => match event.params.get("types").and_then(names) {
            Some(types) if !types.is_empty() => format!("{types} are held until GST on {links}"),
            _ => format!("all traffic is held until GST on {links}"),
        },
        Some("intercept") => format!("a man in the middle substitutes its key on {links}"),
        Some("reset") => format!("connections are reset at random on {links}"),
        Some("half-open") => format!("connections become half-open: the RST is lost on {links}"),
        Some("throttle") => {
            let rate = event.params.get("bytes_per_second").unwrap_or(&Json::Null);
            format!("bandwidth is limited to {rate} bytes/s on {links}")
        }
        Some("fragment") => format!("data arrives in tiny segments on {links}"),
        Some("corrupt") => format!("random bits flip on {links}"),
        Some("lose-reply") => format!("random replies are lost on {links}"),
        Some(effect) => format!("messages are subject to {effect} on {links}"),
        None => format!("fault {}", event.fault),
    }
}

/// The two sides of a complete, symmetric partition: `n1, n2 and n3, n4, n5`.
fn sides(event: &FaultEvent) -> Option<String> {
    let effect = event.params.get("effect").and_then(Json::as_str);
    let sides = event.params.get("sides")?.as_array()?;
    let sizes: Vec<usize> = sides.iter().filter_map(|side| Some(side.as_array()?.len())).collect();
    let links = event.params.get("links")?.as_array()?.len();
    let is_complete = sizes.len() == 2 && links == 2 * sizes[0] * sizes[1];
    let sides: Vec<String> = sides.iter().filter_map(names).collect();
    (is_complete && matches!(effect, Some("block" | "cut"))).then(|| sides.join(" and "))
}

fn text_param<'a>(event: &'a FaultEvent, key: &str) -> &'a str {
    event.params.get(key).and_then(Json::as_str).unwrap_or("?")
}

fn names(list: &Json) -> Option<String> {
    Some(listed(list.as_array()?.iter().filter_map(Json::as_str)))
}

/// The requested sequence of voter sets.
fn members(event: &FaultEvent) -> Option<String> {
    let sets = event.params.get("members")?.as_array()?;
    let voters = sets.iter().map(|set| names(set.get("voters")?));
    Some(voters.collect::<Option<Vec<String>>>()?.join("; then "))
}

fn healed(event: &FaultEvent, group: Option<Group>) -> Option<String> {
    let targets = listed(event.targets.iter().map(|id| id.as_str()));
    Some(match group {
        Some(Group::Kill | Group::Damage) => format!("{targets} may restart"),
        Some(Group::Restart) => match event.evidence.get("restarted").and_then(names) {
            Some(nodes) => format!("restart of {nodes}"),
            None => format!("{targets} may restart"),
        },
        Some(Group::Upgrade) => format!("the version change of {targets} is over"),
        Some(Group::Disk) => format!("the disk of {targets} works again"),
        Some(Group::Pause) => format!("{targets} may resume (SIGCONT)"),
        Some(Group::Process) if event.fault == "process-kill" => {
            format!("the killed process of {targets} may restart")
        }
        Some(Group::Process) => format!("the stopped process of {targets} may resume (SIGCONT)"),
        Some(Group::Twins) => "the partition between the twins is over".to_owned(),
        Some(Group::Lie) => format!("the order to lie is lifted for {targets}"),
        Some(Group::Clock) => format!("the clock of {targets} is restored"),
        Some(Group::Membership) => "the original membership is requested".to_owned(),
        Some(Group::Adversary) => "GST: the held messages are delivered".to_owned(),
        Some(Group::Stall) => format!("the stalled thread of {targets} may continue"),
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
            "" => format!("{} is over", crate::vacuity::kind_of(&event.fault)),
            _ => format!("{} of {targets} is over", crate::vacuity::kind_of(&event.fault)),
        },
    })
}

fn params(event: &FaultEvent) -> String {
    serde_json::to_string(&event.params).unwrap_or_default()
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
        let kill = |lost| json!({ "node": "n1", "power_loss": { "lost": lost } });
        let log = [
            event(FaultOp::Evidence, kill(json!(["create a"]))),
            event(FaultOp::Evidence, kill(json!([]))),
            event(FaultOp::Evidence, json!({ "crashed": "n1" })),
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
}
