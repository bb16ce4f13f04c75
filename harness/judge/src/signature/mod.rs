//! Failure signatures: the cause of a finding, without run-specific details.
//!
//! A signature is `CHECK: CAUSE`. The cause is a message without its numbers (`text`), or the name
//! of an anomaly. A crash has the signature `crash: MESSAGE`, whether it was seen as an
//! exit, as a line of the log, or both. As a pattern, `CHECK` alone matches every cause, an anomaly
//! alone matches each of its circumstances, a message alone each `place` and `detail`, and `*` any text.
//!
//! Soak groups, known failures, `score`, `shrink`, `[expect]` and `replay` all compare failures
//! with [`Signature::matches`]. Users' files contain signatures, so anomaly names are stable.

pub(super) mod detail;
mod place;
pub(super) mod text;

use std::fmt;

use checker::invariants::Invariant;
use checker::transactions::Isolation;
use cluster::host::crash_log;
use cluster::manifest::{Crash, OMITTED};
use cluster::secrets::seen;
use serde::{Deserialize, Serialize};

use super::run::run_checks::{LOG_ALARMS, UNEXPECTED_EXIT};
use super::{
    APPLY_ORDER, ASSERTIONS, AVAILABILITY, COMMANDS, CheckerChoice, LIVENESS, REGRESSION, REPLICAS,
};
pub use cluster::host::crash_log::RACE;

/// The check name in the signature of a crash, which `unexpected-exit` or `log-alarms` reports.
pub const CRASH: &str = "crash";

/// The name of an anomaly that its check does not classify.
pub const OTHER: &str = "other";

/// The anomaly of a replica that stays unavailable.
pub(crate) const UNANSWERED: &str = "unanswered";

/// The check name under which a soak reports that the nodes of a run never served.
pub const START: &str = "start";

/// The check name under which a case of the Raft suite reports its own expectation.
pub const RAFT_SUITE: &str = "raft-suite";

/// The check names under which a soak reports exceeded performance limits.
pub const THRESHOLDS: [&str; 3] = ["outage", "latency", "throughput"];

/// The built-in checks that `built_in_checks` cannot look up in another list.
const CHECKS: &[&str] = &[
    "linearizable",
    LIVENESS,
    APPLY_ORDER,
    ASSERTIONS,
    AVAILABILITY,
    COMMANDS,
    RAFT_SUITE,
    "confidentiality",
    "durability",
    "staleness",
    REPLICAS,
    LOG_ALARMS,
    "node-contract",
    "ok-fraction",
    "outside-files",
    UNEXPECTED_EXIT,
    "completed",
    START,
    "upgrade",
    "vacuity",
    REGRESSION,
];

/// Whether a run can have a built-in check of this name.
pub fn is_built_in(name: &str) -> bool {
    built_in_checks().any(|it| it == name)
}

/// The names of all built-in checks.
pub fn built_in_checks() -> impl Iterator<Item = &'static str> {
    let has_own_check = |it: &CheckerChoice| {
        matches!(it, CheckerChoice::Workload(_) | CheckerChoice::Stream | CheckerChoice::Revisioned)
    };
    let of_workloads = CheckerChoice::all().filter(has_own_check).map(CheckerChoice::name);
    CHECKS.iter().copied().chain(THRESHOLDS).chain(properties()).chain(levels()).chain(of_workloads)
}

fn properties() -> impl Iterator<Item = &'static str> {
    let of_families = checker::families::ALL.iter().flat_map(|it| it.properties());
    Invariant::ALL.iter().map(|it| it.name()).chain(of_families.map(|it| it.name))
}

fn levels() -> impl Iterator<Item = &'static str> {
    Isolation::all().map(Isolation::name)
}

fn is_property(name: &str) -> bool {
    properties().any(|it| it == name)
}

fn is_level(name: &str) -> bool {
    levels().any(|it| it == name)
}

/// The signature of a finding, or a pattern of signatures.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Signature {
    check: String,
    /// Empty for a check with one kind of finding, and in a pattern that matches every cause.
    cause: String,
    /// What tells errors with this message apart. Empty in a pattern that matches all of them.
    detail: String,
    /// Where a crash happened, unless its cause says so. Empty in a pattern that matches any place.
    place: String,
}

impl Signature {
    pub fn new(check: &str, cause: impl Into<String>) -> Signature {
        Signature { check: check.to_owned(), cause: cause.into(), ..Signature::default() }
    }

    fn with_detail(self, detail: impl Into<String>) -> Signature {
        Signature { detail: detail.into(), ..self }
    }

    /// The same, at the place that a log shows.
    fn at(self, place: Option<crash_log::Place>) -> Signature {
        Signature { place: place.map_or_default(|it| place::of_log(&it, &self.cause)), ..self }
    }

    /// The same, at the place that the tracer saw, unless it has one.
    pub(super) fn or_at(self, crash: &Crash) -> Signature {
        match self.place.is_empty() {
            true => Signature { place: place::of_tracer(crash, &self.cause), ..self },
            false => self,
        }
    }

    /// The pattern that matches this crash at any place, if it has one.
    pub(super) fn anywhere(&self) -> Option<Signature> {
        (!self.place.is_empty()).then(|| Signature { place: String::new(), ..self.clone() })
    }

    /// The same, with each of its texts changed.
    fn map(&self, change: impl Fn(&str) -> String) -> Signature {
        let [cause, detail, place] = [&self.cause, &self.detail, &self.place].map(|it| change(it));
        Signature { check: self.check.clone(), cause, detail, place }
    }

    /// Reads the parts in brackets at the end of a message.
    fn with_brackets(self) -> Signature {
        let (rest, detail) = detail::split(&self.cause);
        let (cause, place) = place::split(rest);
        let [cause, detail, place] = [cause, detail, place].map(str::to_owned);
        Signature { cause, detail, place, ..self }
    }

    /// `CHECK: undecided (CIRCUMSTANCE)`. Without a circumstance, the reason's first clause is one, and
    /// the cause of an exit if its further lines quote a log.
    pub(super) fn of_undecided(check: &str, circumstance: Option<&str>, reason: &str) -> Signature {
        let first = reason.split("; ").flat_map(|it| it.split(": ")).next().unwrap_or_default();
        let mut clause = text::of(first);

        let log = Vec::from_iter(reason.lines().skip(1).map(|it| it.trim_prefix("  ").to_owned()));
        if !log.is_empty() {
            let exit = Signature::of_exit("exit code 1", &log).at(None);
            if !exit.is_vague() || first.contains("exit code") {
                clause += exit.to_string().trim_start_matches(CRASH);
            }
        }
        Signature::of_anomaly(
            check,
            "undecided",
            Some(&seen::masked(circumstance.unwrap_or(&clause))),
        )
    }

    /// `CHECK: ANOMALY (REFINEMENT)`. A check with one kind of finding has an empty anomaly.
    pub(super) fn of_anomaly(check: &str, anomaly: &str, refinement: Option<&str>) -> Signature {
        match refinement {
            Some(it) => Signature::new(check, format!("{anomaly} ({it})").trim_start()),
            None => Signature::new(check, anomaly),
        }
    }

    /// Reads the signature of a stored finding, which is already normalised.
    pub fn stored(text: &str) -> Signature {
        let (check, cause) = text.split_once(": ").unwrap_or((text, ""));
        let signature = Signature::new(check, cause);
        if signature.is_message() { signature.with_brackets() } else { signature }
    }

    /// The signature that an exit's status and log give.
    pub(super) fn of_exit(status: &str, log: &[String]) -> Signature {
        let status = status.replace(" (core dumped)", "");
        let plain = || crash_log::identify_plain(log, status.starts_with("exit code"));
        let message = crash_log::identify(log).or_else(plain).filter(|it| !text::of(it).is_empty());
        let message = message.unwrap_or_else(|| status.clone());

        let previous = crash_log::previous_message(log, &message);
        let code = status.strip_prefix("exit code ").and_then(|it| it.split(' ').next());
        let detail = match message == status && status.starts_with("SIGABRT") {
            true => detail::of_abort(log),
            false => detail::of(&message, previous.as_deref(), code),
        };
        let place = crash_log::place_of_abort(log).or_else(|| crash_log::last_place(log));
        Signature::of_message(&message).with_detail(detail).at(place)
    }

    /// Another name of a crash, if its last words are not its message.
    pub(super) fn of_last_words(status: &str, log: &[String]) -> Option<Signature> {
        let has_aborted = status.starts_with("SIGABRT") || status.starts_with("exit code 134");
        let words = Signature::of_message(&crash_log::last_words(log, has_aborted)?);
        let own = Signature::of_exit(status, log);
        (!own.has_part(&words)).then(|| words.with_detail(own.detail))
    }

    /// The signature of a crash with this message.
    pub(super) fn of_message(message: &str) -> Signature {
        Signature::new(CRASH, text::of(message))
    }

    /// The signature of a crash that the tracer saw, unless its log identifies it better.
    pub(super) fn of_crash(crash: &Crash, log: &[String]) -> Option<Signature> {
        // Programs abort through a helper, which first prints the reason.
        let has_reason = crash.signal == "SIGABRT"
            && !crash.was_handled
            && crash_log::identify(log)
                .or_else(|| crash_log::identify_plain(log, false))
                .is_some_and(|it| !it.to_lowercase().contains("warn"));
        let offset = crash.offset.map_or_default(|it| format!(" [offset {it}]"));
        let cause = text::of(&format!("{} in {}{offset}", crash.signal, crash.place));
        let detail = if crash.signal == "SIGABRT" { detail::of_abort(log) } else { String::new() };
        (!has_reason && !crash.place.is_empty() && !crash_log::is_distinctive(log, &crash.place))
            .then(|| {
                Signature::new(CRASH, cause).with_detail(detail).at(crash_log::place_of_abort(log))
            })
    }

    /// Whether it has the form of [`Signature::of_crash`].
    pub(super) fn is_traced(&self) -> bool {
        self.check == CRASH
            && matches!(Vec::from_iter(self.cause.split(' '))[..], [signal, "in", place, ..] if signal.starts_with("SIG") && place != "process")
    }

    /// The signature of an alarm, given its log line and the lines that follow.
    pub(super) fn of_alarm(lines: &[String]) -> Signature {
        let (check, message) = match crash_log::identify_first(lines) {
            Some(message) => (CRASH, message),
            None => (LOG_ALARMS, lines.first().cloned().unwrap_or_default()),
        };
        let signature = Signature::new(check, text::of(&message));
        signature.with_detail(detail::of(&message, None, None)).at(crash_log::first_place(lines))
    }

    /// The signature of a data race between these functions.
    pub(super) fn of_race(race: &crash_log::Race) -> Signature {
        Signature::new(LOG_ALARMS, text::of(&race.cause))
    }

    /// The same for an uncaught error, which needs no `alarms` to be found again.
    pub(super) fn into_crash(self) -> Signature {
        Signature { check: CRASH.to_owned(), ..self }
    }

    pub(super) fn is_crash(&self) -> bool {
        self.check == CRASH
    }

    /// The name of its anomaly, without the refinement.
    pub fn anomaly(&self) -> &str {
        self.cause.split_once(" (").map_or(&self.cause, |(anomaly, _)| anomaly)
    }

    pub fn is_race(&self) -> bool {
        self.check == LOG_ALARMS && text::is_of_race_detector(&self.cause)
    }

    /// The name of its check.
    pub fn check(&self) -> &str {
        if self.check == CRASH { UNEXPECTED_EXIT } else { &self.check }
    }

    /// Its cause; empty if it has none.
    pub fn cause(&self) -> &str {
        &self.cause
    }

    /// Whether it is only the name of a check.
    pub fn is_check(&self) -> bool {
        self.cause.is_empty() && self.check != CRASH
    }

    /// Whether `check` can report a finding with this signature.
    pub fn is_of(&self, check: &str) -> bool {
        self.check() == check || (self.check == CRASH && check == LOG_ALARMS)
    }

    /// Whether the cause is a message of the system, and so identifies a source location.
    pub fn is_message(&self) -> bool {
        [CRASH, UNEXPECTED_EXIT, LOG_ALARMS, ASSERTIONS].contains(&self.check.as_str())
    }

    /// Whether the cause of `other` is one of this crash's messages, perhaps without the source
    /// location.
    pub(super) fn has_part(&self, other: &Signature) -> bool {
        let whole = format!("; {}; ", self.cause);
        ["; ", " in ", " ["].iter().any(|end| whole.contains(&format!("; {}{end}", other.cause)))
    }

    /// Whether it is the signature of an exit without a diagnostic. Many causes share such a
    /// signature.
    pub fn is_vague(&self) -> bool {
        let is_status =
            ["SIG", "exit code #", "signal #"].iter().any(|it| self.cause.starts_with(it));
        let is_status = is_status && !self.cause.contains(':') && !self.is_traced();
        self.check == CRASH && (is_status || self.cause.ends_with(crash_log::LAST_LINE))
    }

    pub fn is_about_progress(&self) -> bool {
        [LIVENESS, AVAILABILITY].contains(&self.check.as_str())
            || self.check == REPLICAS && self.anomaly() == UNANSWERED
    }

    /// Orders by specificity: crashes, other messages of the system, protocol invariants, history
    /// anomalies, and lack of progress.
    pub fn rank(&self) -> u8 {
        match self.check.as_str() {
            CRASH => 0,
            _ if self.is_message() => 1,
            name if is_property(name) => 2,
            _ if self.is_about_progress() => 4,
            _ => 3,
        }
    }

    /// The pattern that matches a recurrence of this failure. For an unclassified anomaly it
    /// matches every cause, because a smaller or later run may classify the anomaly.
    #[must_use]
    pub fn recurrence(&self) -> Signature {
        let is_unnamed = self.cause == OTHER && !self.is_message();
        if is_unnamed { Signature::new(&self.check, "") } else { self.clone() }
    }

    /// The pattern that matches this failure in another build, whose source lines may have moved.
    #[must_use]
    pub fn in_any_build(&self) -> Signature {
        Signature { place: place::in_any_build(&self.place), ..self.map(text::with_any_line) }
    }

    /// The source line that identifies a crash, if one does.
    pub fn line(&self) -> Option<u32> {
        let (_, line) = self.cause.strip_suffix(']')?.rsplit_once(" [line ")?;
        line.parse().ok()
    }

    /// Its masked form, if it has a secret. As a pattern, that matches the exact one.
    pub fn without_secrets(&self) -> Option<Signature> {
        let masked = self.is_message().then(|| self.map(seen::masked)).filter(|it| it != self)?;
        Some(Signature { cause: text::of(&masked.cause), ..masked })
    }

    /// The same, with [`OMITTED`] in place of each secret.
    #[must_use]
    pub fn omitting_secrets(&self) -> Signature {
        self.without_secrets().unwrap_or_else(|| self.clone())
    }

    /// Like [`Signature::matches`], but [`OMITTED`] stands only for a secret, and not for any text.
    pub fn accepts(&self, found: &Signature) -> bool {
        if !self.cause.contains(OMITTED) && !self.detail.contains(OMITTED) {
            return self.matches(found);
        }
        let literal = |it: &Signature| it.map(|text| text.replace(OMITTED, "\0"));
        literal(self).matches(&literal(&found.omitting_secrets()))
    }

    /// The pattern that reports show: a wildcard replaces each secret.
    #[must_use]
    pub fn masked(&self) -> Signature {
        match self.is_message() {
            true => self.map(|it| seen::masked(it).replace(OMITTED, "*")),
            false => self.clone(),
        }
    }

    /// Whether two failures of one check share at least half of the words of the shorter.
    pub(crate) fn resembles(&self, other: &Signature) -> bool {
        // Every race has the same words around its two functions.
        let [own, others] = [self, other].map(|it| match it.cause.starts_with(RACE) {
            true => it.cause.split(" between ").skip(1).flat_map(|it| it.split(" and ")).collect(),
            false => std::collections::BTreeSet::from_iter(it.cause.split_whitespace()),
        });
        self.check == other.check
            && 2 * own.intersection(&others).count() >= own.len().min(others.len())
    }

    /// Whether this failure may keep a run from showing the `wanted` one: it takes a node or the
    /// service down, or it is of the same check, which may stop at its first anomaly.
    pub(crate) fn may_hide(&self, wanted: &Signature) -> bool {
        self.check == CRASH
            || self.is_about_progress()
            || self.check == wanted.check && !self.is_message()
    }

    /// Whether this pattern describes a finding with the signature `found`.
    pub fn matches(&self, found: &Signature) -> bool {
        if self.cause.is_empty() {
            return self.check == found.check || found.is_of(&self.check);
        }
        let is_logged = |check: &str| [CRASH, LOG_ALARMS].contains(&check);
        // An anomaly such as G1c is the same at every level that forbids it.
        let is_same_check = || {
            self.check == found.check
                || (is_logged(&self.check) && is_logged(&found.check))
                || (is_level(&self.check) && is_level(&found.check))
        };
        let has_anomaly = |(anomaly, _)| {
            text::matches(&self.cause, anomaly) && !found.is_message() && is_built_in(&found.check)
        };

        // The texts come first, because looking up a check's name is slow.
        let has_cause = text::matches(&self.cause, &found.cause)
            || found.cause.split_once(" (").is_some_and(has_anomaly);
        let has = |own: &str, found| own.is_empty() || text::matches(own, found);
        has_cause
            && has(&self.detail, &found.detail)
            && has(&self.place, &found.place)
            && is_same_check()
    }
}

/// Parses a signature. A message is normalised, so users may paste it with its numbers.
impl From<&str> for Signature {
    fn from(written: &str) -> Signature {
        let (check, cause) = written.split_once(": ").unwrap_or((written, ""));
        let mut signature = Signature::new(check.trim(), cause.trim());
        if signature.is_message() && !signature.cause.is_empty() {
            signature = signature.with_brackets();
            signature.cause = text::of_pattern(&signature.cause);
            if signature.check == UNEXPECTED_EXIT {
                CRASH.clone_into(&mut signature.check);
            }
        }
        signature
    }
}

impl From<String> for Signature {
    fn from(written: String) -> Signature {
        written.as_str().into()
    }
}

impl From<Signature> for String {
    fn from(signature: Signature) -> String {
        signature.to_string()
    }
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.cause.is_empty() {
            return f.write_str(&self.check);
        }
        write!(f, "{}: {}", self.check, self.cause)?;
        let mut brackets = [&self.place, &self.detail].into_iter().filter(|it| !it.is_empty());
        brackets.try_for_each(|it| write!(f, " [{it}]"))
    }
}

#[cfg(test)]
mod tests;
