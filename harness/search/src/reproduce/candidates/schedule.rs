//! The faults of one scenario: those of the history near the counterexample, or guesses for its
//! outages, at the times of a [`Clock`].

use std::ops::Range;

use cluster::nemesis::schedule::stage::STAGE;
use protocol::NodeId;
use results::script::{EventTrigger, Roles, ScriptedFault};
use serde_json::json;

use super::{Candidates, span};
use crate::reproduce::choices::Choices;
use crate::reproduce::clock::Clock;
use crate::reproduce::faults::{Fault, Outage, rename};
use crate::reproduce::leaders::{Leaders, Timed};
use crate::reproduce::recording::Seconds;

/// Faults that may explain an outage.
pub const GUESSES: [&str; 4] = [PARTITION, "pause-one", "kill-one", "partition-leader"];
const PARTITION: &str = "partition-halves";
/// A fault that changes next to nothing, but can be a stage that ends with an election.
pub const DELAY: &str = "delay-all";

/// The largest random shift of a fault.
const JITTERS: [Seconds; 4] = [0.0, 0.0, 0.02, 0.2];
/// How long before and after its recorded time a fault waits for its trigger.
const TRIGGER_SLACK: Seconds = 0.2;
/// How long a partition outlasts the operation that it lets through.
const LINGER: Seconds = 0.1;

impl Candidates {
    /// The faults that overlap a period, in order of their start.
    pub(super) fn faults_in(&self, period: &Range<Seconds>, choices: &mut Choices) -> Vec<Timed> {
        let overlaps = |start, end| start < period.end && end > period.start;
        let (jitter, kept) = (choices.of(&JITTERS), choices.of(&[1.0, 1.0, 1.0, 0.8]));
        let waits = choices.of(&[false, true]);

        let mut all = Vec::new();
        for fault in &self.faults {
            let end = fault.end.unwrap_or(period.end);
            if overlaps(fault.start, end) && choices.draw.chance(kept) {
                let mut script = self.script(fault);
                script.when.take_if(|_| !waits);
                let shift = jitter * (2.0 * choices.draw.unit() - 1.0);
                all.push(Timed { script, during: fault.start + shift..end + shift });
            }
        }

        for outage in self.outages.iter().filter(|it| overlaps(it.start, it.end)) {
            // A gap without timeouts or another leader may be a pause of the clients.
            let is_likely = !outage.clients.is_empty()
                || !self.recording.nemesis.is_empty()
                || self.leaders.at(outage.start) != self.leaders.at(outage.end);
            if choices.of(&[is_likely, true, true]) {
                all.extend(self.guess(outage, choices));
            }
        }

        for Timed { during, .. } in &mut all {
            *during = during.start.max(period.start)..during.end.min(period.end);
        }
        all.sort_by(|a, b| a.during.start.total_cmp(&b.during.start));
        all
    }

    /// Faults that explain an outage.
    fn guess(&self, outage: &Outage, choices: &mut Choices) -> Vec<Timed> {
        let victims = self.victims(outage, choices);

        // A victim may have answered the counterexample long after the others had recovered.
        let cited = self.recording.operations.iter().filter(|it| it.is_cited);
        let mut answers =
            cited.filter(|it| it.end > outage.start && victims.contains(self.node_of(it)));
        let answered = answers.next_back().filter(|_| choices.of(&[true, true, false]));
        let end = answered.map_or_else(|| outage.end + choices.of(&[1.0, 0.0, 3.0]), |it| it.end);

        let of_kind = |kind: &str, end: Seconds| {
            let mut script = self.script(&Fault { kind: kind.into(), ..Fault::default() });
            if kind != PARTITION {
                script.targets.extend(victims.first().cloned());
            } else if !victims.is_empty() {
                let links = self.links(|from, to| victims.contains(from) != victims.contains(to));
                script.params.extend([("links".into(), links), ("effect".into(), json!("block"))]);
                script.targets.clone_from(&victims);
            }
            Timed { script, during: outage.start..end }
        };

        let is_isolated_too = self.guesses.contains(&PARTITION) && choices.of(&[true, false]);
        match choices.of(&self.guesses) {
            PARTITION => vec![of_kind(PARTITION, end + LINGER)],
            kind @ "pause-one" if is_isolated_too => {
                vec![of_kind(PARTITION, end + LINGER), of_kind(kind, end)]
            }
            kind => vec![of_kind(kind, end)],
        }
    }

    /// The leader, or else the minority whose clients timed out, or else the node of the anomaly.
    fn victims(&self, outage: &Outage, choices: &mut Choices) -> Vec<NodeId> {
        let is_hit = |node: &&NodeId| outage.clients.iter().any(|it| self.home(*it) == *node);
        let hit = Vec::from_iter(self.nodes.iter().filter(is_hit).cloned());
        let is_minority = !hit.is_empty() && 2 * hit.len() < self.nodes.len();

        match self.leaders.at(outage.start) {
            Some(leader) if !is_minority || choices.of(&[true, true, false]) => {
                vec![leader.clone()]
            }
            _ if is_minority => hit,
            _ => Vec::from_iter(self.witness().filter(|_| choices.of(&[true, false])).cloned()),
        }
    }

    fn links(&self, is_selected: impl Fn(&NodeId, &NodeId) -> bool) -> serde_json::Value {
        let pairs = self.nodes.iter().flat_map(|from| self.nodes.iter().map(move |to| (from, to)));
        let selected = pairs.filter(|(from, to)| is_selected(from, to));
        selected.map(|(from, to)| format!("{from}->{to}")).collect()
    }

    /// A stage that lasts from the cause of an election until a node has won it. The rest of the
    /// script thus follows the election as closely as it did in the history.
    pub(super) fn await_election(&self, election: &Range<Seconds>, clock: &Clock) -> ScriptedFault {
        let params = json!({
            "links": self.links(|from, to| from != to),
            "effect": "delay", "shape": "uniform", "min": "1ms", "max": "1ms",
            STAGE: { "trace": "leader" },
        });
        let (start, end) = (clock.at(election.start), clock.at(election.end));
        ScriptedFault {
            kind: DELAY.to_owned(),
            at: span(start),
            lasts: Some(span((end - start).max(0.001))),
            targets: self.nodes.clone(),
            params: params.as_object().cloned().unwrap_or_default(),
            ..ScriptedFault::default()
        }
    }

    /// A fault with the system's node names, at time zero.
    pub fn script(&self, fault: &Fault) -> ScriptedFault {
        let node = |name: &String| self.names.get(name).cloned();
        let mut params = fault.params.clone();
        params.values_mut().for_each(|value| rename(value, &self.names));
        ScriptedFault {
            id: None,
            kind: fault.kind.clone(),
            at: span(0.0),
            when: fault.trigger.clone().map(|when| EventTrigger { count: None, ..when }),
            patience: None,
            lasts: fault.end.map(|end| span((end - fault.start).max(0.001))),
            targets: fault.targets.iter().filter_map(node).collect(),
            roles: Roles { leader: fault.leader.as_ref().and_then(node), node: None },
            params,
        }
    }
}

impl Timed {
    /// The name that the fault binds to the leader. An earlier fault on that node has bound it
    /// already, and may have deposed it since.
    pub fn leader(&self, leaders: &Leaders, earlier: &[Timed]) -> Option<NodeId> {
        let leader = leaders.at(self.during.start).or(self.script.roles.leader.as_ref())?;
        let is_deposing = |it: &Timed| {
            it.during.contains(&self.during.start)
                && it.script.targets == std::slice::from_ref(leader)
        };
        (!earlier.iter().any(is_deposing)).then(|| leader.clone())
    }

    /// The fault at its time in the scenario. Only a stage moves its end if an election is early.
    pub fn place(&self, clock: &Clock, leader: Option<NodeId>, is_stage: bool) -> ScriptedFault {
        let (mut script, during) = (self.script.clone(), &self.during);
        let (start, end) = (clock.at(during.start), clock.at(during.end));
        let slack = script.when.as_ref().map(|_| TRIGGER_SLACK);
        if is_stage && script.when.is_none() {
            script.params.insert(STAGE.into(), true.into());
        }

        script.roles.leader = leader;
        ScriptedFault {
            at: span(start - slack.unwrap_or(0.0)),
            lasts: Some(span((end - start).max(0.001))),
            patience: slack.map(|slack| span(2.0 * slack)),
            ..script
        }
    }
}
