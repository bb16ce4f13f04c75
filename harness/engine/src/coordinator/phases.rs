//! The phases of a run, and the transitions between them.
//!
//! [`Phase`] lists them in order, and `next_phase` says when each ends. `advance.rs` has the work
//! that is due within a phase.
//!
//! Every phase has a time limit. A timeout that only the harness can cause, such as an unconfirmed
//! start or exit, is a harness failure and never a finding.

use std::time::Duration;

use cluster::host::guardian::NodeSignal;
use cluster::manifest::LivenessFailure::{Membership, UnresponsiveNode};
use protocol::NodeId;

use super::Coordinator;
use super::compare::bursts::Goal;
use super::episode_runner::EpisodeRunner;
use super::event::{Action, Ending, Nanos, Note, Report, nanos};
use super::limits;
use super::nodes::{Node, Process};
use super::progress::recovery::RecoveryWait;
use super::workload::Workload;
use super::workload::support::Support;

pub(super) enum Phase {
    /// Nodes start and elect a leader.
    Starting { until: Nanos },
    /// Test commands or bursts prepare the system.
    Preparing,
    /// Workload and faults.
    Running { until: Nanos },
    /// The fault phase is over. Faults without an effect so far are extended briefly.
    Closing,
    /// All faults are healed, and their nodes restart or resume.
    Healing { until: Nanos },
    /// The operator's actions are undone, and the last burst ends.
    Restoring { until: Nanos },
    /// The workload continues until the cluster makes progress.
    Recovering(RecoveryWait),
    /// Pending operations complete, and unanswered ones are repeated.
    Draining,
    /// Clients are idle while the last blocks propagate, in a system with a confirmation depth.
    Settling { until: Nanos },
    /// The workloads read their keys. The phase is extended from `reserve` while the successes exceed `ok`.
    FinalReads { until: Nanos, reserve: Duration, ok: u64 },
    /// The nodes' local states are compared.
    Comparing,
    /// Unanswered commands of `[api]` are repeated. Any earlier, they could overwrite a difference.
    Concluding,
    /// Between the two samples of the stacks.
    Sampling { until: Nanos, dumps_left: u32 },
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
            Phase::Healing { .. } | Phase::Restoring { .. } => "healing",
            Phase::Recovering(_) => "recovering",
            Phase::Draining => "draining",
            Phase::Settling { .. } => "settling",
            Phase::FinalReads { .. } => "final reads",
            Phase::Comparing => "comparing nodes",
            Phase::Concluding | Phase::Sampling { .. } => "concluding",
            Phase::Stopping { .. } => "stopping",
            Phase::Finished => "finished",
        }
    }
}

impl Coordinator {
    pub(super) fn is_past_recovery(&self) -> bool {
        self.is_healed() && !matches!(self.phase, Phase::Recovering(_))
    }

    /// Whether a fault drops the segments of the kernel's TCP, or a connection still backs off.
    pub fn disrupts_tcp(&self) -> bool {
        self.faults.disrupts_tcp()
    }

    /// Whether the recovery waits for a port to open, or for a container's health check.
    pub fn awaits_survey(&self) -> bool {
        matches!(self.phase, Phase::Recovering(_)) && self.nodes.absences().are_awaited()
    }

    /// The next phase, if the current one is over. Emits the actions of the transition.
    pub(super) fn next_phase(&mut self, now: Nanos, out: &mut Vec<Action>) -> Option<Phase> {
        match self.phase {
            Phase::Starting { until } => self.await_cluster(now, until, out),
            Phase::Preparing => self.await_preparation(now, out),
            Phase::Running { until } if now >= until => Some(self.close_faults(now, out)),
            Phase::Closing if self.faults.is_healed() => Some(self.begin_healing(now, out)),
            Phase::Healing { until } => self.await_nodes(now, until, out),
            Phase::Restoring { until } => self.await_restoration(now, until, out),
            Phase::Recovering(_) => self.await_progress(now, out),
            Phase::Draining => self.await_idle_clients(now, out),
            Phase::Settling { until } if now >= until => Some(self.begin_final_reads(now)),
            Phase::FinalReads { .. } => self.await_final_reads(now, out),
            Phase::Comparing => self.await_comparison(now, out),
            Phase::Concluding => self.await_retries(now, out),
            Phase::Sampling { until, dumps_left: left @ 1.. } if now >= until => {
                Some(dump_threads(now, left, out))
            }
            Phase::Sampling { until, .. } if now >= until => {
                out.push(Action::SampleStacks);
                Some(self.begin_stop(now, Ending::Completed, out))
            }
            Phase::Stopping { until, killing } => self.await_exits(now, until, killing, out),
            Phase::Running { .. }
            | Phase::Closing
            | Phase::Settling { .. }
            | Phase::Sampling { .. }
            | Phase::Finished => None,
        }
    }

    fn await_cluster(&mut self, now: Nanos, until: Nanos, out: &mut Vec<Action>) -> Option<Phase> {
        if let Some(why) = self.start_failure(now >= until, out) {
            return Some(self.begin_stop(now, Ending::NeverServed(why), out));
        }

        let may_begin = self.serves() || self.startup.is_early && self.have_all_answered();
        if !may_begin {
            return None;
        }
        if self.workload.prepare(now, self.nodes.have_status()) {
            return Some(Phase::Preparing);
        }
        Some(self.begin_workload(now, out))
    }

    fn await_preparation(&mut self, now: Nanos, out: &mut Vec<Action>) -> Option<Phase> {
        if let Workload::Bursts(bursts) = &self.workload
            && self.workload.has_goal()
        {
            if now < self.startup.until {
                return None;
            }
            let (limit, why) = (self.startup.limit, bursts.problem());
            let why = format!("the cluster was not ready for commands within {limit:?}: {why}");
            return Some(self.begin_stop(now, Ending::NeverServed(why), out));
        }

        if !self.workload.are_commands_idle(now) {
            return None;
        }
        Some(self.begin_workload(now, out))
    }

    fn begin_workload(&mut self, now: Nanos, out: &mut Vec<Action>) -> Phase {
        out.push(Action::Note(Note::WorkloadBegan));
        // With `status`, the recovery can see directly whether each node answers and whether a slow
        // node is catching up. The fallbacks below are for systems without `status`.
        let has_status = !self.workload.is_commands() && self.nodes.have_status();
        self.recovery.may_extend &= !has_status;
        self.health_probe.take_if(|_| has_status);
        if !has_status && !self.workload.is_bursts() {
            self.clients.watch_nodes();
        }

        self.faults.rejoining.is_blind = self.workload.is_commands();
        self.faults.begin(now, &self.nodes);
        self.exits.plan.doomed.iter().for_each(|node| self.nodes.stay_down(node));
        self.workload.begin(now, &mut self.clients, self.episode_runner.is_some());
        self.direct(now, out, EpisodeRunner::begin);

        let length = nanos(self.faults.plan.pace.length);
        Phase::Running { until: now.saturating_add(length).min(self.heal_at) }
    }

    fn close_faults(&mut self, now: Nanos, out: &mut Vec<Action>) -> Phase {
        self.direct(now, out, EpisodeRunner::close);
        self.faults.close(now, out);
        out.extend(self.clients.disarm().map(|why| Action::Note(Note::Unfired(why))));
        Phase::Closing
    }

    /// Also restarts nodes that exited by themselves, and resumes those stopped from outside.
    fn begin_healing(&mut self, now: Nanos, out: &mut Vec<Action>) -> Phase {
        self.nodes.start_missing(out);
        self.nodes.continue_all(out);
        Phase::Healing { until: now.saturating_add(nanos(limits::SETTLE_TIMEOUT)) }
    }

    fn await_nodes(&mut self, now: Nanos, until: Nanos, out: &mut Vec<Action>) -> Option<Phase> {
        let unsettled = self.nodes.unsettled();
        if unsettled.is_empty() {
            self.workload.pursue(now, Some(Goal::Close));
            let until = now.saturating_add(nanos(self.recovery.limit.max(limits::SETTLE_TIMEOUT)));
            return self.await_restoration(now, until, out).or(Some(Phase::Restoring { until }));
        }

        (now >= until).then(|| {
            let (limit, nodes) = (limits::SETTLE_TIMEOUT.as_secs(), unsettled.join(", "));
            let why = format!("the cluster could not be healed within {limit} s: {nodes}");
            self.begin_stop(now, Ending::HarnessFailed(why), out)
        })
    }

    fn await_restoration(
        &mut self,
        now: Nanos,
        until: Nanos,
        out: &mut Vec<Action>,
    ) -> Option<Phase> {
        let is_restored = self.faults.operator.actions.is_idle()
            && (!self.workload.has_goal() || self.is_quorum_lost())
            && self.nodes.unsettled().is_empty();
        (is_restored || now >= until).then(|| {
            out.extend(self.faults.operator.actions.close().map(Note::Actions).map(Action::Note));
            self.workload.pursue(now, None);
            Phase::Recovering(self.begin_recovery(now, out))
        })
    }

    fn begin_recovery(&mut self, now: Nanos, out: &mut Vec<Action>) -> RecoveryWait {
        out.extend(self.host_load.healed(now).map(Action::Note));
        out.push(Action::Note(Note::Healed));
        self.detector.healed_at = Some(now);

        let must_answer = |id: &NodeId| {
            let mut correct = self.nodes.correct();
            correct.any(|it| it.id == *id && it.process != Process::None && !it.is_damaged())
        };
        self.clients.begin_recovery(now);
        self.clients.watch_only(must_answer);

        if let Some(replicas) = &mut self.replicas {
            replicas.recovery_end = now.saturating_add(nanos(self.recovery.limit));
        }

        let wait = RecoveryWait::begin(now, &self.recovery, self.host_load.late_after, &self.nodes);
        if let Workload::Commands(commands) = &mut self.workload {
            commands.healed(now, must_answer);
            return wait.without_clients();
        }
        // A script needs no read-only phase: only reads follow it.
        if self.clients.begin_read_only() { wait.with_read_only_phase() } else { wait }
    }

    fn await_progress(&mut self, now: Nanos, out: &mut Vec<Action>) -> Option<Phase> {
        let (members, is_down, awaits_service) = match &self.workload {
            Workload::Commands(commands) => {
                let unready =
                    self.unready_nodes().into_iter().next().map(|(_, why)| (UnresponsiveNode, why));
                let is_down = commands.service.is_down() || unready.is_some();
                (unready, is_down, commands.await_service(now))
            }
            Workload::Operations | Workload::Bursts(_) => (
                self.faults.operator.membership_problem().map(|why| (Membership, why)),
                self.clients.is_a_bound_node_missing(),
                // Only fences follow the last heal.
                !self.workload.is_bursts() && self.clients.await_service(now, &self.generators),
            ),
        };
        let absences = self.nodes.absences();
        let is_down = is_down || absences.is_any_down();
        let awaits_service = absences.are_awaited() || awaits_service;

        let is_lost = self.is_quorum_lost();
        let Phase::Recovering(wait) = &mut self.phase else { return None };
        if self.recovery.may_extend && !is_lost {
            wait.extend_if(now, is_down);
        }
        let answers = self.clients.answers();
        if !is_lost && !wait.is_over(now, &self.nodes, members.clone(), answers, awaits_service) {
            return None;
        }

        if let Workload::Commands(commands) = &mut self.workload {
            commands.finish(now);
        }
        let mut recovery = wait.end(now, &self.nodes, members, answers);
        if self.workload.is_commands()
            && recovery.failures == [UnresponsiveNode]
            && recovery.lagging.is_empty()
        {
            (recovery.lagging, recovery.unmet) = self.unready_nodes().into_iter().unzip();
            recovery.failures = vec![UnresponsiveNode; recovery.unmet.len()];
        }

        // The surviving nodes must still answer what needs no peer.
        self.seems_stuck |= is_lost || recovery.waited >= recovery.limit;
        self.detector.is_stuck = !is_lost && !recovery.unmet.is_empty();
        out.push(Action::Note(Note::Recovery(recovery)));
        self.clients.drain(now, limits::FINAL_READS);
        Some(Phase::Draining)
    }

    fn await_idle_clients(&mut self, now: Nanos, out: &mut Vec<Action>) -> Option<Phase> {
        if !self.clients.is_idle() || !self.workload.are_commands_idle(now) {
            return None;
        }
        // A retried command of the bursts could overwrite a difference, so it waits for the comparison.
        if !self.workload.is_bursts() && self.retry_unanswered(now, out) {
            return None;
        }

        let time = self.recovery.confirmation.map_or_default(|it| it.time());
        Some(Phase::Settling { until: now.saturating_add(nanos(time.min(self.recovery.limit))) })
    }

    /// Final reads expose a lost write even if no client has read its key since.
    fn begin_final_reads(&mut self, now: Nanos) -> Phase {
        self.clients.exclude(|node| self.nodes.has_failed(node));
        let within = self.recovery.durable_within.filter(|_| !self.is_quorum_lost());
        let confirm_until = within.map(|it| now.saturating_add(nanos(it)));
        self.clients.finish(now, &self.generators, confirm_until);

        let until = confirm_until.unwrap_or(now).saturating_add(nanos(limits::FINAL_READS));
        Phase::FinalReads { until, reserve: self.recovery.verification_time, ok: 0 }
    }

    fn await_final_reads(&mut self, now: Nanos, out: &mut Vec<Action>) -> Option<Phase> {
        let (ok, is_lost) = (self.totals().ok, self.is_quorum_lost());
        if let Phase::FinalReads { until, .. } = &mut self.phase
            && is_lost
        {
            *until = now.saturating_add(nanos(limits::READS_WITHOUT_QUORUM)).min(*until);
        }
        if let Phase::FinalReads { until, reserve, ok: before } = &mut self.phase
            && now >= *until
        {
            // The reads of a long run get more time for as long as some succeed.
            let left = std::mem::take(reserve);
            if ok > *before && !left.is_zero() {
                let until = now.saturating_add(nanos(limits::FINAL_READS));
                let reserve = left.saturating_sub(limits::FINAL_READS);
                return Some(Phase::FinalReads { until, reserve, ok });
            }
            self.clients.drain(now, limits::FINAL_READS);
            self.clients.cancel_queued();
        }

        if let Phase::FinalReads { until, .. } = self.phase
            && self.clients.is_idle()
            && !self.recovery.read_at_each_node.is_empty()
        {
            return Some(self.read_each_node(now, until, out));
        }

        if !self.clients.is_idle() {
            return None;
        }
        Some(self.begin_comparison(now, out))
    }

    fn begin_comparison(&mut self, now: Nanos, out: &mut Vec<Action>) -> Phase {
        let has_quorum = !self.is_quorum_lost();
        let Some(replicas) = &mut self.replicas else {
            if !self.workload.is_bursts() {
                return self.complete(now, out);
            }
            self.clients.cancel_queued();
            self.workload.pursue(now, Some(Goal::Conclude));
            return Phase::Comparing;
        };

        // A node that has crashed or hangs is already a finding. The others must still agree.
        let down = self.nodes.down();
        replicas.exclude(|node| down.contains(&node) && self.exits.crashed.contains(node));
        replicas.exclude(|node| self.nodes.has_failed(node) || self.detector.is_hung(node));
        replicas.has_quorum = has_quorum;

        replicas.begin(now, self.generators.replica_keys());
        Phase::Comparing
    }

    fn await_comparison(&mut self, now: Nanos, out: &mut Vec<Action>) -> Option<Phase> {
        if self.workload.has_goal() {
            return None;
        }
        if self.workload.is_bursts() {
            self.close_bursts(out);
            return Some(Phase::Concluding);
        }

        let result = self.replicas.as_ref()?.result()?;
        self.seems_stuck |= !result["problem"].is_null();
        out.push(Action::Note(Note::Replicas(result)));
        Some(self.complete(now, out))
    }

    fn await_retries(&mut self, now: Nanos, out: &mut Vec<Action>) -> Option<Phase> {
        if self.retry_unanswered(now, out) {
            return None;
        }
        Some(self.complete(now, out))
    }

    /// So far, any node could serve a final read, which hides a replica that never converges.
    fn read_each_node(&mut self, now: Nanos, until: Nanos, out: &mut Vec<Action>) -> Phase {
        // A removed member need not converge, and an unfinished change may have removed any node.
        let is_membership_unsettled = self.faults.operator.membership_problem().is_some();
        self.clients.exclude(|node| is_membership_unsettled || self.nodes.has_failed(node));
        let parts = std::mem::take(&mut self.recovery.read_at_each_node);
        self.clients.read_each_node(now, &parts, &mut self.generators, out);

        let until = until.max(now.saturating_add(nanos(limits::FINAL_READS)));
        Phase::FinalReads { until, reserve: self.recovery.verification_time, ok: self.totals().ok }
    }

    /// Ends a run that has gone through all its checks.
    fn complete(&mut self, now: Nanos, out: &mut Vec<Action>) -> Phase {
        if !self.needs_stacks() {
            return self.begin_stop(now, Ending::Completed, out);
        }
        out.push(Action::SampleStacks);
        dump_threads(now, limits::DUMPS, out)
    }

    fn await_exits(
        &mut self,
        now: Nanos,
        until: Nanos,
        killing: bool,
        out: &mut Vec<Action>,
    ) -> Option<Phase> {
        if self.nodes.are_all_down() {
            return Some(self.finish(self.ending.clone(), out));
        }

        (now >= until).then(|| match self.ending.clone() {
            _ if !killing => {
                self.nodes.stop_all(NodeSignal::Kill, out);
                let until = now.saturating_add(nanos(limits::KILL_TIMEOUT));
                Phase::Stopping { until, killing: true }
            }
            // Report the first failure.
            first @ Ending::HarnessFailed(_) => self.finish(first, out),
            _ => self.finish(Ending::HarnessFailed("nodes did not exit after SIGKILL".into()), out),
        })
    }

    /// The running nodes that have not passed their health check since their start.
    fn unready_nodes(&self) -> Vec<(NodeId, String)> {
        let running =
            self.nodes.correct().filter(|it| it.process != Process::None && !it.is_damaged());
        let why =
            |it: &Node| format!("{} does not answer its health check: it {}", it.id, it.problem);
        running
            .filter(|it| it.report == Report::Silent)
            .map(|it| (it.id.clone(), why(it)))
            .collect()
    }

    fn finish(&self, ending: Ending, out: &mut Vec<Action>) -> Phase {
        out.push(Action::Flush);
        out.push(Action::Finish(ending));
        Phase::Finished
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
        if matches!((&self.phase, &ending), (Phase::Starting { .. }, Ending::Interrupted)) {
            out.push(Action::Note(Note::Obstacle(self.why_not_serving())));
        }
        out.extend(self.clients.unclear.take().map(Action::Note));
        out.extend(self.faults.operator.actions.close().map(Note::Actions).map(Action::Note));
        self.close_bursts(out);
        self.note_silences(out);

        let orderly = ending == Ending::Completed;
        if let Workload::Commands(commands) = &self.workload {
            commands.note_results(out);
        }
        let support = self.support.as_ref().filter(|_| orderly);
        out.extend(support.and_then(Support::untested).map(|f| Action::Note(Note::Untested(f))));
        self.ending = support.and_then(|it| it.error(true)).map_or(ending, Ending::Unsupported);
        self.clients.cancel_queued();
        self.faults.end_all(now, out);
        let signal = if orderly { NodeSignal::Terminate } else { NodeSignal::Kill };
        out.push(Action::Note(Note::Shutdown(self.nodes.ids.clone())));
        self.nodes.stop_all(signal, out);
        let wait = if orderly { limits::ORDERLY_STOP } else { limits::KILL_TIMEOUT };
        Phase::Stopping { until: now.saturating_add(nanos(wait)), killing: !orderly }
    }
}

/// Requests the next of the dumps that are left.
fn dump_threads(now: Nanos, left: u32, out: &mut Vec<Action>) -> Phase {
    out.push(Action::DumpThreads);
    let until = now.saturating_add(nanos(limits::SAMPLE_INTERVAL / limits::DUMPS));
    Phase::Sampling { until, dumps_left: left - 1 }
}
