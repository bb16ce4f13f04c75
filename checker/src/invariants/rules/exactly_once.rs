//! Exactly-once: a client's request takes effect at no more than one index.
//!
//! Source: section 6.3 of the dissertation (client sessions), and section 8 of the Raft paper.
//!
//! Checked: the `req` of each `apply`, for systems that promise `retry_safe`. A request is
//! identified by its client and message id.
//!
//! Allowed: a request may be in the log more than once if the state machine deduplicates it, which
//! an `apply` shows with the `result` `"duplicate"`. Each index counts once, however many nodes and
//! incarnations apply it.
//!
//! Cost: O(1) per `apply`. One bit per request, in blocks of 64 message ids.

use std::collections::VecDeque;

use protocol::NodeId;
use protocol::trace::{ChainHash, TraceKind};
use rustc_hash::FxHashMap;

use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::Place;
use crate::invariants::rules::monitor::{AllTraces, Monitor, Traced};
use crate::invariants::state::cluster::{AppliedIndex, Emitted};
use crate::invariants::table::{Invariant, Rule};

/// The `result` of a deduplicated request.
const DUPLICATE: &str = "duplicate";

/// The number of recent applies whose index is kept for the report.
const RECENT_MAX: usize = 1 << 16;

#[derive(Debug, Default)]
pub(crate) struct ExactlyOnce {
    clients: FxHashMap<NodeId, u32>,
    /// By client and message id / 64, a bit set of the requests that took effect.
    applied: FxHashMap<(u32, u64), u64>,
    recent: VecDeque<(u32, u64, u64, Place)>,
    violations: Violations,
    is_full: bool,
}

impl Monitor for ExactlyOnce {
    const INVARIANT: Invariant = Invariant::ExactlyOnce;
    const EVENTS: &'static [&'static str] = &["apply"];
    const NEEDS_LOGS: bool = false;

    fn needs(emitted: &Emitted) -> Vec<(&'static str, bool)> {
        vec![("`apply` with `req`", emitted.request)]
    }

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        if !cluster.promises_exactly_once {
            return;
        }

        let TraceKind::Apply(apply) = &event.kind else { return };
        let Some(req) = &apply.req else { return };
        let is_faulty = apply.ch == ChainHash::UNSAID
            || cluster.which_applied(node, apply) != AppliedIndex::Named(apply.idx);
        if is_faulty {
            return;
        }

        let is_known = cluster.table.at(apply.idx).any(|(_, entry)| entry.applied.is_some());
        if is_known || apply.idx < cluster.table.floor() || apply.result == DUPLICATE {
            return;
        }

        let client = match self.clients.get(&req.client) {
            Some(&client) => client,
            None if self.clients.len() >= RECORDS_MAX => {
                self.is_full = true;
                return;
            }
            None => {
                let client = self.clients.len() as u32;
                self.clients.insert(req.client.clone(), client);
                client
            }
        };

        let is_full = self.applied.len() >= RECORDS_MAX;
        let bits = match self.applied.get_mut(&(client, req.msg_id / 64)) {
            Some(bits) => bits,
            None if is_full => {
                self.is_full = true;
                return;
            }
            None => self.applied.entry((client, req.msg_id / 64)).or_default(),
        };

        let bit = 1 << (req.msg_id % 64);
        let place = Place::new(node, &event.head);
        if *bits & bit != 0 {
            let before = self.recent.iter().find(|it| (it.0, it.1) == (client, req.msg_id));
            let before = before.copied();
            if before.is_some_and(|before| before.2 == apply.idx) {
                return;
            }

            self.violations.offer(Rule::AppliedTwice, apply.idx, place, || {
                let where_before =
                    before.map_or("an earlier index".to_string(), |it| format!("index {}", it.2));
                let why = format!(
                    "request {} of {} took effect at index {} and at {where_before}",
                    req.msg_id, req.client, apply.idx
                );
                let witness = |idx: u64, place: Place| {
                    let what = format!("applies the request at index {idx}");
                    Witness::new(&cluster.names, place, None, what)
                };
                let events = before.map(|it| witness(it.2, it.3));
                let events = events.into_iter().chain([witness(apply.idx, place)]).collect();
                Violation::new(why, events, Focus::idx(apply.idx))
            });
        }

        *bits |= bit;
        if self.recent.len() >= RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((client, req.msg_id, apply.idx, place));
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement {
        let AllTraces { cluster, gaps, .. } = all;
        if !cluster.promises_exactly_once {
            let why = "the system does not promise that a request delivered twice is applied once";
            return Judgement::skipped(why);
        }
        let mut gaps = gaps.clone();
        if self.is_full {
            gaps.add_limit("too many requests to keep in memory".to_string());
        }
        Judgement::of([&self.violations], gaps)
    }
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::testing::{Nodes, judge_promising, outcome};
    use crate::invariants::{Invariant, Invariant::ExactlyOnce, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        judge_promising(nodes, true)[ExactlyOnce as usize].clone()
    }

    /// Two nodes apply two requests.
    fn valid() -> Nodes {
        let mut nodes = Nodes::new(2);
        nodes.start_all();
        for node in [1, 2] {
            nodes.apply_request(node, 1, 70, "c1", 4).apply_request(node, 2, 71, "c1", 5);
        }
        nodes
    }

    #[test]
    fn one_index_per_request_is_valid() {
        assert_eq!(judge(&valid()), Outcome::Valid);
    }

    #[test]
    fn two_indexes_are_a_violation() {
        let mut nodes = valid();
        nodes.apply_request(2, 3, 72, "c1", 4);
        let Outcome::Violation { why, events, .. } = judge(&nodes) else { panic!() };
        assert_eq!(why, "request 4 of c1 took effect at index 3 and at index 1");
        assert_eq!(events.len(), 2);
    }

    #[test]
    fn near_misses_are_valid() {
        let mut nodes = valid();
        // These are allowed: a deduplicated request, another client's request, and a replay after a
        // restart.
        nodes.apply_duplicate(2, 3, 72, "c1", 4).apply_request(2, 4, 73, "c2", 4);
        nodes.restart(1).apply_request(1, 1, 70, "c1", 4);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn the_check_is_skipped_without_the_promise_or_request_ids() {
        let mut nodes = valid();
        nodes.apply_request(2, 3, 72, "c1", 4);
        std::assert_matches!(outcome(&nodes, Invariant::ExactlyOnce), Outcome::Skipped { .. });
        // `apply` events without `req`.
        let mut nodes = Nodes::new(1);
        nodes.start_all().apply(1, 1, 5);
        std::assert_matches!(judge(&nodes), Outcome::Skipped { .. });
        nodes.skip_seq(1).apply_request(1, 2, 5, "c1", 1);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
    }
}
