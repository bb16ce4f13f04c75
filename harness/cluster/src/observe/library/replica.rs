//! Tracks one replica's term and vote through its Raft library's log lines, and derives its trace
//! events.
//!
//! It also says how each line fits the earlier ones (`Step`). A log may span restarts or mix
//! several replicas, and callers must not mistake that for a violation.

use protocol::NodeId;
use serde_json::{Value as Json, json};

use super::{End, Grant, Line, Says};

/// How a line follows the replica's earlier lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Continues,
    Restarts,
    /// It starts without the state of the earlier lines, as another group would.
    StartsOver,
    /// It has another id or a lower term, without a start.
    Contradicts,
    /// It has another vote in the same term, without a start.
    ChangesVote,
}

/// The state of a replica since its last start.
#[derive(Default)]
pub struct Replica {
    own: Option<NodeId>,
    has_started: bool,
    /// It started on the state of an existing group.
    has_loaded: bool,
    /// It has taken part in an election, or heard of one.
    pub is_active: bool,
    pub term: u64,
    vote: Option<NodeId>,
    /// The end of its log, if it campaigns in `term`.
    end: Option<End>,
}

impl Replica {
    pub fn step(&self, line: &Line) -> Step {
        let is_lower = line.term.is_some_and(|it| it < self.term);
        let loses_state = match line.term {
            Some(term) => is_lower || self.has_started && term == 0,
            None => self.is_active || self.has_loaded,
        };
        let is_other = self.own.is_some() && line.own.is_some() && self.own != line.own;
        let vote = self.vote.as_ref().filter(|_| line.term == Some(self.term));

        match &line.says {
            Says::Starts { is_blank: true, .. } if loses_state => Step::StartsOver,
            Says::Starts { .. } if self.has_started || self.is_active => Step::Restarts,
            Says::Starts { .. } => Step::Continues,
            _ if is_other => Step::Contradicts,
            // A start logs this before `newRaft`.
            Says::Becomes("follower") => Step::Continues,
            _ if is_lower => Step::Contradicts,
            Says::Answers { held, .. } if vote.is_some_and(|it| it != held) => Step::ChangesVote,
            _ => Step::Continues,
        }
    }

    /// Applies a line, and returns its events. `name` gives the node that has an id.
    pub fn push(&mut self, line: &Line, name: &dyn Fn(&NodeId) -> NodeId) -> Vec<Json> {
        match line.says {
            Says::Starts { is_blank, .. } => {
                *self = Replica { has_started: true, has_loaded: !is_blank, ..Replica::default() }
            }
            Says::Configures | Says::Becomes("follower") => {}
            _ => self.is_active = true,
        }
        self.own = line.own.clone().or(self.own.take());
        let term = line.term.unwrap_or(self.term);
        if term > self.term {
            (self.term, self.vote, self.end) = (term, None, None);
        }

        let mut events = self.events(line, name);
        events.iter_mut().for_each(|event| event["term"] = term.into());
        events
    }

    fn events(&mut self, line: &Line, name: &dyn Fn(&NodeId) -> NodeId) -> Vec<Json> {
        let step = |role: &str| json!({ "ev": "step", "role": role });
        match &line.says {
            Says::Starts { commit: Some(idx), .. } => {
                vec![json!({ "ev": "current" }), json!({ "ev": "commit", "idx": idx })]
            }
            Says::Starts { .. } if line.term.is_some() => vec![json!({ "ev": "current" })],
            Says::Becomes("candidate") => {
                self.vote.clone_from(&line.own);
                vec![
                    step("candidate"),
                    json!({ "ev": "vote", "granted": true, "pre": false, "cand": line.own.as_ref().map(name) }),
                ]
            }
            Says::Becomes(role) => vec![step(role)],
            Says::Follows(_) => vec![json!({ "ev": "current" })],
            Says::Proposes => vec![json!({ "ev": "current" }), step("candidate")],
            Says::Requests(end) => {
                self.end = Some(*end);
                Vec::new()
            }
            Says::Answers { held, grant } => {
                let mut events = vec![json!({ "ev": "current", "vote": name(held) })];
                if let Some(Grant { candidate, ends }) = grant {
                    self.vote = Some(candidate.clone());
                    let mut vote = json!({ "ev": "vote", "granted": true, "pre": false, "cand": name(candidate) });
                    if let Some([own, its]) = ends {
                        (vote["last"], vote["last_term"]) = (own.index.into(), own.term.into());
                        (vote["cand_last_idx"], vote["cand_last_term"]) =
                            (its.index.into(), its.term.into());
                    }
                    events.push(vote);
                }
                events
            }
            Says::Counts(voter) => vec![json!({ "ev": "ballot", "voter": name(voter) })],
            Says::Wins => match self.end {
                Some(End { term, index }) => {
                    vec![json!({ "ev": "leader", "last": index, "last_term": term })]
                }
                None => vec![json!({ "ev": "leader" })],
            },
            Says::Truncates(index) => vec![json!({ "ev": "trunc", "from_idx": index })],
            Says::Starts { .. } | Says::Configures | Says::WinsUnknownTerm => Vec::new(),
        }
    }
}
