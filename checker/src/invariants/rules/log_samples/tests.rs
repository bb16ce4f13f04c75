//! A model of Raft whose nodes are sampled field by field, and an oracle that sees all its state.

use proptest::prelude::*;

use super::*;
use crate::invariants::tests::testing::{cases, name};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Flaw {
    None,
    VotesForAnyLog,
    ForgetsTerm,
    /// Some restarts empty the log, and the next sample is `fresh`.
    Wipes,
}

#[derive(Clone, Default)]
struct Node {
    incarnation: u32,
    term: u64,
    leads: bool,
    /// The term of each log entry.
    log: Vec<u64>,
    commit: usize,
    /// The sample being assembled, and the set of its fields that were read.
    draft: (RaftStatus, u8),
    cached: Option<RaftStatus>,
}

#[derive(Default)]
struct Model {
    nodes: [Node; 3],
    checker: LogSamples,
    samples: Vec<(usize, u32, RaftStatus)>,
    is_fresh: bool,
    /// Each committed prefix, with the term that committed it.
    committed: Vec<(u64, Vec<u64>)>,
    /// The oracle: whether Leader Completeness and Monotonicity were violated.
    violated: [bool; 2],
}

impl Model {
    fn elect(&mut self, a: usize, b: usize, flaw: Flaw) {
        let term = self.nodes[a].term + 1;
        (self.nodes[a].term, self.nodes[a].leads) = (term, false);
        if self.nodes[b].term >= term {
            return;
        }
        (self.nodes[b].term, self.nodes[b].leads) = (term, false);
        let [own, other] = [a, b].map(|at| &self.nodes[at].log);
        if flaw == Flaw::VotesForAnyLog || (own.last(), own.len()) >= (other.last(), other.len()) {
            self.violated[0] |=
                self.committed.iter().any(|it| it.0 < term && !own.starts_with(&it.1));
            self.nodes[a].leads = true;
            self.checker.won(name(a + 1), self.nodes[a].incarnation, term);
        }
    }

    fn replicate(&mut self, a: usize, b: usize) {
        let [leader, follower] = self.nodes.get_disjoint_mut([a, b]).unwrap();
        if !leader.leads {
            return;
        }
        leader.log.push(leader.term);
        if follower.term <= leader.term {
            (follower.term, follower.leads) = (leader.term, false);
            follower.log.clone_from(&leader.log);
            follower.commit = follower.commit.max(leader.commit);
            leader.commit = leader.log.len();
            self.committed.push((leader.term, leader.log.clone()));
        }
    }

    fn restart(&mut self, a: usize, flaw: Flaw) {
        let Node { incarnation, mut term, mut log, .. } = self.nodes[a].clone();
        if flaw == Flaw::ForgetsTerm && term > 1 {
            (term, self.violated) = (term - 1, [true; 2]);
        } else if flaw == Flaw::Wipes && incarnation % 3 == 1 {
            (log, self.is_fresh) = (Vec::new(), true);
        }
        self.nodes[a] = Node { incarnation: incarnation + 1, term, log, ..Node::default() };
    }

    /// Reads some fields, and replies with the latest complete sample.
    fn sample(&mut self, a: usize, fields: u8) {
        let node = &mut self.nodes[a];
        let (draft, read) = &mut node.draft;
        let [term, commit, last] = [1, 2, 4].map(|bit| fields & !*read & bit != 0);
        if term {
            (draft.term, draft.synced) = (node.term, a == 0);
        }
        if commit {
            draft.commit = Some(node.commit as u64);
        }
        if last {
            draft.last = Some(node.log.len() as u64);
            draft.last_term = node.log.last().copied().filter(|_| a == 1);
        }
        *read |= fields;
        if *read == 7 {
            node.cached = Some(std::mem::take(&mut node.draft).0);
        }
        if let Some(mut status) = node.cached {
            status.fresh = std::mem::take(&mut self.is_fresh);
            self.samples.push((a, node.incarnation, status));
        }
    }

    /// Commits entries on `a` and each of `followers`, and samples all nodes after each round.
    fn work(&mut self, a: usize, followers: &[usize], rounds: usize) {
        for _ in 0..rounds {
            followers.iter().for_each(|b| self.replicate(a, *b));
            (0..3).for_each(|at| self.sample(at, 7));
        }
    }

    fn accused(mut self) -> [bool; 2] {
        for (seq, (at, incarnation, status)) in (0..).zip(self.samples) {
            self.checker.push(name(at + 1), incarnation, seq, status);
        }
        self.checker.finish().map(|it| it.first.is_some())
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(500)))]

    #[test]
    fn only_real_violations_are_reported(
        flaw in prop::sample::select(&[Flaw::None, Flaw::VotesForAnyLog, Flaw::ForgetsTerm, Flaw::Wipes][..]),
        steps in prop::collection::vec((0..60, 0..3_usize, 1..3_usize, 0..8_u8), 0..500),
    ) {
        let mut model = Model::default();
        for (step, a, offset, fields) in steps {
            let b = (a + offset) % 3;
            match step {
                0 => model.restart(a, flaw),
                1..4 => model.elect(a, b, flaw),
                4..30 => model.replicate(a, b),
                _ => model.sample(a, fields),
            }
        }
        prop_assert!(flaw != Flaw::None || model.violated == [false; 2]);
        let violated = model.violated.map(|it| it && flaw != Flaw::Wipes);
        for (is_accused, is_violated) in model.accused().into_iter().zip(violated) {
            prop_assert!(!is_accused || is_violated);
        }
    }

    #[test]
    fn a_leader_that_lags_by_a_few_samples_is_caught(a in 0..3_usize, lag in 4..20_usize, wipe: bool) {
        let (mut model, b, c) = (Model::default(), (a + 1) % 3, (a + 2) % 3);
        model.elect(a, b, Flaw::None);
        model.work(a, &[b, c], 1);
        model.is_fresh = wipe;
        model.work(a, &[b, c], 8);
        model.work(a, &[b], lag);
        model.elect(c, b, Flaw::VotesForAnyLog);
        model.work(c, &[b], 2);
        prop_assert_eq!(model.accused(), [true, false]);
    }
}

#[test]
fn a_forgotten_term_counts_if_it_was_synced_or_won() {
    // Node 0 reports its term as synced, and node 1 won the election. Node 2 did neither, so it may
    // forget its term.
    for (node, is_accused) in [(0, true), (1, true), (2, false)] {
        let mut model = Model::default();
        (0..2).for_each(|_| model.elect(1, 0, Flaw::None));
        model.work(1, &[0, 2], 2);
        model.restart(node, Flaw::ForgetsTerm);
        (0..2).for_each(|_| model.sample(node, 7));
        assert_eq!(model.accused(), [false, is_accused], "{node}");
    }
}
