//! The verifier needs every premise of an edge, and knows which cycles each level allows.

use super::super::findings::describe;
use super::super::history::initial;
use super::super::verify::{check_cycle, check_violation};
use super::super::{Finding, InitialState, Isolation, Reason, versions_of};
use super::levels::assess;
use super::notation::{key, parse};
use super::oracle::Keys::{self, Lists, Registers};
use super::oracle::recorded;
use crate::value::Value;

/// Claims a cycle through the first transactions of a history. An edge is `process`, `realtime`, or
/// a dependency with its key and values, such as `wwx12`. The last transaction witnesses ww edges.
fn claim(keys: Keys, name: &str, edges: &str, history: &str) -> Finding {
    let mut record = recorded(keys, &parse(history)).record;
    initial::apply(&mut record, &InitialState::Empty);
    let (versions, count) = (versions_of(&record), record.transactions.len());

    let reason = |edge: &str| {
        let value = |at| {
            edge.as_bytes()
                .get(at)
                .filter(|it: &&u8| **it != b'_')
                .map_or(Value::Null, |it| i64::from(it - b'0').into())
        };
        let key = || Value::Int(key(edge.as_bytes()[2]) as i64);
        match (&edge[..2], keys) {
            ("pr", _) => Reason::SameProcess,
            ("re", _) => Reason::EndedBefore,
            ("wr", _) => Reason::WasRead { key: key(), value: value(3) },
            ("w?", _) => Reason::CameFirst { key: key() },
            ("ww", Lists) => {
                Reason::Wrote { key: key(), earlier: value(3), later: value(4), reader: count - 1 }
            }
            ("ww", Registers) => Reason::IsOlder { key: key(), older: value(3), newer: value(4) },
            (_, Lists) => Reason::DidNotSee { key: key(), value: value(3) },
            (_, Registers) => Reason::ReadOlder { key: key(), older: value(3), newer: value(4) },
        }
    };
    Finding {
        name: name.to_owned(),
        transactions: (0..count as u32).map(|it| describe(&*versions, it)).collect(),
        reasons: edges.split_whitespace().map(reason).collect(),
        words: Vec::new(),
        otherwise: None,
    }
}

/// Asserts that the first history has the cycle, and that the others do not.
fn assert_needs(keys: Keys, name: &str, edges: &str, histories: &[&str]) {
    for (at, history) in histories.iter().enumerate() {
        let result = check_cycle(&claim(keys, name, edges, history));
        assert_eq!(result.is_ok(), at == 0, "{name} {edges} in {history}: {result:?}");
    }
}

#[test]
fn an_edge_between_lists_needs_each_premise() {
    let needs = |edges, histories: &[&str]| assert_needs(Lists, "cycle", edges, histories);
    needs(
        "realtime rwx1",
        &["wx1 | rx", "wx1; rx", "wx1 info | rx; rx1", "wx1 | rx1", "wx2 | rx", "wx1 | ry", "wx1"],
    );
    needs("process rwx1", &["wx1 | rx", "wx1 | -; rx", "wx1 info | rx; rx1"]);
    needs(
        "wry1 rwx1",
        &["wx1 wy1 info; ry1 rx", "wx1 wy1 fail; ry1 rx", "wx1 wy1; ry2 rx", "wx1; ry1 rx"],
    );
    needs(
        "wwx12 wry1",
        &[
            "wx1 ry1; wx2 wy1; rx12",
            "wx1 ry1; wx2 wy1; rx21",
            "wx1 ry1; wx2 wy1; rx",
            "wx3 ry1; wx2 wy1; rx12",
            "wx1 ry1; wx3 wy1; rx12",
            "wx1 ry1; wx2 wy1; rz12",
        ],
    );
    needs("wwx12 wry1", &["wx1 ry1; wx2 wy1; rx rx1"]);
    needs("wry1 rwx1", &["wx1 wy1; ry ry1 rx rx1"]);
    needs("rwx1 wwy12", &["rx wy2; wx1 wy1 info; ry1", "rx wy2; wx1 wy1 info; ry"]);

    let mut unwitnessed = claim(Lists, "G1c", "wwx12 wry1", "wx1 ry1; wx2 wy1; rx12");
    unwitnessed.transactions.pop();
    assert!(check_cycle(&unwitnessed).is_err());
    assert!(check_cycle(&claim(Lists, "G0", "", "wx1")).is_err());
}

#[test]
fn an_edge_between_registers_needs_each_premise() {
    let needs = |name, edges, histories: &[&str]| assert_needs(Registers, name, edges, histories);
    needs(
        "G-single",
        "wry1 rwx_1",
        &["wx1 wy1; ry1 rx", "wx1; ry1 rx", "wx1 wy1; ry2 rx", "wy1; ry1 rx", "wx1 wy1; ry1 rz"],
    );
    needs(
        "G-single",
        "wry1 rwx12",
        &[
            "rx1 wx2 wy1; ry1 rx1",
            "wx2 wy1; ry1 rx1",
            "rx1 wx2 wy1; ry1 wx1 rx1",
            "wx1 wx2 wy1; ry1 rx1 rx2",
        ],
    );
    needs("G1c", "wwx12 wry1", &["wx1 ry1; rx1 wx2 wy1", "ry1; rx1 wx2 wy1", "wx1 ry1; rx1 wy1"]);

    let stale = "wx1 wz1 ry1; wx2 wy1; rz1 rx2";
    needs("cyclic-versions", "wwx12 wry1", &[stale, "wx1 wz1 ry1; wx2 wy1; rz1 rx3"]);
    assert!(check_cycle(&claim(Registers, "G0", "wwx12 wry1", stale)).is_err());

    let (in_process, in_time) = ("wx1 ry1 | wx2 wy1", "wx1 ry1 | -; wx2 wy1");
    needs("lost-update", "wwx12 wry1", &[in_time, "wx1 ry1; wx2 wy1"]);
    needs("cyclic-versions", "wwx12 wry1", &[in_process, in_time]);
    let timed = claim(Registers, "G1c-realtime", "wwx12 wry1", in_time);
    let violates = |level: &str| check_violation(&timed, level.parse().unwrap()).is_ok();
    assert_eq!(["strict-serializable", "sequential", "causal"].map(violates), [true, false, false]);
}

#[test]
fn an_assumed_order_needs_a_cycle_for_its_opposite() {
    let confirms = |history, opposite: Option<&str>| {
        let otherwise = opposite.map(|it| claim(Lists, "cycle", it, history).into());
        check_cycle(&Finding { otherwise, ..claim(Lists, "cycle", "w?z rwx1", history) }).is_ok()
    };
    let (conflict, opposite) = ("wz1 wx1 ry; wz2 wy1 rx", Some("rwy1 w?z"));
    assert!(confirms(conflict, opposite));

    assert!(!confirms(conflict, None) && !confirms(conflict, Some("w?z rwx1")));
    assert!(
        !confirms("rz wx1 ry; wz2 wy1 rx", opposite) && !confirms("wz1 wx1 ry; wy1 rx", opposite)
    );
}

#[test]
fn a_history_of_one_cycle_is_confirmed_at_exactly_the_levels_that_it_violates() {
    for (keys, name, edges, history) in [
        (Lists, "G0", "wwx12 wwy21", "wx1 wy1; wx2 wy2; rx12 ry21"),
        (Lists, "G0-process", "process wwx21", "wx1 | wx2; rx21"),
        (Lists, "G1c", "wrx1 wry1", "wx1 ry1; wy1 rx1"),
        (Lists, "G1c-process", "process wrx1", "rx1 | wx1"),
        (Lists, "G1c-realtime", "realtime wrx1", "rx1 | -; wx1"),
        (Lists, "G-single", "wrx1 rwy1", "wx1 wy1; rx1 ry"),
        (Lists, "G-single", "wwx12 rwy1", "wx1 wy1; wx2 ry; rx12"),
        (Lists, "G-single", "wrx1 wrz1 rwy1", "wx1 wy1; rx1 wz1; rz1 ry"),
        (Lists, "G-single", "process rwx1", "wx1 | rx"),
        (Lists, "G-single", "wrx1 process rwx1", "wx1; rx1 | -; rx"),
        (Lists, "G-single", "process wry1 rwx1", "wx1 | wy1; ry1 rx"),
        (Lists, "G-single", "wrx1 process wry1 rwx1", "wx1; rx1 | -; wy1; ry1 rx"),
        (Lists, "G-single", "realtime rwx1", "wx1 | -; rx"),
        (Lists, "G-nonadjacent", "wrx1 rwy1 wry1 rwx1", "wx1; rx1 ry; wy1; ry1 rx"),
        (Lists, "G2", "rwx1 rwy1", "rx wy1; ry wx1"),
        (Lists, "G2", "rwx1 wrx1 rwy1", "rx wy1; wx1; rx1 ry"),
        (Registers, "cyclic-versions", "wwx12 wwy21", "wx1 wy1; wx2 wy2; ry1 rx2; rx2 ry1"),
    ] {
        let cycle = claim(keys, name, edges, history);
        for judged in assess(keys, &parse(history), &InitialState::Empty) {
            let (level, holds) = (judged.judgement.level, judged.judgement.holds);
            let is_confirmed = check_violation(&cycle, level).is_ok();

            // The verifier checks only the kinds of the edges that lead to a session's stale read.
            let is_stale_read =
                ["G-single", "cyclic-versions"].contains(&name) && !edges.contains("realtime");
            let is_lenient = is_confirmed && is_stale_read && is_guarantee(level);
            assert!(holds != Some(is_confirmed) || is_lenient, "{level}: {history}");
        }
    }
}

fn is_guarantee(level: Isolation) -> bool {
    use Isolation::*;
    [ReadYourWrites, MonotonicReads, MonotonicWrites, WritesFollowReads, Pram].contains(&level)
}

#[test]
fn an_indeterminate_transaction_has_no_end_and_no_reads() {
    for (keys, edges, history) in [
        (Lists, "realtime rwx1", "wx1 | rx; rx1"),
        (Lists, "rwx1 wry1", "rx ry1 wz1; wx1 wy1; rz1"),
        // Nobody else read its write, so it may have aborted.
        (Registers, "rwx_1 rwy_1", "rx wy1 ry1; ry wx1"),
        (Registers, "wwx12 wry1", "wx1 ry1 | wx2 wy1; rx1"),
    ] {
        let mut cycle = claim(keys, "G1c-realtime", edges, history);
        assert_eq!(check_cycle(&cycle), Ok(()), "{history}");
        cycle.transactions[0].is_committed = None;
        assert!(check_cycle(&cycle).is_err(), "{history}");
    }
}

#[test]
fn a_level_allows_a_cycle_that_only_resembles_its_own() {
    for (level, edges, history) in [
        ("causal", "wwx12 wrz1 rwy1", "wx1 wy1; wx2 wz1; rz1 ry; rx12"),
        ("monotonic-writes", "wrx1 wrz1 rwy1", "wx1 wy1; rx1 wz1; rz1 ry"),
        ("writes-follow-reads", "wwx12 rwy1", "wx1 wy1; wx2 ry; rx12"),
        ("PL-3U", "wrx1 rwy1 wry1 rwx1", "wx1 rz; rx1 ry; wy1 rz; ry1 rx"),
        ("read-your-writes", "wrx1 rwy1", "wx1 wy1; rx1 ry"),
        ("monotonic-reads", "process rwx1", "wx1 | rx"),
    ] {
        let result =
            check_violation(&claim(Lists, "G-single", edges, history), level.parse().unwrap());
        assert!(result.is_err_and(|why| why.contains("allows")), "{level}");
    }
}
