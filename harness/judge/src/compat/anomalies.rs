//! Names the anomalies of stored verdicts whose evidence has no `anomaly`.
//!
//! An anomaly's name, such as `stale-read`, is a part of the signature by which failures are
//! grouped and accepted. Verdicts of earlier releases have only a sentence, so the name is inferred
//! from its phrases.

use results::Check;
use results::evidence::Evidence;

use crate::signature::OTHER;

/// Phrases of a check's findings, each with the name of its anomaly. The first phrase that occurs
/// decides.
type Phrases = &'static [(&'static str, &'static str)];

/// The phrases of the checks that now record their anomaly, in the current wording.
const PHRASES: &[(&str, Phrases)] = &[
    (
        "linearizable",
        &[
            ("Stale read", "stale-read"),
            ("Lost write", "lost-write"),
            ("Lost update", "lost-update"),
            ("Read of an unwritten value", "unwritten-value"),
        ],
    ),
    (
        "liveness",
        &[
            ("no node reports being the leader", "no-leader"),
            ("were served", "no-progress"),
            ("membership could not be restored", "membership"),
            ("was answered", "unanswered-operation"),
            ("has applied up to", "lagging-replica"),
            ("does not answer", "unresponsive-node"),
            ("no longer does", "closed-port"),
            ("succeeded after the last heal", "refused-operation"),
            ("and not after it", "unresponsive-node"),
        ],
    ),
    ("bank", BANK),
    ("ledger", BANK),
    (
        "lock",
        &[
            ("mutual exclusion", "two-holders"),
            ("do not increase", "token-order"),
            ("was refused", "refusal"),
        ],
    ),
    ("g-set", &[("lost elements", "lost-element"), (", which was ", "unexpected-element")]),
    (
        "set-full",
        &[
            ("lost elements", "lost-element"),
            (" twice", "duplicate"),
            (", which was ", "unexpected-element"),
        ],
    ),
    ("total-queue", &[("lost elements", "lost-element"), (", which was ", "unexpected-element")]),
    (
        "watch",
        &[
            ("still lacks", "lost-change"),
            ("never seen", "lost-change"),
            ("gap in a watch", "gap"),
            ("delivered twice", "duplicate"),
            ("for one watcher", "divergence"),
            ("seen after it", "reordering"),
            ("was seen", "unexpected-change"),
        ],
    ),
    (
        "kafka",
        &[
            ("lost-write", "lost-write"),
            ("unseen", "unseen"),
            ("poll-skip", "poll-skip"),
            ("nonmonotonic-send", "nonmonotonic-send"),
            ("nonmonotonic-poll", "nonmonotonic-poll"),
            ("uncommitted-offset", "uncommitted-offset"),
            ("inconsistent-offsets", "inconsistent-offsets"),
            ("garbage-read", "garbage-read"),
            ("duplicate", "duplicate"),
            ("G1a", "G1a"),
            ("G1c", "G1c"),
        ],
    ),
];

const RAFT_PHRASES: &[(&str, Phrases)] = &[
    (
        "election-safety",
        &[
            ("at most one leader", "two-leaders"),
            ("they lead term", "two-leaders"),
            ("double vote", "double-vote"),
            ("not a quorum", "no-quorum"),
            ("never gave", "vote-not-granted"),
        ],
    ),
    ("leader-append-only", &[(" removes index", "truncation"), (" overwrites index", "overwrite")]),
    (
        "log-matching",
        &[
            ("two different entries", "different-entries"),
            ("the previous index", "different-prefix"),
        ],
    ),
    (
        "leader-completeness",
        &[("does not hold it", "missing-entry"), ("grants its vote", "vote-for-stale-log")],
    ),
    (
        "state-machine-safety",
        &[
            ("with different entries", "different-entries"),
            ("out of order", "out-of-order"),
            ("after a hole", "skipped-entry"),
        ],
    ),
    ("commit-safety", &[("not a quorum", "no-quorum"), ("an entry of term", "older-term")]),
    (
        "monotonicity",
        &[
            ("vote of term", "vote"),
            ("commit index", "commit-index"),
            ("applies index", "applied-index"),
            ("applied index", "applied-index"),
            ("truncates its log", "truncated-commit"),
            ("term", "term"),
        ],
    ),
    (
        "durable-before-sent",
        &[
            ("grants its vote", "vote"),
            ("counts itself", "leader-entry"),
            (", counted ", "follower-entry"),
            ("lost durable entry", "lost-entry"),
        ],
    ),
    (
        "membership-safety",
        &[
            ("disjoint quorums", "disjoint-quorums"),
            ("before the change at", "overlapping-changes"),
            ("single-server change", "change-before-commit"),
            ("its snapshot covers", "stale-configuration"),
        ],
    ),
    (
        "snapshot-matching",
        &[
            ("holds the configuration", "configuration"),
            ("different states", "state"),
            ("has applied only", "beyond-applied"),
            ("its log begins only", "gap"),
            ("snapshot", "last-entry"),
        ],
    ),
    (
        "read-safety",
        &[
            ("not a quorum", "no-quorum"),
            ("has applied only", "beyond-applied"),
            ("before it has committed", "stale-index"),
            ("was committed by term", "stale-index"),
        ],
    ),
];

const BANK: Phrases = &[
    ("wrong total", "wrong-total"),
    ("unexpected account", "unexpected-account"),
    (" holds ", "wrong-balance"),
];

/// The name of a violated check's first anomaly; empty if the check has one kind of finding.
pub fn anomaly_name(check: &Check) -> String {
    let Evidence { anomaly, guarantee, unmet, .. } = Evidence::of(check);
    let classify = || {
        let (_, phrases) =
            RAFT_PHRASES.iter().chain(PHRASES).find(|(name, _)| *name == check.name)?;
        let text = if unmet.is_empty() { &check.reason } else { &unmet.join("\n") };
        // Stored verdicts and manifests may have an earlier wording.
        let text = super::current_wording(text);
        let name = phrases.iter().find(|(phrase, _)| text.contains(phrase)).map(|(_, name)| *name);
        Some(name.unwrap_or(OTHER).to_owned())
    };
    anomaly.or(guarantee).or_else(classify).unwrap_or_default()
}

/// The name under which a workload checker's anomaly appears in signatures. Releases did not
/// classify two anomalies of `kafka`, so users' files have them as `other`.
pub fn released_name(anomaly: &str) -> &str {
    if matches!(anomaly, "future-read" | "precommitted-read") { OTHER } else { anomaly }
}

#[cfg(test)]
mod tests {
    use checker::history::{Event, EventKind};
    use checker::value::Value;
    use checker::workload_checkers::{CheckOutcome, CheckerKind, WorkloadChecker};
    use results::{Check, CheckVerdict};

    use super::anomaly_name;

    /// The anomalies of a sequential history. Asserts that the phrase table yields the same names.
    fn anomalies(kind: CheckerKind, steps: &[(&str, Value, Value)]) -> Vec<&'static str> {
        let mut checker = WorkloadChecker::new(kind);
        for (f, input, output) in steps {
            for (kind, value) in [(EventKind::Invoke, input), (EventKind::Ok, output)] {
                let (f, value) = ((*f).into(), value.clone());
                let event = Event { line: 1, process: 0, kind, f, key: None, value, failure: None };
                checker.push(event).unwrap();
            }
        }
        let found = checker.conclude(&|_| true);
        let names = Vec::from_iter(found.anomalies.into_iter().flatten());
        for (outcome, name) in [found.answer].into_iter().chain(found.others).zip(&names) {
            let CheckOutcome::Violated { why, .. } = outcome else { panic!("{outcome:?}") };
            let stored = Check::new(kind.name(), CheckVerdict::Violation, why);
            assert_eq!(anomaly_name(&stored), *name, "{stored:?}");
        }
        names
    }

    #[test]
    fn workload_checkers_name_their_anomalies_as_the_table_does() {
        use CheckerKind::{Bank, GSet, Kafka, Lock, SetFull, TotalQueue, Watch};
        use Value::{Int, Null};
        let list = |items: &[i64]| Value::list(items.iter().copied().map(Int));
        let pairs = |pairs: &[[i64; 2]]| Value::list(pairs.iter().map(|it| list(it)));
        let put = |f, value| (f, Int(value), Int(value));
        let read = |items: &[i64]| ("read", Null, list(items));

        let set = [put("add", 1), put("add", 2), read(&[1, 1, 7])];
        assert_eq!(anomalies(SetFull, &set), ["duplicate", "unexpected-element", "lost-element"]);
        assert_eq!(anomalies(GSet, &set), ["unexpected-element", "lost-element"]);
        let queue = [put("enqueue", 1), ("drain", Null, list(&[7]))];
        assert_eq!(anomalies(TotalQueue, &queue), ["lost-element", "unexpected-element"]);
        let bank = [read(&[5, 5]), read(&[-1, 5, 1])];
        assert_eq!(anomalies(Bank, &bank), ["wrong-total", "wrong-balance", "unexpected-account"]);

        let acquire = |token| ("acquire", Null, Int(token));
        let lock = [acquire(5), acquire(6), put("release", 5), acquire(2)];
        assert_eq!(anomalies(Lock, &lock), ["two-holders", "token-order"]);
        assert_eq!(anomalies(Lock, &[("acquire", Null, Value::Bool(false))]), ["refusal"]);

        let watch = |changes: &[[i64; 2]]| ("watch", Int(0), pairs(changes));
        for (changes, name) in [
            (&[[2, 1]][..], "gap"),
            (&[[1, 1], [2, 1]], "duplicate"),
            (&[[1, 2], [2, 1]], "reordering"),
            (&[[1, 7]], "unexpected-change"),
            (&[[1, 2]], "lost-change"),
            (&[], "lost-change"),
        ] {
            let steps = [put("append", 1), put("append", 2), watch(changes)];
            assert_eq!(anomalies(Watch, &steps), [name]);
        }
        let diverged = [put("append", 1), watch(&[[1, 1]]), watch(&[[1, 2]])];
        assert_eq!(anomalies(Watch, &diverged), ["divergence"]);

        let send = |message| ("send", Int(message), Int(0));
        assert_eq!(anomalies(Kafka, &[send(1), send(2)]), ["inconsistent-offsets"]);
    }
}
