use super::*;
use crate::families::Setting;
use crate::families::testing::{cluster, judged, traces};

const THREE: &str = r#"signers=["n1","n2","n3"]"#;

fn check(name: &str, setting: Setting, text: &str) -> String {
    let property = FAMILY.checks.iter().find(|it| it.name == name).unwrap();
    judged(property, &traces(&FAMILY, setting, text))
}

/// n4 is Byzantine, and n5 is its twin.
fn with_twin() -> Setting {
    let twins = [("n5".into(), "n4".into())].into();
    Setting { twins, byzantine: ["n4".into(), "n5".into()].into(), ..cluster(5) }
}

fn commit(setting: Setting, decision: &str) -> String {
    let votes = "n1 precommit slot=1 term=2 value=a; n2 precommit slot=1 term=2 value=a
                 n3 precommit slot=1 term=2 value=a; n4 precommit slot=1 term=2";
    check("commit-power", setting, &format!("{votes}; n1 decide slot=1 value=a {decision}"))
}

#[test]
fn a_commit_needs_distinct_signers_with_more_than_two_thirds() {
    assert_eq!(commit(cluster(4), &format!("term=2 {THREE}")), "valid");
    assert_eq!(
        commit(cluster(4), r#"term=2 signers=["n1","n2","n2"]"#),
        "violation: n1 committed a at height 1, round 2, with precommits from n1 and n2, but a \
         quorum is 3 of 4"
    );
    let two_thirds = r#"term=2 signers=["n1","n2"]"#;
    assert!(commit(cluster(3), two_thirds).ends_with("a quorum is 3 of 3"));
    assert!(commit(with_twin(), r#"term=2 signers=["n1","n4","n5"]"#).ends_with("3 of 4"));
    assert!(commit(cluster(4), "term=2").starts_with("unknown"));
}

#[test]
fn correct_signers_must_have_precommitted_the_block_in_that_round() {
    let with_nil = r#"term=2 signers=["n1","n2","n4"]"#;
    assert!(commit(cluster(4), with_nil).ends_with("a precommit that n4 never signed"));
    assert!(commit(cluster(4), &format!("term=1 {THREE}")).ends_with("n1 never signed"));
    assert_eq!(commit(with_twin(), with_nil), "valid");
    assert!(commit(cluster(4), &format!("{with_nil}; n4 GAP")).starts_with("unknown"));
}

fn signing(text: &str) -> String {
    let votes = "n1 propose slot=1 value=a; n1 prevote slot=1 value=a; n1 precommit slot=1 value=a";
    check("no-double-signing", with_twin(), &format!("{votes}; {text}"))
}

#[test]
fn conflicting_signatures_are_found_across_restarts() {
    assert_eq!(
        signing("n1 start; n1 prevote slot=1"),
        "violation: n1 signed a prevote for a at height 1, round 0, and after a restart one for nil"
    );
    assert!(signing("n1 precommit slot=1 value=b").contains("a precommit for a"));
    assert!(signing("n1 propose slot=1 value=b; n2 GAP").contains("a proposal for a"));
}

#[test]
fn repeated_votes_other_steps_and_twins_are_no_double_signing() {
    let text = "n1 start; n1 precommit slot=1 value=a; n1 prevote slot=1 term=1 value=b
                n1 prevote slot=2 value=b; n1 precommit slot=2; n2 prevote slot=1 value=b
                n4 prevote slot=1 value=a; n4 prevote slot=1 value=b; n5 prevote slot=1";
    assert_eq!(signing(text), "valid");
}

/// n1 sees prevotes of the three other validators.
fn polka(round: u64, value: &str) -> String {
    let vote = format!("slot=1 term={round} value={value}");
    let prevotes = ["n2", "n3", "n4"].map(|node| format!("{node} prevote {vote}")).join(";");
    format!(r#"{prevotes}; n1 polka {vote} signers=["n2","n3","n4"]"#)
}

/// n1 is locked on `a` since round 1.
fn locked(text: &str) -> String {
    let lock = format!("{}; n1 precommit slot=1 term=1 value=a", polka(1, "a"));
    check("proof-of-lock", cluster(4), &format!("{lock}; {text}"))
}

#[test]
fn a_lock_needs_a_polka_for_its_block_in_its_round() {
    let precommit = "n1 precommit slot=1 term=2 value=a";
    let why = "violation: n1 precommitted a at height 1, round 2, without a polka for it";
    assert_eq!(locked(precommit), why);
    assert_eq!(locked(&format!("{}; {precommit}", polka(2, "b"))), why);
    assert_eq!(locked(&format!("{precommit}; {}", polka(2, "a"))), why);
    assert_eq!(locked(&format!("{}; n1 start; {precommit}", polka(2, "a"))), "valid");
    assert_eq!(locked("n1 precommit slot=1 term=2"), "valid");
    assert!(locked(&format!("n1 GAP; {precommit}")).starts_with("unknown"));
}

#[test]
fn a_polka_needs_a_quorum_of_signed_prevotes() {
    let polka = |signers| locked(&format!("n2 polka slot=1 term=1 value=a signers={signers}"));
    assert_eq!(polka(r#"["n2","n3","n4"]"#), "valid");
    assert!(polka(r#"["n2","n3"]"#).ends_with("prevotes from n2 and n3, but a quorum is 3 of 4"));
    assert!(polka(r#"["n1","n2","n3"]"#).ends_with("a prevote that n1 never signed"));
}

#[test]
fn a_locked_validator_prevotes_its_block_or_nil() {
    assert_eq!(locked("n1 prevote slot=1 term=2 value=a; n1 prevote slot=2 term=2"), "valid");
    assert_eq!(
        locked("n1 start; n1 prevote slot=1 term=2 value=b"),
        "violation: n1 locked on a at height 1, round 1, and after a restart prevoted b in round 2 \
         without a polka that unlocks it"
    );
    let nil = "n1 precommit slot=1 term=2; n1 prevote slot=1 term=3";
    assert_eq!(locked(nil), "valid");
    assert!(locked(&format!("{nil}; n1 prevote slot=1 term=4 value=b")).starts_with("violation"));
}

#[test]
fn only_a_polka_for_something_else_after_the_lock_and_up_to_the_prevote_unlocks() {
    let prevote = "n1 prevote slot=1 term=3 value=c";
    for (round, value, verdict) in [
        (0, "b", "violation"),
        (1, "b", "violation"),
        (2, "a", "violation"),
        (2, "b", "valid"),
        (2, "null", "valid"),
        (3, "b", "valid"),
        (4, "b", "violation"),
    ] {
        let outcome = locked(&format!("{}; {prevote}", polka(round, value)));
        assert!(outcome.starts_with(verdict), "{value} in round {round}: {outcome}");
    }
}

#[test]
fn relocking_raises_the_round_that_a_polka_must_exceed() {
    let relock = format!("{}; n1 precommit slot=1 term=3 value=a", polka(3, "a"));
    let outcome = locked(&format!("{relock}; {}; n1 prevote slot=1 term=4 value=b", polka(2, "b")));
    assert!(outcome.contains("locked on a at height 1, round 3"), "{outcome}");
}

#[test]
fn without_polkas_locks_are_not_judged() {
    let text = "n1 prevote slot=1 value=a; n1 precommit slot=1 value=a";
    assert_eq!(check("proof-of-lock", cluster(4), text), "skipped: no node traces `polka`");
}
