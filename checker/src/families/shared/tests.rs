use super::*;
use crate::families::testing::{cluster, judged, traces};
use crate::families::{Event, Setting, pbft, raft};

fn all_in(setting: Setting, text: &str) -> Vec<String> {
    let traces = traces(&pbft::FAMILY, setting, text);
    SHARED.iter().map(|property| judged(property, &traces)).collect()
}

fn all(text: &str) -> Vec<String> {
    all_in(cluster(4), &format!("n1 propose value=a; n2 propose value=b; {text}"))
}

#[test]
fn repeated_and_undecided_slots_are_valid() {
    let text = "n1 decide slot=1 value=a; n2 decide slot=1 value=a; n2 decide slot=2 value=b
                n1 revert slot=2; n1 start; n1 decide slot=1 value=a";
    assert_eq!(all(text), ["valid"; 3]);
}

#[test]
fn a_fork_names_both_values_and_who_signed_both() {
    let text = r#"n1 decide slot=9 value=a; n2 decide slot=9 value=b
        n1 decide slot=3 value=a signers=["n1","n3","n4"]
        n2 decide slot=3 value=b signers=["n2","n3","n4"]"#;
    let fork = "violation: n1 decided a for slot 3, and n2 decided b; n3 and n4 signed both";
    assert_eq!(all(text), [fork, "valid", "valid"]);
}

#[test]
fn byzantine_nodes_may_propose_and_are_not_judged() {
    let setting = Setting { byzantine: ["n2".into()].into(), ..cluster(4) };
    let text = "n2 propose value=a; n1 decide slot=1 value=a; n2 decide slot=1 value=x
                n2 revert slot=1";
    assert_eq!(all_in(setting, text), ["valid"; 3]);
}

#[test]
fn decisions_of_byzantine_nodes_alone_test_nothing() {
    let setting = Setting { byzantine: ["n2".into()].into(), ..cluster(4) };
    let outcomes = all_in(setting, "n1 propose value=a; n2 decide slot=1 value=a");
    assert_eq!(outcomes, ["unknown: no correct node traced `decide`"; 3]);
}

#[test]
fn a_decision_that_changes_or_is_reverted_breaks_finality() {
    let changed = "n1 decide slot=1 value=a; n1 start; n1 decide slot=1 value=b";
    let why = "violation: n1 decided a for slot 1, and later decided b instead";
    assert_eq!(all(changed), ["valid", "valid", why]);
    assert!(all(&format!("{changed}; n2 decide slot=1 value=a"))[0].starts_with("violation"));
    let reverted = all("n1 decide slot=2 value=a; n1 revert slot=1");
    assert_eq!(reverted[2], "violation: n1 decided a for slot 2, and later reverted it");
}

#[test]
fn an_unproposed_value_is_a_violation_only_in_complete_traces() {
    let why = "violation: n1 decided c for slot 1, which no node proposed";
    assert_eq!(all("n1 decide slot=1 value=c")[1], why);
    let torn = "unknown: n3 (incarnation 0): a line is torn";
    assert_eq!(all("n1 decide slot=1 value=c; n3 GAP"), [torn; 3]);
}

#[test]
fn missing_events_and_fields_are_never_valid() {
    assert_eq!(all("n1 x-own"), ["unknown: no node traces `decide`"; 3]);
    assert!(all("n1 decided slot=1 value=a")[0].ends_with("\"decided\" is no event of the family"));
    let unproposed = all_in(cluster(4), "n1 decide slot=1 value=a");
    assert_eq!(unproposed, ["valid", "skipped: no node traces `propose`", "valid"]);
    assert!(all("n1 decide value=a").iter().all(|it| it.contains("`slot` is missing")));
    let mut observed = cluster(4);
    observed.supply.events = Some(["decide".to_owned()].into());
    let [blind, unsupplied] =
        ["unknown: no `decide` was observed", "skipped: the traces do not supply `propose`"];
    assert_eq!(all_in(observed, "n1 start"), [blind, unsupplied, blind]);
}

#[test]
fn a_skipped_sequence_number_is_a_gap() {
    let mut traces = traces(&pbft::FAMILY, cluster(4), "n1 decide slot=1 value=a");
    let mut head = traces.of_all("decide").next().unwrap().head.clone();
    head.seq = 2;
    traces.push(Event::new(head, serde_json::Map::new()));
    assert!(judged(&SHARED[0], &traces).ends_with("event 1 is expected, and 2 follows"));
}

#[test]
fn rafts_events_are_restated() {
    let text = r#"n1 append src=n1 ents=[[1,1,"cmd","0a"]]; n1 apply idx=1 ch=a
                  n2 append src=n1 ents=[[1,1,"cmd","b"]]; n2 apply idx=1 ch=b; n2 trunc from_idx=1"#;
    let traces = traces(&raft::FAMILY, cluster(3), text);
    for property in SHARED {
        let outcome = judged(property, &traces);
        assert!(outcome.starts_with("violation") && outcome.contains("000000000000000b"));
    }
}
