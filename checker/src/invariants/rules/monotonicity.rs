//! Monotonicity: a node's term, commit index and applied index never decrease.
//!
//! Source: Figure 2 of the Raft paper, where `currentTerm`, `commitIndex` and `lastApplied`
//! "increase monotonically", and `currentTerm` and `votedFor` are "updated on stable storage before
//! responding to RPCs"; section 5.3, by which committed entries are never overwritten.
//!
//! Checked: the three values within each incarnation, even across gaps; that the term and vote of a
//! `hard` event survive restarts; and that a node never truncates an entry that it has committed.
//!
//! Allowed: `commitIndex` and `lastApplied` are volatile, and reset at a restart. An event from a
//! background thread (`synced`, `apply`, `cfg`, `snap`, `read`) may carry the term in which its
//! work began. A single event whose term contradicts its neighbours is a tracing fault, and so is
//! an index beyond the node's log. But a node that persists its old term a second time has really
//! left it. So has one that persists a lower term, if it stays there or other events show that the
//! higher one exists. The term of a state line needs no second event.
//!
//! Cost: O(1) per event, and constant memory per node.

mod promises;
mod restarts;

use std::collections::BTreeMap;

use protocol::NodeId;
use protocol::trace::{HardState, Start, TraceEvent, TraceKind};

use crate::invariants::input::gaps::{Gaps, describe_place};
use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, ObservedFact, Traced};
use crate::invariants::state::cluster::Cluster;
use crate::invariants::state::leader_order::rank;
use crate::invariants::state::node_state::may_be_delayed;
use crate::invariants::table::{Clause, Invariant, Rule};

/// Maximum number of falls of a durable term that are judged at the end.
const DOUBTFUL_FALLS_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Monotonicity {
    /// With state lines, the restarts with another vote, by term and new vote. The node may have
    /// adopted the winner, or cleared its vote, and crashed before it printed that.
    changed_votes: BTreeMap<(u64, Option<NodeId>), (Place, Regression)>,
    /// Some node cleared its vote without a restart.
    clears_votes: bool,
    nodes: Vec<Watermarks>,
    doubtful_falls: Vec<Fall>,
    restarts: restarts::Restarts,
    promises: promises::Promises,
    violations: Violations,
    faults: Gaps,
}

/// The highest values that a node has reported.
#[derive(Clone, Debug, Default)]
struct Watermarks {
    incarnation: u32,
    /// The highest term of this incarnation.
    term: Option<TermMark>,
    /// The first event with a lower term since `term` was reached.
    lower_since: Option<(Place, u64)>,
    /// The latest events, if they have lower terms: the first, its term, and their number.
    dip: Option<(Place, u64, u32)>,
    /// The previous value of `term`.
    term_before: Option<TermMark>,
    /// The position in `doubtful_falls` of the previous event.
    fall: Option<usize>,
    /// A decrease of the term that awaits confirmation.
    decrease: Option<TermDecrease>,
    commit: Option<(u64, Place)>,
    applied: Option<(u64, Place)>,
    /// The latest durable term and vote of all incarnations.
    hard: Option<DurableVote>,
    /// The term and vote that wrongly replaced `hard`. A restart that recovers them loses nothing.
    regressed: Option<DurableVote>,
}

impl Watermarks {
    /// Takes the term and vote that the next incarnation must recover.
    fn take_durable(&mut self) -> Option<DurableVote> {
        self.regressed.take().or(self.hard.take())
    }
}

/// A term that a node was in.
#[derive(Clone, Copy, Debug)]
struct TermMark {
    term: u64,
    /// Its first event.
    place: Place,
    /// Whether a second event has reported the same term.
    is_confirmed: bool,
}

/// A `hard` event that followed the only event of a higher term.
#[derive(Debug)]
struct Fall {
    from: TermMark,
    place: Place,
    term: u64,
    /// Whether the higher term was stored, and the node's next event is still below it.
    has_lasted: bool,
}

/// A durable term and vote.
#[derive(Clone, Debug)]
struct DurableVote {
    term: u64,
    vote: Option<NodeId>,
    place: Place,
    /// Whether a second event has reported the same term.
    is_confirmed: bool,
}

/// A value that decreased.
#[derive(Debug)]
struct Regression {
    rule: Rule,
    why: String,
    /// The event with the earlier value.
    before: Place,
    /// The earlier value, which orders the regressions of one rule.
    from: u64,
    focus: Focus,
}

/// A decrease of a node's term. If the next event has the higher term again, the decrease was a
/// tracing fault and not a violation.
#[derive(Clone, Debug)]
struct TermDecrease {
    from: u64,
    to: u64,
    place: Place,
    violation: Violation,
}

impl Monitor for Monotonicity {
    const INVARIANT: Invariant = Invariant::Monotonicity;
    const EVENTS: &'static [&'static str] = &["start", "hard", "trunc", "commit", "apply"];
    const NEEDS_LOGS: bool = false;

    fn before(&mut self, Traced { node, event, cluster }: Traced<'_>) {
        if self.nodes.len() <= node {
            self.nodes.resize(node + 1, Watermarks::default());
        }
        let place = Place::new(node, &event.head);
        if let Some(fall) = self.nodes[node].fall.take() {
            let fall = &mut self.doubtful_falls[fall];
            fall.has_lasted = event.head.term < fall.from.term;
        }

        let mut regression = None;
        if let TraceKind::Start(start) = &event.kind {
            regression = self.restart(event, start, place, cluster);
        } else if place.incarnation != self.nodes[node].incarnation {
            // A new incarnation has begun, but its `start` is missing.
            self.end_incarnation(node, cluster);
            let hard = self.nodes[node].take_durable();
            self.nodes[node] =
                Watermarks { incarnation: place.incarnation, hard, ..Watermarks::default() };
        }
        if !cluster.input.vouches_for_storage() {
            self.check_dip(event, place, cluster);
            self.check_term(event, place, cluster);
        } else if let (TraceKind::HardState(new), Some(old)) = (&event.kind, &self.nodes[node].hard)
        {
            self.clears_votes |=
                old.term == event.head.term && old.vote.is_some() && new.vote.is_none();
        }

        let regression = regression.or_else(|| self.check_state(event, place, cluster));
        let Some(Regression { rule, why, before, from, focus }) = regression else { return };
        let make = || violation(why, before, (place, event.head.term), focus, cluster);
        self.violations.offer(rule, from, place, make);
    }

    /// In partial traces only `hard` is checked: the other facts are just lower bounds.
    fn fact(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        let ObservedFact { place, term, fact, cluster } = observed;
        if cluster.supply.has("current") {
            self.promises.push(observed);
        }
        if !cluster.supply.has_in_order("hard") {
            return self.restarts.push(observed);
        }
        if fact.ev != "hard" {
            return;
        }
        coverage.add(Clause::TermSurvives);
        coverage.add(Clause::HardState);
        if self.nodes.len() <= place.node() {
            self.nodes.resize(place.node() + 1, Watermarks::default());
        }
        let hard = DurableVote { term, vote: fact.vote.clone(), place, is_confirmed: true };
        let Some(before) = self.nodes[place.node()].hard.replace(hard) else { return };
        let (name, has_restarted) = (observed.name(), before.place.incarnation < place.incarnation);
        let (rule, why) = match &before.vote {
            _ if term < before.term => (
                if has_restarted { Rule::TermLost } else { Rule::TermLowered },
                format!("{name} lowers its durable term from {} to {term}", before.term),
            ),
            Some(vote) if has_restarted && term == before.term && fact.vote != before.vote => (
                Rule::VoteLost,
                format!("{name} restarts without its durable vote of term {term} for {vote}"),
            ),
            _ => return,
        };
        self.violations.offer(rule, before.term, place, || {
            violation(why, before.place, (place, term), Focus::term(term), cluster)
        });
    }

    fn replace(&mut self, node: NodeIndex) {
        if let Some(marks) = self.nodes.get_mut(node) {
            marks.take_durable();
        }
    }

    fn finish_facts(&mut self, all: AllTraces<'_>, coverage: &mut Coverage) -> Judgement {
        self.restarts.judge(all.cluster, coverage, &mut self.violations);
        self.promises.judge(all.cluster, coverage, &mut self.violations);
        self.finish(all)
    }

    fn distrust(&mut self, cluster: &Cluster, gaps: &mut Gaps) {
        self.judge_falls(cluster);
        for node in 0..self.nodes.len() {
            self.end_incarnation(node, cluster);
        }
        gaps.extend_distrusted(&self.faults);
    }

    fn finish(&mut self, AllTraces { cluster, gaps, .. }: AllTraces<'_>) -> Judgement {
        for ((term, vote), (place, it)) in std::mem::take(&mut self.changed_votes) {
            let is_winner =
                |id| cluster.names.find(&id).is_some_and(|it| cluster.may_be_adopted(term, it));
            if !vote.map_or(self.clears_votes, is_winner) {
                self.violations.offer(it.rule, term, place, || {
                    violation(it.why, it.before, (place, term), it.focus, cluster)
                });
            }
        }

        let mut gaps = gaps.clone();
        gaps.extend(&self.faults);
        Judgement::of([&self.violations], gaps)
    }
}

impl Monotonicity {
    /// Checks that the durable term and vote survived the restart.
    fn restart(
        &mut self,
        event: &TraceEvent,
        start: &Start,
        place: Place,
        cluster: &Cluster,
    ) -> Option<Regression> {
        let (name, term) = (&event.head.node, event.head.term);
        let node = place.node();
        if let Some(decrease) = self.nodes[node].decrease.take_if(|decrease| term >= decrease.from)
        {
            self.suspect((decrease.place, decrease.to), (place, term), cluster);
        }
        self.end_incarnation(node, cluster);

        let hard = self.nodes[node].take_durable();
        let hard = hard.filter(|hard| {
            hard.is_confirmed || hard.term <= term || cluster.input.vouches_for_storage()
        });
        let snapshot = cluster.nodes.get(node).map_or(0, |state| state.snapshot);
        let lost_snapshot =
            cluster.input.vouches_for_storage() && start.last.max(start.snap_idx) < snapshot;
        if let Some(hard) = hard.as_ref().filter(|_| lost_snapshot) {
            let why = format!(
                "{name} restarts with its commit index below its durable snapshot at index \
                 {snapshot}, which its log lacks too"
            );
            let make = || violation(why, hard.place, (place, term), Focus::term(term), cluster);
            self.violations.offer(Rule::SnapshotLost, hard.term, place, make);
        }

        let regression = hard.and_then(|hard| {
            // A vote for an unknown node is a tracing fault.
            let durable_vote = hard.vote.as_ref().filter(|vote| cluster.names.find(vote).is_some());
            let lost_vote = hard.term == term && durable_vote.is_some() && start.vote != hard.vote;
            let why = if term < hard.term {
                format!(
                    "{name} is in term {term} after restart {}, though term {} was durable",
                    place.incarnation, hard.term
                )
            } else if lost_vote {
                let vote = |vote: &Option<NodeId>| {
                    vote.as_ref().map_or("nobody".to_string(), NodeId::to_string)
                };
                format!(
                    "{name} has its vote of term {term} for {} after restart {}, though its \
                     vote for {} was durable",
                    vote(&start.vote),
                    place.incarnation,
                    vote(&hard.vote)
                )
            } else {
                return None;
            };

            let rule = if lost_vote { Rule::VoteLost } else { Rule::TermLost };
            let focus = Focus::term(term);
            let regression = Regression { rule, why, before: hard.place, from: hard.term, focus };
            if lost_vote && cluster.input.shows_only_stored_votes() {
                self.changed_votes.entry((term, start.vote.clone())).or_insert((place, regression));
                return None;
            }
            Some(regression)
        });

        let hard = DurableVote { term, vote: start.vote.clone(), place, is_confirmed: false };
        // A commit index beyond the log and the snapshot cannot be right.
        let has_log = start.commit <= start.last.max(start.snap_idx);
        self.nodes[node] = Watermarks {
            incarnation: place.incarnation,
            hard: Some(hard),
            commit: has_log.then_some((start.commit, place)),
            ..Watermarks::default()
        };
        regression
    }

    /// Reports a pending decrease of the term, which no later event can now refute.
    fn end_incarnation(&mut self, node: NodeIndex, cluster: &Cluster) {
        let marks = &mut self.nodes[node];
        if let Some(decrease) = marks.decrease.take() {
            self.violations
                .offer(Rule::TermLowered, decrease.from, decrease.place, || decrease.violation);
        }
        // Only one event reported the highest term, and only delayed events with lower terms
        // followed. This is not a violation, but that event's term may be wrong, so the event must
        // not serve as a witness.
        if let (Some(highest), Some((other, term))) = (marks.term, marks.lower_since)
            && !highest.is_confirmed
        {
            let fault = term_fault((highest.place, highest.term), (other, term), cluster);
            self.faults.distrust(highest.place, &cluster.names, fault);
        }
    }

    /// Detects a node that fell back to a lower term, and then entered its durable term anew. The
    /// second `hard` must either erase a vote, or follow several events with the lower term.
    fn check_dip(&mut self, event: &TraceEvent, place: Place, cluster: &Cluster) {
        let (marks, term) = (&mut self.nodes[place.node()], event.head.term);
        let Some(hard) = marks.hard.as_ref().filter(|it| it.is_confirmed) else { return };
        if term < hard.term {
            let (.., count) = marks.dip.get_or_insert((place, term, 0));
            *count = count.saturating_add(1);
            return;
        }

        if let Some((first, lower, count)) = marks.dip.take()
            && matches!(event.kind, TraceKind::HardState(HardState { vote: None }))
            && term == hard.term
            && (hard.vote.is_some() || count > 1 && marks.decrease.is_some())
        {
            marks.decrease = None;
            let why = format!("{} lowers its term from {term} to {lower}", event.head.node);
            let make = || violation(why, hard.place, (first, lower), Focus::term(lower), cluster);
            self.violations.offer(Rule::TermLowered, term, first, make);
        }
    }

    /// Tracks the node's term. A single event whose term contradicts its neighbours is a tracing
    /// fault; a real regression shows in more than one event.
    fn check_term(&mut self, event: &TraceEvent, place: Place, cluster: &Cluster) {
        let (name, term) = (&event.head.node, event.head.term);
        let marks = &mut self.nodes[place.node()];
        if let Some(hard) = &mut marks.hard {
            hard.is_confirmed |= hard.term == term && hard.place != place;
        }

        let is_delayed = may_be_delayed(&event.kind);
        let lowers_hard_term = matches!(event.kind, TraceKind::HardState(_))
            && marks.hard.as_ref().is_some_and(|hard| hard.term > term);
        if let Some(decrease) =
            marks.decrease.take_if(|decrease| !is_delayed || term >= decrease.from)
        {
            if term >= decrease.from {
                self.suspect((decrease.place, decrease.to), (place, term), cluster);
            } else {
                marks.term =
                    Some(TermMark { term: decrease.to, place: decrease.place, is_confirmed: true });
                self.violations
                    .offer(Rule::TermLowered, decrease.from, decrease.place, || decrease.violation);
            }
        }

        let marks = &mut self.nodes[place.node()];
        let Some(highest) = &mut marks.term else {
            marks.term = Some(TermMark { term, place, is_confirmed: false });
            return;
        };

        let highest_term = highest.term;
        highest.is_confirmed |= term == highest_term;
        if term > highest_term {
            marks.term_before = marks.term.replace(TermMark { term, place, is_confirmed: false });
            marks.lower_since = None;
            return;
        }

        marks.lower_since = marks.lower_since.or((term < highest_term).then_some((place, term)));
        if term == highest_term {
            return;
        }

        if !is_delayed || lowers_hard_term {
            if !highest.is_confirmed {
                let suspect = *highest;
                let before = marks.term_before.take().filter(|before| before.term >= term);
                marks.term = before.or(Some(TermMark { term, place, is_confirmed: false }));
                let was_stored = marks.hard.take_if(|hard| hard.term == suspect.term).is_some();
                marks.lower_since = None;
                if lowers_hard_term && self.doubtful_falls.len() < DOUBTFUL_FALLS_MAX {
                    marks.fall = was_stored.then_some(self.doubtful_falls.len());
                    self.doubtful_falls.push(Fall {
                        from: suspect,
                        place,
                        term,
                        has_lasted: false,
                    });
                } else {
                    self.suspect((suspect.place, suspect.term), (place, term), cluster);
                }
            } else if !is_delayed {
                let why = format!("{name} lowers its term from {} to {term}", highest.term);
                let focus = Focus::term(term);
                let violation = violation(why, highest.place, (place, term), focus, cluster);
                marks.decrease =
                    Some(TermDecrease { from: highest.term, to: term, place, violation });
            }
        }
    }

    /// A durable term has really fallen if the fall lasted or recurred, or another node has reached it.
    fn judge_falls(&mut self, cluster: &Cluster) {
        let falls = std::mem::take(&mut self.doubtful_falls);
        for &Fall { from, place, term, has_lasted } in &falls {
            let mut others = cluster.nodes.iter().enumerate().filter(|it| it.0 != place.node());
            let is_real = has_lasted
                || others.any(|(_, other)| other.highest_term >= from.term)
                || falls.iter().any(|it| it.from.term == from.term && it.from.place != from.place);
            if !is_real {
                self.suspect((from.place, from.term), (place, term), cluster);
                continue;
            }

            let name = cluster.names.name(place.node());
            let why = format!("{name} lowers its durable term from {} to {term}", from.term);
            let make = || violation(why, from.place, (place, term), Focus::term(term), cluster);
            self.violations.offer(Rule::TermLowered, from.term, place, make);
        }
    }

    /// Marks the first of two events as distrusted, because the second event contradicts its term.
    fn suspect(
        &mut self,
        (suspect, suspect_term): (Place, u64),
        (other, term): (Place, u64),
        cluster: &Cluster,
    ) {
        let fault = term_fault((suspect, suspect_term), (other, term), cluster);
        self.faults.add_fault(&fault);
        self.faults.distrust(suspect, &cluster.names, fault);
    }

    /// Checks the hard state, the commit index, the applied index and truncations.
    fn check_state(
        &mut self,
        event: &TraceEvent,
        place: Place,
        cluster: &Cluster,
    ) -> Option<Regression> {
        let (name, term) = (&event.head.node, event.head.term);
        let marks = &mut self.nodes[place.node()];
        let log = cluster.log(place.node());
        let is_beyond_log = |idx: u64| log.is_some_and(|log| idx > log.last());

        match &event.kind {
            TraceKind::HardState(HardState { vote }) => {
                let is_confirmed = marks.term.is_some_and(|highest| {
                    highest.term == term && (highest.is_confirmed || highest.place != place)
                });
                let hard = Some(DurableVote { term, vote: vote.clone(), place, is_confirmed });

                let (rule, why) = match &marks.hard {
                    Some(before) if before.term > term => (
                        Rule::TermLowered,
                        format!("{name} lowers its durable term from {} to {term}", before.term),
                    ),
                    Some(DurableVote { term: before, vote: Some(old), .. })
                        if *before == term && is_withdrawn(old, vote.as_ref(), cluster) =>
                    {
                        let new = vote.as_ref().map_or("nobody", NodeId::as_str);
                        let why = format!(
                            "{name} changes its durable vote of term {term} from {old} to {new}"
                        );
                        (Rule::VoteChanged, why)
                    }
                    _ => {
                        (marks.hard, marks.regressed) = (hard, None);
                        return None;
                    }
                };

                marks.regressed = hard;
                let &DurableVote { place: before, term: from, .. } = marks.hard.as_ref()?;
                Some(Regression { rule, why, before, from, focus: Focus::term(term) })
            }

            TraceKind::Commit(commit) => match marks.commit {
                Some((before, at)) if before > commit.idx => {
                    let why =
                        format!("{name} lowers its commit index from {before} to {}", commit.idx);
                    let (rule, focus) = (Rule::CommitLowered, Focus::idx(commit.idx));
                    Some(Regression { rule, why, before: at, from: before, focus })
                }
                // A follower may trace the leader's commit index without clamping it to its log.
                _ if is_beyond_log(commit.idx) => None,
                _ => {
                    marks.commit = Some((commit.idx, place));
                    None
                }
            },

            TraceKind::Apply(apply) => {
                let idx = cluster.applied_index(place.node(), apply)?;
                match marks.applied {
                    Some((before, at)) if before >= idx => {
                        let why = format!("{name} applies index {idx} after index {before}");
                        let (rule, focus) = (Rule::AppliedLowered, Focus::idx(idx));
                        Some(Regression { rule, why, before: at, from: before, focus })
                    }
                    _ => {
                        marks.applied = Some((idx, place));
                        None
                    }
                }
            }

            TraceKind::Trunc(trunc) => {
                let (commit, at) = marks.commit?;
                let removes = log.is_some_and(|log| trunc.from_idx <= log.last());
                (removes && trunc.from_idx <= commit).then(|| {
                    let why = format!(
                        "{name} truncates its log from index {} on, though it had committed up to \
                         index {commit}",
                        trunc.from_idx
                    );
                    let (rule, focus) = (Rule::TruncatedCommit, Focus::idx(trunc.from_idx));
                    Regression { rule, why, before: at, from: commit, focus }
                })
            }
            _ => None,
        }
    }
}

/// Whether replacing the durable vote `old` within its term is a violation. With several leaders
/// per term, only a change to a lower candidate is a violation. Otherwise any change is a
/// violation, but only in observed traces: observers report the state on disk, whereas a node's own
/// `hard` events may report a term and its vote separately. Election Safety judges the votes of
/// state lines.
fn is_withdrawn(old: &NodeId, new: Option<&NodeId>, cluster: &Cluster) -> bool {
    match cluster.has_several_leaders {
        true => new.is_some_and(|new| rank(new) < rank(old)),
        false => cluster.input.reads_votes_from_disk() && new != Some(old),
    }
}

/// Describes the tracing fault of an event whose term its neighbours contradict.
fn term_fault(
    (suspect, suspect_term): (Place, u64),
    (other, term): (Place, u64),
    cluster: &Cluster,
) -> String {
    format!(
        "{} names term {suspect_term}, but the events around it are in term {term}, such as {}",
        describe_place(suspect, &cluster.names),
        describe_place(other, &cluster.names)
    )
}

fn violation(
    why: String,
    before: Place,
    (place, term): (Place, u64),
    focus: Focus,
    cluster: &Cluster,
) -> Violation {
    let names = &cluster.names;
    let events = vec![
        Witness::new(names, before, None, "reports the earlier state".to_string()),
        Witness::new(names, place, Some(term), "goes back".to_string()),
    ];
    Violation::new(why, events, focus)
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::testing::{Nodes, outcome};
    use crate::invariants::{Invariant::Monotonicity, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        outcome(nodes, Monotonicity)
    }

    fn why(nodes: &Nodes) -> String {
        match judge(nodes) {
            Outcome::Violation { why, .. } => why,
            other => panic!("{other:?}"),
        }
    }

    fn valid() -> Nodes {
        let mut nodes = Nodes::new(1);
        nodes.start_all().hard(1, 2, Some(1)).leader(1, 2).append(1, 2, &[2, 2, 2]).synced(1, 2);
        nodes.commit(1, 2, 2, &[]).apply(1, 1, 5).apply(1, 2, 6);
        nodes
    }

    #[test]
    fn increasing_and_repeated_commit_indexes_are_valid() {
        let mut nodes = valid();
        assert_eq!(judge(&nodes), Outcome::Valid);
        assert_eq!(judge(nodes.commit(1, 2, 2, &[]).commit(1, 2, 3, &[])), Outcome::Valid);
    }

    #[test]
    fn a_decreasing_term_commit_or_applied_index_is_a_violation() {
        assert_eq!(why(valid().step(1, 1, "follower")), "n1 lowers its term from 2 to 1");
        assert_eq!(why(valid().commit(1, 2, 1, &[])), "n1 lowers its commit index from 2 to 1");
        assert_eq!(why(valid().apply(1, 2, 6)), "n1 applies index 2 after index 2");
        assert!(why(valid().trunc(1, 2, 2)).contains("truncates its log from index 2 on"));
        // A gap does not hide the regression.
        assert!(why(valid().skip_seq(1).step(1, 1, "follower")).contains("lowers its term"));
    }

    #[test]
    fn the_durable_term_and_vote_survive_restarts() {
        assert_eq!(
            why(valid().restart_hard(1, 1, None)),
            "n1 is in term 1 after restart 1, though term 2 was durable"
        );
        assert_eq!(
            why(valid().restart_hard(1, 2, None)),
            "n1 has its vote of term 2 for nobody after restart 1, though its vote for n1 \
             was durable"
        );
        assert!(
            why(valid().restart_hard(1, 2, Some(3))).contains("for n3 after restart 1, though")
        );
    }

    #[test]
    fn near_misses_are_valid() {
        // A restart resets the volatile indexes, and a later term has no vote yet.
        let mut nodes = valid();
        nodes.restart_hard(1, 2, Some(1)).commit(1, 2, 1, &[]).apply(1, 1, 5);
        assert_eq!(judge(&nodes), Outcome::Valid);
        assert_eq!(judge(valid().restart_hard(1, 3, None)), Outcome::Valid);
        // Uncommitted entries may be truncated.
        assert_eq!(judge(valid().trunc(1, 2, 3)), Outcome::Valid);
        // A restart may lose a term that the node entered but never persisted.
        let mut nodes = valid();
        nodes.step(1, 4, "candidate").restart_hard(1, 2, Some(1));
        assert_eq!(judge(&nodes), Outcome::Valid);
    }
}
