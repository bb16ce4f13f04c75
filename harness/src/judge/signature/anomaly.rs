//! Stable names for the ways in which a built-in check can fail.
//!
//! A check names its anomaly in the evidence, except for Raft's invariants: their outcome is a
//! released type that has only a sentence, so a table recognises each anomaly by a phrase. If you
//! reword such a sentence, update its phrase here, keep the anomaly's name, and add both wordings
//! to `judge::compat`.

use results::Check;
use results::evidence::Evidence;

use crate::judge::compat::{self, Phrases};

/// The name of a finding that its check does not classify.
pub const OTHER: &str = "other";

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

/// The name of a violated check's first anomaly; empty if the check has one kind of finding.
pub fn name(check: &Check) -> String {
    let Evidence { anomaly, guarantee, unmet, .. } = Evidence::of(check);
    let classify = || {
        let (_, phrases) =
            RAFT_PHRASES.iter().chain(compat::PHRASES).find(|(name, _)| *name == check.name)?;
        let text = if unmet.is_empty() { &check.reason } else { &unmet.join("\n") };
        // Stored verdicts and manifests may have an earlier wording.
        let text = compat::current_wording(text);
        let name = phrases.iter().find(|(phrase, _)| text.contains(phrase)).map(|(_, name)| *name);
        Some(name.unwrap_or(OTHER).to_owned())
    };
    anomaly.or(guarantee).or_else(classify).unwrap_or_default()
}

/// The cause in the signature of that anomaly: its name, and its circumstance in parentheses.
pub fn cause(check: &Check) -> String {
    match Evidence::of(check).circumstance {
        Some(circumstance) => format!("{} ({circumstance})", name(check)),
        None => name(check),
    }
}

/// The further anomalies of a violated check, each as a check of its own.
pub fn others(check: &Check) -> impl Iterator<Item = Check> {
    Evidence::of(check).others.into_iter().flatten().map(|evidence| {
        // Only `add` stores a complete reason. Otherwise, build the reason from the anomaly's name
        // and the checker's explanation.
        let explained = || [&evidence.anomaly, &evidence.why].into_iter().flatten().cloned();
        let reason = evidence.reason.clone();
        let reason = reason.unwrap_or_else(|| Vec::from_iter(explained()).join(": "));
        Check::new(&check.name, check.verdict, reason).with_evidence(evidence.into())
    })
}

/// Adds the anomalies of `other` to the evidence of `check`, skipping the kinds that `check`
/// already has. Both arguments must be violations of the same check.
pub fn add(check: &mut Check, other: &Check) {
    let own = name(check);
    let Evidence { circumstance, .. } = Evidence::of(check);
    let mut all = Evidence::of(check).others.unwrap_or_default();
    let count = all.len();
    for other in [other.clone()].into_iter().chain(others(other)) {
        let (name, mut evidence) = (name(&other), Evidence::of(&other));
        let kind = (Some(&name), &evidence.circumstance);
        if kind != (Some(&own), &circumstance)
            && all.iter().all(|it| (it.anomaly.as_ref(), &it.circumstance) != kind)
        {
            (evidence.anomaly, evidence.reason) = (Some(name), Some(other.reason));
            evidence.others = None;
            all.push(evidence);
        }
    }
    if all.len() > count {
        // Store the anomaly's name explicitly: once the reason of `other` is appended, the reason
        // of `check` no longer identifies the anomaly.
        check.add_evidence(|it| (it.anomaly, it.others) = (Some(own), Some(all)));
    }
}

/// One check with the first anomaly of each kind among these violations; `None` if there are none.
pub fn combine(violations: impl IntoIterator<Item = Check>) -> Option<Check> {
    violations.into_iter().reduce(|mut first, other| {
        add(&mut first, &other);
        first
    })
}
