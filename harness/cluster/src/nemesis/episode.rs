//! The building blocks of episodes, which are short experiments that force one race on a healthy
//! cluster (docs/reference/scenarios.md#targeted-tests).
//!
//! An episode starts an operation or a recovery, such as an election (the *subject*). At a chosen
//! *point* it runs other operations or a fault (the *rivals*), and may hold the executing thread
//! meanwhile. This file lists the possible recoveries and rival faults, and names the points that
//! are not code locations.

mod log;
mod timing;

use results::fault_group::Group;
use results::scenario::Episode;

use super::FaultKind;
pub use log::{FILE_NAME, Log, Menu, Played};
pub use timing::{Course, Scales};

/// The subject that stands for [`IDLE`], followed by a calm episode of every subject.
pub const SURVEY: &str = "survey";
/// The subject in which nothing happens. No other subject is disturbed at its points.
pub const IDLE: &str = "idle";

/// The point at which a recovery's node is down or cut off. The rivals go to the other nodes.
pub const OUTAGE: &str = "outage";

/// A part of these episodes that no run could perform. A part that only this seed lacks is none, so
/// any name may be a test command.
pub fn mistake(all: &[Episode], menu: &Menu, has_commands: bool) -> Option<String> {
    let is_operation = |name: &String| has_commands || menu.operations.contains(name);
    let is_fault = |name: &&String| super::by_name(name).is_some();
    all.iter().enumerate().find_map(|(at, Episode { subject, rivals, .. })| {
        let is_subject = is_operation(subject)
            || subject == IDLE
            || subject == SURVEY && at == 0
            || RECOVERIES.iter().any(|it| it.name == subject)
            || is_fault(&subject);
        let why = match rivals.iter().find(|it| !is_operation(it) && !is_fault(it)) {
            _ if !is_subject => format!("`{subject}` cannot be its subject"),
            Some(rival) => format!("its rival `{rival}` is no operation or fault"),
            None if rivals.iter().filter(is_fault).count() > 1 => "it has several faults".into(),
            None => return None,
        };
        let known = Vec::from_iter(menu.operations.iter().map(String::as_str)).join(", ");
        Some(format!("episode {} is impossible: {why} (the operations are {known})", at + 1))
    })
}

/// The node that a subject's fault hits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Victim {
    Leader,
    Follower,
    Any,
}

/// How long a subject's fault lasts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    Brief,
    /// Until the other nodes have served a number of operations.
    Loaded,
    /// Longer than an election.
    Long,
    /// Until the operator's request has been granted.
    Request,
}

/// A subject that a fault causes.
#[derive(Clone, Copy)]
pub struct Recovery {
    pub name: &'static str,
    /// The faults that cause it, of which one is drawn.
    pub kinds: &'static [&'static str],
    pub victim: Victim,
    pub outage: Outage,
    /// Whether the subject begins when the fault is healed, and not when it is injected.
    pub follows_heal: bool,
}

const REMOVALS: &[&str] = &["membership-remove", "membership-demote"];
pub const RESTARTS: &[&str] = &["kill-one", "restart-graceful"];
pub const TRANSFER: &str = "transfer-leader";

const fn recovery(
    name: &'static str,
    kinds: &'static [&'static str],
    victim: Victim,
    outage: Outage,
    follows_heal: bool,
) -> Recovery {
    Recovery { name, kinds, victim, outage, follows_heal }
}

pub const RECOVERIES: [Recovery; 8] = [
    recovery("election", &["partition-one", "kill-one"], Victim::Leader, Outage::Long, false),
    recovery("step-down", &["partition-one", "pause-one"], Victim::Leader, Outage::Long, true),
    recovery("restart", &["kill-one"], Victim::Any, Outage::Loaded, true),
    recovery("cold-start", &["kill-all"], Victim::Any, Outage::Brief, true),
    recovery("catch-up", &["partition-one"], Victim::Follower, Outage::Loaded, true),
    recovery("shutdown", &["restart-graceful"], Victim::Any, Outage::Brief, false),
    recovery("removal", REMOVALS, Victim::Any, Outage::Loaded, false),
    recovery("rejoin", REMOVALS, Victim::Any, Outage::Loaded, true),
];

/// The subject of an operator action or a leadership transfer.
pub const REQUEST: Recovery = recovery("", &[], Victim::Any, Outage::Request, false);

/// The faults that are rivals, by the prefix of their names. Each row has its weight among the
/// rivals of a search, where operations alone have [`OPERATIONS_WEIGHT`].
pub const RIVALS: [(&str, f64); 12] = [
    ("kill-one", 16.0),
    ("kill-all", 4.0),
    ("restart-graceful", 5.0),
    ("pause-one", 3.0),
    ("partition-one", 5.0),
    ("partition-leader", 2.0),
    (TRANSFER, 8.0),
    ("membership-remove", 2.0),
    ("action-", 12.0),
    ("disk-stall", 9.0),
    ("disk-write-error", 2.0),
    ("disk-sync-error", 1.0),
];
pub const OPERATIONS_WEIGHT: f64 = 90.0;

/// The row of [`RIVALS`] that a fault belongs to.
pub fn rival_row(name: &str) -> Option<usize> {
    RIVALS.iter().position(|(row, _)| name == *row || row.ends_with('-') && name.starts_with(row))
}

pub fn needs_peer(fault: &FaultKind) -> bool {
    matches!(fault.group, Some(Group::Partition | Group::Transfer | Group::Membership))
}

/// Whether this rival keeps a running node from its peers for longer than an election.
pub fn is_outage(fault: &FaultKind) -> bool {
    matches!(fault.group, Some(Group::Partition | Group::Pause)) || fault.name == "disk-stall"
}

/// The point at which a node sends a peer this many bytes at once.
pub fn send_point(bytes: usize) -> String {
    let least = 1_usize << bytes.max(1).ilog2();
    format!("send {least}..{} bytes", least * 2)
}

pub fn is_send_point(name: &str) -> bool {
    name.starts_with("send ")
}

/// The point at which a client receives the reply to a subject.
pub fn reply_point(subject: &str) -> String {
    format!("reply to {subject}")
}

pub fn is_reply_point(name: &str) -> bool {
    name.starts_with("reply to ")
}
