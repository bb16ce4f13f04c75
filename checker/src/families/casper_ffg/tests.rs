use proptest::prelude::*;

use super::*;
use crate::families::testing::{cluster, judged, traces};
use crate::families::{Property, Setting};

const EQUAL: &str = r#"{"n1":1,"n2":1,"n3":1,"n4":1}"#;

/// The fields of a link such as `a1>a2`. A block's name is its branch and its epoch; `g0` is the
/// root.
fn link(link: &str) -> String {
    let (source, target) = link.split_once('>').unwrap();
    let epochs = format!("source_epoch={} target_epoch={}", &source[1..], &target[1..]);
    format!("source={source} target={target} {epochs}")
}

/// Judges a script on a block tree with the branches a and b. The line `1,2 attest g0>a1` means
/// that n1 and n2 each trace that event.
fn judge_in(property: &Property, setting: Setting, stakes: &str, script: &str) -> String {
    let mut text = format!("n1 genesis checkpoint=g0 stakes={stakes}\n");
    for (branch, height) in ["a", "b"].into_iter().flat_map(|it| (1..6).map(move |h| (it, h))) {
        let parent = if height == 1 { "g0".into() } else { format!("{branch}{}", height - 1) };
        text += &format!("n1 propose value={branch}{height} slot={height} parent={parent}\n");
    }
    for line in script.split([';', '\n']).map(str::trim).filter(|it| !it.is_empty()) {
        let (nodes, event) = line.split_once(' ').unwrap();
        let expand = |word: &str| if word.contains('>') { link(word) } else { word.to_owned() };
        let event = event.split(' ').map(expand).collect::<Vec<_>>().join(" ");
        for node in nodes.split(',') {
            text += &format!("n{node} {event}\n");
        }
    }
    judged(property, &traces(&FAMILY, setting, &text))
}

fn judge(property: &Property, script: &str) -> String {
    judge_in(property, cluster(4), EQUAL, script)
}

/// n5 and n6 are the twins of n3 and n4.
fn with_twins() -> Setting {
    let twins = [("n5".into(), "n3".into()), ("n6".into(), "n4".into())].into();
    Setting { twins, byzantine: ["n3", "n4", "n5", "n6"].map(Into::into).into(), ..cluster(6) }
}

#[track_caller]
fn assert_violation(outcome: &str, ending: &str) {
    assert!(outcome.starts_with("violation: ") && outcome.ends_with(ending), "{outcome}");
}

#[test]
fn a_run_with_a_skipped_epoch_and_an_abandoned_branch_is_valid() {
    let script = "1,2,3 attest g0>b1; 1,2,3 attest g0>a2; 2,3,4 attest a2>a3; 2,3,4 attest a3>a4
        1 justify g0>b1; 1 justify g0>a2; 1 justify a2>a3; 1 finalise a2>a3
        1 decide slot=1 value=a1; 1 start; 1 decide slot=2 value=a2; 2 finalise a3>a4";
    for property in FAMILY.properties() {
        assert_eq!(judge(property, script), "valid", "{}", property.name);
    }
}

#[test]
fn double_and_surround_votes_are_slashable_across_restarts() {
    let judge = |script| judge(&slashing_conditions::PROPERTY, script);
    assert_eq!(
        judge("2 attest g0>a1; 2 start; 2 attest g0>b1"),
        "violation: n2 cast a double vote: g0 (epoch 0) -> a1 (epoch 1) and g0 (epoch 0) -> b1 \
         (epoch 1)"
    );
    assert!(judge("2 attest g0>a2; 2 attest a1>a2").contains("a double vote"));
    assert!(judge("2 attest g0>a3; 2 attest a1>a2").contains("a surround vote"));
    assert!(judge("2 attest a1>a2; 2 attest g0>a3; 2 GAP").contains("a surround vote"));
}

#[test]
fn repeated_overlapping_and_byzantine_votes_are_valid() {
    let script = "2 attest g0>a2; 2 attest g0>a1; 2 attest a1>a3; 2 attest g0>a2; 1 attest a1>a2
                  3 attest g0>a1; 3 attest g0>b1";
    assert_eq!(judge_in(&slashing_conditions::PROPERTY, with_twins(), EQUAL, script), "valid");
}

proptest! {
    #[test]
    fn comparing_neighbours_agrees_with_comparing_all_pairs(
        votes in prop::collection::vec((0..7_u8, 0..9_u8, prop::bool::weighted(0.9)), 1..6),
    ) {
        let offends = |a: &(u8, u8, bool), b: &(u8, u8, bool)| {
            (a != b && a.1 == b.1) || (a.0 < b.0 && b.1 < a.1)
        };
        let expected = votes.iter().any(|a| votes.iter().any(|b| offends(a, b)));
        let line = |it: &(u8, u8, bool)| {
            format!("1 attest a{}>{}{};", it.0, if it.2 { 'a' } else { 'b' }, it.1)
        };
        let script: String = votes.iter().map(line).collect();
        let outcome = judge(&slashing_conditions::PROPERTY, &script);
        prop_assert_eq!(outcome.starts_with("violation"), expected);
    }
}

#[test]
fn a_link_needs_two_thirds_of_the_stake_not_of_the_validators() {
    let stakes = r#"{"n1":3,"n2":3,"n3":2,"n4":1}"#;
    let judge = |script| judge_in(&justification::PROPERTY, cluster(4), stakes, script);
    assert_eq!(judge("1,2 attest g0>a1; 1 justify g0>a1"), "valid");
    assert_eq!(
        judge("1,3 attest g0>a1; 1 justify g0>a1"),
        "violation: n1 justified a1 (epoch 1) by the link from g0 (epoch 0), but its votes (n1 and \
         n3) have 5 of 9 stake, and it needs 6"
    );
}

#[test]
fn signers_count_once_and_must_have_voted() {
    let judge = |script: &str| judge_in(&justification::PROPERTY, with_twins(), EQUAL, script);
    let short = "have 2 of 4 stake, and it needs 3";
    assert_violation(&judge("1,3,5 attest g0>a1; 1 justify g0>a1"), short);
    let twice = r#"1,2,3 attest g0>a1; 1 justify g0>a1 signers=["n1","n2","n2"]; 2 GAP"#;
    assert_violation(&judge(twice), short);
    let forged = r#"1,5 attest g0>a1; 1 justify g0>a1 signers=["n1","n3","n4"]"#;
    assert_violation(&judge(forged), "n4 cast no such vote");
    assert_eq!(judge(&format!("{forged}; 6 attest g0>a1")), "valid");
    assert!(judge(&format!("{forged}; 6 GAP")).starts_with("unknown"));
}

#[test]
fn a_source_is_a_justified_ancestor() {
    let judge = |script: &str| judge(&justification::PROPERTY, script);
    let script = "1,2 attest g0>a1; 1,2,3 attest a1>a2; 1 justify a1>a2";
    assert_violation(&judge(script), "no votes justify the source");
    assert_eq!(judge(&format!("{script}; 4 attest g0>a1")), "valid");
    assert!(judge(&format!("{script}; 4 GAP")).starts_with("unknown"));
    let across = "1,2,3 attest g0>a1; 1,2,3 attest a1>b3; 1 justify a1>b3";
    assert_violation(&judge(across), "the source is no ancestor of the target");
    let vote = judge("1,2,3 attest g0>a1; 1 justify g0>a1; 4 attest b1>b2");
    assert!(vote.starts_with("violation: n4 voted for b1 (epoch 1) -> b2"), "{vote}");
}

#[test]
fn finality_needs_a_supermajority_link_to_the_direct_child() {
    let judge = |rest| judge(&finalisation::PROPERTY, &format!("1,2,3 attest g0>a1; {rest}"));
    assert_eq!(
        judge("1,2,3 attest a1>a3; 1 finalise a1>a3"),
        "violation: n1 finalised a1 (epoch 1) by the link to a3 (epoch 3), but that is not its \
         direct child"
    );
    assert_violation(&judge("1,2 attest a1>a2; 1 finalise a1>a2"), "it needs 3");
    assert_violation(&judge("1,2,3 attest a2>a3; 1 finalise a2>a3"), "justify the source");
    let early = "1,2,3 attest a1>a2; 1 finalise a1>a2; 1 decide slot=2 value=a2";
    assert_eq!(judge(early), "violation: n1 decided a2 before it was finalised");
    assert!(judge(&format!("{early}; 1 GAP")).starts_with("unknown"));
}

#[test]
fn a_fork_by_two_twins_names_them_and_their_votes() {
    let script = "1,3,4 attest g0>a1; 1,3,4 attest a1>a2; 1 finalise a1>a2
                  2,5,6 attest g0>b3; 2,5,6 attest b3>b4; 2 finalise b3>b4";
    let votes = "a surround vote: a1 (epoch 1) -> a2 (epoch 2) and g0 (epoch 0) -> b3 (epoch 3)";
    assert_eq!(
        judge_in(&checkpoint_agreement::PROPERTY, with_twins(), EQUAL, script),
        format!(
            "violation: n1 finalised a1 (epoch 1), and n2 the conflicting b3 (epoch 3); 2 of 4 \
             stake can be slashed; n3 cast {votes}; n4 cast {votes}"
        )
    );
    for property in [&slashing_conditions::PROPERTY, &accountable_safety::PROPERTY] {
        assert_eq!(judge_in(property, with_twins(), EQUAL, script), "valid");
    }
}

#[test]
fn a_fork_must_convict_a_third_of_the_stake() {
    let script = "1,3 attest g0>a1; 2,5 attest g0>b1; 1 finalise a1>a2; 2 finalise b1>b2";
    let judge = |stake, script: &str| {
        let stakes = format!(r#"{{"n1":2,"n2":2,"n3":{stake},"n4":2}}"#);
        judge_in(&accountable_safety::PROPERTY, with_twins(), &stakes, script)
    };
    let outcome = judge(2, script);
    assert!(outcome.starts_with("violation") && outcome.contains("2 of 8 stake"), "{outcome}");
    assert_eq!(judge(3, script), "valid");
    assert!(judge(2, &format!("{script}; 6 GAP")).starts_with("unknown"));
}

#[test]
fn only_correct_nodes_and_known_ancestry_make_a_conflict() {
    let judge = |rest| {
        let script = format!("1 attest g0>a1; 1 finalise g0>a1; 1 finalise a2>a3; {rest}");
        judge_in(&checkpoint_agreement::PROPERTY, with_twins(), EQUAL, &script)
    };
    assert_eq!(judge("2 finalise a4>a5; 3 finalise b2>b3"), "valid");
    assert!(judge("2 finalise c4>c5").ends_with("no node proposed c4"));
    let cycle = "2 propose value=c4 slot=4 parent=c4; 2 finalise c4>c5";
    assert!(judge(cycle).ends_with("a block is not higher than its parent"));
}

#[test]
fn unusable_stakes_are_never_valid() {
    let script = "1,2,3 attest g0>a1; 1 justify g0>a1";
    let huge = format!(r#"{{"n1":{},"n2":1,"n3":1,"n4":1}}"#, u64::MAX);
    for stakes in [r#"{"n1":1,"n2":1,"n3":1}"#, &EQUAL.replace(":1", ":0"), &huge] {
        let outcome = judge_in(&justification::PROPERTY, cluster(4), stakes, script);
        assert!(outcome.starts_with("unknown"), "{outcome}");
    }
    let other = format!("{script}; 2 genesis checkpoint=h0 stakes={EQUAL}");
    assert!(judge(&justification::PROPERTY, &other).ends_with("it differs from that of n1"));
}

#[test]
fn links_justify_only_from_the_root_and_towards_later_epochs() {
    let stakes = r#"{"n1":1,"n2":1,"n3":9,"n4":1}"#;
    let judge = |script: &str| judge_in(&justification::PROPERTY, with_twins(), stakes, script);
    let detached = "1 attest g0>b1; 3 attest a1>a2; 3 attest a2>a3; 1 justify a2>a3";
    assert!(judge(detached).starts_with("violation"));
    assert_eq!(judge(&format!("3 attest g0>a1; {detached}")), "valid");

    let circular = "3 attest g0>a1; 3 attest a1>a1; 1 justify a1>a1";
    assert_violation(&judge(circular), "no ancestor of the target");
}
