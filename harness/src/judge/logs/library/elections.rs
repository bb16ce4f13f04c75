//! Judges the elections of one group.
//!
//! Any line may be missing, and nothing shows a gap. So each event rests on a single line, and
//! commits are not judged: a winner's log end comes from an earlier line than its victory.

use std::collections::{BTreeMap, BTreeSet};

use checker::invariants::{
    Invariant, Invariants, Judgement, NODES_MAX, Outcome, Supply, TraceItem, Violation, Witness,
};
use protocol::NodeId;
use protocol::trace::{Fact, Head, TRACE_FORMAT, TraceEvent, TraceKind};
use serde::Deserialize as _;
use serde_json::{Value as Json, json};

use super::{Group, Record};
use crate::judge::logs::citations::Citations;
use crate::judge::logs::clusters::{Circles, about};
use crate::judge::logs::limits::Limits;
use crate::observe::library::{NO_TERM, Replica, Says, Step};
use crate::system::observer::Library;

const UNORDERED: &str = "restarts that neither timestamps nor adjacent lines put in order";
const SILENT: &str = "members without a log";
const UNLOGGED: &str = "missing lines, log entries, commits, reads and fsyncs";
const SEPARATELY: &str = "check the lines of each separately";

pub struct Judged<'a> {
    /// One for each invariant.
    pub findings: Vec<Judgement>,
    /// The line of each event, by node, incarnation and `seq`.
    sources: BTreeMap<NodeId, Vec<Vec<&'a Record>>>,
}

impl<'a> Judged<'a> {
    fn begin_incarnation(&mut self, node: &NodeId) {
        self.sources.entry(node.clone()).or_default().push(Vec::new());
    }

    fn push(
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

    fn source(&self, witness: &Witness) -> &'a Record {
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

impl<'a> Group<'a> {
    /// # Errors
    /// The lines may be those of several groups, or cannot be trusted.
    pub fn judge(&self, limits: &mut Limits) -> Result<Judged<'a>, String> {
        let records = || self.members.values().flatten();
        let peers = records()
            .flat_map(|it| &it.line.peers)
            .filter(|_| self.library != Library::HashicorpRaft);
        let nodes = BTreeSet::from_iter(self.members.keys().chain(peers));
        if nodes.len() > NODES_MAX {
            return Err(format!("the lines name more than {NODES_MAX} members"));
        }
        self.check_unity()?;

        let events = BTreeSet::from_iter(
            self.library.events().iter().filter(|it| **it != "commit").map(|it| (*it).to_owned()),
        );
        let supply = update!(Supply {
            early: events.clone(),
            unordered: events.clone(),
            events: Some(events),
            ..Supply::default()
        });
        let mut invariants = Invariants::expecting(nodes.iter().copied().cloned()).supplied(supply);
        let mut judged = Judged { findings: Vec::new(), sources: BTreeMap::new() };
        for node in self.members.keys() {
            self.replay(node, &mut judged, &mut invariants, limits)?;
        }

        // A follower's line shows a victory, which counts as one of the leader's last incarnation.
        for record in records() {
            if let Says::Follows(leader) = &record.line.says {
                if !judged.sources.contains_key(leader) {
                    judged.begin_incarnation(leader);
                }
                judged.push(
                    &mut invariants,
                    leader,
                    record,
                    &json!({ "ev": "leader", "term": record.line.term }),
                );
            }
        }

        let (findings, coverage) = invariants.judge();
        judged.findings = findings;
        self.qualify(&mut judged, &nodes)?;

        limits.coverage.extend(&coverage);
        limits.note(UNLOGGED, 1, String::new);
        for silent in nodes.iter().filter(|it| !self.members.contains_key(it)) {
            limits.note(SILENT, 1, || about(&self.name, silent.as_str()));
        }
        Ok(judged)
    }

    /// Refuses the lines of different products, and of members that know nothing of each other.
    fn check_unity(&self) -> Result<(), String> {
        let loggers =
            BTreeSet::from_iter(self.members.values().flatten().filter_map(|it| it.line.logger));
        if loggers.len() > 1 {
            return Err(format!(
                "{} are different clusters: {SEPARATELY}",
                Vec::from_iter(loggers).join(" and ")
            ));
        }

        let mut circles = Circles::default();
        for records in self.members.values() {
            let lines = records.iter().map(|it| &it.line);
            let has_voters = lines.clone().any(|it| {
                matches!(it.says, Says::Configures | Says::Starts { .. }) && !it.peers.is_empty()
            });
            circles.add(lines.flat_map(|it| it.own.iter().chain(&it.peers)).collect(), has_voters);
        }
        match Vec::from_iter(circles.0.iter().filter_map(BTreeSet::first))[..] {
            [one, other, ..] => Err(format!(
                "no line connects {one} with {other}, as if they were in different clusters: {SEPARATELY}"
            )),
            _ => Ok(()),
        }
    }

    fn replay(
        &self,
        node: &NodeId,
        judged: &mut Judged<'a>,
        invariants: &mut Invariants,
        limits: &mut Limits,
    ) -> Result<(), String> {
        let (records, mut replica) = (&self.members[node], Replica::default());
        judged.begin_incarnation(node);

        for (at, record) in records.iter().enumerate() {
            let (before, step) = (records[at.saturating_sub(1)], replica.step(&record.line));
            let goes_back = record.time.is_some() && record.time < before.time;
            let is_unrelated = match step {
                _ if goes_back => true,
                Step::Continues => false,
                Step::Restarts => !is_later(&records[..at], record),
                Step::StartsOver => {
                    return Err(format!(
                        "{}: {node} starts again without its state, as in another group or a restored cluster: {SEPARATELY}",
                        self.place(record)
                    ));
                }
                Step::Contradicts | Step::ChangesVote => {
                    return Err(format!(
                        "{}: the term, vote or address of {node} goes back without a start, as if several groups or nodes shared this log: {SEPARATELY}",
                        self.place(record)
                    ));
                }
            };

            if is_unrelated || step == Step::Restarts {
                judged.begin_incarnation(node);
            }
            if is_unrelated {
                limits.note(UNORDERED, 1, || self.place(record));
                replica = Replica::default();
                judged.push(invariants, node, record, &json!({ "ev": "fresh" }));
            }
            for event in replica.push(&record.line, &NodeId::clone) {
                judged.push(invariants, node, record, &event);
            }
        }
        Ok(())
    }

    /// Withdraws the results that rest on too little.
    fn qualify(&self, judged: &mut Judged<'a>, nodes: &BTreeSet<&NodeId>) -> Result<(), String> {
        let violations = Vec::from_iter(judged.findings.iter().flat_map(|it| &it.violations));
        for witness in violations.iter().flat_map(|it| &it.events) {
            let (record, id) = (judged.source(witness), witness.node.as_str());
            let is_headless = record.text.starts_with(id)
                && nodes.iter().any(|it| it.as_str() != id && it.as_str().ends_with(id));
            if record.is_cut || is_headless {
                return Err(format!(
                    "{}: this line shows a violation, but may be truncated: if it is whole, end it with a newline",
                    self.place(record)
                ));
            }
        }

        let termless = self
            .members
            .values()
            .flatten()
            .find(|it| matches!(it.line.says, Says::WinsUnknownTerm));
        if let Some(record) = termless.filter(|_| violations.is_empty()) {
            return Err(format!("{}: {NO_TERM}", self.place(record)));
        }

        let why = match judged.findings[Invariant::ElectionSafety as usize].outcome {
            _ if !self
                .members
                .values()
                .flatten()
                .any(|it| matches!(it.line.says, Says::Wins | Says::Follows(_))) =>
            {
                "no line shows a leader"
            }
            Outcome::Valid if self.members.len() == 1 => "the lines are those of one member",
            _ => return Ok(()),
        };
        for finding in judged.findings.iter_mut().filter(|it| it.violations.is_empty()) {
            finding.outcome = Outcome::Skipped { why: why.to_owned() };
        }
        Ok(())
    }
}

/// Whether a start certainly follows the earlier lines. Logs are often reversed or concatenated.
fn is_later(earlier: &[&Record], start: &Record) -> bool {
    // A start logs these before `newRaft`.
    let is_prelude = |it: &&&Record| match it.line.says {
        Says::Becomes("follower") => it.line.term == start.line.term,
        _ => matches!(it.line.says, Says::Configures),
    };
    let prelude = earlier.iter().rev().take_while(is_prelude).count();
    let Some(before) = earlier.iter().nth_back(prelude) else { return true };

    match (&before.time, &start.time) {
        // Dates and seconds since the epoch differ in their first digits, and cannot be compared.
        (Some(before), Some(start)) if before != start => {
            before < start && before[..2] == start[..2]
        }
        _ => before.file == start.file && prelude > 0 && start.line.term.is_some(),
    }
}
