//! The findings of a Raft group, and the log line behind each of its events.
//!
//! The checker cites events by node, incarnation and sequence number. This table leads back to
//! their lines, so that a finding can quote them, and `doubts` can test whether they are reliable.

use std::collections::BTreeMap;

use checker::invariants::{Invariants, Judgement, TraceItem, Violation, Witness};
use protocol::NodeId;
use protocol::trace::{Fact, Head, TRACE_FORMAT, TraceEvent, TraceKind};
use serde::Deserialize as _;
use serde_json::Value as Json;

use super::{Group, Record};
use crate::logs::citations::Citations;

pub struct Judged<'a> {
    /// One for each invariant.
    pub findings: Vec<Judgement>,
    /// The line of each event, by node, incarnation and `seq`.
    pub(super) sources: BTreeMap<NodeId, Vec<Vec<&'a Record>>>,
    /// A line that is older than its predecessor, and not because a clock was set back.
    pub(super) misplaced: Option<&'a Record>,
}

impl<'a> Judged<'a> {
    pub(super) fn begin_incarnation(&mut self, node: &NodeId) {
        self.sources.entry(node.clone()).or_default().push(Vec::new());
    }

    pub(super) fn push(
        &mut self,
        invariants: &mut Invariants,
        node: &NodeId,
        record: &'a Record,
        event: &Json,
    ) {
        let incarnations = self.sources.get_mut(node).expect("an incarnation has begun");
        let inc = incarnations.len() - 1;
        let (seq, term) = (incarnations[inc].len() as u64, event["term"].as_u64().unwrap_or(0));
        incarnations[inc].push(record);

        let head =
            Head { v: TRACE_FORMAT, node: node.clone(), inc: inc as u32, seq, t_ns: 0, term };
        let fact = Fact::deserialize(event).expect("a replica's events are facts");
        invariants.push_with(
            TraceItem::Event(TraceEvent { head, kind: TraceKind::Other(fact.ev.clone()) }),
            Some(&fact),
        );
    }

    pub(super) fn source(&self, witness: &Witness) -> &'a Record {
        self.sources[&witness.node][witness.incarnation as usize][witness.seq as usize]
    }

    pub fn cite(&self, group: &Group<'_>, violation: &Violation) -> Citations {
        let sentence = |witness: &Witness| {
            let record = self.source(witness);
            format!(
                "{}: node {}: {}: {}",
                group.place(record),
                witness.node,
                witness.what,
                record.text
            )
        };
        Citations {
            sentences: violation.events.iter().map(sentence).collect(),
            picture: group.picture(violation.focus),
        }
    }
}
