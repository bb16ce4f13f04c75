//! Infers which node led at each time of a history.
//!
//! A bug depends on roles, and another node leads in each run. A scenario therefore names the leader
//! of each step, and the run binds those names with `keep_roles`.

use std::ops::Range;

use protocol::NodeId;
use results::script::ScriptedFault;
use serde::Serialize;

use super::choices::Choices;
use super::recording::Seconds;

/// The evidence for the leaders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Source {
    Logs,
    Writes,
    /// Each scenario has its own guess, which keeps the leaders that nemesis events name.
    #[default]
    Guess,
}

impl Source {
    pub fn summary(self) -> &'static str {
        match self {
            Source::Logs => "leaders from the nodes' logs",
            Source::Writes => "leaders from the nodes that acknowledged writes",
            Source::Guess => "leaders are guessed",
        }
    }
}

/// An operation that succeeded.
pub struct Reply {
    pub at: Seconds,
    pub node: NodeId,
    pub is_write: bool,
}

/// The time from which a node leads.
#[derive(Clone, Debug)]
pub struct Term {
    pub at: Seconds,
    pub node: NodeId,
    /// Whether it follows an election, and is not merely the time of a guess.
    pub is_elected: bool,
}

#[derive(Clone, Default)]
pub struct Leaders {
    pub source: Source,
    /// In order of time.
    pub terms: Vec<Term>,
}

impl Leaders {
    /// `wins` are the elections in the nodes' logs. Both lists are in order of time.
    pub fn infer(wins: Vec<Term>, replies: &[Reply]) -> Leaders {
        if !wins.is_empty() {
            return Leaders { source: Source::Logs, terms: wins };
        }

        let mut terms: Vec<Term> = Vec::new();
        let (mut writes, mut since_last_write) = (0, 0);
        for (index, reply) in replies.iter().enumerate().filter(|(_, it)| it.is_write) {
            if terms.last().is_none_or(|it| it.node != reply.node) {
                // A new leader may serve reads before its first write.
                let first =
                    replies[since_last_write..index].iter().find(|it| it.node == reply.node);
                let at = first.unwrap_or(reply).at;
                terms.push(Term { at, node: reply.node.clone(), is_elected: true });
            }
            (writes, since_last_write) = (writes + 1, index + 1);
        }

        // If followers forward requests, at least every second write has another node.
        let forwards = 3 * terms.len() > writes + 6;
        if forwards || terms.is_empty() {
            return Leaders::default();
        }
        Leaders { source: Source::Writes, terms }
    }

    /// The first leader also stands for the time before its term.
    pub fn at(&self, time: Seconds) -> Option<&NodeId> {
        let next = self.terms.partition_point(|it| it.at <= time);
        self.terms.get(next.saturating_sub(1)).map(|it| &it.node)
    }

    /// The start of a node's term, if that lies within a period.
    pub fn term_within(&self, node: &NodeId, start: Seconds, end: Seconds) -> Option<Seconds> {
        let last = self.terms[..self.terms.partition_point(|it| it.at <= end)].last()?;
        (last.node == *node && last.at > start).then_some(last.at)
    }
}

/// A fault at its time in the history.
pub struct Timed {
    pub script: ScriptedFault,
    pub during: Range<Seconds>,
}

/// What a guess of the leaders relies on.
pub struct Hints<'a> {
    pub nodes: &'a [NodeId],
    pub replies: &'a [Reply],
    /// The node of the counterexample's last operation, which may be a deposed leader.
    pub witness: Option<&'a NodeId>,
    /// The time without a write that suggests an election.
    pub election_min: Seconds,
}

impl Hints<'_> {
    /// Guesses for each fault whether it hit the leader. The faults are in order of their start.
    pub fn guess(&self, faults: &[Timed], choices: &mut Choices) -> Leaders {
        let mut terms: Vec<Term> = Vec::new();
        for Timed { script, during } in faults {
            // A fault on all nodes, or during an election, says nothing about roles.
            let targets = &script.targets;
            let others = Vec::from_iter(self.nodes.iter().filter(|it| !targets.contains(it)));
            let is_in_election = terms.last().is_some_and(|it| it.at >= during.start);
            if targets.is_empty() || others.is_empty() || is_in_election {
                continue;
            }

            let later = &self.replies[self.replies.partition_point(|it| it.at <= during.start)..];
            let next_write = later.iter().find(|it| it.is_write && others.contains(&&it.node));
            let has_stalled = next_write.is_none_or(|it| it.at > during.start + self.election_min);
            let witness = self.witness.filter(|it| targets.contains(it));
            let is_likely = has_stalled || witness.is_some();

            let side = match choices.of(&[is_likely, is_likely, true, false]) {
                true => Vec::from_iter(witness.into_iter().chain(targets)),
                false => others,
            };
            let kept = terms.last().map(|it| &it.node).filter(|it| side.contains(it));
            let leader = script.roles.leader.as_ref().or(kept).unwrap_or(side[0]).clone();

            let successor = next_write.filter(|_| targets.contains(&leader));
            terms.push(Term { at: during.start, node: leader, is_elected: false });
            if let Some(Reply { at, node, .. }) = successor {
                terms.push(Term { at: *at, node: node.clone(), is_elected: true });
            }
        }
        Leaders { source: Source::Guess, terms }
    }
}
