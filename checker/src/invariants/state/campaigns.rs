//! The terms in which each node campaigned, and the first vote that it got in each.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use protocol::trace::{HardState, Start, TraceEvent, TraceKind};

use crate::invariants::input::kind::Input;
use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::place::{Names, NodeIndex, Place};

/// A term and its candidate.
pub(crate) type Candidacy = (u64, NodeIndex);

#[derive(Debug, Default)]
pub(crate) struct Campaigns {
    /// The last incarnation that showed each candidacy.
    pub candidacies: BTreeMap<Candidacy, u32>,
    /// The first vote that another node granted to each.
    pub votes: BTreeMap<Candidacy, Place>,
    /// If the input skips states, the terms in which it shows each node.
    pub shown: BTreeSet<(u64, NodeIndex)>,
    /// Later events are missing from the above.
    pub is_full: bool,
}

impl Campaigns {
    pub fn push(&mut self, place: Place, event: &TraceEvent, names: &Names, input: Input) {
        self.is_full |= self.candidacies.len() + self.votes.len() + self.shown.len() >= RECORDS_MAX;
        if self.is_full {
            return;
        }

        let (term, node) = (event.head.term, place.node());
        if input.skips_states() {
            self.shown.insert((term, node));
        }
        if shows_candidacy(&event.kind, &event.head.node) {
            self.candidacies.insert((term, node), place.incarnation);
        }
        if let TraceKind::Vote(vote) = &event.kind
            && vote.granted
            && !vote.pre
            && let Some(candidate) = names.find(&vote.cand).filter(|it| *it != node)
        {
            let first = self.votes.entry((term, candidate)).or_insert(place);
            *first = place.min(*first);
        }
    }
}

/// Whether an event shows that its node has campaigned in the event's term.
fn shows_candidacy(kind: &TraceKind, own: &NodeId) -> bool {
    match kind {
        TraceKind::Step(step) => matches!(step.role.as_str(), "candidate" | "leader"),
        TraceKind::Leader(_) => true,
        TraceKind::Vote(vote) => !vote.pre && vote.cand == *own,
        TraceKind::HardState(HardState { vote }) | TraceKind::Start(Start { vote, .. }) => {
            vote.as_ref() == Some(own)
        }
        _ => false,
    }
}
