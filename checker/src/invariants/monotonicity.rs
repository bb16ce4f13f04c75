//! Monotonicity: term, commit index and applied index never go back.
//!
//! Source: "In Search of an Understandable Consensus Algorithm" (extended version, 2014), Figure 2,
//! "State": `currentTerm`, `commitIndex` and `lastApplied` each "increase monotonically", and
//! `currentTerm` and `votedFor` are "updated on stable storage before responding to RPCs", so they
//! do not go back over incarnations either. An entry that the node said is committed is not removed
//! from its log (section 5.3: a committed entry is never overwritten).
//!
//! False alarms: `commitIndex` and `lastApplied` are volatile and begin again with an incarnation.
//! Over incarnations only what a `hard` event called durable is asked for. That something lower
//! comes after something higher is true whatever is missing between the two. What another thread of
//! the node tells (`synced`, `apply`, `cfg`, `snap`, `read`) may name the term in which it began; that
//! is no violation, but it is no proof either. A single event whose term the events before and after it
//! contradict is a tracing fault, and so is an index beyond the node's own log.

use protocol::NodeId;
use protocol::trace::{HardState, Start, TraceEvent, TraceKind};

use super::cluster::{Cluster, is_told_late};
use super::coverage::{Clause, Coverage};
use super::facts::Stated;
use super::finding::{Earliest, Focus, Outcome, Witness};
use super::gaps::{Gaps, describe_place};
use super::leader_order::rank;
use super::place::{NodeIndex, Place};

/// Names of the trace events that this invariant looks at.
pub(super) const EVENTS: &[&str] = &["start", "hard", "trunc", "commit", "apply"];

#[derive(Debug, Default)]
pub(super) struct Monotonicity {
    nodes: Vec<Seen>,
    found: Earliest,
    faults: Gaps,
}

/// What was seen of a node.
#[derive(Clone, Debug, Default)]
struct Seen {
    incarnation: u32,
    /// The highest term of this incarnation.
    term: Option<Reached>,
    /// An event with an earlier term that came after the first one of the highest.
    lower_since: Option<(Place, u64)>,
    /// The highest before that one.
    term_before: Option<Reached>,
    /// The node went back from a term with the event before.
    fall: Option<Fall>,
    commit: Option<(u64, Place)>,
    applied: Option<(u64, Place)>,
    /// The latest durable term and vote of all incarnations.
    hard: Option<Hard>,
}

/// A term that a node was in.
#[derive(Clone, Copy, Debug)]
struct Reached {
    term: u64,
    /// Its first event.
    place: Place,
    /// It has others.
    is_sure: bool,
}

/// A durable term and vote.
#[derive(Clone, Debug)]
struct Hard {
    term: u64,
    vote: Option<NodeId>,
    place: Place,
    /// Another event names the term, too.
    is_sure: bool,
}

/// Something that went back.
#[derive(Debug)]
struct Back {
    why: String,
    /// Where it was further.
    before: Place,
    /// What it went back to.
    to: u64,
    focus: Focus,
}

/// A node went back to an earlier term. If the next event is in the later one again, one event was
/// odd.
#[derive(Clone, Debug)]
struct Fall {
    from: u64,
    to: u64,
    place: Place,
    outcome: Outcome,
}

impl Monotonicity {
    /// `cluster` is as it was before the event. Terms that an event names by mistake are noted in
    /// `gaps`.
    pub fn push(
        &mut self,
        node: NodeIndex,
        event: &TraceEvent,
        cluster: &Cluster,
        gaps: &mut Gaps,
    ) {
        if self.nodes.len() <= node {
            self.nodes.resize(node + 1, Seen::default());
        }
        let place = Place::new(node, &event.head);
        let mut back = None;
        if let TraceKind::Start(start) = &event.kind {
            back = self.restart(event, start, place, cluster, gaps);
        } else if place.incarnation != self.nodes[node].incarnation {
            // Its `start` is missing.
            self.end_incarnation(node, cluster, gaps);
            let hard = self.nodes[node].hard.take();
            self.nodes[node] = Seen { incarnation: place.incarnation, hard, ..Seen::default() };
        }
        self.follow_term(event, place, cluster, gaps);
        let back = back.or_else(|| self.went_back(event, place, cluster));
        let Some(Back { why, before, to, focus }) = back else { return };
        let outcome = || violation(why, before, (place, event.head.term), focus, cluster);
        self.found.offer(to, place, outcome);
    }

    /// Of a partial trace, only `hard` events are a sequence of states.
    pub fn fact(&mut self, stated: Stated<'_>, coverage: &mut Coverage) {
        let Stated { place, term, fact, cluster } = stated;
        if fact.ev != "hard" || !cluster.supply.has_in_order("hard") {
            return;
        }
        coverage.add(Clause::HardState);
        if self.nodes.len() <= place.node() {
            self.nodes.resize(place.node() + 1, Seen::default());
        }
        let hard = Hard { term, vote: fact.vote.clone(), place, is_sure: true };
        let Some(before) = self.nodes[place.node()].hard.replace(hard) else { return };
        let (name, has_restarted) = (stated.name(), before.place.incarnation < place.incarnation);
        let why = match &before.vote {
            _ if term < before.term => {
                format!("{name} takes its durable term back from {} to {term}", before.term)
            }
            Some(vote) if has_restarted && term == before.term && fact.vote != before.vote => {
                format!("{name} restarts without its durable vote of term {term} for {vote}")
            }
            _ => return,
        };
        self.found.offer(term, place, || {
            violation(why, before.place, (place, term), Focus::term(term), cluster)
        });
    }

    /// The node's earlier term and vote no longer bind it.
    pub fn forget(&mut self, node: NodeIndex) {
        if let Some(seen) = self.nodes.get_mut(node) {
            seen.hard = None;
        }
    }

    /// What was durable before a restart is found again.
    fn restart(
        &mut self,
        event: &TraceEvent,
        start: &Start,
        place: Place,
        cluster: &Cluster,
        gaps: &mut Gaps,
    ) -> Option<Back> {
        let (name, term) = (&event.head.node, event.head.term);
        let node = place.node();
        if let Some(fall) = self.nodes[node].fall.take_if(|fall| term >= fall.from) {
            self.doubt((fall.place, fall.to), (place, term), cluster, gaps);
        }
        self.end_incarnation(node, cluster, gaps);
        let hard = self.nodes[node].hard.take();
        let hard = hard.filter(|hard| hard.is_sure || hard.term <= term);
        let back = hard.and_then(|hard| {
            // A vote for a node that does not exist is no vote.
            let durable_vote = hard.vote.as_ref().filter(|vote| cluster.names.find(vote).is_some());
            let lost_vote = hard.term == term && durable_vote.is_some() && start.vote != hard.vote;
            let why = if term < hard.term {
                format!(
                    "{name} begins incarnation {} in term {term}, though term {} was durable",
                    place.incarnation, hard.term
                )
            } else if lost_vote {
                let vote = |vote: &Option<NodeId>| {
                    vote.as_ref().map_or("nobody".to_string(), NodeId::to_string)
                };
                format!(
                    "{name} begins incarnation {} with its vote of term {term} for {}, though its \
                     vote for {} was durable",
                    place.incarnation,
                    vote(&start.vote),
                    vote(&hard.vote)
                )
            } else {
                return None;
            };
            Some(Back { why, before: hard.place, to: term, focus: Focus::term(term) })
        });
        let hard = Hard { term, vote: start.vote.clone(), place, is_sure: false };
        // A commit index beyond the log and the snapshot cannot be right.
        let has_log = start.commit <= start.last.max(start.snap_idx);
        self.nodes[node] = Seen {
            incarnation: place.incarnation,
            hard: Some(hard),
            commit: has_log.then_some((start.commit, place)),
            ..Seen::default()
        };
        back
    }

    /// Nothing follows that could explain why the node went back from a term.
    fn end_incarnation(&mut self, node: NodeIndex, cluster: &Cluster, gaps: &mut Gaps) {
        let seen = &mut self.nodes[node];
        if let Some(fall) = seen.fall.take() {
            self.found.offer(fall.to, fall.place, || fall.outcome);
        }
        // Other threads traced earlier terms alone: that is no violation, but nothing can rest on the
        // one event of the later term.
        if let (Some(highest), Some((other, term))) = (seen.term, seen.lower_since)
            && !highest.is_sure
        {
            let fault = odd_term((highest.place, highest.term), (other, term), cluster);
            gaps.doubt(highest.place, &cluster.names, fault);
        }
    }

    /// The node's term. One event that names a term which the events before and after it contradict is
    /// a tracing fault; a node that goes back shows it in more than one.
    fn follow_term(
        &mut self,
        event: &TraceEvent,
        place: Place,
        cluster: &Cluster,
        gaps: &mut Gaps,
    ) {
        let (name, term) = (&event.head.node, event.head.term);
        let seen = &mut self.nodes[place.node()];
        if let Some(hard) = &mut seen.hard {
            hard.is_sure |= hard.term == term && hard.place != place;
        }
        let is_late = is_told_late(&event.kind);
        let takes_back = matches!(event.kind, TraceKind::HardState(_))
            && seen.hard.as_ref().is_some_and(|hard| hard.term > term);
        if let Some(fall) = seen.fall.take_if(|fall| !is_late || term >= fall.from) {
            if term >= fall.from {
                self.doubt((fall.place, fall.to), (place, term), cluster, gaps);
            } else {
                seen.term = Some(Reached { term: fall.to, place: fall.place, is_sure: true });
                self.found.offer(fall.to, fall.place, || fall.outcome);
            }
        }
        let seen = &mut self.nodes[place.node()];
        let Some(highest) = &mut seen.term else {
            seen.term = Some(Reached { term, place, is_sure: false });
            return;
        };
        let highest_term = highest.term;
        highest.is_sure |= term == highest_term;
        if term > highest_term {
            seen.term_before = seen.term.replace(Reached { term, place, is_sure: false });
            seen.lower_since = None;
            return;
        }
        seen.lower_since = seen.lower_since.or((term < highest_term).then_some((place, term)));
        if term == highest_term {
            return;
        }
        if !is_late || takes_back {
            if !highest.is_sure {
                let odd = *highest;
                let before = seen.term_before.take().filter(|before| before.term >= term);
                seen.term = before.or(Some(Reached { term, place, is_sure: false }));
                seen.hard = seen.hard.take().filter(|hard| hard.term != odd.term);
                seen.lower_since = None;
                self.doubt((odd.place, odd.term), (place, term), cluster, gaps);
            } else if !is_late {
                let why = format!("{name} goes back from term {} to {term}", highest.term);
                let focus = Focus::term(term);
                let outcome = violation(why, highest.place, (place, term), focus, cluster);
                seen.fall = Some(Fall { from: highest.term, to: term, place, outcome });
            }
        }
    }

    /// The term of the first of these events is odd, as the other one shows.
    fn doubt(
        &mut self,
        (odd, odd_in): (Place, u64),
        (other, term): (Place, u64),
        cluster: &Cluster,
        gaps: &mut Gaps,
    ) {
        let fault = odd_term((odd, odd_in), (other, term), cluster);
        self.faults.add_fault(&fault);
        gaps.doubt(odd, &cluster.names, fault);
    }

    /// What else may go back.
    fn went_back(&mut self, event: &TraceEvent, place: Place, cluster: &Cluster) -> Option<Back> {
        let (name, term) = (&event.head.node, event.head.term);
        let seen = &mut self.nodes[place.node()];
        let log = cluster.log(place.node());
        let is_beyond_log = |idx: u64| log.is_some_and(|log| idx > log.last());
        match &event.kind {
            TraceKind::HardState(HardState { vote }) => match &seen.hard {
                Some(before) if before.term > term => {
                    let why = format!(
                        "{name} takes its durable term back from {} to {term}",
                        before.term
                    );
                    Some(Back { why, before: before.place, to: term, focus: Focus::term(term) })
                }
                Some(Hard { term: before, vote: Some(old), place: at, .. })
                    if cluster.has_several_leaders
                        && *before == term
                        && vote.as_ref().is_some_and(|vote| rank(vote) < rank(old)) =>
                {
                    let new = vote.as_ref().map_or("nobody", NodeId::as_str);
                    let why = format!(
                        "{name} takes its durable vote of term {term} back from {old} to {new}"
                    );
                    Some(Back { why, before: *at, to: term, focus: Focus::term(term) })
                }
                _ => {
                    let is_sure = seen.term.is_some_and(|highest| {
                        highest.term == term && (highest.is_sure || highest.place != place)
                    });
                    seen.hard = Some(Hard { term, vote: vote.clone(), place, is_sure });
                    None
                }
            },
            TraceKind::Commit(commit) => match seen.commit {
                Some((before, at)) if before > commit.idx => {
                    let why = format!(
                        "{name} takes its commit index back from {before} to {}",
                        commit.idx
                    );
                    let focus = Focus::idx(commit.idx);
                    Some(Back { why, before: at, to: commit.idx, focus })
                }
                // A follower may tell the leader's commit index as it is.
                _ if is_beyond_log(commit.idx) => None,
                _ => {
                    seen.commit = Some((commit.idx, place));
                    None
                }
            },
            TraceKind::Apply(apply) => {
                let idx = cluster.applied_index(place.node(), apply)?;
                match seen.applied {
                    Some((before, at)) if before >= idx => {
                        let why = format!("{name} applies index {idx} after index {before}");
                        Some(Back { why, before: at, to: idx, focus: Focus::idx(idx) })
                    }
                    _ => {
                        seen.applied = Some((idx, place));
                        None
                    }
                }
            }
            TraceKind::Trunc(trunc) => {
                let (commit, at) = seen.commit?;
                let removes = log.is_some_and(|log| trunc.from_idx <= log.last());
                (removes && trunc.from_idx <= commit).then(|| {
                    let why = format!(
                        "{name} removes its log from index {} on, though it had said that all up \
                         to {commit} is committed",
                        trunc.from_idx
                    );
                    let to = trunc.from_idx;
                    Back { why, before: at, to, focus: Focus::idx(to) }
                })
            }
            _ => None,
        }
    }

    pub fn finish(&mut self, cluster: &Cluster, gaps: &mut Gaps) -> Outcome {
        for node in 0..self.nodes.len() {
            self.end_incarnation(node, cluster, gaps);
        }
        let mut gaps = gaps.clone();
        gaps.extend(&self.faults);
        self.found.outcome(&gaps)
    }
}

/// One event names a term, and others contradict it.
fn odd_term((odd, odd_in): (Place, u64), (other, term): (Place, u64), cluster: &Cluster) -> String {
    format!(
        "{} names term {odd_in}, but the events around it are in term {term}, such as {}",
        describe_place(odd, &cluster.names),
        describe_place(other, &cluster.names)
    )
}

fn violation(
    why: String,
    before: Place,
    (place, term): (Place, u64),
    focus: Focus,
    cluster: &Cluster,
) -> Outcome {
    let names = &cluster.names;
    let events = vec![
        Witness::new(names, before, None, "was already further".to_string()),
        Witness::new(names, place, Some(term), "goes back".to_string()),
    ];
    Outcome::Violation { why, events, focus }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Nodes, outcome};
    use super::super::{Invariant::Monotonicity, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        outcome(nodes, Monotonicity)
    }

    fn why(nodes: &Nodes) -> String {
        match judge(nodes) {
            Outcome::Violation { why, .. } => why,
            other => panic!("{other:?}"),
        }
    }

    fn silent() -> Nodes {
        let mut nodes = Nodes::new(1);
        nodes.start_all().hard(1, 2, Some(1)).leader(1, 2).append(1, 2, &[2, 2, 2]).synced(1, 2);
        nodes.commit(1, 2, 2, &[]).apply(1, 1, 5).apply(1, 2, 6);
        nodes
    }

    #[test]
    fn forward_is_valid_and_standing_still_is_too() {
        let mut nodes = silent();
        assert_eq!(judge(&nodes), Outcome::Valid);
        assert_eq!(judge(nodes.commit(1, 2, 2, &[]).commit(1, 2, 3, &[])), Outcome::Valid);
    }

    #[test]
    fn term_commit_and_applied_go_back() {
        assert_eq!(why(silent().step(1, 1, "follower")), "n1 goes back from term 2 to 1");
        assert_eq!(
            why(silent().commit(1, 2, 1, &[])),
            "n1 takes its commit index back from 2 to 1"
        );
        assert_eq!(why(silent().apply(1, 2, 6)), "n1 applies index 2 after index 2");
        assert!(why(silent().trunc(1, 2, 2)).contains("removes its log from index 2 on"));
        // Also behind a gap.
        assert!(why(silent().skip_seq(1).step(1, 1, "follower")).contains("goes back"));
    }

    #[test]
    fn durable_term_and_vote_do_not_go_back_over_incarnations() {
        assert_eq!(
            why(silent().restart_hard(1, 1, None)),
            "n1 begins incarnation 1 in term 1, though term 2 was durable"
        );
        assert_eq!(
            why(silent().restart_hard(1, 2, None)),
            "n1 begins incarnation 1 with its vote of term 2 for nobody, though its vote for n1 \
             was durable"
        );
        assert!(why(silent().restart_hard(1, 2, Some(3))).contains("for n3, though"));
    }

    #[test]
    fn near_misses_are_silent() {
        // A new incarnation has forgotten what is volatile; a later term has no vote yet.
        let mut nodes = silent();
        nodes.restart_hard(1, 2, Some(1)).commit(1, 2, 1, &[]).apply(1, 1, 5);
        assert_eq!(judge(&nodes), Outcome::Valid);
        assert_eq!(judge(silent().restart_hard(1, 3, None)), Outcome::Valid);
        // What is not committed may be removed; what is not there is not.
        assert_eq!(judge(silent().trunc(1, 2, 3)), Outcome::Valid);
        // A term that was entered but never called durable.
        let mut nodes = silent();
        nodes.step(1, 4, "candidate").restart_hard(1, 2, Some(1));
        assert_eq!(judge(&nodes), Outcome::Valid);
    }
}
