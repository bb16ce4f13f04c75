//! Small histories on either side of each rule.

use super::super::verify::check_witness;
use super::super::{InitialState, Requirement};
use super::notation::parse;
use super::oracle::Keys::{self, Lists, Registers};
use super::oracle::recorded;
use super::survey::{listed, survey};
use crate::value::Value;

/// Each case is `LEVEL WAIVED…: HISTORY => RESULT`. The result is `valid`, `unknown`, or the names of
/// the anomalies.
fn assert_results(keys: Keys, cases: &[&str]) {
    let wrong = cases.iter().filter_map(|case| {
        let (requirement, rest) = case.split_once(": ").unwrap();
        let (history, expected) = rest.split_once(" => ").unwrap();
        let (level, waived) = requirement.split_once(' ').unwrap_or((requirement, ""));

        let found = survey(keys, &parse(history), level, waived);
        let result = match found.judgement.holds {
            Some(true) => "valid".to_owned(),
            Some(false) => listed(&found),
            None => "unknown".to_owned(),
        };
        (result != expected).then(|| format!("{case}, but is {result}"))
    });
    let wrong = Vec::from_iter(wrong);
    assert!(wrong.is_empty(), "{keys:?}: {wrong:#?}");
}

#[test]
fn reads_of_lists() {
    assert_results(
        Lists,
        &[
            "PL-2: wx1; wx1; rx11 => unknown",
            "PL-2: wx1 fail; wx1; rx1 => valid",
            "PL-2: wx1; wx1 fail; rx1 => valid",
            "PL-2: wx1; wx2 fail; rx12 => G1a",
            "PL-2: wx1 fail; wx2 info; rx12 => G1a",
            "PL-2: wx1 wx2 fail; rx1 => G1a",
            "PL-2: wx1 rx1 wx2 => valid",
            "PL-2: wx1 wx2; wx1; rx1 => unknown",
            "PL-2: wx1; wx2; wx3 fail; rx12; rx3 => G1a incompatible-order",
            "PL-2: wx1; wx2; rx12; rx22 => duplicate-elements incompatible-order",
            "PL-2: wx1; wx2; wx2; rx12; rx22 => incompatible-order",
            "PL-2: wx1; wx2 ry1; rx1; rx2 wy1 => G1c incompatible-order",
            "PL-2: wx1; rx1 rx wx2 => valid",
            "PL-3: wx1 wx2 rx12 => valid",
            "PL-SS: wx1 wy1 info; wx2 fail | rx ry => valid",
            "PL-SS: wx1; wx1 | rx => unknown",
            "PL-3: wx1 wy1; wx2; wx3; wx4; rx12; rx134; rx1 ry => G-single-item incompatible-order",
            "PL-1: wx1 fail; wx2 wy2; wx3 wy3 fail; wx4 info; rx12; rx2; ry32 => valid",
            "PL-3U: rx wy1; wx1; rx1 wz1; rz1 ry => G2-item",
            "PL-3U: rx wy1; wx1; rx1 rz; wz1 ry => G2-item",
            "monotonic-view: wx1 wy1; rx1 wz1; rz1 ry rz1 => G-single-item",
            "update-atomic: wx1 wy1; ry wz1 wx2; rx12 => G-single-item",
            "update-atomic: wx1 wy1; wx2 wz1; wz2 ry; rx12 rz12 => unknown",
            "update-atomic: rx wy1; ry wx1 => valid",
            "update-atomic: wx1 wy1; rx1 wz1; rz1 ry => valid",
            "PL-2: wx1; wx2; rx12; rx7 => garbage-read incompatible-order",
            "read-atomic: wx1 rx12; wx2 => G1c internal",
            "monotonic-view: wx1 wy1; rx1 ry rx1 => G-single-item",
            "PL-2: rx1 rx wx1 => future-read",
            "PL-3: wx1 wx2 rx21 => internal",
            "PL-3: wx1 wx2 wx3 rx213 => internal",
            "read-atomic: wx1; rx rx1 => internal",
            "PL-1: wx1 fail; wx2 | wx3; rx12; rx3 => unknown",
            "PL-1: wx1 fail; wx2 wy2; wx3 wy3; rx12; rx23; ry32 => unknown",
            "PL-1: wx1 fail; wx2 wy2; wx3 wy3; rx12; rx2; ry32 => unknown",
            "PL-1: wx1 fail; wx2 wy2; wx3 wy3; rx12; rx23; ry23 => valid",
            "PL-1: wx1 fail; wx2 wy2 info; wx3 wy3; rx12; rx23; ry32 => unknown",
            "PL-1: wx1 fail; wx2 wx3; rx12; rx23 => valid",
            "PL-1: wx3 | wx1 fail; wx2; rx12; rx23 => valid",
            "strong-read-uncommitted: wx3 | wx1 fail; wx2; rx12; rx23 => unknown",
            "strong-read-uncommitted: wx3; wx1 fail; wx2; rx12; rx23 => valid",
            "cursor-stability: rx wx1; rx wx2 => lost-update",
            "cursor-stability: rx wx1 wx2 wy1; ry1 rx => valid",
            "cursor-stability: wx1; wx2; rx wy1; ry wx3 => valid",
            "monotonic-view: wx1 wy1; wx2 ry; rx12 => G-single-item",
            "monotonic-view: wx1 wy1; ry wx2; rx12 => valid",
            "monotonic-view: wx1 wy1; wz1 ry wx2; rx12 => valid",
            "monotonic-view: wx1 wy1; ry rx1 rz => valid",
            "monotonic-view: wx1 wy1; rx1 wz1; ru rz1 ry => G-single-item",
            "update-atomic: wx1 wy1; ry wx2; rx12 => G-single-item",
        ],
    );
}

#[test]
fn reads_of_registers() {
    assert_results(
        Registers,
        &[
            "PL-2: wx1; wx1; rx1 => unknown",
            "PL-2: rx1 wx1; wx1 => unknown",
            "PL-2: wx1 wx2; wx1; rx1 => unknown",
            "PL-2: wx1 rx1 wx2 => valid",
            "PL-2: wx1 ry ry1; wy1 rx1 => G1c",
            "PL-SS: wx1 wy1 info; wx1 | rx1 ry => unknown",
            "PL-SS: wx1 info | rx | rx1 => valid",
            "PL-SS: wx1 | rx wy1 info | ry1 => valid",
            "PL-SS: wx1 wx2 wy1; rx1 ry => G1b",
            "monotonic-reads: wx1; wx2; rx1; rx2 | -; -; rx2; rx1 => cyclic-versions",
            "PL-SS: wx1; wx2 | -; -; rx1 | -; -; -; rx2 => cyclic-versions-realtime",
            "PL-SS: wx1 | -; wx2 | -; -; rx1 => G-single-item-realtime",
            "PL-SI: rx wx1 wy1; ry wx2 => no-order",
            "read-your-writes: wx1 info | rx; rx1 => valid",
            "read-your-writes: wx1 | wx2 | rx1 => G-single-item-process",
            "monotonic-reads: wx1; rx1 wx2; rx2 | -; -; rx1 => G-single-item-process",
        ],
    );
}

#[test]
fn waivers_cover_only_their_own_anomalies() {
    let common = [
        "PL-3 G2: rx wy1; ry wx1 => valid",
        "PL-3 lost-update: rx wy1; ry wx1 => G2-item",
        "PL-3 lost-update: rx wx1; rx wx2 => valid",
        "PL-3 lost-update: rx wx1; rx wx2; wy1 wz1; ry1 rz => G-single-item",
        "PL-SS lost-update: wx1 | rx wx2 => G-single-item-process",
        "PL-3 G-single: wx1 wy1; rx1 ry => valid",
        "PL-3 G-single: wx1 wy1; rx1 ry; ru wv1; rv wu1 => G2-item",
        "PL-3 G-single: wx1 wy1; rx1 ry; wu1; wv1; ru1 rv; rv1 ru => G-nonadjacent-item",
        "PL-SS G-single: wx1 wy1; rx1 ry; wz1 | rz => G-single-item-realtime",
        "PL-SS G-single: wz1; wx1 wy1; rx1 ry | rz => G-single-item-process",
        "PL-SS G-single-process: wx1 | rx => valid",
        "PL-SS G-single-process: wx1 | rx; rx => G-single-item-realtime",
        "PL-3 lost-update: rx wx1; rx wx2; ru wv1; rv wu1 => G2-item",
        "PL-SS G1c: wx1 ry1; wy1 rx1; rz1 | -; -; -; wz1 => G1c-realtime",
        "PL-2+ G1c: wx1 ry1; wy1 rx1; wu1 wv1; ru1 rv => G-single-item",
        "PL-3 lost-update: rx wy1; wx1 wz1; rz1 ry => G2-item",
        "PL-2 G1a: wx1 fail; rx1 => valid",
        "PL-2 G1c: wx1 ry1; wy1 rx1 => valid",
        "read-atomic G-single: wx1 wy1; rx1 ry => valid",
        "causal G-single: wx1 wy1; rx1 ry => unknown",
        "causal G-single-process: wz1 | rz | wx1 wy1; rx1 ry => G-single-item",
        "read-your-writes G-single-process: wz1 | rz | wx1 wy1; rx1 ry => unknown",
        "prefix G-single G-nonadjacent: wu1; wv1; ru1 rv; rv1 ru => valid",
        "prefix G-single: wu1; wv1; ru1 rv; rv1 ru => G-nonadjacent-item",
        "PL-3U G-single G-nonadjacent: rx wy1; ry wx1 => G2-item",
        "PL-3U G2: wx1 wy1; rx1 wz1; rz1 ry => G-single-item",
    ];
    assert_results(Lists, &common);
    assert_results(Registers, &common);

    assert_results(
        Lists,
        &[
            "PL-3 G1c G-single: wu1 wv1; ru1 rv | wx1 | -; wx2; rx21 => valid",
            "PL-SS G0 G1c-realtime: wu1 wv1; wu2 wv2; ru12 rv21 | wx1 | -; wx2; rx21 => G0-realtime",
            "PL-3 lost-update: wx1 wy1; wx2 wy2; rx12 ry21 => G0",
            "PL-SI lost-update: rx wx1 rz1; ry wx2; wy1 wz1 => G-single-item",
            "PL-3 lost-update: rx wx1 wy1; rx wx2 ry; rx12 => G-single-item",
            "PL-3 G-single: rx wx1 wy1; wx2 ry; rx12 => valid",
            "PL-2 G0: wx1 wy1 ry21; wx2 wy2; rx12 => valid",
            "strong-read-uncommitted G0: wu1 wv1; wu2 wv2; ru12 rv21 | wx1 | -; wx2; rx21 => G0-realtime",
            "PL-2.99 G0: wu1 wv1; wu2 wv2; ru12 rv21 | wx1; rx wx2; rx12 => G-single-item",
            "PL-2 incompatible-order: wx1; wx2; rx1; rx2 => unknown",
        ],
    );
    assert_results(
        Registers,
        &[
            "PL-2+ G-single: wx1 wy1; wx2 wy2; rx1 ry2 => valid",
            "PL-3 G1c: rx2 wx1; rx1 wx2 => valid",
            "PL-SI G-single: rx wx1 wy1; ry wx2 => valid",
            "PL-SI G0: rx wx1 wy1; ry wx2 => unknown",
            "PL-SI lost-update: rx wx1 wy1; ry wx2 => unknown",
            "read-atomic fuzzy-read: wx1; wx2; rx1 rx2 => valid",
            "read-atomic fuzzy-read: wx1; wx2; rx1 rx2; wy1 ry => internal",
        ],
    );
}

#[test]
fn an_initial_value_may_also_be_written() {
    use InitialState::{Same, Unknown};
    let list = || Same(Value::list([1.into()]));
    for (keys, initial, history, holds) in [
        (Registers, Same(1.into()), "rx1 | wx2 | wx1 | rx1", Some(true)),
        (Registers, Same(1.into()), "wx1 fail | rx1", Some(true)),
        (Registers, Same(1.into()), "wx1 fail | wx2 | rx1", Some(false)),
        (Registers, Same(1.into()), "rx1 wx1 rx1", Some(true)),
        (Registers, Same(1.into()), "wx1 | wx2 | rx1", None),
        (Registers, Same(1.into()), "rx1 | wx1 | wx2 | rx2", Some(true)),
        (Registers, Same(1.into()), "rx7 | wx1", Some(false)),
        (Registers, Unknown, "rx1 | wx1", Some(true)),
        (Registers, Unknown, "rx1 wx1", Some(true)),
        (Registers, Unknown, "wx1 fail | rx1", Some(true)),
        (Registers, Unknown, "wx1 rx1 | wx2 | rx1", Some(false)),
        (Registers, Unknown, "rx1 | rx2", Some(false)),
        (Lists, list(), "rx1 | wx1 | rx11", Some(true)),
        (Lists, list(), "rx", Some(false)),
        (Lists, Unknown, "wx1 | rx11", Some(true)),
        (Lists, Unknown, "rx1 | wx1", Some(true)),
        (Lists, Unknown, "rx7 | rx78", Some(false)),
    ] {
        let all =
            recorded(keys, &parse(history)).assess(Requirement::default(), &initial, &|| false);
        assert_eq!(all.unwrap()[0].judgement.holds, holds, "{initial:?}: {history}");
    }
}

#[test]
fn a_guessed_initial_read_refutes_none_of_several_levels() {
    let levels = ["PL-2", "PL-SS"].map(|it| it.parse().unwrap());
    let requirement = Requirement::new(&levels, Default::default());
    let history = recorded(Registers, &parse("wx1 | wx2 | rx1"));

    let all = history.assess(requirement, &InitialState::Same(1.into()), &|| false).unwrap();
    assert_eq!(Vec::from_iter(all.iter().map(|it| it.judgement.holds)), [Some(true), None]);
}

#[test]
fn a_stopped_search_behind_a_waived_cycle_proves_nothing() {
    let requirement = Requirement::new(&["PL-3".parse().unwrap()], "G-single".parse().unwrap());
    let history = recorded(Lists, &parse("wx1 wy1; rx1 ry"));

    let all = history.assess(requirement, &InitialState::Empty, &|| true).unwrap();
    assert_eq!(all[0].judgement.holds, None);
}

#[test]
fn a_valid_history_of_registers_has_a_witness_on_request() {
    for wants_witness in [false, true] {
        let mut requirement = Requirement::new(&[], Default::default());
        requirement.wants_witness = wants_witness;
        let history = recorded(Registers, &parse("wx1 info; wy1 fail | rx | rx1"));

        let found = history.assess(requirement, &InitialState::Empty, &|| false).unwrap().remove(0);
        let checked = found.witness.map(|it| check_witness(&it, found.judgement.level));
        assert_eq!(checked, wants_witness.then_some(Ok(())));
    }
}

#[test]
fn more_dirty_reads_than_are_kept_prove_no_level() {
    let dirty_reads = (1..=6).flat_map(|one| (1..=7).map(move |other| (one, other)));
    let dirty_reads = dirty_reads.filter(|(one, other)| one != other);
    let reads = Vec::from_iter(dirty_reads.map(|(one, other)| format!("rx{one}{other}")));
    let history = format!("wx1 wx2 wx3 wx4 wx5 wx6 wx7 fail | {} | rx9", reads.join(" | "));

    let judged = survey(Lists, &parse(&history), "PL-1", "").judgement;
    assert_eq!((judged.holds, judged.strongest), (None, Vec::new()));
    assert_eq!(survey(Lists, &parse(&history), "PL-2", "").unexamined, None);
}
