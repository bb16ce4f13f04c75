//! Finds the work that succeeded before the last heal and not after it, for the check `liveness`.
//!
//! A cluster may recover only in part: one kind of operation keeps failing, or one node no longer
//! answers. Much of that can be by design, as with a standby that ignores clients. So each loss is
//! either a violation, undecided, or merely untried.

use std::collections::BTreeMap;

use cluster::manifest::LivenessFailure::{self, ClosedPort, RefusedOperation, UnresponsiveNode};
use cluster::manifest::{
    Absences, BlindSpot, Manifest, Part, Periods, RefusingNode, Response, Responses, Service,
    Unhealthy, Unmet,
};
use cluster::words::plural;
use protocol::NodeId;

use crate::run::activity::{Activity, Kind};
use crate::run::parts;

/// An operation kind with fewer failures than this counts as untried. Blaming the system takes
/// `FAILURES_TO_BLAME` failures.
const FAILURES_MIN: u64 = 3;
const FAILURES_TO_BLAME: u64 = 20;

/// The harness may learn of a passed health check this much later.
const HEALTH_DELAY_NS: u64 = 1_500_000_000;

/// Work that succeeded before the last heal, and not after it.
#[derive(Default)]
pub struct Shortfall {
    /// The conditions for which the system is to blame, by node.
    pub(super) blamed: BTreeMap<Option<NodeId>, Vec<Unmet>>,
    /// The conditions that may also be due to the system's design or to a mistake in the test.
    pub(super) undecided: BTreeMap<Option<NodeId>, Vec<String>>,
    /// The operation kinds with too few attempts for a verdict.
    pub untried: Vec<String>,
    /// Whether all of it succeeded, but only after the recovery limit.
    pub(super) is_only_late: bool,
}

impl Shortfall {
    /// `has_faults`: whether a fault took effect.
    pub fn of(manifest: &Manifest, activity: &Activity, has_faults: bool) -> Shortfall {
        let mut shortfall = Shortfall::default();
        let Some(recovery) = &manifest.recovery else { return shortfall };
        let service = &manifest.internal.service;

        if manifest.internal.commands.is_none() {
            let parts = parts::of(manifest);
            let is_built_in = |it: &Part| workloads::catalogue::named(&it.workload).is_some();
            for kind in &activity.kinds {
                shortfall.add_operation(kind, is_built_in(&parts[kind.part]));
            }
            shortfall.add_keys(&activity.unreadable_keys);
            shortfall.add_nodes(service, false, parts.iter().all(is_built_in));
        } else {
            // Allow at least twice the initial startup time, because a restart may take longer than
            // the first start. A vain wait for `setup_complete` is not part of that time.
            let ready_ns = manifest.times.ready.unwrap_or(0);
            let has_waited = ready_ns >= cluster::time::nanos(manifest.scenario.start_limit.0);
            let start_ns = service.nodes_ready_ns.filter(|_| has_waited).unwrap_or(ready_ns);
            let is_dead = service.served_again.is_empty() && recovery.waited_ns / 2 >= start_ns;
            shortfall.add_commands(service, &activity.kinds, is_dead);
        }
        shortfall.add_absences(&service.absences, recovery.waited_ns, manifest.times.first_fault);

        if shortfall.blamed.is_empty() && shortfall.undecided.is_empty() {
            // If no command ever worked, the run is vacuous instead.
            let had_worked = manifest.internal.commands.as_ref().is_some_and(|it| it.worked > 0);
            let is_recorded = !service.blind_spots.contains(&BlindSpot::Unrecorded);
            if service.is_late {
                shortfall.is_only_late = true;
                shortfall
                    .add_undecided("the nodes served again only after the recovery limit".into());
            } else if had_worked && has_faults && is_recorded && service.served_again.is_empty() {
                let why = "no command both used a node and succeeded after the last heal";
                shortfall.add_undecided(why.into());
            }
        }
        shortfall
    }

    fn add(
        &mut self,
        is_blamed: bool,
        node: Option<&NodeId>,
        failure: LivenessFailure,
        why: String,
    ) {
        if is_blamed {
            let condition = Unmet { kind: Some(failure), node: node.cloned(), sentence: why };
            self.blamed.entry(node.cloned()).or_default().push(condition);
        } else {
            self.undecided.entry(node.cloned()).or_default().push(why);
        }
    }

    fn add_undecided(&mut self, why: String) {
        self.undecided.entry(None).or_default().push(why);
    }

    /// Records an operation kind that no longer succeeds after the last heal. A user's workload may
    /// exhaust a resource, after which the system is right to refuse requests. The system is
    /// therefore blamed only if the workload is built in.
    fn add_operation(&mut self, kind: &Kind, is_built_in: bool) {
        let Kind { name, before_heal, after_heal, last_error, .. } = kind;
        if before_heal.succeeded() == 0 || after_heal.ok > 0 {
            return;
        }

        // A missing key or a failed precondition is an answer too, though only `cas` may always get it.
        if after_heal.observed > 0 {
            if !is_built_in && before_heal.ok > 0 && name != "cas" {
                self.untried.push(format!("a successful `{name}`"));
            }
            return;
        }

        let failed = after_heal.failed;
        if failed >= FAILURES_MIN {
            let why = format!(
                "none of {failed} operations `{name}` succeeded after the last heal ({last_error})"
            );
            self.add(is_built_in && failed >= FAILURES_TO_BLAME, None, RefusedOperation, why);
        } else if failed > 0 {
            self.untried.push(format!("`{name}`"));
        }
    }

    fn add_keys(&mut self, unreadable: &[String]) {
        if let Some(first) = unreadable.first() {
            let keys = plural(unreadable.len() as u64, "key");
            self.add_undecided(format!(
                "after the last heal, every operation failed on {keys}, such as {first}"
            ));
        }
    }

    /// A restart may take longer than the first start, so it gets twice that time. A closed port
    /// never blames the system, because a standby may listen only when it is active.
    fn add_absences(&mut self, absences: &Absences, waited_ns: u64, first_fault: Option<u64>) {
        for Unhealthy { node, first_ns, latest_first_ns, output } in &absences.unhealthy {
            // Some health checks pass only on the active node.
            let undisturbed_until = first_fault.unwrap_or(u64::MAX).max(*first_ns);
            let may_be_standby =
                latest_first_ns.saturating_sub(HEALTH_DELAY_NS) > undisturbed_until;

            let why = format!("{node} has not passed its health check again: {output}");
            self.add(
                waited_ns / 2 >= *first_ns && !may_be_standby,
                Some(node),
                UnresponsiveNode,
                why,
            );
        }
        self.add_closed(&absences.closed, false);

        let unchecked = absences.unchecked.iter().chain(&absences.never_healthy);
        self.untried.extend(unchecked.map(|node| format!("the health of {node}")));
        self.untried.extend(absences.standbys.iter().map(|node| format!("an open port of {node}")));
    }

    fn add_closed(&mut self, nodes: &[NodeId], is_blamed: bool) {
        for node in nodes {
            let why = format!("{node} listened before the faults, and no longer does");
            self.add(is_blamed, Some(node), ClosedPort, why);
        }
    }

    fn add_nodes(&mut self, service: &Service, has_commands: bool, is_built_in: bool) {
        // A backup may ignore requests by design, but then only the primary answers. If several
        // nodes answer, a silent node is therefore suspect.
        let do_others_answer = service.nodes.have_several(Response::Refused);
        for (node, responses) in service.nodes.missing().filter(|it| !service.closed.contains(it.0))
        {
            let Responses { after_heal, is_bound, .. } = *responses;
            let is_expected = do_others_answer || is_bound || has_commands;
            let condition = match after_heal {
                Response::Silent if is_expected => {
                    "answered before the last heal, and not after it"
                }
                Response::Refused => "served its clients before the last heal, and not after it",
                _ => {
                    self.untried.push(format!("an answer from {node}"));
                    continue;
                }
            };
            let is_blamed = is_bound && is_built_in && do_others_answer;
            self.add(is_blamed, Some(node), UnresponsiveNode, format!("{node} {condition}"));
        }

        // Clients that are free to fail over do not show that the node owes them service.
        for RefusingNode { node, are_writes, count } in &service.refusing {
            if !self.blamed.contains_key(&Some(node.clone())) {
                let requests = if *are_writes {
                    "writes"
                } else if has_commands {
                    "requests"
                } else {
                    "reads"
                };
                let why = format!(
                    "{node} served {requests} before, but refused the last {count} after the last heal, while several other nodes served them"
                );
                self.add(false, Some(node), RefusedOperation, why);
            }
        }
    }

    /// `is_dead`: no command was served after the last heal, although the wait was at least twice
    /// the cluster's startup time.
    fn add_commands(&mut self, service: &Service, kinds: &[Kind], is_dead: bool) {
        for Kind { name, before_heal, after_heal, last_error, .. } in kinds {
            let is_due = service.repeatable.contains(name) && before_heal.ok > 0;
            if !is_due || service.served_again.contains(name) {
                continue;
            }
            if after_heal.failed == 0 {
                self.untried.push(name.clone());
                continue;
            }

            // Do not blame the system, even if the command got no reply: the command may be a
            // blocking read for which no data is left.
            let invocations = plural(after_heal.failed, "invocation");
            self.add_undecided(format!(
                "{name} did not succeed in {invocations} after the last heal ({last_error})"
            ));
        }
        if service.is_unanswered && !self.undecided.is_empty() {
            self.add_undecided("no node answered a command".to_owned());
        }

        // A node with a closed port may be a standby that listens only when it is active. It is
        // therefore not blamed while another node listens and no command fails.
        let has_failed = kinds.iter().any(|it| it.after_heal.failed > 0);
        let is_dead = is_dead && (has_failed || service.open_ports == 0);
        self.add_closed(&service.closed, is_dead);

        for name in service.stuck.difference(&service.served_again) {
            let is_listed = kinds.iter().any(|kind| {
                kind.name == *name && kind.before_heal.ok > 0 && kind.after_heal.failed > 0
            });
            if !service.repeatable.contains(name) {
                self.untried.push(name.clone());
            } else if !is_listed {
                self.add_undecided(format!("{name} got no reply after the last heal"));
            }
        }

        if !service.is_unanswered || self.undecided.is_empty() {
            self.add_nodes(service, true, false);
        }
        for (name, Periods { before_heal, after_heal }) in service.history.clone() {
            let last_error = "in the commands' history".to_owned();
            let kind = Kind { name, before_heal, after_heal, last_error, ..Kind::default() };
            self.add_operation(&kind, false);
        }
    }
}
