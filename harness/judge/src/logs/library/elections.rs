//! Judges the elections of one Raft group, from the lines that its library logs by default.
//!
//! Any line may be missing, and nothing shows a gap. So each event rests on a single line, and
//! commits are not judged: a winner's log end comes from an earlier line than its victory.

use std::collections::{BTreeMap, BTreeSet};

use checker::invariants::{Invariants, NODES_MAX, Outcome, Supply};
use cluster::observe::library::{Replica, Says, Step};
use cluster::system::observer::Library;
use protocol::NodeId;
use serde_json::{Value as Json, json};

use super::doubts::SEPARATELY;
use super::judged::Judged;
use super::{Group, Record, times};
use crate::logs::clusters::about;
use crate::logs::limits::Limits;

const UNORDERED: &str = "restarts that neither timestamps nor adjacent lines put in order";
const SILENT: &str = "members without a log";
const UNLOGGED: &str = "missing lines, log entries, commits, reads and fsyncs";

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
        let supply = Supply {
            early: events.iter().filter(|it| self.library.is_early(it)).cloned().collect(),
            unordered: events.clone(),
            events: Some(events),
            ..Supply::default()
        };
        let mut invariants = Invariants::expecting(nodes.iter().copied().cloned()).supplied(supply);
        let mut judged = Judged { findings: Vec::new(), sources: BTreeMap::new(), misplaced: None };
        for node in self.members.keys() {
            self.replay(node, &mut judged, &mut invariants, limits)?;
        }

        self.add_reported_leader(&mut judged, &mut invariants);

        let (findings, coverage) = invariants.judge();
        judged.findings = findings;
        self.check_findings(&judged, &nodes)?;
        self.skip_if_idle(&mut judged);

        limits.coverage.extend(&coverage);
        limits.note(UNLOGGED, 1, String::new);
        for silent in nodes.iter().filter(|it| !self.members.contains_key(it)) {
            limits.note(SILENT, 1, || about(&self.name, silent.as_str()));
        }
        Ok(judged)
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
            let is_lower = record.line.term.is_some_and(|it| it < replica.term);
            if goes_back && (is_lower || before.file != record.file || step == Step::StartsOver) {
                judged.misplaced.get_or_insert(record);
            }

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

    /// Adds what members have logged about others, to an incarnation after all real ones.
    fn add_reported_leader(&self, judged: &mut Judged<'a>, invariants: &mut Invariants) {
        let (mut begun, mut ballots) = (BTreeSet::new(), BTreeMap::new());
        let mut push = |node: &'a NodeId, record: &'a Record, event: Json| {
            if begun.insert(node) {
                judged.begin_incarnation(node);
            }
            judged.push(invariants, node, record, &event);
        };

        for &record in self.members.values().flatten() {
            let term = record.line.term;
            match &record.line.says {
                Says::Follows(leader) => {
                    push(leader, record, json!({ "ev": "leader", "term": term }))
                }
                // A candidate counts its own vote before that is durable.
                Says::Counts(voter) if record.line.own.as_ref() != Some(voter) => {
                    let first = *ballots.entry((term, voter)).or_insert(record);
                    for it in
                        [first, record].into_iter().filter(|_| first.line.own != record.line.own)
                    {
                        push(
                            voter,
                            it,
                            json!({ "ev": "vote", "granted": true, "term": term, "cand": it.line.own }),
                        );
                    }
                }
                _ => {}
            }
        }
    }

    fn skip_if_idle(&self, judged: &mut Judged<'a>) {
        let has_leader = self
            .members
            .values()
            .flatten()
            .any(|it| matches!(it.line.says, Says::Wins | Says::Follows(_)));
        let why = match self.members.len() {
            _ if !has_leader => "no line shows a leader",
            1 => "the lines are those of one member",
            _ => return,
        };
        for finding in judged.findings.iter_mut().filter(|it| it.violations.is_empty()) {
            finding.outcome = Outcome::Skipped { why: why.to_owned() };
        }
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

    match (before.time, start.time) {
        (Some(before), Some(start)) if before != start => times::is_before(before, start),
        _ => before.file == start.file && prelude > 0 && start.line.term.is_some(),
    }
}
