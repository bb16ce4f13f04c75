//! The optional fields that a cluster's state lines have, and the checks that depend on them.

use std::collections::BTreeMap;

use super::numbering::Numbering;
use super::{Quorums, StateLine};
use crate::NodeId;

/// The evidence that the state lines of a run have supplied so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    votes: bool,
    hashes: bool,
    voters: bool,
    applied: bool,
    synced: bool,
    matched: bool,
    own_match: bool,
    /// For each Raft group, the sorted voters of the lines without a `config_index`.
    initial: BTreeMap<Option<String>, Vec<NodeId>>,
    /// The voters changed, and no `cfg` entry explains it.
    pub(super) has_unplaced_change: bool,
    is_distrusted: bool,
    pub(super) numbering: Numbering,
    quorums: BTreeMap<u32, Quorums>,
}

impl Fields {
    /// Notes a line, whose voters are sorted.
    pub(super) fn note(&mut self, node: &NodeId, line: &StateLine) {
        self.votes |= line.vote.is_some();
        self.hashes |= line.entries.iter().any(|entry| entry.hash.is_some());
        self.voters |= !line.voters.is_empty();
        self.applied |= line.applied.is_some();
        self.synced |= line.synced.is_some();
        self.matched |= !line.matched.is_empty();
        self.own_match |= line.matched.contains_key(node);

        if let Some(new) = line.quorums.filter(|_| !line.voters.is_empty()) {
            let least = self.quorums.entry(line.voters.len() as u32).or_insert(new);
            least.commit = least.commit.min(new.commit);
            least.election = least.election.min(new.election);
        }

        if !line.voters.is_empty() && line.config_index.unwrap_or(0) == 0 {
            let initial = self.initial.entry(line.group.clone());
            let initial = initial.or_insert_with(|| line.voters.clone());
            self.has_unplaced_change |= *initial != line.voters || !line.voters_old.is_empty();
        }
    }

    /// The smallest declared quorums, by the number of voters.
    pub fn quorums(&self) -> &BTreeMap<u32, Quorums> {
        &self.quorums
    }

    /// Learns from a line whether indexes begin at 0, before any line is derived.
    pub fn preview(&mut self, line: &StateLine) {
        // A conflict is reported when the line is derived.
        let _ = self.numbering.learn(line);
    }

    /// Whether the lines' indexes begin at 0. Those of the derived events are then higher by 1.
    pub fn count_from_zero(&self) -> bool {
        self.numbering.begins_at_zero
    }

    /// Notes an impossible log or node. The wrapper's other logs and votes may then be wrong too.
    pub fn distrust(&mut self) {
        self.is_distrusted = true;
    }

    /// The derived events that may be judged.
    pub fn events(&self) -> Vec<&'static str> {
        let mut events = vec!["start", "hard", "step", "leader"];
        if !self.is_distrusted {
            events.extend(["append", "trunc", "synced", "commit", "snap"]);
            events.extend(self.votes.then_some("vote"));
            events.extend(self.applied.then_some("apply"));
            events.extend((self.voters && !self.has_unplaced_change).then_some("cfg"));
        }
        events
    }

    /// For each check, the clauses that absent fields leave unchecked.
    pub fn not_covered(&self) -> BTreeMap<String, String> {
        let voters = match self.has_unplaced_change {
            true => (false, "`config_index` and entries of kind `cfg`, since `voters` changed"),
            false => (self.voters, "`voters`"),
        };
        let (vote, matched) = ((self.votes, "`vote`"), (self.matched, "`match`"));
        let clauses: [(&str, &str, &[_]); 8] = [
            ("election-safety", "double votes, votes across a crash", &[vote]),
            ("election-safety", "election quorums", &[vote, voters]),
            ("log-matching", "the payloads of entries", &[(self.hashes, "hashes")]),
            ("leader-completeness", "the election restriction", &[vote]),
            ("leader-completeness", "votes for an outdated winner", &[vote, voters]),
            ("state-machine-safety", "applied entries", &[(self.applied, "`applied`")]),
            (
                "commit-safety",
                "commit quorums, commits of an older term's entries",
                &[matched, voters],
            ),
            (
                "durable-before-sent",
                "a leader's own fsync",
                &[(self.synced, "`synced`"), (self.own_match, "the leader in `match`"), voters],
            ),
        ];

        let mut limits = BTreeMap::<String, String>::new();
        for (check, clause, needs) in clauses {
            let absent = Vec::from_iter(needs.iter().filter(|it| !it.0).map(|it| it.1));
            if !absent.is_empty() {
                let text = format!("{clause} (needs {})", absent.join(", "));
                let limit = limits.entry(check.to_owned());
                limit.and_modify(|it| *it = format!("{it}, {text}")).or_insert(text);
            }
        }
        limits
    }
}
