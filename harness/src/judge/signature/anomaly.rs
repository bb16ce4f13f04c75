//! Stable names for the ways in which a built-in check can fail.
//!
//! A check names its anomaly in the evidence, except for Raft's invariants: their outcome is a
//! released type that has only a sentence, so a table recognises each anomaly by a phrase. If you
//! reword such a sentence, update its phrase here, keep the anomaly's name, and add both wordings
//! to `judge::compat`.

use results::Check;
use results::evidence::{Evidence, Omitted};

use crate::judge::compat::{self, Phrases};

/// The name of a finding that its check does not classify.
pub const OTHER: &str = "other";

/// Beyond this many further anomalies, a check lists only the first of each kind.
const OTHERS_MAX: usize = 200;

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

/// Adds the anomalies of further violations of the same check to the evidence of `check`.
pub fn add(check: &mut Check, further: impl IntoIterator<Item = Check>) {
    // The first anomaly's name is stored, because a reason that grows no longer identifies it.
    let mut first = Evidence::of(check);
    first.anomaly = Some(name(check));
    let mut all = first.others.take().unwrap_or_default();

    let with_others = |it: Check| Vec::from_iter([it.clone()].into_iter().chain(others(&it)));
    for other in further.into_iter().flat_map(with_others) {
        let mut evidence = Evidence::of(&other);
        (evidence.anomaly, evidence.others) = (Some(name(&other)), None);
        evidence.reason = Some(other.reason);

        let is_full = all.len() >= OTHERS_MAX;
        let same_kind = [&mut first]
            .into_iter()
            .chain(&mut all)
            .find(|it| it.anomaly == evidence.anomaly && it.circumstance == evidence.circumstance);
        match same_kind.filter(|_| is_full) {
            Some(listed) => {
                listed.omitted = listed.omitted.max(evidence.omitted).max(Some(Omitted::Repeats));
            }
            None => all.push(evidence),
        }
    }

    if !all.is_empty() {
        check.add_evidence(|it| {
            (it.anomaly, it.omitted, it.others) = (first.anomaly, first.omitted, Some(all));
        });
    }
}

/// One check with the anomalies of all these violations; `None` if there are none.
pub fn combine(violations: impl IntoIterator<Item = Check>) -> Option<Check> {
    let mut violations = violations.into_iter();
    let mut first = violations.next()?;
    add(&mut first, violations);
    Some(first)
}
