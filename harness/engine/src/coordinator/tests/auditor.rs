//! Checks the coordinator's invariants on every event and action of a simulated run.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use checker::budget::Budget;
use checker::history::{Event as HistoryEvent, EventKind, Failure, HistoryBuilder};
use checker::model::{ModelKind, ModelSpec};
use checker::verdict::Verdict;
use cluster::host::guardian::NodeSignal;
use protocol::NodeId;
use results::fault_log::{FaultEvent, FaultOp};
use results::history::json_to_value;
use workloads::Outcome;

use super::simulator::{CLIENTS, Process};
use crate::coordinator::event::{Action, Complete, Ending, Event, Invoke, Nanos, Note, Recovery};

/// The true fate of an attempt, known to the simulator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// It may have had an effect.
    Open,
    Refused,
    NotSent,
}

#[derive(Default)]
pub struct Auditor {
    history: HistoryBuilder,
    line: u64,
    pub invoked: u64,
    pub completed: u64,
    pub totals: BTreeMap<&'static str, u64>,
    /// The pending operation of each client: its process and message ids.
    open: HashMap<usize, (i64, Vec<u64>)>,
    /// The attempt in flight of each client.
    in_flight: HashMap<usize, u64>,
    last_msg_id: HashMap<usize, u64>,
    /// Processes that ended with an indeterminate operation.
    retired: BTreeSet<i64>,
    fates: HashMap<(usize, u64), Fate>,
    incarnations: HashMap<NodeId, u32>,
    active: BTreeSet<u64>,
    links: BTreeSet<u64>,
    /// The fault that is being injected, and whether its record has been flushed.
    acting: Option<(u64, bool)>,
    /// For each node, the faults whose SIGKILL or SIGSTOP is not confirmed yet.
    killed: BTreeMap<NodeId, BTreeSet<u64>>,
    paused: BTreeMap<NodeId, BTreeSet<u64>>,
    /// Evidence that the actions for the current event must record.
    expected_evidence: BTreeSet<(u64, NodeId)>,
    pub effective: BTreeMap<String, u64>,
    pub invokes_at: Vec<Nanos>,
    pub recovery: Option<Recovery>,
    pub healed: bool,
    pub exits: Vec<(NodeId, Option<String>)>,
}

impl Auditor {
    pub fn not_sent(&mut self, client: usize, msg_id: u64) {
        self.fates.insert((client, msg_id), Fate::NotSent);
    }

    pub fn refused(&mut self, client: usize, msg_id: u64) {
        self.fates.insert((client, msg_id), Fate::Refused);
    }

    pub fn was_sent(&self, client: usize, msg_id: u64) -> bool {
        self.fates.get(&(client, msg_id)) != Some(&Fate::NotSent)
    }

    pub fn event(&mut self, event: &Event) {
        assert!(
            self.expected_evidence.is_empty(),
            "evidence never recorded: {:?}",
            self.expected_evidence
        );
        // A fault acts at its injection. Signals after the next event have other causes.
        self.acting = None;
        match event {
            Event::Answered { client, msg_id, .. } | Event::AttemptEnded { client, msg_id, .. } => {
                assert_eq!(self.in_flight.remove(client), Some(*msg_id));
                // If the attempt timed out first, the client never saw the refusal.
                if matches!(event, Event::AttemptEnded { sent: true, .. }) {
                    self.fates.insert((*client, *msg_id), Fate::Open);
                }
            }
            Event::Exited { node, by_us, .. } => {
                let killed = self.killed.remove(node).unwrap_or_default();
                self.paused.remove(node);
                if *by_us {
                    self.expected_evidence.extend(killed.into_iter().map(|id| (id, node.clone())));
                }
            }
            Event::Stopped { node, .. } => {
                let paused = self.paused.remove(node).unwrap_or_default();
                self.expected_evidence.extend(paused.into_iter().map(|id| (id, node.clone())));
            }
            Event::Continued { node, .. } => {
                self.paused.remove(node);
            }
            _ => {}
        }
    }

    pub fn action(&mut self, action: &Action, processes: &BTreeMap<NodeId, Process>, now: Nanos) {
        match action {
            Action::Start { node, incarnation } => {
                assert!(!processes.contains_key(node), "{node} is there");
                let next = self.incarnations.get(node).map_or(0, |last| last + 1);
                assert_eq!(*incarnation, next, "{node}");
                self.incarnations.insert(node.clone(), next);
            }
            Action::Signal { node, incarnation, signal } => {
                let process = processes.get(node).unwrap_or_else(|| panic!("no process {node}"));
                assert_eq!(process.incarnation, *incarnation);
                self.signalled(node, *signal);
            }
            Action::Halt { node, incarnation, .. } => {
                assert_eq!(processes[node].incarnation, *incarnation);
                self.signalled(node, NodeSignal::Kill);
            }
            Action::FailDisk { .. }
            | Action::Excuse { .. }
            | Action::EndExcuse { .. }
            | Action::Supervise { .. } => {}
            Action::Survey(_)
            | Action::SampleStacks
            | Action::WatchSites(_)
            | Action::Stall { .. }
            | Action::EndStall(_) => {}
            Action::HealDisks(_) => self.acting = None,
            Action::Damage { node, .. } => {
                assert!(processes.get(node).is_none_or(|process| process.dead), "{node} is up");
            }
            Action::Repair(_) | Action::PrepareRestart { .. } => {}
            Action::SetClock { .. } => {
                assert!(self.acting.is_none_or(|(_, flushed)| flushed), "clock before its record");
            }
            Action::Attempt { client, msg_id, .. } => {
                match self.open.get_mut(client) {
                    Some((_, attempts)) => attempts.push(*msg_id),
                    None => assert_eq!(*client, CLIENTS, "an attempt belongs to an operation"),
                }
                assert!(self.in_flight.insert(*client, *msg_id).is_none(), "two attempts at once");
                let last = self.last_msg_id.insert(*client, *msg_id);
                assert!(last.is_none_or(|last| last < *msg_id), "a message id was used again");
                self.fates.insert((*client, *msg_id), Fate::Open);
            }
            Action::PublishLinks(table) => {
                let rules = table.iter().flat_map(|(_, rules)| rules);
                self.links = rules.map(|rule| u64::from(rule.fault.0)).collect();
                assert!(self.links.is_subset(&self.active), "rules of a healed fault");
                if let Some((fault, flushed)) = self.acting {
                    assert!(flushed || !self.links.contains(&fault), "fault before its record");
                }
            }
            Action::Invoke(invoke) => self.invoke(invoke, now),
            Action::Complete(complete) => self.complete(complete),
            Action::CompleteLate(_) => unreachable!("the simulator sends no late replies"),
            Action::Fault(event) => self.fault(event),
            Action::Flush => {
                if let Some((_, flushed)) = &mut self.acting {
                    *flushed = true;
                }
            }
            Action::Note(note) => self.note(note, processes),
            Action::Abandon { client, .. } => {
                assert!(self.open.contains_key(client) || *client == CLIENTS);
            }
            Action::Count(_) | Action::MeasureBackoff | Action::DumpThreads | Action::Finish(_) => {
            }
        }
    }

    fn signalled(&mut self, node: &NodeId, signal: NodeSignal) {
        let Some((fault, flushed)) = self.acting else { return };
        match signal {
            NodeSignal::Kill | NodeSignal::Stop => {
                assert!(flushed, "fault {fault} before its record");
                let hit =
                    if signal == NodeSignal::Kill { &mut self.killed } else { &mut self.paused };
                hit.entry(node.clone()).or_default().insert(fault);
            }
            NodeSignal::Continue | NodeSignal::Terminate => {}
        }
    }

    fn fault(&mut self, event: &FaultEvent) {
        self.acting = None;
        match event.op {
            FaultOp::Inject => {
                assert!(self.active.insert(event.id));
                self.acting = Some((event.id, false));
            }
            FaultOp::Heal => {
                assert!(self.active.remove(&event.id), "healed but not active");
                assert!(!self.links.contains(&event.id), "healed with active rules");
            }
            FaultOp::Evidence => {
                if let Some(node) = event.evidence.get("node") {
                    let node = NodeId::new(node.as_str().unwrap());
                    assert!(
                        self.expected_evidence.remove(&(event.id, node)),
                        "unfounded evidence: {event:?}"
                    );
                }
                if event.shows_effect() {
                    *self.effective.entry(event.fault.clone()).or_default() += 1;
                }
            }
            FaultOp::Skip => {}
        }
    }

    fn note(&mut self, note: &Note, processes: &BTreeMap<NodeId, Process>) {
        match note {
            Note::Healed => {
                self.healed = true;
                assert!(self.active.is_empty() && self.links.is_empty());
                assert!(self.killed.values().all(BTreeSet::is_empty), "{:?}", self.killed);
                for (node, process) in processes {
                    assert!(!process.stopped, "{node} is stopped");
                }
                assert_eq!(
                    processes.len(),
                    self.incarnations.len() - self.down_by_itself(processes)
                );
            }
            Note::Recovery(recovery) => self.recovery = Some(recovery.clone()),
            Note::UnexpectedExit { node, excuse, .. } => {
                self.exits.push((node.clone(), excuse.clone()));
            }
            _ => {}
        }
    }

    fn down_by_itself(&self, processes: &BTreeMap<NodeId, Process>) -> usize {
        self.exits.iter().filter(|(node, _)| !processes.contains_key(node)).count()
    }

    fn push(
        &mut self,
        kind: EventKind,
        process: i64,
        f: &str,
        key: Option<&serde_json::Value>,
        value: &serde_json::Value,
        failure: Option<Failure>,
    ) {
        self.line += 1;
        let event = HistoryEvent {
            line: self.line,
            process,
            kind,
            f: f.into(),
            key: key.map(json_to_value),
            value: json_to_value(value),
            failure,
        };
        self.history.push(event).unwrap_or_else(|error| panic!("{error}"));
    }

    fn invoke(&mut self, invoke: &Invoke, now: Nanos) {
        self.invoked += 1;
        self.invokes_at.push(now);
        assert!(!self.retired.contains(&invoke.process), "a process after an unknown outcome");
        let before = self.open.insert(invoke.client, (invoke.process, Vec::new()));
        assert!(before.is_none(), "two operations at once");
        let Invoke { process, f, key, value, .. } = invoke;
        self.push(EventKind::Invoke, *process, f, key.as_ref(), value, None);
    }

    fn complete(&mut self, complete: &Complete) {
        self.completed += 1;
        let client = *self
            .open
            .iter()
            .find(|(_, (process, _))| *process == complete.process)
            .expect("the operation is open")
            .0;
        let (_, attempts) = self.open.remove(&client).unwrap();
        assert!(!self.in_flight.contains_key(&client), "completed with an attempt in flight");
        assert_eq!(attempts, complete.msg_ids);
        let Complete { process, f, key, value, outcome, .. } = complete;
        let (kind, value, failure) = match outcome {
            Outcome::Ok(value) => (EventKind::Ok, value, None),
            Outcome::Info(_) => {
                self.retired.insert(*process);
                (EventKind::Info, value, None)
            }
            Outcome::Fail(why) => {
                let failure = match why.as_str() {
                    "precondition-failed" => Some(Failure::PreconditionFailed),
                    "key-does-not-exist" => Some(Failure::KeyDoesNotExist),
                    _ => None,
                };
                let open = |id: &&u64| self.fates[&(client, **id)] == Fate::Open;
                // If the failure is an observation, such as a failed precondition, one attempt did
                // execute.
                let allowed = usize::from(failure.is_some());
                assert!(attempts.iter().filter(open).count() <= allowed, "fail without proof");
                (EventKind::Fail, value, failure)
            }
        };
        *self.totals.entry(kind.name()).or_default() += 1;
        self.push(kind, *process, f, key.as_ref(), value, failure);
    }

    /// Checks the history at the end of the run.
    pub fn finish(&mut self, ending: &Ending) {
        let history = std::mem::take(&mut self.history).finish();
        let budget = Budget { should_stop: &|| false, bytes_max: 1 << 30 };
        let spec = ModelSpec { kind: ModelKind::CasRegister, init: None };
        match checker::check(&history, &spec, &budget).unwrap() {
            Verdict::Valid(_) => {}
            other => panic!("false alarm on a linearizable store: {other:?}"),
        }
        if *ending == Ending::Completed {
            assert_eq!(self.invoked, self.completed, "an operation never ended");
            assert!(self.active.is_empty());
        }
    }
}
