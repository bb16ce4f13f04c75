//! Traces that observers write: correct runs reduced to subsets of their events and fields, and one
//! injected violation per clause of each invariant.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use protocol::trace::{Fact, TraceEvent};
use serde_json::{Value as Json, json};

use super::correct_runs::correct_run;
use super::generate::Raft;
use super::testing::{cases, is_violation, name};
use super::{Finding, Invariants, Outcome, Supply, TraceItem};

const EVENTS: [&str; 12] = [
    "leader", "vote", "append", "commit", "read", "hard", "synced", "ack", "snap", "trunc", "cfg",
    "step",
];
const OPTIONAL: [&str; 10] = [
    "last",
    "last_term",
    "granted_by",
    "cand_last_idx",
    "cand_last_term",
    "entry_term",
    "ch",
    "match",
    "voters",
    "acks",
];

fn subset(names: &[&str], bits: u16) -> BTreeSet<String> {
    (0..).zip(names).filter(|(at, _)| bits >> at & 1 == 1).map(|(_, it)| (*it).to_owned()).collect()
}

fn partial() -> Supply {
    Supply { events: Some(subset(&EVENTS, u16::MAX)), ..Supply::default() }
}

fn complete() -> Supply {
    let mut supply = partial();
    supply.events.get_or_insert_default().insert("start".to_owned());
    supply
}

/// Numbers the events, and checks them as the trace file reader would.
fn judge(events: &[Json], nodes: usize, supply: &Supply) -> Vec<Finding> {
    let mut invariants = Invariants::expecting((1..=nodes).map(name)).supplied(supply.clone());
    let mut seqs = BTreeMap::new();
    for mut event in events.iter().cloned() {
        let seq = seqs.entry(format!("{}{}", event["node"], event["inc"])).or_insert(0_u64..);
        event["seq"] = seq.next().into();
        let line = event.to_string().into_bytes();
        let (event, fact) = if supply.is_partial() {
            Fact::parse(&line).map(|(event, fact)| (event, Some(fact))).unwrap()
        } else {
            let event = TraceEvent::parse(&line).unwrap();
            let fact = Fact::supplementing(&event, &line);
            (event, fact)
        };
        invariants.push_with(TraceItem::Event(event), fact.as_ref());
    }
    invariants.finish()
}

fn violated(events: &[Json], supply: &Supply) -> Vec<&'static str> {
    let findings = judge(events, 5, supply);
    findings.iter().filter(|it| is_violation(&it.outcome)).map(|it| it.invariant.name()).collect()
}

/// A node's trace, with all fields and events that a decoder could add.
fn decoded(items: &[TraceItem]) -> Vec<Json> {
    let (mut events, mut log) = (Vec::new(), BTreeMap::new());
    let mut voters = (Json::Null, Json::Null);
    for item in items {
        let TraceItem::Event(traced) = item else { continue };
        let mut event: Json = serde_json::from_str(&traced.to_line()).unwrap();
        let entries = ["tail", "ents"].into_iter().filter_map(|it| event[it].as_array()).flatten();
        log.extend(entries.map(|entry| (entry[0].as_u64(), entry.clone())));
        let mut added = Vec::new();
        match traced.kind.name() {
            "start" => {
                voters = (event["cfg"].clone(), Json::Null);
                added = vec![
                    json!({"ev": "hard", "vote": event["vote"]}),
                    json!({"ev": "synced", "idx": event["last"]}),
                ];
            }
            "cfg" => voters = (event["voters"].clone(), event["voters_old"].clone()),
            // The generator traces no `cfg` on a return to the initial configuration.
            "trunc" => voters = (Json::Null, Json::Null),
            "snap" if event["op"] == "install" => (log, voters) = Default::default(),
            "synced" => added.push(json!({"ev": "ack", "idx": event["idx"], "to": "n1"})),
            "leader" | "commit" | "read" => {
                (event["voters"], event["voters_old"]) = voters.clone();
                if let Some(entry) = log.get(&event["idx"].as_u64()) {
                    (event["entry_term"], event["ch"]) = (entry[1].clone(), entry[3].clone());
                }
            }
            _ => {}
        }
        for field in ["v", "node", "inc", "t_ns", "term"] {
            added.iter_mut().for_each(|it| it[field] = event[field].clone());
        }
        events.push(event);
        events.extend(added);
    }
    events
}

fn prefixes(raft: &Raft, lengths: Option<[usize; 5]>) -> Vec<Json> {
    let traces = raft.items().into_iter().zip(lengths.unwrap_or([usize::MAX; 5]));
    traces.flat_map(|(items, length)| decoded(&items).into_iter().take(length)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(40)))]

    #[test]
    fn no_projection_of_a_correct_run_is_a_violation(
        raft in correct_run(),
        (supplied, early, dropped) in any::<(Option<u16>, Option<u16>, Option<u16>)>(),
        lengths in prop::option::of([0..150_usize, 0..150, 0..150, 0..150, 0..150]),
        shuffle in prop::option::of(1..97_u64),
    ) {
        let mut events = prefixes(&raft, lengths);
        let gap = lengths.map(|_| "cut".to_owned());
        let mut supply = Supply { gap, early: subset(&EVENTS, early.unwrap_or(0)), ..complete() };
        let durable = Supply { early: BTreeSet::new(), ..supply.clone() };
        let mut findings = judge(&events, raft.items().len(), &durable);

        supply.events = Some(subset(&EVENTS, supplied.unwrap_or(u16::MAX)));
        for field in subset(&OPTIONAL, dropped.unwrap_or(0)) {
            events.iter_mut().for_each(|event| event[&field] = Json::Null);
        }
        if let Some(factor) = shuffle {
            supply.unordered = subset(&EVENTS, u16::MAX);
            let rank = |event: &Json| event["seq"].as_u64().unwrap_or(0) * factor % 97;
            events.retain(|event| rank(event) < 80);
            events.sort_by_cached_key(|event| (event["inc"].as_u64(), rank(event)));
        }
        let of_facts = judge(&events, 5, &supply);
        let is_unknown = |it: &Finding| matches!(it.outcome, Outcome::Unknown { .. });
        prop_assert!(lengths.is_some() || !of_facts.iter().any(is_unknown), "{of_facts:?}");
        findings.extend(of_facts);
        for finding in findings {
            prop_assert!(!is_violation(&finding.outcome), "{finding:?}");
            prop_assert!(lengths.is_none() || finding.outcome != Outcome::Valid, "{finding:?}");
        }
    }

    #[test]
    fn a_mutated_copy_of_any_fact_is_caught(raft in correct_run(), at: prop::sample::Index) {
        let mut events = prefixes(&raft, None);
        let mutation = |event: &Json| Some(match event["ev"].as_str()? {
            "append" if event["ents"][0].is_array() => ("/ents/0/3", json!("bad"), "log-matching"),
            "commit" if event["ch"].is_string() => ("/ch", json!("bad"), "state-machine-safety"),
            "ack" => ("/idx", json!(1_000_000), "durable-before-sent"),
            "hard" if event["term"] != 0 => ("/term", json!(0), "monotonicity"),
            "vote" if event["granted"] == true && event["pre"] == false => {
                let other = if event["cand"] == "n1" { "n2" } else { "n1" };
                ("/cand", json!(other), "election-safety")
            }
            _ => return None,
        });
        let sites: Vec<_> = (0..).zip(&events).filter_map(|(at, it)| Some((at, mutation(it)?))).collect();
        let (at, (field, value, invariant)): (usize, _) = at.get(&sites).clone();
        events.insert(at, events[at].clone());
        *events[at + 1].pointer_mut(field).unwrap() = value;
        prop_assert!(violated(&events, &partial()).contains(&invariant), "{}", events[at + 1]);
    }
}

/// Events separated by `;`, each as `node incarnation term event field=JSON…`. In the JSON, `'`
/// stands for `"`.
fn script(text: &str) -> Vec<Json> {
    let text = text
        .replace("EMPTY", "first=1 last=0 last_term=0 cfg=ALL")
        .replace("ALL", "['n1','n2','n3']")
        .replace("FOR", "granted=true cand_last_term=1 cand_last_idx=1 cand")
        .replace('\'', "\"");
    let parse = |text: &str| text.parse::<Json>().unwrap();
    let event = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let mut event = json!({"v": 1, "t_ns": 0, "node": words[0], "ev": words[3]});
        (event["inc"], event["term"]) = (parse(words[1]), parse(words[2]));
        for (field, value) in words.iter().filter_map(|word| word.split_once('=')) {
            event[field] = parse(value);
        }
        event
    };
    text.split(';').map(event).collect()
}

/// Each row is `invariant | script | wrong | right`. With `wrong` substituted for `?`, the script
/// must violate only that invariant. With `right`, it must violate none.
fn check_table(table: &str, supply: &Supply) {
    for row in table.trim().split("\n\n") {
        let [invariant, text, wrong, right] = row.split('|').map(str::trim).collect::<Vec<_>>()[..]
        else {
            panic!("{row}")
        };
        assert_eq!(violated(&script(&text.replace('?', wrong)), supply), [invariant], "{row}");
        assert_eq!(violated(&script(&text.replace('?', right)), supply), [""; 0], "{row}");
    }
}

#[test]
fn each_clause_of_unordered_facts_has_its_boundary() {
    let table = "
        election-safety | n1 0 2 leader; ? 0 2 leader | n2 | n1

        election-safety | n1 0 2 leader voters=ALL granted_by=[?] | 'n1' | 'n2'

        election-safety | n1 0 2 vote FOR='n2'; n1 1 2 vote FOR='n3'; n1 1 0 ? | step | fresh

        election-safety | n1 0 2 vote FOR=7; n1 0 2 vote FOR=? | 8 | 'n2'

        leader-completeness | n1 0 2 commit idx=5; n2 0 3 leader last=? | 4 | 5

        leader-completeness | n1 0 ? commit idx=5; n2 0 3 leader last=4 | 2 | 4

        leader-completeness | n1 0 2 commit idx=5 entry_term=2; n2 0 3 leader last_term=? | 1 | 2

        leader-completeness | n1 0 2 commit idx=5; n2 0 3 append ents=[[?,3,'cmd','a']] | 5 | 6

        leader-completeness | n1 0 2 commit idx=5; n2 0 4 append idx=? entry_term=3 | 5 | 6

        monotonicity | n1 0 3 hard; n1 ? 2 hard | 1 | 0

        monotonicity | n1 0 3 leader; n1 1 3 hard; n1 1 ? hard | 2 | 3

        monotonicity | n1 0 3 vote FOR='n2'; n1 1 2 hard; n1 1 0 ? | step | fresh

        leader-completeness | n1 0 3 vote FOR='n2' last_term=1 last=? | 2 | 1

        state-machine-safety | n1 0 3 commit idx=5 entry_term=3;
            n2 0 3 commit idx=? entry_term=2 | 6 | 4

        commit-safety | n1 0 2 commit idx=5 voters=ALL match={'n2':?} | 4 | 5

        commit-safety | n1 0 3 commit idx=5 entry_term=2 voters=ALL match={'n2':?} | 5 | 6

        commit-safety | n2 0 2 commit idx=?;
            n1 0 3 commit idx=5 entry_term=2 voters=ALL match={'n2':5} | 4 | 5

        membership-safety | n1 0 2 cfg idx=5 prev_voters=ALL voters=['n1'?] | ,'n4' | ,'n2'

        membership-safety | n1 0 2 cfg idx=5 prev_voters=ALL voters=['n1','n2'] term_first_idx=2
            prev_cfg_idx=4 leader_commit=? | 3 | 4

        membership-safety | n1 0 2 cfg idx=5 prev_voters=ALL voters=['n1','n2'] term_first_idx=2
            leader_commit=? | 1 | 2

        read-safety | n1 0 2 read voters=ALL acks=[?] | 'n1' | 'n2'

        read-safety | n1 0 2 commit idx=5; n2 0 3 read idx=? | 4 | 5";
    check_table(table, &Supply { unordered: subset(&EVENTS, u16::MAX), ..partial() });
}

#[test]
fn ordered_facts_prove_durability_violations() {
    let table = "
        durable-before-sent | n1 0 2 synced idx=?; n1 0 2 ack idx=5; n1 0 2 synced idx=5 | 4 | 5

        durable-before-sent | n1 0 ? hard; n1 0 2 vote FOR='n2' | 2 | 3

        monotonicity | n1 0 2 hard vote='n2'; n1 1 0 ?; n1 1 2 hard | start | fresh";
    check_table(table, &partial());
}

#[test]
fn a_vote_is_durable_once_it_is_counted() {
    let table = "
        monotonicity | n1 0 2 vote FOR='n2'; ? 0 2 ballot voter='n1'; n1 1 1 current | n2 | n3

        monotonicity | n1 0 2 vote FOR='n2'; n2 0 2 ballot voter='n1'; n1 1 2 current vote=? | 0 | 'n2'

        monotonicity | n1 0 2 vote FOR='n2'; n2 0 2 ballot voter='n1'; n1 1 2 current vote=? | 'n3' | 'f3a'

        monotonicity | n1 0 2 vote FOR='n2'; n2 0 2 ballot voter='n1'; n1 1 1 current; n1 1 ? vote FOR='n2' | 3 | 2

        monotonicity | n1 0 2 vote FOR='n2'; n2 0 2 ballot voter='n1'; n1 1 0 ?; n1 1 1 current | start | fresh

        monotonicity | n1 0 2 leader; n2 0 ? current; n1 1 2 current vote=0 | 2 | 1";
    let events = subset(&["leader", "vote", "ballot", "current"], u16::MAX);
    check_table(table, &Supply { early: events.clone(), events: Some(events), ..partial() });
}

#[test]
fn a_crash_undoes_early_events() {
    let table = "
        election-safety | n1 0 2 vote FOR='n2'; n1 ? 2 vote FOR='n3' | 0 | 1

        election-safety | n1 0 2 vote FOR='n2'; n1 1 2 vote FOR='n3'; n1 ? 2 vote FOR='n2' | 1 | 2

        election-safety | n1 0 2 leader voters=?; n1 1 0 start; n2 0 2 leader | null | ['n1']

        leader-completeness | n1 0 2 commit idx=5; n1 ? 3 leader last=4 | 0 | 1

        log-matching | n1 0 2 append ents=[[1,2,'cmd','a']];
            n1 ? 2 append ents=[[1,2,'cmd','b']] | 0 | 1

        log-matching | n1 0 2 append ents=[[1,2,'cmd','a']]; ? 2 append ents=[[1,2,'cmd','a']];
            n1 2 2 append ents=[[1,2,'cmd','b']] | n2 0 | n1 1

        log-matching | n1 0 2 append ents=[[1,2,'cmd','a']]; n2 0 2 append ents=[[1,2,'cmd',?]];
            n1 1 2 append ents=[[1,2,'cmd','b']]; n1 2 0 start | 'a' | 'b'

        log-matching | n1 0 2 append ents=[[1,2,'cmd','a']];
            n1 ? 2 append ents=[[1,2,'cmd','b']]; n1 2 0 start | 0 | 1";
    check_table(table, &Supply { early: subset(&EVENTS, u16::MAX), ..partial() });
}

#[test]
fn complete_traces_judge_acks_commits_and_replaced_members() {
    let table = "
        durable-before-sent | n1 0 1 start EMPTY; n1 0 1 ack idx=? | 1 | 0

        durable-before-sent | n1 0 1 start EMPTY; n1 0 1 append src='n2' ents=[[1,1,'cmd','a']];
            n1 0 1 synced idx=1; n1 0 2 append src='n3' ents=[[1,2,'cmd','b']];
            n1 0 ? ack idx=1 | 2 | 1

        state-machine-safety | n1 0 2 start EMPTY; n1 0 2 append src='n3' ents=[[1,1,'cmd','a']];
            n2 0 2 start EMPTY; n2 0 2 append src='n3' ents=[[1,2,'cmd','b']];
            n1 0 2 commit src='n3' idx=1; n2 0 2 commit src='n3' idx=? | 1 | 0

        monotonicity | n1 0 2 start EMPTY vote='n2'; n1 0 ? hard | 2 | 3

        monotonicity | n1 0 2 start EMPTY; n1 0 2 hard; n1 1 0 start EMPTY fresh=? | false | true";
    check_table(table, &complete());
}

/// A sole voter, whose configuration is not traced, leads term 2 twice: a power loss drops its vote
/// and its first entry. `?` is the entry that the learner n2 receives.
#[test]
fn a_power_loss_undoes_a_sole_voters_entry_in_any_order_of_traces() {
    let start = "start first=2 last=1 last_term=1 snap_idx=1 snap_term=1 cfg=['n1']";
    let leads = |inc, ch| {
        format!(
            "n1 {inc} 1 {start}; n1 {inc} 2 leader last=1 last_term=1 granted_by=['n1'];
             n1 {inc} 2 append src='n1' ents=[[2,2,'cmd','{ch}']]"
        )
    };
    let voter = format!(
        "n1 0 0 start first=1 last=0 last_term=0; {}; {}; n1 2 2 hard vote='n1';
         n1 2 2 synced idx=2; n1 2 2 commit src='n1' idx=2",
        leads(1, "a"),
        leads(2, "b")
    );
    let learner = format!("n2 0 1 {start}; n2 0 2 append src='n1' ents=[[2,2,'cmd',?]]");
    let supply = Supply { early: ["append".to_owned()].into(), ..complete() };
    for [first, second] in [[&voter, &learner], [&learner, &voter]] {
        check_table(&format!("log-matching | {first}; {second} | 'a' | 'b'"), &supply);
    }
}

#[test]
fn membership_safety_is_valid_only_with_a_checked_change() {
    for (previous, is_valid) in [("ALL", true), ("null", false), ("['n1','n9']", false)] {
        let events = script(&format!("n1 0 2 cfg idx=5 voters=['n1','n2'] prev_voters={previous}"));
        let findings = judge(&events, 3, &partial());
        let found = findings.iter().find(|it| it.invariant.name() == "membership-safety").unwrap();
        assert_eq!(found.outcome == Outcome::Valid, is_valid, "{found:?}");
        assert_eq!(matches!(found.outcome, Outcome::Skipped { .. }), !is_valid, "{found:?}");
    }
}

#[test]
fn leaders_alone_decide_only_election_safety() {
    let supply = Supply { events: Some(["leader".to_owned()].into()), ..Supply::default() };
    let findings = judge(&script("n1 0 1 commit idx=5; n2 0 2 leader last=0"), 3, &supply);
    assert_eq!(findings[0].outcome, Outcome::Valid);
    assert!(findings[1..].iter().all(|it| matches!(it.outcome, Outcome::Skipped { .. })));
}
