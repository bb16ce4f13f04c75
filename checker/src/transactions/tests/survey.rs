//! No anomaly hides another, and none is listed under further names.

use std::collections::BTreeSet;

use super::super::verify::{Confirmation, check_no_order, check_violation};
use super::super::{Assessment, InitialState, Isolation, Requirement, Waivers};
use super::levels::stale_histories;
use super::notation::{key, parse};
use super::oracle::{Draw, Keys, Step, Transaction, recorded};
use super::tampering::faulty_history;
use crate::value::Value;

const STRICT: &str = "strict-serializable";
const READ_SKEW: &str = "wx1 wy1; rx1 ry";
const WRITE_SKEW: &str = "rx wy1; ry wx1";

/// Histories of either data type, with their anomalies under strict serializability.
const COMMON: &[(&str, &str)] = &[
    ("rx7", "garbage-read"),
    ("wx1 fail; rx1", "G1a"),
    ("rx1 wx1", "future-read"),
    ("wx1 rx", "internal"),
    ("wx1 ry1; wy1 rx1", "G1c"),
    ("rx1 | wx1", "G1c-process"),
    ("rx1 | -; wx1", "G1c-realtime"),
    (READ_SKEW, "G-single-item"),
    ("wx1 | rx", "G-single-item-process"),
    ("wx1 | -; rx", "G-single-item-realtime"),
    ("wx1; wy1; rx1 ry; ry1 rx", "G-nonadjacent-item"),
    (WRITE_SKEW, "G2-item"),
];
const LISTS: &[(&str, &str)] = &[
    ("wx1; rx11", "duplicate-elements"),
    ("wx1; wx2; rx1; rx2", "incompatible-order"),
    ("wx1 fail; wx2; rx12", "G1a dirty-update"),
    ("wx1 wx2; rx1", "G-single-item G1b"),
    ("wx1 wy1; wx2 wy2; rx12 ry21", "G0"),
    ("wx1 | wx2; rx21", "G0-process"),
    ("wx1 | rx21; wx2", "G0-realtime"),
    ("rx wx1; rx wx2; rx12", "G-single-item lost-update"),
    ("rx wx1; rx wx2", "G-single-item lost-update"),
];
const REGISTERS: &[(&str, &str)] = &[
    ("wx1 wx2; rx1", "G1b"),
    ("wx1; wx2; rx1 rx2", "fuzzy-read internal"),
    ("rx wx1; rx wx2; rx wx3; rx wx4", "G2-item lost-update"),
    ("wx1 wy1; wx2 wy2; rx1 ry2", "cyclic-versions"),
    ("wx1; wx2 | -; -; rx1 | -; -; -; rx2", "cyclic-versions-realtime"),
    ("rx wx1 wy1; ry wx2", "G2-item"),
];

fn catalogue(keys: Keys) -> impl Iterator<Item = (Vec<Transaction>, &'static str)> {
    let own = if keys == Keys::Lists { LISTS } else { REGISTERS };
    COMMON.iter().chain(own).map(|(text, names)| (parse(text), *names))
}

/// Lists the anomalies, and verifies their cycles and their order.
pub(super) fn survey(keys: Keys, history: &[Transaction], level: &str, waived: &str) -> Assessment {
    let level: Isolation = level.parse().unwrap();
    let waivers = waived.split_whitespace().map(|it| it.parse::<Waivers>().unwrap()).collect();
    let mut requirement = Requirement::new(&[level], waivers);
    requirement.wants_each_kind = true;
    let all = recorded(keys, history).assess(requirement, &InitialState::Empty, &|| false);
    let found = all.unwrap().remove(0);

    assert!(found.violations.is_sorted_by_key(|it| it.line));
    for cycle in found.violations.iter().map(|it| &it.finding).filter(|it| !it.reasons.is_empty()) {
        assert_eq!(check_violation(cycle, level), Ok(()), "{level}: {cycle:?} in {history:?}");
    }
    for finding in found.violations.iter().map(|it| &it.finding).filter(|it| it.name == "no-order")
    {
        assert_eq!(check_no_order(finding, level), Ok(Confirmation::Confirmed), "{history:?}");
    }
    found
}

fn names(found: &Assessment) -> BTreeSet<&str> {
    found.violations.iter().map(|it| &*it.finding.name).collect()
}

pub(super) fn listed(found: &Assessment) -> String {
    Vec::from_iter(names(found)).join(" ")
}

/// The histories one after the other, each on its own keys.
fn concatenated<'a>(parts: impl IntoIterator<Item = &'a Vec<Transaction>>) -> Vec<Transaction> {
    let mut all = Vec::new();
    for (at, part) in parts.into_iter().enumerate() {
        for mut one in part.iter().cloned() {
            (one.began, one.ended) = (one.began + 1_000 * at, one.ended + 1_000 * at);
            for Step::Append(key, _) | Step::Read(key, _) in &mut one.steps {
                *key += 10 * at;
            }
            all.push(one);
        }
    }
    all
}

#[test]
fn each_anomaly_has_only_its_own_names_however_often_it_occurs() {
    for keys in [Keys::Lists, Keys::Registers] {
        for (history, expected) in catalogue(keys) {
            assert_eq!(listed(&survey(keys, &history, STRICT, "")), expected, "{keys:?}");

            for level in [STRICT, "snapshot-isolation", "causal", "prefix"] {
                let once = survey(keys, &history, level, "");
                let often = survey(keys, &concatenated([&history; 40]), level, "");
                assert_eq!(often.violations, once.violations, "{keys:?} {level}: {expected}");
                assert_eq!(often.unexamined, None, "{keys:?} {level}: {expected}");
            }
        }
    }
}

fn assert_every_pair_is_listed(level: &str) {
    for keys in [Keys::Lists, Keys::Registers] {
        let alone = catalogue(keys).map(|(it, _)| (survey(keys, &it, level, ""), it));
        let alone = Vec::from_iter(alone.filter(|(found, _)| !found.violations.is_empty()));

        for (earlier, first) in &alone {
            for (later, second) in &alone {
                let both = survey(keys, &concatenated([first, second]), level, "");
                let case = format!("{keys:?} {level}: {first:?}, then {second:?}");
                let mut expected = &names(earlier) | &names(later);
                // Beside incompatible orders, the verdict names a conflict of unread appends G2.
                if expected.contains("incompatible-order") {
                    expected.extend(names(&both).get("G2-item"));
                }
                assert_eq!(names(&both), expected, "{case}");
                assert!(both.violations[0].line <= 2 * first.len() as u64, "{case}");
            }
        }
    }
}

#[test]
fn every_ordered_pair_of_anomalies_is_listed() {
    assert_every_pair_is_listed(STRICT);
}

#[test]
#[ignore = "second tier"]
fn every_ordered_pair_of_anomalies_is_listed_at_weaker_levels() {
    let levels = ["PL-3", "PL-SI", "PL-3U", "PL-2L", "causal", "prefix", "update-atomic", "PRAM"];
    levels.into_iter().for_each(assert_every_pair_is_listed);
}

#[test]
fn a_union_of_random_histories_lists_the_anomalies_of_both() {
    let levels =
        [STRICT, "strong-snapshot-isolation", "sequential", "PL-SI", "causal", "PL-3U", "PRAM"];
    let mut unions = 0;
    for keys in [Keys::Lists, Keys::Registers] {
        let mut previous = vec![parse("rx7"); levels.len()];
        for (seed, history) in stale_histories(keys).enumerate() {
            let at = seed % levels.len();
            let level = levels[at];
            let later = survey(keys, &history, level, "");
            if later.violations.is_empty() {
                continue;
            }

            let earlier = survey(keys, &previous[at], level, "");
            let both = survey(keys, &concatenated([&previous[at], &history]), level, "");
            let mut expected = &names(&earlier) | &names(&later);
            // This verdict may explain a stale read by process order although it needs none.
            if level == "causal" && expected.contains("G-single-item") {
                expected.remove("G-single-item-process");
            }

            let has_both = names(&both).is_superset(&expected);
            let found = [&earlier, &later, &both].map(listed);
            assert!(
                has_both || both.omits_variants || both.unexamined.is_some(),
                "{keys:?} {seed} {level}: {found:?}"
            );
            unions += u32::from(both.unexamined.is_none());
            previous[at] = history;
        }
    }
    assert!(unions > 100, "{unions}");
}

#[test]
fn further_findings_of_tangled_histories_are_verified() {
    let count: u64 = std::env::var("HISTORIES").map_or(400, |text| text.parse().unwrap());
    let levels = Vec::from_iter(Isolation::all().map(Isolation::name));
    let mut further = 0;
    for seed in 1..=count {
        let mut draw = Draw::of_seed(seed);
        let keys = if draw.chance(50) { Keys::Lists } else { Keys::Registers };
        let level = if draw.chance(30) { STRICT } else { levels[draw.below(levels.len())] };
        let found = survey(keys, &faulty_history(keys, &mut draw, None), level, "");

        assert!(found.unexamined.is_none_or(|why| !why.contains("limit")), "{seed}");
        further += (found.violations.len() - found.judgement.findings.len()) as u64;
    }
    assert!(further > count / 20, "{further}");
}

#[test]
fn a_later_anomaly_on_the_same_keys_leaves_the_earlier_one() {
    let history = parse("rx wy1 wz1 ru; ry wx1 ru | -; -; ry1 rz ru | rv7 ru");
    for keys in [Keys::Lists, Keys::Registers] {
        let found = survey(keys, &history, STRICT, "").violations;
        let found =
            Vec::from_iter(found.iter().map(|it| (&*it.finding.name, it.line, it.keys.clone())));

        let of = |keys: &str| keys.bytes().map(|it| Value::Int(key(it) as i64)).collect();
        assert_eq!(
            found,
            [
                ("G2-item", 4, of("xy")),
                ("G-single-item", 6, of("yz")),
                ("garbage-read", 8, of("v"))
            ]
        );
    }
}

#[test]
fn a_finding_without_a_cycle_has_the_keys_that_its_transactions_share() {
    let found = survey(Keys::Registers, &parse("rx wx1 wy1 wz1; ry wx2"), "PL-SI", "").violations;
    assert_eq!(found[0].keys, b"xy".map(|it| Value::Int(key(it) as i64)).into());
}

#[test]
fn the_earliest_instance_is_listed() {
    for (text, line) in [
        ("wx1 wy1; rx1 wz1; rz1 ry | wu1 wv1; ru1 rv", 6),
        ("wx1; rx11 | wx2; rx112", 4),
        ("ru | wx1; wx2; rx1; rx2 | wx3; rx13 | wu1; wu2; ru1; ru2", 10),
    ] {
        let found = survey(Keys::Lists, &parse(text), "serializable", "").violations;
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.line)), [line], "{text}");
    }
}

#[test]
fn a_doubt_beside_a_violation_is_reported() {
    for (text, level, waived, doubt) in [
        ("wx1; wx1; rx11", STRICT, "", "written twice"),
        ("wx1; wx2; rx1; rx2", "read-uncommitted", "", "reads disagree"),
        ("wx1; wx2; rx1; rx2", STRICT, "incompatible-order", "waived"),
        ("wx1 | wx2; rx21", "writes-follow-reads", "", "only some"),
    ] {
        let found = survey(Keys::Lists, &parse(&format!("{text} | rz7")), level, waived);
        assert_eq!(listed(&found), "garbage-read");
        assert!(found.unexamined.is_some_and(|why| why.contains(doubt)), "{text}");
    }

    let mut requirement = Requirement::new(&[], Waivers::default());
    requirement.wants_each_kind = true;
    let stopped =
        recorded(Keys::Lists, &parse(READ_SKEW))
            .assess(requirement, &InitialState::Empty, &|| true);
    assert!(stopped.unwrap()[0].unexamined.is_some());
}

#[test]
fn waived_anomalies_are_not_listed_behind_others() {
    let history = concatenated(&["wx1 ry1; wy1 rx1", "rx wx1; rx wx2", "wx1 | rx"].map(parse));
    for keys in [Keys::Lists, Keys::Registers] {
        let listed = |waived| listed(&survey(keys, &history, STRICT, waived));
        assert_eq!(listed("lost-update"), "G-single-item-process G1c");
        assert_eq!(listed("lost-update G-single-process"), "G1c");
    }
}

#[test]
fn only_related_cycles_on_the_same_keys_are_variants() {
    for (text, expected, omits) in [
        ("wx1 wy1; rx1 ry | rx", "G-single-item", true),
        ("wx1 wy1 | rx | -; rx1 ry", "(G-single-item-process) G-single-item", false),
        ("wx1 wy1; rx1 ry | rx | wz1 | rz", "G-single-item G-single-item-process", false),
        ("wx1 wy1; rx1 ry | rx1 wy2; ry1 wx2", "G-single-item G2-item", false),
    ] {
        let found = survey(Keys::Lists, &parse(text), STRICT, "");
        let names = found.violations.iter().map(|it| match it.variant_of {
            Some(_) => format!("({})", it.finding.name),
            None => it.finding.name.clone(),
        });
        assert_eq!((&*Vec::from_iter(names).join(" "), found.omits_variants), (expected, omits));
    }
}
