//! The phases of a run, and the transitions between them.
//!
//! Every phase has a time limit. A timeout that only the harness can cause, such as an unconfirmed
//! start or exit, is a harness failure and never a finding.

use std::time::Duration;

use cluster::host::guardian::NodeSignal;
use cluster::manifest::LivenessFailure::{Membership, UnresponsiveNode};
use protocol::NodeId;

use super::Coordinator;
use super::compare::replicas::Replicas;
use super::compare::rounds::{Context, Goal, Rounds};
use super::episode_runner::EpisodeRunner;
use super::event::{Action, Ending, Nanos, Note, Report, nanos};
use super::limits;
use super::nodes::{Node, Process};
use super::progress::failure_detector::FailureDetector;
use super::progress::recovery::RecoveryWait;
use super::workload::client::TargetedOp;
use super::workload::support::Support;

pub(super) enum Phase {
    /// Nodes start and elect a leader.
    Starting { until: Nanos },
    /// Test commands or rounds prepare the system.
    Preparing,
    /// Workload and faults.
    Running { until: Nanos },
    /// The fault phase is over. Faults without an effect so far are extended briefly.
    Closing,
    /// All faults are healed, and their nodes restart or resume.
    Healing { until: Nanos },
    /// The operator's actions are undone, and the last round ends.
    Restoring { until: Nanos },
    /// The workload continues until the cluster makes progress.
    Recovering(RecoveryWait),
    /// Pending operations complete, and unanswered ones are repeated.
    Draining,
    /// Clients are idle while the last blocks propagate, in a system with a confirmation depth.
    Settling { until: Nanos },
    /// Each live key is read. The phase is extended from `reserve` while the successes exceed `ok`.
    FinalReads { until: Nanos, reserve: Duration, ok: u64 },
    /// The nodes' local states are compared.
    Comparing,
    /// Unanswered commands of `[api]` are repeated. Any earlier, they could overwrite a difference.
    Concluding,
    /// Between the two samples of the stacks.
    Sampling { until: Nanos },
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

    /// The latest time at which the driver must report [`super::Event::Wakeup`].
    pub fn next_wakeup(&self, now: Nanos) -> Option<Nanos> {
        let phase = match &self.phase {
            Phase::Starting { until }
            | Phase::Running { until }
            | Phase::Healing { until }
            | Phase::Restoring { until }
            | Phase::Settling { until }
            | Phase::Sampling { until }
            | Phase::Stopping { until, .. } => Some(*until),
            // After the deadline no operation is invoked, and pending ones have their own timeouts.
            Phase::FinalReads { until, .. } => Some(*until).filter(|until| *until > now),
            Phase::Recovering(wait) => Some(wait.until(now)),
            Phase::Comparing => self.replicas.as_ref().and_then(Replicas::next_wakeup),
            Phase::Preparing => self.rounds.as_ref().map(|_| self.startup.until),
            Phase::Draining | Phase::Concluding => {
                self.detector.as_ref().and_then(FailureDetector::repeat_at).filter(|at| *at > now)
            }
            Phase::Closing | Phase::Finished => None,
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
        let episode_runner = self.episode_runner.as_ref().filter(|_| faults_may_act);
        let episode = episode_runner.and_then(|it| it.next_wakeup(now));
        let rounds = self.rounds.as_ref().and_then(|it| it.next_wakeup(now));

        let health_probe = self
            .health_probe
            .as_ref()
            .filter(|_| faults_may_act)
            .and_then(|it| it.next_wakeup(now, self.detector.as_ref()?));
        [phase, faults, operator, clients, arming, versioned, episode, rounds, health_probe]
            .into_iter()
            .flatten()
            .min()
    }

    fn is_operator_active(&self) -> bool {
        matches!(
            self.phase,
            Phase::Running { .. }
                | Phase::Closing
                | Phase::Healing { .. }
                | Phase::Restoring { .. }
                | Phase::Recovering(_)
        )
    }

    /// Compares replicas while the workload runs without faults and operator requests.
    fn compare_versions(&mut self, now: Nanos, out: &mut Vec<Action>) {
        if let Some(Replicas { versioned: Some(versioned), extra_keys, .. }) = &mut self.replicas {
            let is_quiet = matches!(self.phase, Phase::Running { .. } | Phase::Recovering(_))
                && self.faults.is_healed()
                && self.faults.operator.next_wakeup().is_none();
            let keys = || [self.workload.replica_keys(), extra_keys.clone()].concat();
            versioned.advance(now, is_quiet, keys, out);
            versioned.observe(self.continuity.epoch);
        }
    }

    /// Shows the comparisons of states the actions from `followed` on.
    fn follow(&mut self, now: Nanos, out: &[Action], followed: &mut usize) {
        let new = &out[std::mem::replace(followed, out.len())..];
        self.continuity.follow(new);
        self.rounds.iter_mut().for_each(|it| it.follow(now, new));
    }

    fn advance_rounds(&mut self, now: Nanos, out: &mut Vec<Action>) {
        let detector = self.detector.as_ref().filter(|_| matches!(self.phase, Phase::Comparing));
        let wait_limit = detector.and_then(|it| it.wait_limit(now));
        let is_quorum_lost = detector.is_some() && self.is_quorum_lost();
        let Coordinator { rounds: Some(rounds), faults, nodes, clients, workload, .. } = self
        else {
            return;
        };
        let (epoch, had_diverged) = (self.continuity.epoch, rounds.has_diverged());
        let is_healed = faults.is_healed()
            && faults.operator.actions.is_idle()
            && faults.operator.membership_problem().is_none();
        rounds.advance(&mut Context {
            now,
            is_healed,
            epoch,
            wait_limit,
            is_quorum_lost,
            nodes,
            clients,
            workload,
            out,
        });
        faults.suspend(now, rounds.needs_calm(now));

        // Later differences would only be consequences of this one.
        if rounds.has_diverged() && !had_diverged {
            out.push(Action::Note(Note::States(rounds.results().into())));
            if let Phase::Running { until } = &mut self.phase {
                *until = now;
            }
        }
    }

    fn pursue(&mut self, now: Nanos, goal: Option<Goal>) {
        self.rounds.iter_mut().for_each(|it| it.pursue(now, goal));
    }

    fn are_rounds_done(&self) -> bool {
        self.rounds.as_ref().is_none_or(|it| it.goal.is_none())
    }

    /// Handles everything that is due, and takes all enabled phase transitions.
    pub(super) fn advance(&mut self, now: Nanos, out: &mut Vec<Action>) {
        let mut followed = 0;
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
                && !self.rounds.as_ref().is_some_and(Rounds::is_suspicious)
                && self.direct(now, out, EpisodeRunner::advance) == Some(false)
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
            self.faults.silent = self.probe_nodes(now, out);
            if faults_act {
                self.faults.count(self.totals());
                self.clients.limit_writes(now);

                self.faults.advance(now, &mut self.nodes, out);
                if self.faults.restart_due_at == Some(now) {
                    self.probe_nodes(now, out);
                }
                self.clients.need_load(self.faults.awaits_effect());
                if self.faults.take_rush() {
                    self.clients.rush();
                }
                self.faults.take_bursts(now).iter().for_each(|node| self.clients.burst(node));
                for node in self.faults.take_probes(now, &self.nodes) {
                    self.clients.aim(&node, TargetedOp::Any);
                }
                self.clients.arm(now, &self.nodes);
            }

            if let (Phase::Comparing, Some(replicas)) = (&self.phase, &mut self.replicas) {
                replicas.wait_limit = self.detector.as_ref().and_then(|it| it.wait_limit(now));
                replicas.advance(now, out);
            }

            if self.is_operator_active() {
                if let Some(rejoin) = &mut self.faults.operator.rejoin {
                    rejoin.advance(now, &mut self.nodes, out);
                }
                let actions = &mut self.faults.operator.actions;
                actions.advance(now, &mut self.nodes, self.clients.pending() == 0, out);
                self.clients.is_stopped = actions.stops_clients();

                self.faults.operator.advance(now, self.nodes.leader(), out);
                if self.faults.operator.is_stuck(now) {
                    let why = "the end of an abandoned operator request was never reported";
                    self.stop(now, Ending::HarnessFailed(why.to_owned()), out);
                }
            }

            if !matches!(self.phase, Phase::Stopping { .. } | Phase::Finished) {
                if let Phase::Recovering(wait) = &mut self.phase
                    && wait.ends_read_only(
                        now,
                        self.clients.is_read_only(),
                        &self.nodes,
                        self.faults.operator.membership_problem(),
                    )
                {
                    self.clients.end_read_only();
                }

                self.clients.advance(now, &mut self.workload, out);
                self.follow(now, out, &mut followed);
                self.advance_rounds(now, out);
                self.follow(now, out, &mut followed);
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
        let are_commands_idle = self.commands.as_ref().is_none_or(|it| it.is_idle(now));
        match self.phase {
            Phase::Starting { until } => self.await_cluster(now, until, out),
            Phase::Preparing if !self.are_rounds_done() => {
                let why = self.rounds.as_ref().filter(|_| now >= self.startup.until)?.problem();
                let why = format!(
                    "the cluster was not ready for commands within {:?}: {why}",
                    self.startup.limit
                );
                Some(self.begin_stop(now, Ending::NeverServed(why), out))
            }
            Phase::Preparing => are_commands_idle.then(|| self.begin_workload(now, out)),
            Phase::Running { until } => (now >= until).then(|| self.close_faults(now, out)),
            Phase::Closing => self.faults.is_healed().then(|| self.begin_healing(now, out)),
            Phase::Healing { until } => self.await_nodes(now, until, out),
            Phase::Restoring { until } => self.await_restoration(now, until, out),
            Phase::Recovering(_) => self.await_progress(now, out),
            Phase::Draining => {
                let is_idle = self.clients.is_idle() && are_commands_idle;
                if !is_idle || self.rounds.is_none() && self.repeat_unanswered(now, out) {
                    return None;
                }
                let time = self.recovery.confirmation.map(|it| it.time()).unwrap_or_default();
                Some(Phase::Settling {
                    until: now.saturating_add(nanos(time.min(self.recovery.limit))),
                })
            }
            Phase::Settling { until } => (now >= until).then(|| self.begin_final_reads(now)),
            Phase::FinalReads { .. } => self.await_final_reads(now, out),
            Phase::Comparing if self.rounds.is_some() => self.are_rounds_done().then(|| {
                self.close_rounds(out);
                Phase::Concluding
            }),
            Phase::Comparing => {
                let result = self.replicas.as_ref()?.result()?;
                self.seems_stuck |= !result["problem"].is_null();
                out.push(Action::Note(Note::Replicas(result)));
                Some(self.complete(now, out))
            }
            Phase::Concluding => {
                (!self.repeat_unanswered(now, out)).then(|| self.complete(now, out))
            }
            Phase::Sampling { until } => (now >= until).then(|| {
                out.push(Action::SampleStacks);
                self.begin_stop(now, Ending::Completed, out)
            }),
            Phase::Stopping { until, killing } => self.await_exits(now, until, killing, out),
            Phase::Finished => None,
        }
    }

    fn await_cluster(&mut self, now: Nanos, until: Nanos, out: &mut Vec<Action>) -> Option<Phase> {
        if let Some(why) = self.start_failure(now >= until, out) {
            return Some(self.begin_stop(now, Ending::NeverServed(why), out));
        }

        let may_begin = self.serves() || self.startup.is_early && self.have_all_answered();
        may_begin.then(|| match &mut self.commands {
            Some(commands) => {
                commands.prepare(now, self.nodes.have_status());
                Phase::Preparing
            }
            None if self.rounds.is_some() => {
                self.pursue(now, Some(Goal::Prepare));
                Phase::Preparing
            }
            None => self.begin_workload(now, out),
        })
    }

    fn begin_workload(&mut self, now: Nanos, out: &mut Vec<Action>) -> Phase {
        out.push(Action::Note(Note::WorkloadBegan));
        // With `status`, the recovery can see directly whether each node answers and whether a slow
        // node is catching up. The fallbacks below are for systems without `status`.
        let has_status = self.commands.is_none() && self.nodes.have_status();
        self.recovery.may_extend &= !has_status;
        self.health_probe.take_if(|_| has_status);
        if !has_status && self.rounds.is_none() && !self.quirks.no_service_evidence {
            self.clients.watch_nodes();
        }

        self.faults.rejoining.is_blind = self.commands.is_some();
        self.faults.begin(now, &self.nodes);
        self.exits.plan.doomed.iter().for_each(|node| self.nodes.stay_down(node));
        let is_directed = self.episode_runner.is_some();
        match &mut self.commands {
            Some(commands) => commands.drive(now, is_directed),
            None => self.clients.begin(now),
        }
        self.clients.is_directed = is_directed || self.rounds.is_some();
        self.pursue(now, Some(Goal::Work));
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
            self.pursue(now, Some(Goal::Close));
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
            && (self.are_rounds_done() || self.is_quorum_lost())
            && self.nodes.unsettled().is_empty();
        (is_restored || now >= until).then(|| {
            out.extend(self.faults.operator.actions.close().map(Note::Actions).map(Action::Note));
            self.pursue(now, None);
            Phase::Recovering(self.begin_recovery(now, out))
        })
    }

    fn begin_recovery(&mut self, now: Nanos, out: &mut Vec<Action>) -> RecoveryWait {
        out.extend(self.host_load.healed(now).map(Action::Note));
        out.push(Action::Note(Note::Healed));
        self.detector.iter_mut().for_each(|it| it.healed_at = Some(now));

        let must_answer = |id: &NodeId| {
            let mut correct = self.nodes.correct();
            correct.any(|it| it.id == *id && it.process != Process::None && !it.is_damaged())
        };
        self.clients.begin_recovery(now);
        self.clients.watch_only(must_answer);

        if let Some(replicas) = self.replicas.as_mut().filter(|_| self.recovery.awaits_replicas) {
            replicas.recovery_end = Some(now.saturating_add(nanos(self.recovery.limit)));
        }

        let wait = RecoveryWait::begin(now, &self.recovery, self.host_load.late_after, &self.nodes);
        if let Some(commands) = &mut self.commands {
            commands.healed(now, must_answer);
            return wait.without_clients();
        }
        // A script needs no read-only phase: only reads follow it.
        if self.clients.begin_read_only() { wait.with_read_only_phase() } else { wait }
    }

    fn await_progress(&mut self, now: Nanos, out: &mut Vec<Action>) -> Option<Phase> {
        let (members, is_down, awaits_service) = match &self.commands {
            Some(commands) => {
                let unready =
                    self.unready_nodes().into_iter().next().map(|(_, why)| (UnresponsiveNode, why));
                let is_down = commands.service.is_down() || unready.is_some();
                (unready, is_down, commands.await_service(now))
            }
            None => (
                self.faults.operator.membership_problem().map(|why| (Membership, why)),
                self.clients.is_a_bound_node_missing(),
                // Only fences follow the last heal.
                self.rounds.is_none() && self.clients.await_service(now, &self.workload),
            ),
        };
        let absences = self.nodes.absences();
        let is_down = is_down || absences.is_any_down();
        let awaits_service =
            absences.are_awaited() || awaits_service && !self.quirks.short_recovery;

        let is_lost = self.is_quorum_lost();
        let Phase::Recovering(wait) = &mut self.phase else { return None };
        if self.recovery.may_extend && !is_lost {
            wait.extend_if(now, is_down);
        }
        let answers = self.clients.answers();
        if !is_lost && !wait.is_over(now, &self.nodes, members.clone(), answers, awaits_service) {
            return None;
        }

        self.commands.iter_mut().for_each(|it| it.finish(now));
        let mut recovery = wait.end(now, &self.nodes, members, answers);
        if self.commands.is_some()
            && recovery.failures == [UnresponsiveNode]
            && recovery.lagging.is_empty()
        {
            (recovery.lagging, recovery.unmet) = self.unready_nodes().into_iter().unzip();
            recovery.failures = vec![UnresponsiveNode; recovery.unmet.len()];
        }

        // The surviving nodes must still answer what needs no peer.
        self.seems_stuck |= is_lost || recovery.waited >= recovery.limit;
        self.detector
            .iter_mut()
            .for_each(|it| it.is_stuck = !is_lost && !recovery.unmet.is_empty());
        out.push(Action::Note(Note::Recovery(recovery)));
        self.clients.drain(now, limits::FINAL_READS);
        Some(Phase::Draining)
    }

    /// Final reads expose a lost write even if no client has read its key since.
    fn begin_final_reads(&mut self, now: Nanos) -> Phase {
        self.clients.exclude(|node| self.nodes.has_failed(node));
        let within = self.recovery.durable_within.filter(|_| !self.is_quorum_lost());
        let confirm_until = within.map(|it| now.saturating_add(nanos(it)));
        self.clients.finish(now, &self.workload, confirm_until);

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

        self.clients.is_idle().then(|| match &mut self.replicas {
            Some(replicas) => {
                if !self.quirks.waits_without_quorum {
                    let down = self.nodes.down();
                    replicas
                        .exclude(|node| down.contains(&node) && self.exits.crashed.contains(node));
                    replicas.goes_on_without_node = true;
                    replicas.has_quorum = !is_lost;
                }
                let hung = Vec::from_iter(
                    self.nodes
                        .ids
                        .iter()
                        .filter(|id| self.detector.as_ref().is_some_and(|it| it.is_hung(id))),
                );
                replicas.exclude(|node| self.nodes.has_failed(node) || hung.contains(&node));
                replicas.begin(now, self.workload.replica_keys());
                Phase::Comparing
            }
            None if self.rounds.is_some() => {
                self.clients.cancel_queued();
                self.pursue(now, Some(Goal::Conclude));
                Phase::Comparing
            }
            None => self.complete(now, out),
        })
    }

    /// So far, any node could serve a final read, which hides a replica that never converges.
    fn read_each_node(&mut self, now: Nanos, until: Nanos, out: &mut Vec<Action>) -> Phase {
        // A removed member need not converge, and an unfinished change may have removed any node.
        let is_membership_unsettled = self.faults.operator.membership_problem().is_some();
        self.clients.exclude(|node| is_membership_unsettled || self.nodes.has_failed(node));
        let parts = std::mem::take(&mut self.recovery.read_at_each_node);
        self.clients.read_each_node(now, &parts, &mut self.workload, out);

        let until = until.max(now.saturating_add(nanos(limits::FINAL_READS)));
        Phase::FinalReads { until, reserve: self.recovery.verification_time, ok: self.totals().ok }
    }

    /// Ends a run that has gone through all its checks.
    fn complete(&mut self, now: Nanos, out: &mut Vec<Action>) -> Phase {
        if !self.needs_stacks() {
            return self.begin_stop(now, Ending::Completed, out);
        }
        out.push(Action::SampleStacks);
        Phase::Sampling { until: now.saturating_add(nanos(limits::SAMPLE_INTERVAL)) }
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
        self.close_rounds(out);
        self.note_silences(out);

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
