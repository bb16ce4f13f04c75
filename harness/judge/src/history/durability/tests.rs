use std::time::Duration;

use serde_json::{Value as Json, json};
use workloads::random::Stream;

use super::*;
use crate::finding::{Examined, Findings};
use crate::history::accesses::written::{History, SECOND};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Workload {
    WriteVerify,
    Transactions(Kind),
}

const LISTS: Workload = Workload::Transactions(Kind::Lists);
const REGISTERS: [Workload; 2] = [Workload::WriteVerify, Workload::Transactions(Kind::Registers)];

/// Reads as `SECOND NODE VALUE`, and the anomalies or the verdict. The deadline is at 40 s.
type Case = (&'static str, &'static str);

const REGISTER_CASES: &[Case] = &[
    ("21 n1 1; 21 n2 null; 39 n2 1", "Valid"),
    ("21 n1 3; 45 n2 3", "Valid"),
    ("", "Unknown"),
    ("39 n1 null", "Unknown"),
    ("21 n1 1; 40 n2 2", "Unknown"),
    ("40 n1 null; 40 n2 null", "lost-write"),
    ("40 n1 7", "lost-write"),
    ("21 n1 1; 40 n2 null", "diverged-replicas"),
    ("40 n1 1; 40 n2 2", "diverged-replicas"),
];

const LIST_CASES: &[Case] = &[
    ("21 n1 [1,2]; 21 n2 [1]; 39 n2 [1,2]", "Valid"),
    // A node that serves no final read is only not covered.
    ("11 n2 []; 21 n1 [1,2]", "Valid"),
    ("11 n2 []; 12 n1 [1,2]", "Valid"),
    // The only read precedes the last heal.
    ("9 n1 [1,2]", "Unknown"),
    ("39 n2 [1]; 40 n1 [1,2]", "Unknown"),
    ("21 n1 [1,2]; 40 n1 [2]", "lost-append"),
    // The append of 3 is indeterminate until a read returns it.
    ("5 n1 [1,2,3]; 40 n1 [1,2]", "lost-append"),
    ("40 n2 null; 41 n1 [1,2]", "diverged-replicas"),
    ("40 n1 [1,2]; 40 n2 [1,2,3]", "diverged-replicas"),
    ("40 n1 [1]; 40 n2 [2]", "lost-append (split)"),
    ("40 n1 [1]; 40 n2 []", "diverged-replicas, lost-append"),
];

/// Writes 1, 2 and an indeterminate 3 to one key after another, each with its reads.
fn history(workload: Workload, keys: &[(String, &str)]) -> History {
    let mut history = History::default();
    for (key, reads) in keys {
        for (value, mark) in [(json!(1), ""), (json!(2), ""), (json!(3), "?")] {
            let f = format!("{}{mark}", if workload == LISTS { "append" } else { "write" });
            match workload {
                Workload::WriteVerify => {
                    history.operate(0, "n1", &f, Some(key), [value.clone(), value])
                }
                Workload::Transactions(_) => history.transact(0, "n1", &f, key, &value),
            }
        }

        for read in reads.split_terminator("; ") {
            let [second, node, value] = Vec::from_iter(read.split(' '))[..] else {
                panic!("{read}")
            };
            let (second, value) = (second.parse().unwrap(), value.parse::<Json>().unwrap());
            match workload {
                Workload::WriteVerify => {
                    history.operate(second, node, "read", Some(key), [node.into(), value])
                }
                Workload::Transactions(_) => history.transact(second, node, "r", key, &value),
            }
        }
    }
    history
}

const DEADLINE: Deadline =
    Deadline { healed_ns: Some(10 * SECOND), within: Span(Duration::from_secs(30)) };

fn judged(workload: Workload, keys: &[(String, &str)]) -> Vec<Checked> {
    let reads = NodeReads { since: 20 * SECOND, nodes: vec!["n1".into(), "n2".into()] };
    history(workload, keys).judged(|source, watch| match workload {
        Workload::WriteVerify => judge(source, Some(DEADLINE), Origin::File, watch).unwrap().checks,
        Workload::Transactions(kind) => {
            of_transactions(source, kind, false, DEADLINE, Some(&reads), watch).unwrap()
        }
    })
}

fn outcome(check: &Checked) -> String {
    match check.findings() {
        [] => format!("{:?}", check.verdict),
        all => Vec::from_iter(all.iter().map(|it| it.signature.cause())).join(", "),
    }
}

fn all_cases() -> impl Iterator<Item = (Workload, &'static [Case])> {
    REGISTERS.map(|it| (it, REGISTER_CASES)).into_iter().chain([(LISTS, LIST_CASES)])
}

#[test]
fn a_lost_append_dates_from_the_first_read_that_lacks_it() {
    let checks = judged(LISTS, &[("x".into(), "5 n1 [1,2]; 6 n1 [1]; 40 n1 [1]")]);
    assert_eq!(checks[0].findings()[0].onset_line, Some(9));
}

#[test]
fn only_reads_after_the_deadline_prove_a_loss_or_a_divergence() {
    for (workload, cases) in all_cases() {
        for (reads, expected) in cases {
            let checks = judged(workload, &[("x".into(), reads)]);
            assert_eq!(outcome(&checks[0]), *expected, "{workload:?}: {reads}");
        }
    }
}

#[test]
fn the_verdict_names_disagreeing_and_unread_nodes() {
    let checks =
        judged(LISTS, &[("x".into(), "40 n1 [1,2]; 40 n2 [1]"), ("y".into(), "21 n1 [1,2]")]);
    assert!(checks[0].reason.contains("x has 2 at n1, lacks 2 at n2"), "{checks:?}");
    assert_eq!(checks[0].findings()[0].nodes, ["n1".into(), "n2".into()].into());
    assert!(checks[1].reason.starts_with("1 of 2 keys at n2"), "{checks:?}");
}

#[test]
fn without_reads_at_each_node_the_last_read_decides() {
    let unsettled = Deadline { healed_ns: None, ..DEADLINE };
    for (reads, deadline, expected) in [
        ("40 n2 []; 41 n1 [1,2]", DEADLINE, "Valid"),
        ("40 n1 [1,2]; 41 n2 []", DEADLINE, "lost-append"),
        ("41 n2 []", unsettled, "Unknown"),
    ] {
        let checks = history(LISTS, &[("x".into(), reads)]).judged(|source, watch| {
            of_transactions(source, Kind::Lists, false, deadline, None, watch)
        });
        assert_eq!(outcome(&checks.unwrap()[0]), expected, "{reads}");
    }
}

#[test]
fn a_history_on_further_keys_adds_its_findings_after_the_earlier_ones() {
    for (workload, cases) in all_cases() {
        for seed in 0..15 {
            let mut draw = Stream::new(seed, "durability").at(0);
            let (mut keys, mut expected, mut is_partial) = (Vec::new(), Vec::new(), false);
            for number in 0..5 {
                let (reads, alone) = cases[draw.below(cases.len() as u64) as usize];
                let key = format!("k{}-{number}", draw.below(10));
                let anomalies = alone.split(", ").filter(|it| !["Valid", "Unknown"].contains(it));
                expected.extend(anomalies.map(|it| format!("durability: {it} {}", json!(key))));
                is_partial |= alone == "Unknown";
                keys.push((key, reads));

                let found = Findings::of(&judged(workload, &keys).remove(0).store());
                let listed = found.iter().flat_map(|it| &it.all);
                let listed = listed
                    .map(|it| format!("{} {}", it.signature, String::from_iter(it.keys.clone())));
                assert_eq!(Vec::from_iter(listed), expected, "{workload:?}: {keys:?}");
                if let Some(Findings { examined, .. }) = found {
                    assert_eq!(
                        matches!(examined, Examined::Partial { .. }),
                        is_partial,
                        "{keys:?}"
                    );
                }
            }
        }
    }
}

#[test]
fn a_value_that_nobody_wrote_counts_even_if_it_disappears() {
    let judged = |reads| judged(Workload::WriteVerify, &[("k".to_owned(), reads)]);
    assert_eq!(outcome(&judged("5 n1 7; 21 n1 1")[0]), "unwritten-value");

    let zero = judged("5 n1 0; 21 n1 1");
    assert_eq!(outcome(&zero[0]), "Valid");
    assert!(zero[1].reason.contains("reads of 0"), "{zero:?}");

    for reads in [
        "5 n1 -7; 21 n1 1",
        r#"5 n1 "1zq"; 21 n1 1"#,
        "4 n1 null; 5 n1 0; 21 n1 1",
        "4 n1 0; 5 n1 null; 21 n1 1",
    ] {
        assert_eq!(outcome(&judged(reads)[0]), "Unknown", "{reads}");
    }
}

#[test]
fn the_first_symptom_is_the_read_since_which_a_node_lacks_the_key() {
    let reads = "21 n1 null; 22 n2 null; 23 n1 1; 40 n2 null";
    let checks = judged(Workload::WriteVerify, &[("x".into(), reads)]);
    assert_eq!(checks[0].findings()[0].onset_line, Some(10));
}
