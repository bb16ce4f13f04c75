//! A request has no entry of a later term than its own.
//!
//! Without `request_term`, the breach shows only if the leader of the follower's term makes it
//! commit before it enters the entry's term.
//!
//! Allowed: a follower may store entries before their term.
//!
//! Cost: constant memory per node.

use std::collections::BTreeMap;

use protocol::trace::{Entry, TraceKind};

use crate::invariants::outcome::finding::Focus;
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::Violations;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, Traced};
use crate::invariants::rules::wrong_step::WrongStep;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::table::{Invariant, Rule};

/// Maximum number of appends that await the proof that their entry's term exists.
const SUSPECTS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct LaterTerms {
    /// Each node's last `append`, if its last entry is of a later term than the node's.
    ahead: BTreeMap<NodeIndex, Suspect>,
    suspects: BTreeMap<Place, Suspect>,
}

/// An `append` of an entry of a later term than its request's.
#[derive(Clone, Copy, Debug)]
struct Suspect {
    place: Place,
    request_term: u64,
    idx: u64,
    entry_term: u64,
    /// The commit from which the request's term is presumed.
    commit: Option<Commit>,
}

#[derive(Clone, Copy, Debug)]
struct Commit {
    place: Place,
    idx: u64,
    sender: NodeIndex,
}

impl Monitor for LaterTerms {
    const INVARIANT: Invariant = Invariant::CommitSafety;

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        if !cluster.input.shows_requests() || cluster.has_several_leaders {
            return;
        }

        let (term, place) = (event.head.term, traced.place());
        let suspect = match &event.kind {
            TraceKind::Start(_) => {
                self.ahead.remove(&node);
                return;
            }
            TraceKind::Append(append) => {
                self.ahead.remove(&node);
                let request_term = append.request_term.unwrap_or(term);
                let last = append.ents.last().filter(|it| it.1 > request_term);
                let Some(&Entry(idx, entry_term, ..)) = last else { return };

                let suspect = Suspect { place, request_term, idx, entry_term, commit: None };
                if append.request_term.is_none() {
                    self.ahead.insert(node, suspect);
                    return;
                }
                Some(suspect)
            }
            TraceKind::Commit(commit) => {
                let ahead = self.ahead.remove(&node).filter(|it| it.request_term == term);
                let commit = || {
                    Some(Commit {
                        place,
                        idx: commit.idx,
                        sender: cluster.names.find(&commit.src)?,
                    })
                };
                ahead.and_then(|it| Some(Suspect { commit: Some(commit()?), ..it }))
            }
            _ => return,
        };

        // After a gap, other events may lie between the two.
        if let Some(suspect) = suspect.filter(|_| cluster.log(node).is_some()) {
            self.suspects.insert(place, suspect);
            if self.suspects.len() > SUSPECTS_MAX {
                self.suspects.pop_last();
            }
        }
    }

    fn finish(&mut self, AllTraces { cluster, gaps, .. }: AllTraces<'_>) -> Judgement {
        let mut violations = Violations::default();
        let steps = self.suspects.values().filter_map(|it| judge(it, cluster));
        steps.for_each(|it| it.report(&mut violations, cluster));
        Judgement::of_steps(&violations, gaps)
    }
}

/// Unless both terms had their leaders, an event only has the wrong term.
fn judge(suspect: &Suspect, cluster: &Cluster) -> Option<WrongStep> {
    let &Suspect { place, request_term: term, idx, entry_term, commit } = suspect;
    let has_led = |it: Commit| cluster.leaders_of(term) & 1 << it.sender != 0;
    if !cluster.is_led(entry_term) || !commit.is_none_or(has_led) {
        return None;
    }

    Some(WrongStep {
        rule: Rule::LaterTerm,
        why: format!(
            "{} takes an entry of term {entry_term} from a request of term {term}. A request must hold only what its \
             sender knew in that term: with a later commit index, a leader of a term in between can still make the \
             node remove what it has committed",
            cluster.names.name(place.node())
        ),
        step: (place, term, format!("appends index {idx} of term {entry_term}")),
        proof: Vec::from_iter(
            commit.map(|it| (it.place, term, format!("commits index {}", it.idx))),
        ),
        focus: Focus::idx(idx).and_term(entry_term),
    })
}
