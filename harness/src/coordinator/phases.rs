//! The phases of a run, and when one gives way to the next.
//!
//! Every phase ends: by what it waits for, or by a limit. An end that only an error of the harness
//! explains (a process that is neither started nor ended, a client that does not answer) is a
//! failure of the harness and never held against the cluster.

use checker::families::Progress;
use protocol::NodeId;
use protocol::message::Status;

use super::Coordinator;
use super::event::{Action, Ending, Nanos, Note, Report, nanos};
use super::limits;
use super::nodes::Node;
use super::recovery::Wait;
use super::replicas::Replicas;
use super::support::Support;
use crate::host::guardian::NodeSignal;

/// Where a run stands.
pub(super) enum Phase {
    /// Nodes start; a leader is waited for.
    Starting { until: Nanos },
    /// Workload and faults.
    Running { until: Nanos },
    /// The time for faults is over. Those that have not shown what they do are given a little more.
    Closing,
    /// Everything is healed; nodes held down by faults come back.
    Healing { until: Nanos },
    /// Progress is waited for, the workload goes on.
    Recovering(Wait),
    /// Operations under way end.
    Draining,
    /// Clients are idle while the last blocks spread.
    Settling { until: Nanos },
    /// Each live key is read.
    LastReads { until: Nanos },
    /// What nodes hold by themselves is compared.
    Comparing,
    /// Nodes end.
    Stopping { until: Nanos, killing: bool },
    /// It is over, or has not begun.
    Finished,
}

impl Phase {
    /// For people.
    pub fn name(&self) -> &'static str {
        match self {
            Phase::Starting { .. } => "starting",
            Phase::Running { .. } | Phase::Closing => "running",
            Phase::Healing { .. } => "healing",
            Phase::Recovering(_) => "recovering",
            Phase::Draining => "draining",
            Phase::Settling { .. } => "settling",
            Phase::LastReads { .. } => "last reads",
            Phase::Comparing => "comparing nodes",
            Phase::Stopping { .. } => "stopping",
            Phase::Finished => "finished",
        }
    }
}

impl Coordinator {
    /// When [`super::Event::Wakeup`] is wanted, at the latest, given the time.
    pub fn next_wakeup(&self, now: Nanos) -> Option<Nanos> {
        let phase = match &self.phase {
            Phase::Starting { until }
            | Phase::Running { until }
            | Phase::Healing { until }
            | Phase::Settling { until }
            | Phase::Stopping { until, .. } => Some(*until),
            // Once its time is up nothing is begun, and what is under way has its own limits.
            Phase::LastReads { until } => Some(*until).filter(|until| *until > now),
            Phase::Recovering(wait) => Some(wait.until(now)),
            Phase::Comparing => self.replicas.as_ref().and_then(Replicas::next_wakeup),
            Phase::Closing | Phase::Draining | Phase::Finished => None,
        };
        let faults = match self.phase {
            Phase::Running { .. } | Phase::Closing => self.faults.next_wakeup(),
            _ => None,
        };
        let operator = self.is_operated().then(|| self.faults.operator.next_wakeup()).flatten();
        let clients = match self.phase {
            Phase::Stopping { .. } | Phase::Finished => None,
            _ => self.clients.next_wakeup(),
        };
        [phase, faults, operator, clients].into_iter().flatten().min()
    }

    /// Whether the operator still asks for leaders and members.
    fn is_operated(&self) -> bool {
        matches!(
            self.phase,
            Phase::Running { .. } | Phase::Closing | Phase::Healing { .. } | Phase::Recovering(_)
        )
    }

    /// Does what is due, and goes on to the next phase, or several, when its time has come.
    pub(super) fn advance(&mut self, now: Nanos, out: &mut Vec<Action>) {
        loop {
            if let Phase::Running { until } = &mut self.phase
                && let saved @ 1.. = self.faults.fast_forward(now)
            {
                // The `heal_at` of a branch is not part of the script.
                if *until != self.heal_at {
                    *until = until.saturating_sub(saved);
                }
                self.clients.fast_forward(now, saved);
            }
            // A fault that would be healed at once is not injected.
            let faults_act = match self.phase {
                Phase::Running { until } => now < until,
                Phase::Closing => true,
                _ => false,
            };
            if faults_act {
                self.faults.starvation.count(self.clients.totals());
                self.faults.advance(now, &mut self.nodes, out);
                if self.faults.take_rush() {
                    self.clients.rush();
                }
            }
            if let (Phase::Comparing, Some(replicas)) = (&self.phase, &mut self.replicas) {
                replicas.advance(now, out);
            }
            if self.is_operated() {
                if let Some(rejoin) = &mut self.faults.operator.rejoin {
                    rejoin.advance(now, &mut self.nodes, out);
                }
                self.faults.operator.advance(now, self.nodes.leader(), out);
                if self.faults.operator.is_stuck(now) {
                    let why = "the operator gave up a request and was not told of its end";
                    self.stop(now, Ending::HarnessFailed(why.to_owned()), out);
                }
            }
            if !matches!(self.phase, Phase::Stopping { .. } | Phase::Finished) {
                if let Phase::Recovering(wait) = &mut self.phase
                    && wait.ends_calm(
                        self.clients.is_quiet(),
                        &self.nodes,
                        self.faults.operator.unmet(),
                    )
                {
                    self.clients.end_calm();
                }
                self.clients.advance(now, &mut self.workload, out);
                if let Some(why) = self.workload.failure() {
                    self.stop(now, Ending::HarnessFailed(why), out);
                }
                if let Some(client) = self.clients.stuck(now) {
                    let why = format!(
                        "client {client} gave up a try and did not report its end within {} s",
                        limits::ABANDON.as_secs()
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

    /// What follows the present phase, if its end has come, and what is to be done on the way.
    fn next_phase(&mut self, now: Nanos, out: &mut Vec<Action>) -> Option<Phase> {
        let members = || self.faults.operator.unmet();
        match &self.phase {
            Phase::Starting { until } => {
                if let Some(why) = self.speaks_otherwise() {
                    return Some(self.begin_stop(now, Ending::NeverServed(why), out));
                }
                if self.serves() {
                    out.push(Action::Note(Note::WorkloadBegan));
                    self.faults.begin(now);
                    self.clients.begin(now);
                    let until = now.saturating_add(self.time_limit).min(self.heal_at);
                    return Some(Phase::Running { until });
                }
                (now >= *until).then(|| {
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
            Phase::Running { until } => (now >= *until).then(|| {
                self.faults.close(now, out);
                Phase::Closing
            }),
            Phase::Closing => self.faults.is_healed().then(|| {
                // A node that ended by itself gets another chance, like one that was killed; one
                // that somebody else stopped is let go on.
                self.nodes.start_missing(out);
                self.nodes.continue_all(out);
                Phase::Healing { until: now.saturating_add(nanos(limits::SETTLE)) }
            }),
            Phase::Healing { until } => {
                let unsettled = self.nodes.unsettled();
                if unsettled.is_empty() {
                    if let Some(load) = self.host_load.take() {
                        out.push(Action::Note(Note::Overloaded(load.end(now))));
                    }
                    out.push(Action::Note(Note::Healed));
                    self.clients.hasten(now);
                    let wait = Wait::begin(now, self.recovery_limit, &self.timing, &self.nodes);
                    let wait = wait.demanding(self.family.progress).forwarding(self.forwards);
                    let wait = wait.at_least(self.confirmation.map_or(0, |it| nanos(it.quiet())));
                    // What a script spells out is followed by reads alone anyway.
                    let is_calm = self.clients.begin_calm();
                    return Some(Phase::Recovering(if is_calm { wait.calmly() } else { wait }));
                }
                (now >= *until).then(|| {
                    let why = format!(
                        "the cluster could not be healed within {} s: {}",
                        limits::SETTLE.as_secs(),
                        unsettled.join(", ")
                    );
                    self.begin_stop(now, Ending::HarnessFailed(why), out)
                })
            }
            Phase::Recovering(wait) => {
                let answers = self.clients.answers();
                wait.is_over(now, &self.nodes, members(), answers).then(|| {
                    let recovery = wait.end(now, &self.nodes, members(), self.clients.answers());
                    out.push(Action::Note(Note::Recovery(recovery)));
                    self.clients.drain(now, limits::FINAL_READS);
                    Phase::Draining
                })
            }
            Phase::Draining => self.clients.is_idle().then(|| {
                let time = self.confirmation.map_or(0, |it| nanos(it.time()));
                Phase::Settling { until: now.saturating_add(time.min(self.recovery_limit)) }
            }),
            Phase::Settling { until } => (now >= *until).then(|| {
                self.clients.exclude(|node| self.nodes.has_failed(node));
                // Reads after everything else show a lost write even if no client read that key since.
                let confirm_until = self.durable_within.map(|it| now.saturating_add(nanos(it)));
                self.clients.finish(now, &self.workload, confirm_until);
                let until = confirm_until.unwrap_or(now).saturating_add(nanos(limits::FINAL_READS));
                Phase::LastReads { until }
            }),
            Phase::LastReads { until } => {
                if now >= *until {
                    self.clients.drain(now, limits::FINAL_READS);
                    self.clients.forget_queued();
                }
                let is_idle = self.clients.is_idle();
                is_idle.then(|| match &mut self.replicas {
                    Some(replicas) => {
                        replicas.exclude(|node| self.nodes.has_failed(node));
                        replicas.begin(now);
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
                if self.nodes.none_left() {
                    return Some(self.finish(self.ending.clone(), out));
                }
                (now >= *until).then(|| match killing {
                    false => {
                        self.nodes.stop_all(NodeSignal::Kill, out);
                        let until = now.saturating_add(nanos(limits::KILL));
                        Phase::Stopping { until, killing: true }
                    }
                    true => {
                        let why = "nodes did not end after SIGKILL".to_owned();
                        let ending = match self.ending.clone() {
                            // The first failure is the one to tell.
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

    fn finish(&self, ending: Ending, out: &mut Vec<Action>) -> Phase {
        out.push(Action::Flush);
        out.push(Action::Finish(ending));
        Phase::Finished
    }

    /// Whether a leader is known to most, or, where nodes offer no status, all of them are there and
    /// one has served a read. A family without a stable leader needs only every node's status.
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
            return !offers_status && asked.any(|it| it.report == Report::Plain { serves: true });
        };
        let leader = self.nodes.iter().nth(at).map(|node| &node.id);
        let named = || self.nodes.statuses().filter_map(|(_, status)| status.leader.as_ref());
        // To name the leader is optional; nodes that never do are taken by its word.
        let followers = named().filter(|&named| Some(named) == leader).count();
        named().next().is_none() || followers * 2 > self.nodes.statuses().count()
    }

    /// A node that speaks another version of the contract, in a sentence.
    fn speaks_otherwise(&self) -> Option<String> {
        self.nodes.iter().find_map(|node| match node.report {
            Report::OtherVersion(version) => Some(format!(
                "node {} speaks version {version} of the node contract, this program version {}",
                node.id,
                protocol::PROTOCOL_VERSION
            )),
            _ => None,
        })
    }

    /// Nodes that have not answered since they were started; if there are none, all.
    pub(super) fn unready(&self) -> Vec<NodeId> {
        let is_silent = |node: &&Node| node.report == Report::Silent;
        let silent = self.nodes.iter().filter(is_silent).map(|node| node.id.clone());
        let silent: Vec<NodeId> = silent.collect();
        match silent.is_empty() {
            true => self.nodes.iter().map(|node| node.id.clone()).collect(),
            false => silent,
        }
    }

    /// What keeps the cluster from serving, in a sentence.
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
            (_, None) => format!("{} names nobody", node.id),
        });
        let views = views.collect::<Vec<String>>().join(", ");
        match leader {
            None => format!("no node says that it leads: {views}"),
            Some(leader) => {
                format!("{} says that it leads, but most do not agree: {views}", leader.id)
            }
        }
    }

    /// Ends the run: orderly where it has gone as planned, at once where it has not.
    pub(super) fn stop(&mut self, now: Nanos, ending: Ending, out: &mut Vec<Action>) {
        if matches!(self.phase, Phase::Stopping { .. } | Phase::Finished) {
            // The first failure is the one to tell; but a failure outranks what is none.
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
        let support = self.support.as_ref().filter(|_| orderly);
        out.extend(support.and_then(Support::untested).map(|f| Action::Note(Note::Untested(f))));
        self.ending = support.and_then(|it| it.error(true)).map_or(ending, Ending::Unsupported);
        self.clients.forget_queued();
        self.faults.end_all(now, out);
        let signal = if orderly { NodeSignal::Terminate } else { NodeSignal::Kill };
        self.nodes.stop_all(signal, out);
        let wait = if orderly { limits::ORDERLY_STOP } else { limits::KILL };
        Phase::Stopping { until: now.saturating_add(nanos(wait)), killing: !orderly }
    }
}
