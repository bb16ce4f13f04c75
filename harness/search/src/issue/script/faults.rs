//! The part of a bug report's shell script that injects faults, and recognises the recorded crash.
//!
//! The script runs without whitewater, so this module also says which faults a shell cannot inject.

use std::collections::BTreeMap;

use cluster::manifest::Manifest;
use judge::finding::Finding;
use results::fault_group::Group;
use results::fault_log::{FaultParams, LinkEffect, LinkShape};
use results::link::Link;
use results::power_loss::PowerLoss;
use results::{FaultEvent, FaultOp};

use super::requests::assignment;
use super::words;

/// A shorter part of a message could be in any log.
const FRAGMENT_MIN: usize = 8;

/// What a shell cannot do of this event.
pub fn obstacle(event: &FaultEvent) -> Option<String> {
    if PowerLoss::of(event).is_some_and(|it| !it.lost.is_empty()) {
        return Some("a power loss, which discards unsynced writes".into());
    }

    match (event.group(), event.parameters()) {
        _ if event.op != FaultOp::Inject => None,
        (_, FaultParams::Kill { halt_after: Some(_), .. }) => {
            Some("a kill just before a file operation".into())
        }
        (Some(Group::Kill | Group::Pause), _) => None,
        (Some(Group::Restart), _)
            if ["restart-graceful", "restart-empty"].contains(&&*event.fault) =>
        {
            None
        }
        (Some(Group::Stall), _) => Some("a stall of one thread at a code location".into()),
        _ if !blocked_links(event).is_empty() => None,
        _ => Some(format!("the fault {}", event.fault)),
    }
}

fn blocked_links(event: &FaultEvent) -> Vec<Link> {
    let params = event.link_params();
    let is_steady =
        !matches!(params.shape, Some(LinkShape::Flap { .. } | LinkShape::Rounds { .. }));
    let is_blocked = event.group() == Some(Group::Partition)
        && matches!(params.effect, Some(LinkEffect::Block | LinkEffect::Cut));
    params
        .links
        .iter()
        .flatten()
        .filter(|_| is_steady && is_blocked)
        .filter_map(|it| Link::parse(it))
        .collect()
}

pub struct Nemesis {
    pub stop_signal: String,
    /// By fault.
    pub blocked: BTreeMap<u64, Vec<Link>>,
}

impl Nemesis {
    pub fn code(&mut self, event: &FaultEvent) -> String {
        let on_targets = |command: &[&str]| {
            String::from_iter(
                event
                    .targets
                    .iter()
                    .map(|it| words(command.iter().copied().chain([it.as_str()])) + "\n"),
            )
        };
        let on_links = |verb, links: &[Link]| {
            String::from_iter(links.iter().map(|it| {
                words(["link", verb, &event.id.to_string(), it.from.as_str(), it.to.as_str()])
                    + "\n"
            }))
        };

        match (event.group(), event.op) {
            (Some(Group::Restart), FaultOp::Inject) if event.fault == "restart-graceful" => {
                on_targets(&["terminate", &self.stop_signal])
            }
            (Some(group), FaultOp::Inject) if group.restarts_nodes() => on_targets(&["stop"]),
            (Some(Group::Pause), FaultOp::Inject) => on_targets(&["signal", "STOP"]),
            (Some(Group::Pause), FaultOp::Heal) => on_targets(&["signal", "CONT"]),
            (_, FaultOp::Inject) => on_links(
                "add",
                self.blocked.entry(event.id).or_insert_with(|| blocked_links(event)),
            ),
            (_, FaultOp::Heal) => {
                on_links("del", &self.blocked.remove(&event.id).unwrap_or_default())
            }
            _ => String::new(),
        }
    }
}

/// Sets the message or the exit status of a crash or an alarm.
pub fn crash(finding: &Finding, manifest: &Manifest) -> Option<String> {
    let (signature, reason) = (&finding.signature, &finding.check.reason);
    if !signature.is_of("log-alarms") {
        return None;
    }

    let evidence = &finding.evidence;
    let log = evidence.records().first().map_or_default(|it| it.log_tail.join("\n"));
    let is_exit = finding.check.name == "unexpected-exit";
    let is_logged = |it: &&str| {
        it.len() >= FRAGMENT_MIN && (log.contains(it) || !is_exit && reason.contains(it))
    };
    let parts = signature
        .cause()
        .split(['#', '*', ';', '['])
        .flat_map(|it| it.split(" in "))
        .map(str::trim);
    let message =
        parts.filter(is_logged).max_by_key(|it| it.len()).filter(|_| !signature.is_vague());

    let ends_node = is_exit && manifest.internal.child_crashes.is_empty();
    if let Some(message) = message {
        return Some(assignment(if ends_node { "crash" } else { "alarm" }, message));
    }
    let signal = reason
        .split(|it: char| !it.is_alphanumeric())
        .find_map(|it| it.parse::<nix::sys::signal::Signal>().ok());
    signal
        .filter(|_| ends_node)
        .map(|it| assignment("crash_status", &(128 + it as i32).to_string()))
}
