use super::*;
use crate::families::testing::{cluster, judged, traces};
use crate::families::{Property, Setting};

const ABC: &str = r#"signers=["n1","n2","n3"]"#;

/// The same event on each of these nodes.
fn each(nodes: &str, event: &str) -> String {
    nodes.split(' ').map(|node| format!("{node} {event};")).collect()
}

/// n1, n2 and n3 prepare `a` for slot 1 in view 0, and n1 decides it. Then `text` follows.
fn after_a_commit(property: &Property, setting: Setting, text: &str) -> String {
    let prepare = each("n1 n2 n3", "prepare slot=1 value=a");
    let prepared = each("n1 n2 n3", &format!("prepared slot=1 value=a {ABC}"));
    let text = format!("{prepare}{prepared} n1 decide slot=1 value=a view=0 {ABC}; {text}");
    judged(property, &traces(&FAMILY, setting, &text))
}

fn byzantine(node: &str) -> Setting {
    Setting { byzantine: [node.into()].into(), ..cluster(4) }
}

fn certificates(text: &str) -> String {
    after_a_commit(&certificates::PROPERTY, cluster(4), text)
}

fn view_change(text: &str) -> String {
    after_a_commit(&view_change::PROPERTY, cluster(4), text)
}

#[test]
fn certificates_of_a_quorum_of_voters_are_valid() {
    let view_changes = each("n1 n2 n3", "view_change term=1");
    let late = format!("n4 new_view term=1 {ABC}; n4 decide term=1 slot=1 value=a view=0 {ABC}");
    assert_eq!(certificates(&format!("{view_changes} {late}; n4 stable slot=1 {ABC}")), "valid");
}

#[test]
fn a_certificate_needs_a_quorum_of_distinct_signers() {
    assert_eq!(
        certificates(r#"n4 prepared slot=1 value=a signers=["n1","n2","n1"]"#),
        "violation: n4's prepared certificate of a for slot 1 in view 0 has 2 of the 3 distinct \
         signers that a quorum needs: n1 and n2"
    );
    for event in ["decide slot=1 value=a view=0", "stable slot=4", "new_view term=1"] {
        assert!(certificates(&format!(r#"n4 {event} signers=["n1","n2"]"#)).contains("2 of the 3"));
    }
    // With five nodes, a quorum is 4, not 2f+1 = 3.
    assert!(after_a_commit(&certificates::PROPERTY, cluster(5), "").contains("3 of the 4"));
}

#[test]
fn a_twin_and_its_original_are_one_signer() {
    let twins = [("n5".into(), "n4".into())].into();
    let setting = Setting { twins, byzantine: ["n4".into(), "n5".into()].into(), ..cluster(5) };
    let text = r#"n1 prepared slot=1 value=a signers=["n1","n4","n5"]"#;
    assert!(after_a_commit(&certificates::PROPERTY, setting, text).contains("2 of the 3"));
}

#[test]
fn a_correct_signer_must_have_cast_the_vote() {
    let text = r#"n4 prepare slot=1 value=b; n1 prepared slot=1 value=a signers=["n1","n2","n4"]"#;
    assert!(certificates(text).ends_with("in view 0 has n4 as a signer, who cast no such vote"));
    assert_eq!(after_a_commit(&certificates::PROPERTY, byzantine("n4"), text), "valid");
    assert!(certificates(&format!("{text}; n4 GAP")).starts_with("unknown"));
    let only_prepare =
        r#"n4 prepare slot=1 value=a; n2 decide slot=1 value=a view=0 signers=["n1","n2","n4"]"#;
    let other_view = format!("n2 decide slot=1 value=a view=1 {ABC}");
    for text in [only_prepare, &other_view, &format!("n4 new_view term=1 {ABC}")] {
        assert!(certificates(text).ends_with("who cast no such vote"), "{text}");
    }
}

#[test]
fn a_replica_prepares_one_value_per_view_and_slot() {
    let judge = |setting, text| after_a_commit(&prepare_once::PROPERTY, setting, text);
    let twice = "n2 start; n2 prepare slot=1 value=b";
    let why = "violation: n2 sent prepares of a and b for slot 1 in view 0";
    assert_eq!(judge(cluster(4), twice), why);
    assert_eq!(judge(byzantine("n2"), twice), "valid");
    let near = "n2 start; n2 prepare slot=1 value=a; n2 prepare slot=2 value=b
                n2 prepare term=1 slot=1 value=b; n4 prepare slot=1 value=b";
    assert_eq!(judge(cluster(4), near), "valid");
}

#[test]
fn a_view_change_lists_the_prepared_slots_above_its_checkpoint() {
    let listing = |rest| view_change(&format!("n2 start; n2 view_change term=2 {rest}"));
    assert_eq!(
        listing("checkpoint=0 prepared=[]"),
        "violation: n2 prepared a for slot 1 in view 0, and left it out of its view-change message \
         for view 2"
    );
    assert!(listing(r#"checkpoint=0 prepared=[[1,0,"b"],[2,1,"a"]]"#).starts_with("violation"));
    assert_eq!(listing(r#"checkpoint=0 prepared=[[1,0,"a"]]"#), "valid");
    assert_eq!(listing(r#"checkpoint=0 prepared=[[1,1,"a"]]"#), "valid");
    assert_eq!(listing("checkpoint=1 prepared=[]"), "valid");
    assert!(listing("checkpoint=0 prepared=[1]").starts_with("unknown"));
    let stale = format!(
        r#"n2 prepared term=1 slot=1 value=a {ABC}
           n2 view_change term=2 checkpoint=0 prepared=[[1,0,"a"]]"#
    );
    assert!(view_change(&stale).contains("in view 1, and left it out"));
    // The event of an earlier view change is traced again after a restart.
    assert_eq!(view_change(&stale.replace("term=2", "term=1")), "valid");
}

#[test]
fn a_later_view_keeps_a_value_that_every_quorum_knows() {
    assert_eq!(
        view_change("n4 prepare term=1 slot=1 value=b"),
        "violation: n1, n2 and n3 prepared a for slot 1 in view 0, and n4 voted for b in view 1"
    );
    assert_eq!(view_change("n4 prepare slot=1 value=b; n4 prepare term=1 slot=1 value=a"), "valid");
    let prepared_by = |nodes| {
        let prepared = each(nodes, &format!("prepared slot=2 value=b {ABC}"));
        format!("{prepared} n4 prepare term=1 slot=2 value=c")
    };
    assert!(view_change(&prepared_by("n1 n2")).starts_with("violation"));
    assert_eq!(view_change(&prepared_by("n1 n1")), "valid");
    let with_a_liar =
        after_a_commit(&view_change::PROPERTY, byzantine("n2"), &prepared_by("n1 n2"));
    assert_eq!(with_a_liar, "valid");
}

#[test]
fn a_certificate_is_refuted_only_by_votes_that_are_traced() {
    let judge = |text: &str| judged(&certificates::PROPERTY, &traces(&FAMILY, cluster(4), text));
    let prepared = format!("n1 prepared slot=1 value=a {ABC}");
    assert!(judge(&prepared).starts_with("unknown"));
    assert!(judge(&format!("n1 prepare slot=1 value=a; {prepared}")).starts_with("violation"));

    let (new_view, mut setting) = (format!("n4 new_view term=1 {ABC}"), cluster(4));
    setting.supply.events =
        Some(["prepare", "prepared", "decide", "new_view"].map(Into::into).into());
    assert_eq!(after_a_commit(&certificates::PROPERTY, setting, &new_view), "valid");
    assert!(certificates(&new_view).starts_with("violation"));
}
