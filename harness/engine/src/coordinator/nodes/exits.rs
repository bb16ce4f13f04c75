//! Decides whether the exit of a node is a finding.
//!
//! Many exits are not: the nemesis stopped the node, it refused to run on a disk that a fault had
//! damaged, an operator removed it, or its system file allows the exit. `Coordinator::exited` tries
//! these explanations in order. None of them excuses a memory fault such as a nil dereference, because
//! no program stops that way on purpose. An exit before the cluster has served is a mistake in the
//! setup, and ends the run without a verdict.

use std::collections::{BTreeMap, BTreeSet};

use cluster::host::crash_log::{self, ErrorKind};
use cluster::host::guardian::ExitStatus;
use cluster::system::{RestartPolicy, System};
use protocol::NodeId;
use results::fault_log::FaultEvidence;

use super::transient::Transient;
use crate::coordinator::Coordinator;
use crate::coordinator::ExitPlan;
use crate::coordinator::event::{Action, Culprit, Ending, Nanos, Note};
use crate::coordinator::phases::Phase;
use crate::coordinator::workload::Workload;

/// The exits of a container that are no failure.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExitRule {
    restart: Option<RestartPolicy>,
    /// Whether `restart` still applies once the cluster has served.
    may_exit: bool,
    /// Whether it may end after signalling `setup_complete`.
    may_complete: bool,
    serves: bool,
    is_job: bool,
}

/// The policy for exits, and the exits that it has excused.
pub(crate) struct Exits {
    pub plan: ExitPlan,
    transient: Transient,
    /// The nodes that have had an unexpected exit.
    pub crashed: BTreeSet<NodeId>,
}

impl Exits {
    pub fn new(plan: ExitPlan) -> Exits {
        Exits {
            transient: Transient::new(plan.transient_errors.clone()),
            crashed: BTreeSet::new(),
            plan,
        }
    }
}

impl ExitRule {
    /// The rules of the nodes that have an image.
    pub fn of(system: &System, nodes: &[NodeId]) -> BTreeMap<NodeId, ExitRule> {
        let rule = |node: &NodeId| {
            let role = system.role(node, nodes).filter(|it| it.container.is_some())?;
            let rule = ExitRule {
                restart: role.restarts(),
                may_exit: role.may_exit,
                may_complete: role.tests.is_none(),
                serves: role.serves(),
                is_job: role.job,
            };
            Some((node.clone(), rule))
        };
        nodes.iter().filter_map(rule).collect()
    }

    #[cfg(test)]
    pub fn may_exit() -> ExitRule {
        ExitRule { may_exit: true, ..ExitRule::default() }
    }

    /// Whether the container's restart policy covers this exit.
    fn restarts(self, status: ExitStatus, is_startup: bool) -> bool {
        let Some(policy) = self.restart else { return false };
        if !is_startup {
            return self.may_exit;
        }

        let has_failed = status != ExitStatus::Code { code: 0 };
        has_failed || policy == RestartPolicy::Always
    }
}

impl Coordinator {
    /// A node that has been ready and crashes under a test command is not misconfigured.
    fn is_startup(&self) -> bool {
        let is_tested = matches!(&self.workload, Workload::Commands(it) if it.has_begun());
        matches!(self.phase, Phase::Starting { .. })
            || matches!(self.phase, Phase::Preparing) && !is_tested
    }

    /// Why a child process may crash now, or a node that `is_stopped` by its stop signal. A fault
    /// excuses a deliberate abort, but no memory fault.
    pub fn excuse_for_crash(
        &self,
        node: &NodeId,
        status: ExitStatus,
        log: &[String],
        is_stopped: bool,
    ) -> Option<&'static str> {
        let may_exit = self.exits.plan.rules.get(node).is_some_and(|it| it.may_exit);
        let has_bad_storage =
            self.nodes.has_storage_fault(node) || self.faults.restarts.lost_data.is_replaced(node);

        if self.nodes.byzantine.contains(node) {
            Some("its node is Byzantine")
        } else if crash_log::is_memory_fault(status, log, self.nodes.has_corrupt_files(node)) {
            None
        } else if has_bad_storage {
            Some("it aborted after a storage fault")
        } else if self.nodes.has_lost_a_process(node) {
            Some("it aborted after a fault hit another process of its node")
        } else if is_stopped
            && crash_log::identify(log)
                .and(crash_log::cause(log))
                .is_some_and(|it| ErrorKind::of(&it).may_follow_shutdown())
        {
            Some("the shutdown of its node interrupted it")
        } else if self.is_startup() {
            Some("it aborted before the cluster served")
        } else if may_exit || self.exits.transient.is_in(log) {
            Some("the system file allows the exit")
        } else {
            None
        }
    }

    pub(crate) fn start_failed(
        &mut self,
        now: Nanos,
        node: NodeId,
        incarnation: u32,
        why: String,
        out: &mut Vec<Action>,
    ) {
        if self.nodes.exited(&node, incarnation).is_some() {
            self.stop_unstarted(now, &node, &why, out);
        }
    }

    fn stop_unstarted(&mut self, now: Nanos, node: &NodeId, why: &str, out: &mut Vec<Action>) {
        let why = format!("node {node} could not be started: {why}");
        let ending = match self.phase {
            Phase::Starting { .. } => Ending::NeverServed(why),
            // The node has started successfully before, so this failure means that the machine or
            // the executable has changed.
            _ => Ending::HarnessFailed(why),
        };
        self.stop(now, ending, out);
    }

    /// Starts a node again, unless a fault holds it down or the run is ending.
    fn restart_after_exit(&mut self, node: &NodeId, out: &mut Vec<Action>) {
        if !self.is_stopping() {
            self.nodes.start_if_free(node, out);
        }
    }

    /// `by_us` says that the harness sent the signal. `excuse` is the driver's reason to blame the
    /// host, such as a full disk, and `culprit` is what a node's supervisor has reported.
    #[expect(clippy::too_many_arguments, reason = "the parts of one event, and the context")]
    pub(crate) fn exited(
        &mut self,
        now: Nanos,
        node: NodeId,
        incarnation: u32,
        status: ExitStatus,
        by_us: bool,
        excuse: Option<String>,
        culprit: Option<Culprit>,
        log_tail: Vec<String>,
        out: &mut Vec<Action>,
    ) {
        let Some(killed_by) = self.nodes.exited(&node, incarnation) else { return };
        self.faults.operator.lie_requests.exited(&node);
        self.faults.restarts.exited(&node, &status.to_string(), now, out);

        if by_us {
            self.faults.killed(&node, &killed_by, &status.to_string(), now, out);

            // The stop signal asks for an exit, with any code and any last words, but not for a crash.
            if crash_log::has_crashed(status, &log_tail)
                && self.excuse_for_crash(&node, status, &log_tail, true).is_none()
            {
                let (node, status) = (node.clone(), format!("{status} after the stop signal"));
                let exit = Note::UnexpectedExit { node, incarnation, status, excuse, log_tail };
                out.push(Action::Note(exit));
            }

            // The fault may have been healed before the process exited.
            return self.restart_after_exit(&node, out);
        }

        let is_memory_fault = !self.nodes.byzantine.contains(&node)
            && crash_log::is_memory_fault(status, &log_tail, self.nodes.has_corrupt_files(&node));

        // A node may refuse to run on a failing disk, or with a corrupt file.
        if let Some(fault) = self.nodes.stopped_by_storage(&node, incarnation, out) {
            let evidence =
                FaultEvidence::Refused { refused_by: node.clone(), exit: status.to_string() };
            self.faults.evidence(fault, now, &evidence, out);
            self.restart_after_exit(&node, out);
            if is_memory_fault {
                // An ENOSPC in the node's log does not excuse the exit: it may be injected.
                let (status, excuse) = (status.to_string(), None);
                let exit = Note::UnexpectedExit { node, incarnation, status, excuse, log_tail };
                out.push(Action::Note(exit));
            }
            return;
        }

        let (is_preparing, is_startup) =
            (matches!(self.phase, Phase::Preparing), self.is_startup());
        let rule = self.exits.plan.rules.get(&node).copied();
        let may_complete = rule.is_some_and(|it| it.may_complete && (is_startup || !it.serves));
        let described = match culprit {
            Some(Culprit::Completed) if may_complete => {
                // It may also be a server whose entrypoint hides a crash.
                if !is_startup || rule.is_some_and(|it| it.serves) {
                    let note = format!(
                        "{node} signalled setup_complete and exited with 0, so it was taken for a setup job and not restarted"
                    );
                    if let Workload::Commands(commands) = &mut self.workload {
                        commands.note(note);
                    }
                }
                return self.nodes.complete(&node);
            }
            Some(Culprit::Launch(why)) => {
                let Some(excuse) = excuse else {
                    return self.stop_unstarted(now, &node, &why, out);
                };
                let why = format!("node {node} could not be started: {excuse}; {why}");
                return self.stop(now, Ending::HarnessFailed(why), out);
            }
            Some(Culprit::Process(name)) => format!("{status} in process `{name}`"),
            Some(Culprit::Completed) | None => status.to_string(),
        };

        // The system file may list an exit: of a member that is removed, or for a transient error.
        // With exit code 0, the process has survived whatever panic its log shows.
        let may_be_listed = !is_memory_fault || status == ExitStatus::Code { code: 0 };
        if may_be_listed
            && let Some(rejoin) = &mut self.faults.operator.rejoin
            && rejoin.expects_exit(now, &node, status, &log_tail)
        {
            return self.nodes.retire(&node, out);
        }

        // The target of an operator's action may exit, if it does so cleanly.
        let is_deliberate = excuse.is_none() && !is_memory_fault;
        if is_deliberate
            && let ExitStatus::Code { code } = status
            && (code == 0 || !crash_log::shows_defect(&log_tail))
            && self.faults.operator.actions.expects_exit(now, &node, code)
        {
            return self.nodes.retire(&node, out);
        }

        if may_be_listed
            && excuse.is_none()
            && self.exits.transient.excuses(&node, incarnation, status, &log_tail)
        {
            return self.restart_after_exit(&node, out);
        }

        // A node that has lost its data may refuse to rejoin.
        let lost_data = &mut self.faults.restarts.lost_data;
        if is_deliberate && lost_data.refuses(&node, incarnation, &described, now, out) {
            return self.restart_after_exit(&node, out);
        }

        // A container may rely on its restart policy, for example until its dependencies are up.
        if is_deliberate && rule.is_some_and(|it| it.restarts(status, is_startup)) {
            if is_startup && is_preparing {
                if let Workload::Commands(commands) = &mut self.workload {
                    commands.postpone();
                }
                self.phase = Phase::Starting { until: now.max(self.startup.until) };
            }
            return self.restart_after_exit(&node, out);
        }

        // The node has crashed. If its state is not durable, a restart would look like data loss.
        self.faults.restarts.crashed(&node);
        if !self.exits.plan.durable {
            self.nodes.stay_down(&node);
        }

        let foreign_kill = matches!(status, ExitStatus::Signal { signal: 9, .. }).then(|| {
            "it died of a SIGKILL that the harness did not send (out of memory?)".to_owned()
        });
        let excuse = excuse.or(foreign_kill);

        if is_startup {
            let is_one_shot =
                status == ExitStatus::Code { code: 0 } && rule.is_some_and(|it| !it.is_job);
            let ending = ended_at_startup(&node, &described, excuse, is_one_shot, &log_tail);
            return self.stop(now, ending, out);
        }

        // A Byzantine node may do anything.
        if excuse.is_none() && self.nodes.byzantine.contains(&node) {
            if !self.is_stopping() {
                self.nodes.revive(&node, out);
            }
            return;
        }

        self.support = None;
        self.exits.crashed.insert(node.clone());
        out.push(Action::Note(Note::UnexpectedExit {
            node,
            incarnation,
            status: described,
            excuse,
            log_tail,
        }));
        if is_preparing {
            self.stop(now, Ending::Completed, out);
        }
    }
}

fn ended_at_startup(
    node: &NodeId,
    status: &str,
    excuse: Option<String>,
    is_one_shot: bool,
    log_tail: &[String],
) -> Ending {
    let what = format!("node {node} ended ({status}) before it ever served");
    if let Some(excuse) = excuse {
        return Ending::HarnessFailed(format!("{what}: {excuse}"));
    }

    let hint = if is_one_shot { " (if it is meant to end, list it in `jobs`)" } else { "" };
    Ending::NeverServed(format!("{what}{hint}; {}", end_of_log(log_tail)))
}

/// The tail of a node's log, as the last clause of an error message.
pub fn end_of_log(lines: &[String]) -> String {
    match lines.is_empty() {
        true => "it printed nothing".to_owned(),
        false => format!("the end of its log:\n  {}", lines.join("\n  ")),
    }
}
