//! Samples on both sides of each boundary of the rules on `status` replies.

use protocol::message::RaftStatus;

use super::testing::name;
use super::{Invariant, LogSamples, Sample, Samples};

/// Whether samples violate Leader Completeness and Monotonicity. Each is `NODE TERM COMMIT LAST`,
/// then optionally the last term, and `synced`, `fresh` or `restarted`.
fn violated(script: &str) -> [bool; 2] {
    let (mut samples, mut incarnations) = (LogSamples::default(), [0; 3]);
    for (seq, text) in (0..).zip(script.split(';')) {
        let numbers: Vec<u64> = text.split(' ').filter_map(|it| it.parse().ok()).collect();
        let [node, term, commit, last, ref last_term @ ..] = numbers[..] else { panic!("{text}") };
        let mut status = RaftStatus::default();
        (status.term, status.commit, status.last) = (term, Some(commit), Some(last));
        status.last_term = last_term.first().copied();
        (status.synced, status.fresh) = (text.contains("synced"), text.contains("fresh"));

        let node = node as usize;
        incarnations[node] += u32::from(text.contains("restarted"));
        samples.push(name(node), incarnations[node], seq, status);
    }
    samples.finish().map(|it| it.first.is_some())
}

#[test]
fn a_commit_binds_later_terms_once_a_higher_one_follows_in_a_shared_term() {
    for (script, expected) in [
        ("2 1 0 0; 1 1 5 6; 1 1 6 6; 2 2 0 5 2", true),
        ("2 1 0 0; 1 1 5 6; 1 1 6 6; 2 2 0 6 2", false),
        ("2 1 0 0; 1 1 5 6; 1 1 6 6; 2 2 0 5 1", false),
        ("2 1 0 0; 1 1 5 6; 1 1 5 7; 2 2 0 5 2", false),
        ("2 1 0 0; 1 1 5 6; 1 2 6 6; 2 2 0 5 2", false),
        ("2 0 0 0; 1 1 5 6; 1 1 6 6; 2 2 0 5 2", false),
    ] {
        assert_eq!(violated(script), [expected, false], "{script}");
    }
}

#[test]
fn a_restart_loses_a_term_if_two_samples_are_below_it() {
    for (script, expected) in [
        ("1 2 0 0 restarted; 1 2 0 0", true),
        ("1 2 0 0 restarted; 1 2 0 0; 1 3 0 0", true),
        ("1 3 0 0 restarted; 1 3 0 0", false),
        ("1 2 0 0 restarted; 1 3 0 0", false),
        ("1 0 0 0 restarted; 1 2 0 0", false),
    ] {
        assert_eq!(violated(&format!("1 3 0 0 synced; {script}")), [false, expected], "{script}");
    }
}

#[test]
fn after_a_loss_of_state_all_nodes_must_commit_beyond_the_longest_log_of_one_term() {
    let loss = "2 3 0 0; 1 3 0 0 fresh; 1 3 0 1; 1 3 0 2; 1 3 0 5; 2 3 0 1";
    let lost_term = "1 9 0 0 synced; 1 8 0 0 restarted; 1 8 0 0";
    for (script, has_converged) in [
        ("2 3 0 2; 2 3 0 3; 1 3 6 6; 2 3 6 6", true),
        ("2 3 0 2; 2 3 0 3; 1 3 6 6; 2 3 5 6", false),
        ("2 3 0 1; 2 3 0 3; 1 3 6 6; 2 3 6 6", false),
        ("2 2 0 2; 2 2 0 3; 1 3 6 6; 2 2 6 6; 1 3 7 7; 2 2 7 7", false),
        ("2 3 0 2; 2 3 0 3; 1 4 6 6; 2 4 6 6", false),
    ] {
        let script = format!("{loss}; {script}; {lost_term}");
        assert_eq!(violated(&script), [false, has_converged], "{script}");
    }
}

#[test]
fn only_leaders_are_rivals() {
    for leads in [false, true] {
        let mut samples = Samples::default();
        for node in [1, 2, 1, 2].map(name) {
            samples.push(&Sample { node, incarnation: 0, leads, term: 1, commit: 0, applied: 0 });
        }
        assert_eq!(samples.violations(Invariant::ElectionSafety).len(), usize::from(leads));
    }
}
