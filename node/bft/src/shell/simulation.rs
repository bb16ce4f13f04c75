//! A seeded cluster in one process, for the tests of the cores.
//!
//! Links lose, duplicate, delay and reorder messages; replicas are cut off and restart; and up to f
//! of them lie, and send malformed messages. Then all faults end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::context::Config;
use super::pool::CommandId;
use super::replica::{Effects, Replica};
use super::{Bug, Cluster, Core, Id, Json, Random, json};

const FAULTS_END_MS: u64 = 2_000;
const RECOVERY_LIMIT_MS: u64 = 30_000;

/// Runs one schedule. The error says that correct replicas decided differently (by their `decide`
/// events), or that one did not answer a client after the faults.
pub fn simulate<C: Core>(size: usize, seed: u64, bugs: &[Bug]) -> Result<(), String> {
    let mut simulation = Simulation::<C>::new(size, seed, bugs);
    while simulation.now_ms < FAULTS_END_MS {
        simulation.inject_faults();
        simulation.advance()?;
    }
    simulation.isolated = None;
    simulation.unanswered.clear();
    for id in (0..size).map(Id) {
        simulation.nodes[id.0].replica.stop_lying();
        simulation.submit(id)?;
    }
    while !simulation.unanswered.is_empty() {
        if simulation.now_ms > FAULTS_END_MS + RECOVERY_LIMIT_MS {
            let status = Json::from_iter(simulation.nodes.iter().map(|it| it.replica.status()));
            return Err(format!("no progress: {status}"));
        }
        simulation.advance()?;
    }
    Ok(())
}

struct Simulation<C: Core> {
    size: usize,
    bugs: Vec<String>,
    random: Random,
    now_ms: u64,
    nodes: Vec<Node<C>>,
    liars: BTreeSet<Id>,
    isolated: Option<Id>,
    /// Sender, receiver and body, by time of arrival.
    network: BTreeMap<u64, Vec<(Id, Id, Json)>>,
    unanswered: BTreeSet<CommandId>,
    /// The value of each slot, by the slot's JSON.
    decided: BTreeMap<String, Json>,
}

struct Node<C: Core> {
    replica: Replica<C>,
    incarnation: u64,
    journal: Vec<Json>,
    deadlines_ms: BTreeMap<&'static str, u64>,
}

impl<C: Core> Simulation<C> {
    fn new(size: usize, seed: u64, bugs: &[Bug]) -> Self {
        let mut random = Random(seed);
        let liars = (0..(size - 1) / 3).map(|_| Id(random.below(size as u64) as usize)).collect();
        let bugs = bugs.iter().map(|bug| bug.name.to_owned()).collect();
        let (now_ms, nodes, isolated, network, unanswered, decided) = Default::default();
        let mut it = Simulation {
            size,
            bugs,
            random,
            now_ms,
            nodes,
            liars,
            isolated,
            network,
            unanswered,
            decided,
        };
        it.nodes = (0..size).map(|id| it.boot(Id(id), 0, Vec::new())).collect();
        it
    }

    fn boot(&self, me: Id, incarnation: u64, journal: Vec<Json>) -> Node<C> {
        let names = (1..=self.size).map(|number| format!("n{number}")).collect();
        let config = Config {
            cluster: Cluster { me, names },
            incarnation,
            timeout: Duration::from_millis(150),
            heartbeat: Duration::from_millis(50),
            bugs: self.bugs.clone(),
        };
        let now = Duration::from_millis(self.now_ms);
        let (replica, _) = Replica::start(config, now, journal.clone());
        Node { replica, incarnation, journal, deadlines_ms: BTreeMap::new() }
    }

    fn inject_faults(&mut self) {
        let id = Id(self.random.below(self.size as u64) as usize);
        match self.random.below(1_000) {
            0..3 => self.isolated = Some(id),
            3..5 => self.isolated = None,
            5..9 => {
                let Node { incarnation, journal, .. } = &self.nodes[id.0];
                self.nodes[id.0] = self.boot(id, incarnation + 1, journal.clone());
            }
            9..30 if self.liars.contains(&id) => {
                self.nodes[id.0].replica.lie(self.random.below(u64::MAX));
            }
            _ => {}
        }
    }

    fn submit(&mut self, id: Id) -> Result<(), String> {
        if !self.liars.contains(&id) {
            let body = json!({"type": "write", "key": 0, "value": self.now_ms});
            self.unanswered.extend(self.nodes[id.0].replica.submit(&body));
        }
        self.end_step(id)
    }

    /// Advances the simulation by one millisecond.
    fn advance(&mut self) -> Result<(), String> {
        self.now_ms += 1;
        for id in (0..self.size).map(Id) {
            let node = &mut self.nodes[id.0];
            node.replica.set_clock(Duration::from_millis(self.now_ms));
            let due = node.deadlines_ms.extract_if(.., |_, at_ms| *at_ms <= self.now_ms).next();
            if let Some((name, _)) = due {
                node.replica.timer(name);
            }
            match self.now_ms < FAULTS_END_MS && self.random.below(30 * self.size as u64) == 0 {
                true => self.submit(id)?,
                false => self.end_step(id)?,
            }
        }
        for (from, to, body) in self.network.remove(&self.now_ms).unwrap_or_default() {
            self.nodes[to.0].replica.receive(from, body);
            self.end_step(to)?;
        }
        Ok(())
    }

    fn end_step(&mut self, id: Id) -> Result<(), String> {
        let node = &mut self.nodes[id.0];
        let Effects { entry, events, messages, replies, timers } = node.replica.effects();
        node.journal.extend(entry);
        for (name, delay) in timers {
            match delay {
                Some(it) => node.deadlines_ms.insert(name, self.now_ms + it.as_millis() as u64),
                None => node.deadlines_ms.remove(name),
            };
        }
        for (command, _) in replies.iter().filter(|((signer, ..), _)| *signer == id) {
            self.unanswered.remove(command);
        }
        for (receivers, body) in messages {
            receivers.into_iter().for_each(|to| self.transmit(id, to, &body));
        }
        for event in events.iter().filter(|it| it.name == "decide" && !self.liars.contains(&id)) {
            let (slot, value) = (event.fields["slot"].to_string(), &event.fields["value"]);
            if self.decided.entry(slot.clone()).or_insert_with(|| value.clone()) != value {
                return Err(format!("two decisions for slot {slot}"));
            }
        }
        Ok(())
    }

    fn transmit(&mut self, from: Id, to: Id, body: &Json) {
        let (copies, delay_ms_max) = match self.random.below(20) {
            _ if self.isolated.is_some_and(|it| it == from || it == to) => return,
            _ if self.now_ms >= FAULTS_END_MS => (1, 5),
            0 | 1 => return,
            2 => (2, 300),
            _ => (1, 10),
        };
        for _ in 0..copies {
            let mut body = body.clone();
            if self.now_ms < FAULTS_END_MS
                && self.liars.contains(&from)
                && self.random.below(8) == 0
            {
                corrupt(&mut self.random, &mut body);
            }
            let at_ms = self.now_ms + 1 + self.random.below(delay_ms_max);
            self.network.entry(at_ms).or_default().push((from, to, body));
        }
    }
}

/// Replaces one random part of a message.
fn corrupt(random: &mut Random, value: &mut Json) {
    let part = match value {
        _ if random.below(8) == 0 => None,
        Json::Array(items) => random.pick(items),
        Json::Object(fields) => random.pick(fields.values_mut()),
        _ => None,
    };
    match part {
        Some(part) => corrupt(random, part),
        None => {
            let extremes = [json!(0), json!(u64::MAX), json!(null), json!([]), json!("é")];
            *value = random.pick(extremes).unwrap_or_default();
        }
    }
}
