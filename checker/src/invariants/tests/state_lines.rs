//! Traces that are derived from state lines. The simulation of the reference Raft tests random
//! correct runs, with lines left out.

use std::collections::BTreeMap;

use protocol::state::{Deriver, Fields, MARKER, StateLine};
use protocol::trace::{Fact, Head, TraceEvent};

use super::testing::{is_violation, name};
use super::{Invariant, Invariants, Outcome, Supply, TraceItem};

/// Node 1 wins term 1 with the vote of node 2, and both commit one entry.
const ELECTED: &str = "1 0 - follower 0 -; 2 0 - follower 0 -; 3 0 - follower 0 -; 1 1 1 candidate 0 -; 2 1 1 follower 0 -; \
    1 1 1 leader 0 1; 2 1 1 follower 1 1; 1 1 1 leader 1 1";

/// Judges lines of the form `NODE TERM VOTE ROLE COMMIT LOG [FIELDS]`. A log has one digit per
/// entry, its term, or `.` for a compacted one. A letter after the digits is the last entry's hash.
/// `NODE restarts` begins an incarnation.
fn judge(script: &str) -> Vec<(Invariant, Outcome)> {
    let (mut nodes, mut fields, mut events) = (BTreeMap::new(), Fields::default(), Vec::new());
    for text in format!("{ELECTED}; {script}").split(';') {
        let words = Vec::from_iter(text.split_whitespace());
        let node = name(words[0].parse().unwrap());
        let new = |inc| (inc, Deriver::new(node.clone(), inc), 0.., 0..);
        let state = nodes.entry(node.clone()).or_insert_with(|| new(0));
        let [_, term, vote, role, commit, log, more @ ..] = &words[..] else {
            *state = new(state.0 + 1);
            continue;
        };

        let (log, seq) = (log.trim_matches('-'), state.2.next().unwrap());
        let (log, hash) = log.split_at(log.find(char::is_alphabetic).unwrap_or(log.len()));
        let hash = |at| Some(hash).filter(|it| at == log.len() && !it.is_empty());
        let entries =
            (1..).zip(log.chars()).filter_map(|(at, it)| Some((at, it.to_digit(10)?, hash(at))));
        let line = format!(
            r#"{MARKER} {{"seq":{seq},"term":{term},"vote":"{}","role":"{role}","commit":{commit},"last":{},
            "snapshot_index":{},"entries":{},"voters":["n1","n2","n3"]{}}}"#,
            format!("n{vote}").replace("n-", ""),
            log.len(),
            log.matches('.').count(),
            serde_json::json!(Vec::from_iter(entries)),
            String::from_iter(more.iter().map(|it| format!(",{}", it.replace('\'', "\"")))),
        );
        let (derived, defect) = state.1.push(StateLine::find(&line).unwrap().unwrap(), &mut fields);
        assert_eq!(defect, None);

        let (inc, term) = (state.0, term.parse().unwrap());
        let head = |seq| Head { v: 1, node: node.clone(), inc, seq, t_ns: 0, term };
        let event = |(kind, seq)| TraceEvent { head: head(seq), kind };
        events.extend(derived.into_iter().zip(&mut state.3).map(event).enumerate());
    }

    let supplied = Some(fields.events().into_iter().map(str::to_owned).collect());
    let supply = Supply {
        events: supplied,
        from_states: true,
        quorums: fields.quorums().clone(),
        ..Supply::default()
    };
    let mut invariants = Invariants::expecting((1..=3).map(name)).supplied(supply);
    for (nth, event) in events {
        let fact = Fact { begins_line: nth == 0, ..Fact::default() };
        invariants.push_with(TraceItem::Event(event), Some(&fact));
    }
    (1..=3).for_each(|it| invariants.push(TraceItem::End { node: name(it) }));
    invariants.finish().into_iter().map(|it| (it.invariant, it.outcome)).collect()
}

#[test]
fn lines_with_an_innocent_path_between_them_are_valid() {
    for (path, script) in [
        (
            "a leader steps down, and then truncates",
            "1 1 1 leader 1 11; 3 2 2 follower 0 -; 2 2 2 leader 1 12; 1 2 - follower 1 12",
        ),
        (
            "a leader prints a new term before its new role",
            "1 2 - leader 1 1; 3 2 2 follower 0 -; 2 2 2 leader 1 12",
        ),
        ("a loser stores the winner as its vote", "3 1 3 candidate 0 -; 3 1 1 follower 1 1"),
        (
            "a longer log stores the winner as its vote",
            "1 1 1 leader 1 11; 3 2 2 follower 0 -; 2 2 2 leader 1 1; 1 2 2 follower 1 11",
        ),
        (
            "a loser adopts the winner, and crashes before its line",
            "3 1 3 candidate 0 -; 3 restarts; 3 1 1 follower 0 -",
        ),
        (
            "a candidate gives up, and votes for a rival that loses too",
            "2 2 2 candidate 1 1; 3 2 3 candidate 0 -; 3 2 - follower 0 -; 3 2 2 follower 0 -",
        ),
        (
            "a candidate catches up with the winner, and asks again",
            "3 2 3 candidate 0 -; 1 2 1 candidate 1 1; 3 2 3 candidate 0 1; 2 2 3 follower 1 1",
        ),
        (
            "a candidate that a majority has refused clears its vote, and votes for a rival",
            "2 2 2 candidate 1 1; 3 2 3 candidate 0 -; 3 2 - candidate 0 -; 3 2 2 candidate 0 -",
        ),
        (
            "a follower installs a snapshot before it stores the sender's term",
            "2 2 2 candidate 1 1; 1 2 2 follower 1 1; 2 2 2 leader 1 1; 2 2 2 leader 1 12; 1 2 2 follower 1 12; \
             2 2 2 leader 2 12; 3 1 - follower 2 .. 'snapshot_term':2",
        ),
        (
            "a voter clears its vote, and crashes before its line",
            "3 1 1 follower 0 -; 2 1 - follower 1 1; 3 restarts; 3 1 - follower 0 -",
        ),
        (
            "a candidate wins and is deposed between two lines",
            "3 2 3 candidate 0 -; 3 3 - leader 0 -; 1 3 2 follower 1 1; 2 3 2 leader 1 13",
        ),
        (
            "a witness has no hashes",
            "3 1 - follower 2 11; 1 1 1 leader 2 11a; 2 1 1 follower 2 11a",
        ),
        ("a witness prints last", "1 1 1 leader 2 11a; 2 1 1 follower 2 11a; 3 1 - follower 2 11"),
        (
            "an entry arrives just before the next term",
            "1 1 1 leader 2 11 'match':{'n2':2}; 2 2 2 candidate 1 11; 3 2 - follower 0 -",
        ),
        (
            "a follower drops an entry before its fsync",
            "3 1 - follower 0 1 'synced':0; 3 1 - follower 0 -",
        ),
        (
            "a leader with an entry of its term clears its vote",
            "1 1 - leader 1 1; 1 restarts; 1 1 - follower 0 1",
        ),
        (
            "one replica is a declared quorum",
            "3 1 1 follower 0 -; 1 1 1 leader 2 11 'match':{'n2':1} 'quorums':{'commit':1,'election':3}; 2 2 2 candidate 1 1; 3 2 - follower 0 -",
        ),
        ("a voter clears its vote", "2 1 - follower 1 1; 2 restarts; 2 1 - follower 0 1"),
        (
            "a voter truncates, and then votes",
            "1 1 1 leader 1 11; 2 3 2 candidate 1 1; 1 3 2 follower 1 1",
        ),
        (
            "entries are compacted before any line",
            "1 1 1 leader 4 .... 'snapshot_term':1; 1 2 2 follower 4 .... 'snapshot_term':1; 2 2 2 leader 4 ....2 'snapshot_term':1",
        ),
        (
            "a winner learned its commit index as a follower",
            "2 2 3 follower 1 1; 3 2 3 leader 1 12 'match':{'n1':0,'n2':0}",
        ),
        (
            "a commit index rises in steps",
            "2 2 3 follower 1 12; 3 2 3 leader 0 12; 3 2 3 leader 1 12 'match':{'n1':0,'n2':2}",
        ),
        (
            "a leader sends an entry before its fsync, and loses it",
            "2 1 1 follower 1 11; 3 1 - follower 1 11; 1 1 1 leader 2 11 'synced':1 'match':{'n2':2,'n3':2}; 1 restarts; 1 1 1 follower 0 1",
        ),
        (
            "a follower commits before its fsync",
            "2 1 1 follower 1 11; 1 1 1 leader 2 11; 3 1 - follower 2 11 'synced':0; 3 1 - follower 2 11 'synced':2",
        ),
        (
            "a follower replaces entries before it stores their term",
            "1 1 1 follower 1 111; 3 2 2 follower 1 12; 2 2 2 leader 1 12; 1 1 1 follower 1 12; 1 restarts; 1 1 1 follower 0 12; 1 2 - follower 1 12",
        ),
        (
            "a leader resumes its term after a restart",
            "1 restarts; 1 1 1 leader 1 11; 2 1 1 follower 1 11",
        ),
        (
            "a crash loses an unsynced entry",
            "3 1 - follower 1 1 'synced':0; 3 restarts; 3 1 - follower 0 -",
        ),
        (
            "a candidate prints no line in a term whose vote a restart shows",
            "2 restarts; 2 2 1 follower 1 1; 1 3 - follower 1 1",
        ),
        (
            "a crash leaves the log that a snapshot replaces",
            "1 1 1 leader 1 111; 3 1 - follower 1 1; 2 2 2 candidate 1 1; 3 2 2 follower 1 1; \
             2 2 2 leader 1 12; 3 2 2 follower 1 12; 2 2 2 leader 2 12; \
             1 2 - follower 1 111; 1 restarts; 1 2 - follower 2 ..1 'snapshot_term':2; \
             1 2 - follower 2 .. 'snapshot_term':2",
        ),
    ] {
        let outcomes = judge(script);
        assert!(outcomes[..5].iter().all(|it| it.1 == Outcome::Valid), "{path}: {outcomes:?}");
        assert!(!outcomes.iter().any(|it| is_violation(&it.1)), "{path}: {outcomes:?}");
    }
}

#[test]
fn printed_states_prove_violations() {
    use Invariant::*;

    for (invariant, expected, script) in [
        (ElectionSafety, "is led by", "3 1 3 leader 0 -"),
        (ElectionSafety, "double vote", "3 1 3 candidate 0 -; 2 1 3 follower 1 1"),
        (
            ElectionSafety,
            "double vote",
            "2 2 2 candidate 1 1; 3 2 3 candidate 0 -; 3 2 2 candidate 0 -",
        ),
        (
            ElectionSafety,
            "not a quorum",
            "2 2 2 leader 1 12; 1 2 - follower 1 12; 3 2 3 candidate 0 -",
        ),
        (LeaderAppendOnly, "removes index 2", "1 1 1 leader 1 11; 1 1 1 leader 1 1"),
        (LogMatching, "after one of term 2", "2 3 - follower 1 113; 3 3 - follower 0 123"),
        (
            LeaderCompleteness,
            "grants its vote",
            "1 1 1 leader 1 11; 3 2 3 candidate 0 -; 1 2 2 follower 1 11; 2 2 2 leader 1 1",
        ),
        (LeaderCompleteness, "does not hold it", "3 2 3 leader 0 -"),
        (LeaderCompleteness, "grants its vote", "3 2 3 candidate 0 -; 2 2 3 follower 1 1"),
        (StateMachineSafety, "different entries", "3 2 - follower 1 2"),
        (StateMachineSafety, "different entries", "3 2 - follower 0 2 'applied':1"),
        (CommitSafety, "not a quorum", "1 1 1 leader 2 11 'match':{'n2':1,'n3':0}"),
        (
            CommitSafety,
            "older term",
            "3 2 3 leader 0 12; 3 2 3 leader 1 12 'match':{'n1':0,'n2':1}",
        ),
        (
            Monotonicity,
            "lowers its durable term",
            "3 2 - follower 0 -; 3 1 - follower 0 -; 3 2 - follower 0 -",
        ),
        (Monotonicity, "vote for n1 was durable", "2 restarts; 2 1 - follower 0 1"),
        (
            Monotonicity,
            "durable snapshot",
            "3 1 - follower 3 ... 'snapshot_term':1; 3 restarts; 3 1 - follower 1 . 'snapshot_term':1",
        ),
        (Monotonicity, "was durable", "3 2 - follower 0 -; 3 restarts; 3 0 - follower 0 -"),
        (DurableBeforeSent, "lost durable entry", "2 restarts; 2 1 1 follower 0 -"),
        (
            DurableBeforeSent,
            "lost durable entry",
            "3 1 - follower 1 . 'snapshot_term':1; 3 restarts; 3 1 - follower 0 -",
        ),
        (
            DurableBeforeSent,
            "counts itself",
            "1 1 1 leader 2 11 'synced':1 'match':{'n1':2,'n2':2}",
        ),
        (
            DurableBeforeSent,
            "never persisted",
            "1 1 1 leader 2 11 'match':{'n2':2}; 2 2 2 candidate 1 1",
        ),
        (
            LogMatching,
            "two different entries",
            "3 1 - follower 1 11; 1 1 1 leader 1 11a; 2 1 1 follower 1 11b",
        ),
        (
            DurableBeforeSent,
            "removes it within that term",
            "3 1 - follower 0 1; 3 1 - follower 0 -",
        ),
        (
            DurableBeforeSent,
            "never persisted in that term",
            "1 1 1 leader 2 11 'match':{'n2':2}; 2 2 - follower 1 1; 2 2 - follower 1 11",
        ),
        (
            CommitSafety,
            "only n1 can have held it",
            "1 1 1 leader 2 11; 2 2 - follower 1 1; 3 2 - follower 0 -; 2 2 - follower 1 11",
        ),
        (ElectionSafety, "not a quorum", "3 1 3 candidate 0 - 'quorums':{'commit':1,'election':3}"),
        (
            ElectionSafety,
            "without a durable vote",
            "2 2 - candidate 1 1; 3 2 2 follower 0 -; 2 2 - leader 1 1",
        ),
        (
            ElectionSafety,
            "free to vote",
            "2 2 2 candidate 1 1; 3 2 2 follower 0 -; 2 2 - leader 1 1; 2 restarts; 2 2 - follower 0 1",
        ),
        (
            LogMatching,
            "two different entries",
            "1 1 1 leader 1 11a; 3 1 - follower 1 11; 2 1 1 follower 1 11b",
        ),
        (SnapshotMatching, "another entry", "3 2 - follower 1 . 'snapshot_term':2"),
    ] {
        let outcome = &judge(script)[invariant as usize].1;
        std::assert_matches!(outcome, Outcome::Violation { why, .. } if why.contains(expected),
            "{script}: {outcome:?}"
        );
    }
}

#[test]
fn a_quorum_that_is_neither_printed_nor_refuted_is_unknown() {
    for voter in ["1 3 - follower 1 1", "1 2 - follower 1 12; 1 2 2 follower 1 12"] {
        let outcome = &judge(&format!("2 2 2 leader 1 12; {voter}"))[0].1;
        std::assert_matches!(outcome, Outcome::Unknown { gaps } if gaps[0].contains("unless n1 or n3"),
            "{outcome:?}"
        );
    }
}

/// Node 3 gets entries that conflict with index 2 of term 2, and then shows this state.
fn beside_a_snapshot(log: &str, state: &str) -> Outcome {
    let script = format!("3 3 - follower 0 {log}; {}", state.replace('*', "'snapshot_term':2"));
    judge(&script).swap_remove(Invariant::LogMatching as usize).1
}

#[test]
fn a_kept_suffix_is_described_alike_in_any_order_of_the_nodes() {
    const OTHER: &str = "2 4 - follower 0 12";
    for (log, kept, proof) in [
        ("111", "..1", "index 3 is of the earlier term 1"),
        ("113", "..3", "its own entry at index 2 was of term 1"),
        ("133", "..3", "its own entry at index 2 was of term 3"),
    ] {
        let kept = format!("3 4 - follower 2 {kept} *");
        for states in [kept.clone(), format!("{OTHER}; {kept}"), format!("{kept}; {OTHER}")] {
            let outcome = beside_a_snapshot(log, &states);
            let Outcome::Violation { why, events, .. } = outcome else { panic!("{outcome:?}") };
            let event = "n3 installed a snapshot up to index 2 of term 2, and kept entries that \
                         conflict with it";
            assert!(why.starts_with(&format!("{event}: {proof}.")), "{why}");
            assert!(events[0].what.starts_with("installs") && events[1].what.starts_with("keeps"));
        }
    }
}

#[test]
fn a_recovered_suffix_that_conflicts_with_the_snapshot_counts_once_it_is_used() {
    for (log, kept) in [("111", "..1"), ("113", "..3")] {
        let then = |state: &str| {
            let states = format!("3 restarts; 3 4 - follower 2 {kept} *; 3 {state} *");
            beside_a_snapshot(log, &states)
        };
        for used in ["4 - follower 2 K4", "4 - follower 3 K", "5 3 leader 2 K"] {
            assert!(is_violation(&then(&used.replace('K', kept))), "{log}: {used}");
        }
        for unused in ["5 - follower 2 K", "4 - follower 2 ..", "4 - follower 3 ..4"] {
            assert_eq!(then(&unused.replace('K', kept)), Outcome::Valid, "{log}: {unused}");
        }
    }
}
