//! Performs the work that is due within a phase of the run, and computes the next wake-up time.
//!
//! The coordinator reads no clock, so it tells the driver when to wake it.
//!
//! The order of the steps in [`Coordinator::advance`] is the order of the actions of one instant, so
//! changing it changes the digests of lockstep runs.

use super::Coordinator;
use super::compare::bursts::Context;
use super::compare::replicas::Replicas;
use super::episode_runner::EpisodeRunner;
use super::event::{Action, Ending, Nanos, Note};
use super::limits;
use super::phases::Phase;
use super::workload::Workload;
use super::workload::client::TargetedOp;

impl Coordinator {
    /// The latest time at which the driver must report [`super::Event::Wakeup`].
    pub fn next_wakeup(&self, now: Nanos) -> Option<Nanos> {
        let phase = match &self.phase {
            Phase::Starting { until }
            | Phase::Running { until }
            | Phase::Healing { until }
            | Phase::Restoring { until }
            | Phase::Settling { until }
            | Phase::Sampling { until, .. }
            | Phase::Stopping { until, .. } => Some(*until),
            // After the deadline no operation is invoked, and pending ones have their own timeouts.
            Phase::FinalReads { until, .. } => Some(*until).filter(|until| *until > now),
            Phase::Recovering(wait) => Some(wait.until(now)),
            Phase::Comparing => self.replicas.as_ref().and_then(Replicas::next_wakeup),
            Phase::Preparing if self.workload.is_bursts() => Some(self.startup.until),
            Phase::Draining | Phase::Concluding => self.detector.retry_at().filter(|at| *at > now),
            Phase::Preparing | Phase::Closing | Phase::Finished => None,
        };

        let mut earliest = phase;
        let mut wake_at = |time: Option<Nanos>| earliest = earliest.into_iter().chain(time).min();
        if matches!(self.phase, Phase::Running { .. } | Phase::Closing) {
            wake_at(self.faults.next_wakeup());
        }
        if self.is_operator_active() {
            wake_at(self.faults.operator.next_wakeup());
        }
        if !self.is_stopping() {
            wake_at(self.workload.next_wakeup(now, &self.clients));
            if let Some(Replicas { versioned: Some(versioned), .. }) = &self.replicas {
                wake_at(versioned.next_wakeup());
            }
        }
        if self.is_under_faults() {
            wake_at(self.clients.next_arming());
            if let Some(runner) = &self.episode_runner {
                wake_at(runner.next_wakeup(now));
            }
            if let Some(probe) = &self.health_probe {
                wake_at(probe.next_wakeup(now, &self.detector));
            }
        }
        earliest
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
            let keys = || [self.generators.replica_keys(), extra_keys.clone()].concat();
            versioned.advance(now, is_quiet, keys, out);
            versioned.observe(self.continuity.epoch);
        }
    }

    /// Shows the comparisons of states the actions from `followed` on.
    fn follow(&mut self, now: Nanos, out: &[Action], followed: &mut usize) {
        let new = &out[std::mem::replace(followed, out.len())..];
        self.continuity.follow(new);
        self.workload.follow(now, new);
    }

    fn advance_bursts(&mut self, now: Nanos, out: &mut Vec<Action>) {
        // Only the last comparison waits for silent nodes, and so must know when waiting is futile.
        let (mut wait_limit, mut is_quorum_lost) = (None, false);
        if matches!(self.phase, Phase::Comparing) {
            wait_limit = self.detector.wait_limit(now);
            is_quorum_lost = self.is_quorum_lost();
        }

        let Coordinator { workload, faults, nodes, clients, generators, .. } = self;
        let Workload::Bursts(bursts) = workload else { return };
        let (epoch, had_diverged) = (self.continuity.epoch, bursts.has_diverged());
        let is_healed = faults.is_healed()
            && faults.operator.actions.is_idle()
            && faults.operator.membership_problem().is_none();
        bursts.advance(&mut Context {
            now,
            is_healed,
            epoch,
            wait_limit,
            is_quorum_lost,
            nodes,
            clients,
            workload: generators,
            out,
        });
        faults.suspend(now, bursts.needs_calm(now));

        // Later differences would only be consequences of this one.
        if bursts.has_diverged() && !had_diverged {
            out.push(Action::Note(Note::States(bursts.results().into())));
            if let Phase::Running { until } = &mut self.phase {
                *until = now;
            }
        }
    }

    /// Handles everything that is due, and takes all enabled phase transitions.
    pub(super) fn advance(&mut self, now: Nanos, out: &mut Vec<Action>) {
        let mut followed = 0;
        loop {
            self.fast_forward(now);
            self.advance_episodes(now, out);
            self.faults.silent = self.probe_nodes(now, out);
            if self.may_faults_act(now) {
                self.advance_faults(now, out);
            }
            if let (Phase::Comparing, Some(replicas)) = (&self.phase, &mut self.replicas) {
                replicas.wait_limit = self.detector.wait_limit(now);
                replicas.advance(now, out);
            }
            if self.is_operator_active() {
                self.advance_operator(now, out);
            }
            if !self.is_stopping() {
                self.advance_workload(now, out, &mut followed);
            }

            match self.next_phase(now, out) {
                Some(next) => self.phase = next,
                None => return,
            }
        }
    }

    /// Moves the rest of a script forward if a trigger has ended one of its stages early.
    fn fast_forward(&mut self, now: Nanos) {
        if self.clients.pending() == 0 && self.faults.end_agreed_stages(now) {
            self.clients.agreed_at = Some(now);
        }
        if let Phase::Running { until } = &mut self.phase
            && let saved @ 1.. = self.faults.fast_forward(now)
        {
            // A fork's `heal_at` is not part of the script, so it does not move.
            if *until != self.heal_at {
                *until = until.saturating_sub(saved);
            }
            self.clients.fast_forward(now, saved);
        }
    }

    /// The fault phase ends with the last episode.
    fn advance_episodes(&mut self, now: Nanos, out: &mut Vec<Action>) {
        let is_running = matches!(self.phase, Phase::Running { until } if now < until);
        let may_have_diverged =
            matches!(&self.workload, Workload::Bursts(it) if it.is_suspicious());
        if is_running
            && !may_have_diverged
            && self.direct(now, out, EpisodeRunner::advance) == Some(false)
        {
            self.phase = Phase::Running { until: now };
        }
    }

    fn may_faults_act(&self, now: Nanos) -> bool {
        match self.phase {
            // A fault that was injected at the time limit would be healed at once.
            Phase::Running { until } => now < until,
            Phase::Closing => true,
            _ => false,
        }
    }

    /// Injects and heals the due faults, and gives them the load that they need to take effect.
    fn advance_faults(&mut self, now: Nanos, out: &mut Vec<Action>) {
        self.faults.count(self.totals());
        self.clients.limit_writes(now);

        self.faults.advance(now, &mut self.nodes, out);
        if self.faults.restart_due_at == Some(now) {
            self.probe_nodes(now, out);
        }

        self.clients.need_load(self.faults.awaits_effect());
        if self.faults.take_heal() {
            self.clients.retry_promptly(now);
        }
        if self.faults.take_rush() {
            self.clients.rush();
        }
        for node in self.faults.take_bursts(now) {
            self.clients.burst(&node);
        }
        for node in self.faults.take_probes(now, &self.nodes) {
            self.clients.aim(&node, TargetedOp::Any);
        }
        self.clients.arm(now, &mut self.nodes);
    }

    fn advance_operator(&mut self, now: Nanos, out: &mut Vec<Action>) {
        let operator = &mut self.faults.operator;
        if let Some(rejoin) = &mut operator.rejoin {
            rejoin.advance(now, &mut self.nodes, out);
        }
        operator.actions.advance(now, &mut self.nodes, self.clients.pending() == 0, out);
        self.clients.is_stopped = operator.actions.stops_clients();

        operator.advance(now, self.nodes.leader(), out);
        if operator.is_stuck(now) {
            let why = "the end of an abandoned operator request was never reported";
            self.stop(now, Ending::HarnessFailed(why.to_owned()), out);
        }
    }

    fn advance_workload(&mut self, now: Nanos, out: &mut Vec<Action>, followed: &mut usize) {
        if let Phase::Recovering(wait) = &mut self.phase {
            let members = self.faults.operator.membership_problem();
            if wait.ends_read_only(now, self.clients.is_read_only(), &self.nodes, members) {
                self.clients.end_read_only();
            }
        }

        self.clients.advance(now, &mut self.generators, out);
        self.follow(now, out, followed);
        self.advance_bursts(now, out);
        self.follow(now, out, followed);
        self.compare_versions(now, out);
        if let Workload::Commands(commands) = &mut self.workload {
            commands.advance(now, out);
            if let Some(ending) = commands.ending.take() {
                self.stop(now, ending, out);
            }
        }

        if let Some(why) = self.generators.failure() {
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
}
