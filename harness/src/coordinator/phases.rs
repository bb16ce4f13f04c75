//! The phases of a run, and the transitions between them.
//!
//! Every phase has a time limit. A timeout that only the harness can cause, such as an unconfirmed
//! start or exit, is a harness failure and never a finding.

use checker::families::Progress;
use protocol::NodeId;
use protocol::message::Status;

use super::Coordinator;
use super::director::Director;
use super::event::{Action, Ending, Nanos, Note, Report, nanos};
use super::limits;
use super::nodes::{Node, Process};
use super::recovery::RecoveryWait;
use super::replicas::Replicas;
use super::support::Support;
use crate::host::guardian::NodeSignal;
use crate::manifest::LivenessFailure::{Membership, UnresponsiveNode};
use crate::manifest::{BreachKind, Unready};

pub(super) enum Phase {
    /// Nodes start and elect a leader.
    Starting { until: Nanos },
    /// Test commands prepare the system.
    Preparing,
    /// Workload and faults.
    Running { until: Nanos },
    /// The fault phase is over. Faults without an effect so far are extended briefly.
    Closing,
    /// All faults are healed, and their nodes restart or resume.
    Healing { until: Nanos },
    /// The workload continues until the cluster makes progress.
    Recovering(RecoveryWait),
    /// Pending operations complete.
    Draining,
    /// Clients are idle while the last blocks propagate, in a system with a confirmation depth.
    Settling { until: Nanos },
    /// Each live key is read.
    FinalReads { until: Nanos },
    /// The nodes' local states are compared.
    Comparing,
    /// Nodes are stopped: with SIGTERM, or with SIGKILL if `killing`.
    Stopping { until: Nanos, killing: bool },
    /// The run is over, or has not begun.
    Finished,
}

impl Phase {
    /// Its name in the progress display.
    pub fn name(&self) -> &'static str {
        match self {
            Phase::Starting { .. } => "starting",
            Phase::Preparing => "preparing",
            Phase::Running { .. } | Phase::Closing => "running",
            Phase::Healing { .. } => "healing",
            Phase::Recovering(_) => "recovering",
            Phase::Draining => "draining",
            Phase::Settling { .. } => "settling",
            Phase::FinalReads { .. } => "final reads",
            Phase::Comparing => "comparing nodes",
            Phase::Stopping { .. } => "stopping",
            Phase::Finished => "finished",
        }
    }
}

impl Coordinator {
    /// The latest time at which the driver must report [`super::Event::Wakeup`].
    pub fn next_wakeup(&self, now: Nanos) -> Option<Nanos> {
        let phase = match &self.phase {
            Phase::Starting { until }
            | Phase::Running { until }
            | Phase::Healing { until }
            | Phase::Settling { until }
            | Phase::Stopping { until, .. } => Some(*until),
            // After the deadline no operation is invoked, and pending ones have their own timeouts.
            Phase::FinalReads { until } => Some(*until).filter(|until| *until > now),
            Phase::Recovering(wait) => Some(wait.until(now)),
            Phase::Comparing => self.replicas.as_ref().and_then(Replicas::next_wakeup),
            Phase::Preparing | Phase::Closing | Phase::Draining | Phase::Finished => None,
        };
        let faults = match self.phase {
            Phase::Running { .. } | Phase::Closing => self.faults.next_wakeup(),
            _ => None,
        };
        let faults_may_act = self.is_under_faults();
        let operator =
            self.is_operator_active().then(|| self.faults.operator.next_wakeup()).flatten();
        let clients = match self.phase {
            Phase::Stopping { .. } | Phase::Finished => None,
            _ => {
                self.commands.as_ref().map_or(self.clients.next_wakeup(), |it| it.next_wakeup(now))
            }
        };
        let arming = self.clients.next_arming().filter(|_| faults_may_act);
        let replicas = self.replicas.as_ref().filter(|_| !self.is_stopping());
        let versioned = replicas.and_then(|it| it.versioned.as_ref()?.next_wakeup());
        let director = self.director.as_ref().filter(|_| faults_may_act);
        let episode = director.and_then(|it| it.next_wakeup(now));
        [phase, faults, operator, clients, arming, versioned, episode].into_iter().flatten().min()
    }

    fn is_operator_active(&self) -> bool {
        matches!(
            self.phase,
            Phase::Running { .. } | Phase::Closing | Phase::Healing { .. } | Phase::Recovering(_)
        )
    }

    /// Compares replicas while the workload runs without faults and operator requests.
    fn compare_versions(&mut self, now: Nanos, out: &mut Vec<Action>) {
        if let Some(versioned) = self.replicas.as_mut().and_then(|it| it.versioned.as_mut()) {
            let is_quiet = matches!(self.phase, Phase::Running { .. } | Phase::Recovering(_))
                && self.faults.is_healed()
                && self.faults.operator.next_wakeup().is_none();
            let keys = || [self.workload.replica_keys(), self.replica_keys.clone()].concat();
            versioned.advance(now, is_quiet, keys, out);
        }
    }

    /// Handles everything that is due, and takes all enabled phase transitions.
    pub(super) fn advance(&mut self, now: Nanos, out: &mut Vec<Action>) {
        loop {
            if let Phase::Running { until } = &mut self.phase
                && let saved @ 1.. = self.faults.fast_forward(now)
            {
                // A branch's `heal_at` is not part of the script, so it does not move.
                if *until != self.heal_at {
                    *until = until.saturating_sub(saved);
                }
                self.clients.fast_forward(now, saved);
            }
            if matches!(self.phase, Phase::Running { until } if now < until)
                && self.direct(now, out, Director::advance) == Some(false)
            {
                self.phase = Phase::Running { until: now };
            }
            // Do not inject a fault once the time limit is reached, because it would be healed at
            // once.
            let faults_act = match self.phase {
                Phase::Running { until } => now < until,
                Phase::Closing => true,
                _ => false,
            };
            if faults_act {
                self.faults.count(self.totals());
                if self.writes_until.take_if(|until| now >= *until).is_some() {
                    self.clients.begin_read_only();
                }
                self.faults.advance(now, &mut self.nodes, out);
                if self.faults.take_rush() {
                    self.clients.rush();
                }
                self.faults.take_bursts(now).iter().for_each(|node| self.clients.burst(node));
                self.clients.arm(now);
            }
            if let (Phase::Comparing, Some(replicas)) = (&self.phase, &mut self.replicas) {
                replicas.advance(now, out);
            }
            if self.is_operator_active() {
                if let Some(rejoin) = &mut self.faults.operator.rejoin {
                    rejoin.advance(now, &mut self.nodes, out);
                }
                self.faults.operator.advance(now, self.nodes.leader(), out);
                if self.faults.operator.is_stuck(now) {
                    let why = "the end of an abandoned operator request was never reported";
                    self.stop(now, Ending::HarnessFailed(why.to_owned()), out);
                }
            }
            if !matches!(self.phase, Phase::Stopping { .. } | Phase::Finished) {
                if let Phase::Recovering(wait) = &mut self.phase
                    && wait.ends_read_only(
                        self.clients.is_read_only(),
                        &self.nodes,
                        self.faults.operator.membership_problem(),
                    )
                {
                    self.clients.end_read_only();
                }
                self.clients.advance(now, &mut self.workload, out);
                self.compare_versions(now, out);
                self.commands.iter_mut().for_each(|it| it.advance(now, out));
                if let Some(ending) = self.commands.as_mut().and_then(|it| it.ending.take()) {
                    self.stop(now, ending, out);
                }
                if let Some(why) = self.workload.failure() {
                    self.stop(now, Ending::HarnessFailed(why), out);
                }
                if let Some(client) = self.clients.stuck(now) {
                    let why = format!(
                        "client {client} did not report the end of an abandoned attempt within {} s",
                        limits::ABANDON_TIMEOUT.as_secs()
                    );
                    self.stop(now, Ending::HarnessFailed(why), out);
                }
            }
            match self.next_phase(now, out) {
                Some(next) => self.phase = next,
                None => return,
            }
        }
    }

    /// The next phase, if the current one is over. Emits the actions of the transition.
    fn next_phase(&mut self, now: Nanos, out: &mut Vec<Action>) -> Option<Phase> {
        self.extend_recovery(now);
        let members = || match self.commands {
            Some(_) => self.unready_node().map(|why| (UnresponsiveNode, why)),
            None => self.faults.operator.membership_problem().map(|why| (Membership, why)),
        };
        let are_commands_idle = self.commands.as_ref().is_none_or(|it| it.is_idle(now));
        match &self.phase {
            Phase::Starting { until } => {
                if let Some(why) = self.version_mismatch() {
                    let suspect = Some(BreachKind::Hello);
                    out.push(Action::Note(Note::Unready(Unready { node: None, suspect })));
                    return Some(self.begin_stop(now, Ending::NeverServed(why), out));
                }
                if self.serves() {
                    let Some(commands) = &mut self.commands else {
                        return Some(self.begin_workload(now, out));
                    };
                    commands.prepare(now, self.nodes.have_status());
                    return Some(Phase::Preparing);
                }
                (now >= *until).then(|| {
                    let is_silent = self.nodes.iter().any(|it| it.report == Report::Silent);
                    let disagree = !is_silent && self.nodes.leader().is_some();
                    let suspect = if disagree { Some(BreachKind::Status) } else { self.suspect };
                    let node = self.unready().into_iter().next();
                    out.push(Action::Note(Note::Unready(Unready { node, suspect })));
                    let breach = self.breach.as_ref();
                    let breach = breach.map_or(String::new(), |what| format!("; {what}"));
                    let why = format!(
                        "the cluster did not serve within {:?} of its first start: {}{breach}",
                        self.start_limit,
                        self.why_not_serving()
                    );
                    self.begin_stop(now, Ending::NeverServed(why), out)
                })
            }
            Phase::Preparing => are_commands_idle.then(|| self.begin_workload(now, out)),
            Phase::Running { until } => (now >= *until).then(|| {
                self.direct(now, out, Director::close);
                self.faults.close(now, out);
                out.extend(self.clients.disarm().map(|why| Action::Note(Note::Unfired(why))));
                Phase::Closing
            }),
            Phase::Closing => self.faults.is_healed().then(|| {
                // Also restart nodes that exited by themselves, and resume those that were stopped
                // from outside.
                self.nodes.start_missing(out);
                self.nodes.continue_all(out);
                Phase::Healing { until: now.saturating_add(nanos(limits::SETTLE_TIMEOUT)) }
            }),
            Phase::Healing { until } => {
                let unsettled = self.nodes.unsettled();
                if unsettled.is_empty() {
                    if let Some(load) = self.host_load.take() {
                        out.push(Action::Note(Note::Overloaded(load.end(now))));
                    }
                    out.push(Action::Note(Note::Healed));
                    let must_answer = |id: &NodeId| {
                        let mut correct = self.nodes.correct();
                        correct.any(|it| {
                            it.id == *id && it.process != Process::None && !it.is_damaged()
                        })
                    };
                    self.clients.begin_recovery(now);
                    self.clients.watch_only(must_answer);
                    let wait =
                        RecoveryWait::begin(now, self.recovery_limit, &self.timing, &self.nodes);
                    let wait =
                        wait.with_progress(self.family.progress).with_forwarding(self.forwards);
                    let wait = wait.at_least(self.confirmation.map_or(0, |it| nanos(it.quiet())));
                    if let Some(commands) = &mut self.commands {
                        commands.healed(now, must_answer);
                        return Some(Phase::Recovering(wait.without_clients()));
                    }
                    // A script needs no read-only phase: only reads follow it.
                    let has_read_only_phase = self.clients.begin_read_only();
                    return Some(Phase::Recovering(if has_read_only_phase {
                        wait.with_read_only_phase()
                    } else {
                        wait
                    }));
                }
                (now >= *until).then(|| {
                    let why = format!(
                        "the cluster could not be healed within {} s: {}",
                        limits::SETTLE_TIMEOUT.as_secs(),
                        unsettled.join(", ")
                    );
                    self.begin_stop(now, Ending::HarnessFailed(why), out)
                })
            }
            Phase::Recovering(wait) => {
                let answers = self.clients.answers();
                let members = members();
                let awaits_service = self.awaits_service
                    && self
                        .commands
                        .as_ref()
                        .map_or(self.clients.await_service(now, &self.workload), |it| {
                            it.await_service(now)
                        });
                wait.is_over(now, &self.nodes, members.clone(), answers, awaits_service).then(
                    || {
                        self.commands.iter_mut().for_each(|it| it.finish(now));
                        let recovery = wait.end(now, &self.nodes, members, self.clients.answers());
                        out.push(Action::Note(Note::Recovery(recovery)));
                        self.clients.drain(now, limits::FINAL_READS);
                        Phase::Draining
                    },
                )
            }
            Phase::Draining => (self.clients.is_idle() && are_commands_idle).then(|| {
                let time = self.confirmation.map_or(0, |it| nanos(it.time()));
                Phase::Settling { until: now.saturating_add(time.min(self.recovery_limit)) }
            }),
            Phase::Settling { until } => (now >= *until).then(|| {
                self.clients.exclude(|node| self.nodes.has_failed(node));
                // Final reads expose a lost write even if no client has read its key since.
                let confirm_until = self.durable_within.map(|it| now.saturating_add(nanos(it)));
                self.clients.finish(now, &self.workload, confirm_until);
                let until = confirm_until.unwrap_or(now).saturating_add(nanos(limits::FINAL_READS));
                Phase::FinalReads { until }
            }),
            Phase::FinalReads { until } => {
                if now >= *until {
                    // The reads of a long run get more time for as long as some succeed.
                    let ok = self.totals().ok;
                    let has_progress = std::mem::replace(&mut self.ok_at_extension, ok) < ok;
                    let time_left = std::mem::take(&mut self.verification_time);
                    if has_progress && !time_left.is_zero() {
                        self.verification_time = time_left.saturating_sub(limits::FINAL_READS);
                        return Some(Phase::FinalReads {
                            until: now.saturating_add(nanos(limits::FINAL_READS)),
                        });
                    }
                    self.clients.drain(now, limits::FINAL_READS);
                    self.clients.cancel_queued();
                }
                let is_idle = self.clients.is_idle();
                is_idle.then(|| match &mut self.replicas {
                    Some(replicas) => {
                        replicas.exclude(|node| self.nodes.has_failed(node));
                        let keys =
                            [self.workload.replica_keys(), self.replica_keys.clone()].concat();
                        replicas.begin(now, keys);
                        Phase::Comparing
                    }
                    None => self.begin_stop(now, Ending::Completed, out),
                })
            }
            Phase::Comparing => {
                let found = self.replicas.as_ref().and_then(Replicas::result)?;
                out.push(Action::Note(Note::Replicas(found)));
                Some(self.begin_stop(now, Ending::Completed, out))
            }
            Phase::Stopping { until, killing } => {
                let killing = *killing;
                if self.nodes.are_all_down() {
                    return Some(self.finish(self.ending.clone(), out));
                }
                (now >= *until).then(|| match killing {
                    false => {
                        self.nodes.stop_all(NodeSignal::Kill, out);
                        let until = now.saturating_add(nanos(limits::KILL_TIMEOUT));
                        Phase::Stopping { until, killing: true }
                    }
                    true => {
                        let why = "nodes did not exit after SIGKILL".to_owned();
                        let ending = match self.ending.clone() {
                            // Report the first failure.
                            first @ Ending::HarnessFailed(_) => first,
                            _ => Ending::HarnessFailed(why),
                        };
                        self.finish(ending, out)
                    }
                })
            }
            Phase::Finished => None,
        }
    }

    fn extend_recovery(&mut self, now: Nanos) {
        if !self.may_extend || !matches!(self.phase, Phase::Recovering(_)) {
            return;
        }
        let is_down = match &self.commands {
            Some(commands) => commands.service.is_down() || self.unready_node().is_some(),
            None => self.clients.is_a_bound_node_missing(),
        };
        if let Phase::Recovering(wait) = &mut self.phase {
            wait.extend_if(now, is_down);
        }
    }

    fn begin_workload(&mut self, now: Nanos, out: &mut Vec<Action>) -> Phase {
        out.push(Action::Note(Note::WorkloadBegan));
        // With `status`, the recovery can see directly whether each node answers and whether a slow
        // node is catching up. The fallbacks below are for systems without `status`.
        let has_status = self.commands.is_none() && self.nodes.have_status();
        self.may_extend &= !has_status;
        if self.awaits_service && !has_status {
            self.clients.watch_nodes();
        }
        self.faults.begin(now);
        self.writes_until = self.writing_time.map(|it| now.saturating_add(it));
        self.doomed.iter().for_each(|node| self.nodes.stay_down(node));
        let is_directed = self.director.is_some();
        match &mut self.commands {
            Some(commands) => commands.drive(now, is_directed),
            None => self.clients.begin(now),
        }
        self.clients.is_directed = is_directed;
        self.direct(now, out, Director::begin);
        Phase::Running { until: now.saturating_add(self.time_limit).min(self.heal_at) }
    }

    /// A running node that has not passed its health check since its start.
    fn unready_node(&self) -> Option<String> {
        let mut running =
            self.nodes.correct().filter(|it| it.process != Process::None && !it.is_damaged());
        let node = running.find(|it| it.report == Report::Silent)?;
        Some(format!("{} does not answer its health check: it {}", node.id, node.problem))
    }

    fn finish(&self, ending: Ending, out: &mut Vec<Action>) -> Phase {
        out.push(Action::Flush);
        out.push(Action::Finish(ending));
        Phase::Finished
    }

    /// Whether the cluster is ready. All nodes must answer, and a majority must name the same
    /// leader. Without `status`, one node must have served a read instead. A family without a
    /// stable leader needs only the answers.
    fn serves(&self) -> bool {
        let reports = || self.nodes.iter().map(|node| &node.report);
        if reports().any(|report| *report == Report::Silent) || self.nodes.in_init().is_some() {
            return false;
        }
        let offers_status = reports().any(|report| matches!(report, Report::Status(_)));
        if offers_status && self.family.progress != Progress::Leader {
            return true;
        }
        let Some(at) = self.nodes.leader() else {
            let mut asked = self.nodes.iter().filter(|node| node.has_clients);
            return !offers_status
                && asked.any(|it| it.report == Report::NoStatus { serves: true });
        };
        let leader = self.nodes.iter().nth(at).map(|node| &node.id);
        let named = || self.nodes.statuses().filter_map(|(_, status)| status.leader.as_ref());
        // Naming the leader is optional. If no node does, the leader's own report suffices.
        let followers = named().filter(|&named| Some(named) == leader).count();
        named().next().is_none() || followers * 2 > self.nodes.statuses().count()
    }

    /// The error message for a node that implements another version of the node contract.
    fn version_mismatch(&self) -> Option<String> {
        self.nodes.iter().find_map(|node| match node.report {
            Report::OtherVersion(version) => Some(format!(
                "node {} speaks version {version} of the node contract, this program version {}",
                node.id,
                protocol::PROTOCOL_VERSION
            )),
            _ => None,
        })
    }

    /// The nodes that have not answered since their start. If every node has answered, all nodes.
    pub(super) fn unready(&self) -> Vec<NodeId> {
        let is_silent = |node: &&Node| node.report == Report::Silent;
        let silent = self.nodes.iter().filter(is_silent).map(|node| node.id.clone());
        let silent: Vec<NodeId> = silent.collect();
        match silent.is_empty() {
            true => self.nodes.iter().map(|node| node.id.clone()).collect(),
            false => silent,
        }
    }

    /// Why the cluster does not serve yet.
    pub(super) fn why_not_serving(&self) -> String {
        if let Some(node) = self.nodes.in_init() {
            return format!("{node} has not completed `init` (nodes/{node}/supervisor/init.log)");
        }
        let problem = |node: &Node| match node.problem.as_str() {
            "" => format!("{} has not answered yet", node.id),
            problem => format!("{} {problem}", node.id),
        };
        if let Some(first) = self.nodes.iter().find(|node| node.report == Report::Silent) {
            let silent: Vec<String> = self.unready().iter().map(NodeId::to_string).collect();
            return format!("no answer from {}: {}", silent.join(", "), problem(first));
        }
        let statuses: Vec<(&Node, &Status)> = self.nodes.statuses().collect();
        if statuses.is_empty() {
            let problems: Vec<String> = self.nodes.iter().map(problem).collect();
            return format!("no node has served a read: {}", problems.join("; "));
        }
        let leader = self.nodes.leader().and_then(|at| self.nodes.iter().nth(at));
        let views = statuses.iter().map(|(node, status)| match (leader, &status.leader) {
            (None, _) => format!("{} is {} in term {}", node.id, status.role, status.term),
            (_, Some(named)) => format!("{} names {named}", node.id),
            (_, None) => format!("{} names no leader", node.id),
        });
        let views = views.collect::<Vec<String>>().join(", ");
        match leader {
            None => format!("no node reports being the leader: {views}"),
            Some(leader) => {
                format!("{} reports being the leader, but most do not agree: {views}", leader.id)
            }
        }
    }

    /// Ends the run: with SIGTERM if it completed, else with SIGKILL.
    pub(super) fn stop(&mut self, now: Nanos, ending: Ending, out: &mut Vec<Action>) {
        if matches!(self.phase, Phase::Stopping { .. } | Phase::Finished) {
            // The first ending stands, except that a harness failure replaces an ending without an
            // error message.
            if matches!(ending, Ending::HarnessFailed(_))
                && matches!(
                    self.ending,
                    Ending::Completed | Ending::Interrupted | Ending::ContractBroken
                )
            {
                self.ending = ending;
            }
            return;
        }
        self.phase = self.begin_stop(now, ending, out);
    }

    fn begin_stop(&mut self, now: Nanos, ending: Ending, out: &mut Vec<Action>) -> Phase {
        let orderly = ending == Ending::Completed;
        self.commands.iter().for_each(|it| it.note_results(out));
        let support = self.support.as_ref().filter(|_| orderly);
        out.extend(support.and_then(Support::untested).map(|f| Action::Note(Note::Untested(f))));
        self.ending = support.and_then(|it| it.error(true)).map_or(ending, Ending::Unsupported);
        self.clients.cancel_queued();
        self.faults.end_all(now, out);
        let signal = if orderly { NodeSignal::Terminate } else { NodeSignal::Kill };
        self.nodes.stop_all(signal, out);
        let wait = if orderly { limits::ORDERLY_STOP } else { limits::KILL_TIMEOUT };
        Phase::Stopping { until: now.saturating_add(nanos(wait)), killing: !orderly }
    }
}
