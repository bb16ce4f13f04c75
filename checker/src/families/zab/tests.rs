use super::*;
use crate::families::Property;
use crate::families::testing::{cluster, judged, traces};

/// Judges a trace in which `n1 proposes 1.2` and `n1 delivers 1.1 1.2` name transactions by epoch
/// and counter. Deliveries begin at slot 1, and `_` skips a slot.
fn check(property: &Property, text: &str) -> String {
    let expand = |line: &str| {
        let words = Vec::from_iter(line.split_whitespace());
        let (node, ev, zxids) = match words.as_slice() {
            [node, "proposes", zxids @ ..] => (node, "propose", zxids),
            [node, "delivers", zxids @ ..] => (node, "decide", zxids),
            _ => return format!("{line};"),
        };
        let event = |(slot, zxid): (u64, &&str)| {
            let (epoch, counter) = zxid.split_once('.')?;
            Some(format!("{node} {ev} slot={slot} value=t{zxid} epoch={epoch} counter={counter};"))
        };
        (1..).zip(zxids).filter_map(event).collect()
    };
    let text: String = text.split(['\n', ';']).map(expand).collect();
    judged(property, &traces(&FAMILY, cluster(3), &text))
}

#[test]
fn a_leader_change_that_drops_an_uncommitted_transaction_is_valid() {
    let text = "n1 leader term=1 length=0; n1 proposes 1.1 1.2 1.3; n1 delivers 1.1
                n2 delivers 1.1 1.2; n2 leader term=2 length=2; n2 proposes 2.1
                n2 delivers 1.1 1.2 2.1; n1 start; n1 delivers 1.1 1.2 2.1";
    for property in FAMILY.properties() {
        assert_eq!(check(property, text), "valid", "{}", property.name);
    }
}

#[test]
fn an_epoch_has_one_leader() {
    let check = |text| check(&election_safety::PROPERTY, text);
    let two = "n1 leader term=2; n2 leader term=1; n3 leader term=2";
    assert_eq!(check(two), "violation: epoch 2 is led by n1 and n3");
    assert_eq!(check("n1 leader term=2; n1 leader term=2; n3 leader term=3"), "valid");
}

fn local(delivered: &str) -> String {
    let text = format!("n1 proposes 1.1 1.2 1.3 1.4 1.7; n3 proposes 2.1 2.2; n2 {delivered}");
    check(&local_primary_order::PROPERTY, &text)
}

#[test]
fn a_skipped_transaction_breaks_local_primary_order() {
    assert_eq!(
        local("delivers 1.1 1.4"),
        "violation: n2 delivered 0x100000004 without 0x100000002 to 0x100000003, which n1 had \
         broadcast before it"
    );
    assert!(local("delivers 1.2").contains("without 0x100000001,"));
    assert!(local("delivers 1.1 2.2").contains("without 0x200000001, which n3"));
}

#[test]
fn a_repeated_transaction_breaks_local_primary_order() {
    let why = "violation: n2 delivered 0x100000001 after 0x100000002";
    assert_eq!(local("delivers 1.1 1.2 1.1"), why);
    assert!(local("delivers 1.1 1.1").starts_with("violation"));
}

#[test]
fn unused_counters_untraced_slots_and_the_end_of_an_epoch_are_not_skipped() {
    for delivered in ["1.1 1.2 1.3 1.4 1.7", "1.1 _ _ 1.4", "1.1 2.1", "2.1", "1.1 2.1 1.2"] {
        assert_eq!(local(&format!("delivers {delivered}")), "valid", "{delivered}");
    }
}

#[test]
fn epochs_are_delivered_in_order() {
    let check = |text| check(&global_primary_order::PROPERTY, text);
    let why = "violation: n2 delivered 0x100000002 of epoch 1 after 0x200000001 of epoch 2";
    assert_eq!(check("n2 delivers 1.1 2.1 1.2"), why);
    assert_eq!(check("n2 delivers 1.1 3.1; n2 start; n2 delivers 1.1 3.1"), "valid");
    assert!(check("n2 decide slot=1 value=a").contains("`epoch` is missing"));
    assert!(check("n2 decide slot=0 value=a").contains("`slot` is not a positive"));
}

fn integrity(text: &str) -> String {
    check(&primary_integrity::PROPERTY, &format!("n1 delivers 1.1 1.2 1.3; {text}"))
}

#[test]
fn a_leader_without_a_committed_transaction_breaks_primary_integrity() {
    let why = "violation: n2 established epoch 2 without 0x100000002, which n1 delivered";
    assert_eq!(integrity("n2 delivers 1.1; n2 leader term=2 length=1"), why);
    assert_eq!(integrity("n2 delivers 1.1 1.3; n2 leader term=2 length=2"), why);
    assert_eq!(integrity("n2 delivers 1.1 1.2 1.3; n2 leader term=2 length=1"), why);
}

#[test]
fn a_leader_need_not_have_later_transactions_or_a_followers_slots() {
    let text = "n1 leader term=1 length=0; n2 delivers 1.1 1.2 1.3; n2 leader term=2 length=3
                n3 delivers 1.1 1.3 2.1 3.1";
    assert_eq!(integrity(text), "valid");
}

#[test]
fn an_untraced_initial_history_is_unknown() {
    let outcome = integrity("n2 delivers 1.1 _ 1.3; n2 leader term=2 length=3");
    assert!(outcome.starts_with("unknown") && outcome.ends_with("has no `decide`"), "{outcome}");
}
