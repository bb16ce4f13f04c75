//! Collects the nodes' traces and checks them with the harness's invariants.

use std::collections::{BTreeMap, VecDeque};

use checker::invariants::{Invariant, Invariants, Outcome, Supply, TraceItem, Violation};
use protocol::NodeId;
use protocol::state::{Deriver, Fields};
use protocol::trace::{Head, TRACE_FORMAT, TraceEvent, TraceKind};
use whitewater_raft::core::Term;
use whitewater_raft::shell::state_lines::StateLines;

/// All nodes' events, in global order.
#[derive(Debug)]
pub struct Traces {
    nodes: Vec<NodeId>,
    events: Vec<TraceEvent>,
    /// Each started node's incarnation and next sequence number.
    next: BTreeMap<NodeId, (u32, u64)>,
}

/// The checker's findings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Judged {
    /// Each violated invariant, with its explanation.
    pub broken: BTreeMap<Invariant, String>,
    /// Each inconclusive invariant, with the gaps that caused it.
    pub unknown: BTreeMap<Invariant, Vec<String>>,
}

impl Traces {
    pub fn new(nodes: impl IntoIterator<Item = NodeId>) -> Traces {
        let nodes = nodes.into_iter().collect();
        Traces { nodes, events: Vec::new(), next: BTreeMap::new() }
    }

    /// Appends an event. `start` begins a new incarnation.
    pub fn push(&mut self, node: &NodeId, term: Term, kind: &TraceKind) {
        let next = match (self.next.get(node), kind) {
            (None, _) => (0, 0),
            (Some(&(incarnation, _)), TraceKind::Start(_)) => (incarnation + 1, 0),
            (Some(&next), _) => next,
        };
        let (inc, seq) = next;
        self.next.insert(node.clone(), (inc, seq + 1));
        let head = Head { v: TRACE_FORMAT, node: node.clone(), inc, seq, t_ns: 0, term: term.0 };
        self.events.push(TraceEvent { head, kind: kind.clone() });
    }

    pub fn judge(&self) -> Judged {
        self.judge_items(Supply::default(), self.events.iter().cloned().map(TraceItem::Event))
    }

    /// The explanation of each rule that the events so far violate, by its signature.
    pub fn violations(&self) -> BTreeMap<String, String> {
        let items = self.events.iter().cloned().map(TraceItem::Event);
        let (judgements, _) = self.checker(Supply::default(), items).judge();

        let mut violations = BTreeMap::new();
        for (invariant, judgement) in Invariant::ALL.into_iter().zip(judgements) {
            for Violation { anomaly, why, .. } in judgement.violations {
                let refinement = anomaly.refinement.map_or(String::new(), |it| format!(" ({it})"));
                let signature = format!("{}: {}{refinement}", invariant.name(), anomaly.name);
                violations.insert(signature, why);
            }
        }
        violations
    }

    /// Checks the traces in a random interleaving, with random runs of events removed. A gap at the
    /// end of an incarnation is reported explicitly.
    pub fn judge_damaged(&self, mut draw: impl FnMut(u64) -> u64) -> Judged {
        let mut left: Vec<VecDeque<&TraceEvent>> = Vec::new();
        for node in &self.nodes {
            let own = self.events.iter().filter(|event| event.head.node == *node);
            left.push(own.collect());
        }
        let mut missing = vec![0; left.len()];
        let mut items = Vec::new();
        while left.iter().any(|events| !events.is_empty()) {
            let nth = draw(left.len() as u64) as usize;
            for _ in 0..draw(30) {
                let Some(event) = left[nth].pop_front() else { break };
                if missing[nth] == 0 && draw(100) == 0 {
                    missing[nth] = 1 + draw(40);
                }
                if missing[nth] == 0 {
                    items.push(TraceItem::Event(event.clone()));
                    continue;
                }
                missing[nth] -= 1;
                let incarnation = event.head.inc;
                if left[nth].front().is_none_or(|next| next.head.inc > incarnation) {
                    let (node, what) = (event.head.node.clone(), "its end is missing".to_owned());
                    items.push(TraceItem::Gap { node, incarnation, what });
                }
            }
        }
        self.judge_items(Supply::default(), items)
    }

    /// Checks state lines instead of the events. The nodes print them at random intervals, with a
    /// random subset of the optional fields, and some printed lines are lost.
    pub fn judge_states(&self, mut draw: impl FnMut(u64) -> u64) -> Judged {
        let (interval, loss, absent) =
            (1 << draw(7), [0, 0, 2, 20][draw(4) as usize], draw(64) & draw(64));
        let (mut nodes, mut fields, mut items) = (BTreeMap::new(), Fields::default(), Vec::new());
        let mut supply = Supply::default();

        for (at, TraceEvent { head, kind }) in self.events.iter().enumerate() {
            let new = || (StateLines::default(), Deriver::new(head.node.clone(), head.inc), 0..);
            let (states, deriver, seqs) = nodes.entry((&head.node, head.inc)).or_insert_with(new);
            states.push(Term(head.term), kind.clone());
            let is_between_steps =
                self.events.get(at + 1).is_none_or(|it| it.head.node != head.node);
            let is_due = is_between_steps && draw(interval) == 0;
            let Some(mut line) = is_due.then(|| states.take()).flatten() else { continue };
            if draw(100) < loss {
                continue;
            }

            for field in (0..6).filter(|field| absent >> field & 1 == 1) {
                match field {
                    0 => line.vote = None,
                    1 => line.voters.clear(),
                    2 => line.applied = None,
                    3 => line.matched.clear(),
                    4 => line.entries.iter_mut().for_each(|it| it.hash = None),
                    _ => line.config_index = None,
                }
            }
            let term = line.term;
            let (events, defect) = deriver.push(line, &mut fields);
            assert!(defect.as_ref().is_none_or(|it| it.contains("was due")), "{defect:?}");
            supply.gap = supply.gap.or(defect);
            let event = |(kind, seq)| TraceEvent { head: Head { seq, term, ..head.clone() }, kind };
            items.extend(events.into_iter().zip(seqs).map(event));
        }

        if draw(2) == 0 {
            items.sort_by_key(|event| event.head.node.clone());
        }
        supply.events = Some(fields.events().into_iter().map(str::to_owned).collect());
        supply.from_states = true;
        self.judge_items(supply, items.into_iter().map(TraceItem::Event))
    }

    fn checker(&self, supply: Supply, items: impl IntoIterator<Item = TraceItem>) -> Invariants {
        let nodes = self.nodes.iter().cloned();
        let mut invariants =
            Invariants::expecting(nodes).promising_exactly_once(true).supplied(supply);
        items.into_iter().for_each(|item| invariants.push(item));
        invariants
    }

    fn judge_items(&self, supply: Supply, items: impl IntoIterator<Item = TraceItem>) -> Judged {
        let mut judged = Judged::default();
        for finding in self.checker(supply, items).finish() {
            match finding.outcome {
                Outcome::Violation { why, .. } => {
                    judged.broken.insert(finding.invariant, why);
                }
                Outcome::Unknown { gaps } => {
                    judged.unknown.insert(finding.invariant, gaps);
                }
                Outcome::Valid | Outcome::Skipped { .. } => {}
            }
        }
        judged
    }
}
