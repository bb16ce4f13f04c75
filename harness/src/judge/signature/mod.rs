//! Failure signatures: the cause of a finding, without run-specific details.
//!
//! A signature is `CHECK: CAUSE`. The cause is a message without its numbers (`text`), or the name
//! of an anomaly (`anomaly`). A crash has the signature `crash: MESSAGE`, whether it was seen as an
//! exit, as a line of the log, or both. As a pattern, `CHECK` alone matches every cause, an anomaly
//! alone matches each of its circumstances, and `*` any text.
//!
//! Soak groups, known failures, `score`, `shrink`, `[expect]` and `replay` all compare failures
//! with [`Signature::matches`]. Users' files contain signatures, so anomaly names are stable.

pub(super) mod anomaly;
pub(super) mod text;

use std::borrow::Cow;
use std::fmt;

use checker::invariants::Invariant;
use checker::transactions::Isolation;
use results::evidence::{Evidence, Omitted, Record};
use results::{Check, CheckVerdict, RunVerdict};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::run::assertions::ASSERTIONS;
use super::run::commands::COMMANDS;
use super::run::liveness::WERE_ALL_RUNNING;
use super::run::replicas::{self, REPLICAS};
use super::run::run_checks::{LOG_ALARMS, UNEXPECTED_EXIT};
use super::{AVAILABILITY, CheckerChoice, LIVENESS, REGRESSION};
use crate::host::crash_log;
use crate::manifest::{Crash, OMITTED};
use crate::secrets::seen;

/// The check name in the signature of a crash, which `unexpected-exit` or `log-alarms` reports.
const CRASH: &str = "crash";

/// Begins the cause of a data race.
pub const RACE: &str = "data race";

/// The stat that names the earliest violated check, if a node crashed later.
pub const BEFORE_EXIT: &str = "violated_before_exit";

/// The check names under which a soak reports exceeded performance limits.
pub const THRESHOLDS: [&str; 3] = ["outage", "latency", "throughput"];

/// The built-in checks that `is_built_in` cannot look up in another list.
const CHECKS: &[&str] = &[
    "linearizable",
    LIVENESS,
    ASSERTIONS,
    AVAILABILITY,
    COMMANDS,
    "confidentiality",
    "durability",
    REPLICAS,
    LOG_ALARMS,
    "node-contract",
    "ok-fraction",
    "outside-files",
    UNEXPECTED_EXIT,
    "completed",
    "upgrade",
    "vacuity",
    REGRESSION,
];

/// Whether a run can have a built-in check of this name.
pub fn is_built_in(name: &str) -> bool {
    CHECKS.contains(&name)
        || name == CheckerChoice::Revisioned.name()
        || THRESHOLDS.contains(&name)
        || is_property(name)
        || is_level(name)
        || matches!(name.parse(), Ok(CheckerChoice::Workload(_) | CheckerChoice::Stream))
}

fn is_property(name: &str) -> bool {
    Invariant::ALL.iter().any(|invariant| invariant.name() == name)
        || checker::families::ALL.iter().flat_map(|it| it.properties()).any(|it| it.name == name)
}

fn is_level(name: &str) -> bool {
    name.parse::<Isolation>().is_ok_and(|level| level.name() == name)
}

/// The signature of a finding, or a pattern of signatures.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Signature {
    check: String,
    /// Empty for a check with one kind of finding, and in a pattern that matches every cause.
    cause: String,
}

/// One distinct failure of a violated check.
#[derive(Clone, Debug)]
pub struct Finding<'a> {
    pub signature: Signature,
    /// The violated check. For each failure after its first, this is a copy with that failure's
    /// reason and evidence.
    pub check: Cow<'a, Check>,
}

/// The first finding of each signature of each check, in the order of the checks.
pub fn findings(verdict: &RunVerdict) -> Vec<Finding<'_>> {
    let mut seen = std::collections::BTreeSet::new();
    let mut all = every_finding(verdict);
    all.retain(|it| seen.insert((it.check.name.clone(), it.signature.clone())));
    all
}

fn every_finding(verdict: &RunVerdict) -> Vec<Finding<'_>> {
    let violated = verdict.checks.iter().filter(|check| check.verdict == CheckVerdict::Violation);
    let mut all: Vec<Finding<'_>> = violated.flat_map(Finding::all).collect();
    // If an alarm's text is part of an exit's message, both are the same crash, and share the
    // exit's signature.
    let exits = all.iter().filter(|it| it.check.name == UNEXPECTED_EXIT);
    let exits = Vec::from_iter(
        exits.map(|it| (it.by_log().unwrap_or(it.signature.clone()), it.signature.clone())),
    );
    for Finding { signature, .. } in all.iter_mut().filter(|it| it.check.name == LOG_ALARMS) {
        let exact = exits.iter().find(|exit| exit.0.cause == signature.cause);
        if let Some(exit) = exact.or_else(|| exits.iter().find(|exit| exit.0.has_part(signature))) {
            signature.clone_from(&exit.1);
        }
    }
    all
}

/// The distinct failures of a verdict: one that preceded a crash, then the most specific. Two kinds
/// of consequence are omitted: violations that another check implies, and a lack of progress after
/// a crash if some node was still down.
pub fn causes(verdict: &RunVerdict) -> Vec<Finding<'_>> {
    let mut seen = std::collections::BTreeSet::new();
    let mut all = every_cause(verdict);
    all.retain(|it| seen.insert(it.signature.clone()));
    all
}

/// Like [`causes`], with a finding for each key, object, exit or alarm.
pub fn every_cause(verdict: &RunVerdict) -> Vec<Finding<'_>> {
    let mut all = every_finding(verdict);
    let exits = all.iter().filter(|it| it.check.name == UNEXPECTED_EXIT);
    let exits = Vec::from_iter(exits.map(|it| it.signature.clone()));
    all.retain(|finding @ Finding { signature, check }| {
        let is_explained = !exits.is_empty() && check.evidence[WERE_ALL_RUNNING] != true;
        let is_consequence = check.is_implied() || is_explained && signature.is_about_progress();
        let repeats_exit = check.name == LOG_ALARMS
            && exits.contains(signature)
            && finding.omitted() != Some(Omitted::Findings);
        !is_consequence && !repeats_exit
    });

    let first = verdict.stats.get(BEFORE_EXIT).and_then(Json::as_str);
    all.sort_by_cached_key(|it| (Some(it.check.name.as_str()) != first, it.signature.rank()));
    all
}

impl Finding<'_> {
    /// For a crash that the tracer has identified: the signature that its log alone gives, as in
    /// real time and in the files of earlier versions. For a data race: the signature of its first
    /// line as a plain alarm, which those files have too.
    pub fn by_log(&self) -> Option<Signature> {
        let record = Record::from(self.check.evidence.get(0)?.clone());
        match self.check.name.as_str() {
            UNEXPECTED_EXIT if record.signature.is_some() => Some(Signature::of_exit(&record)),
            LOG_ALARMS if !record.stacks.is_empty() => Some(Signature::of_alarm(&record.stacks)),
            _ => None,
        }
    }

    /// What its check left out, besides this finding.
    pub fn omitted(&self) -> Option<Omitted> {
        let evidence = Evidence::of(&self.check);
        evidence.records().first().map_or(evidence.omitted, |it| it.omitted)
    }

    /// The findings of a violated check, of which there is at least one.
    fn all(check: &Check) -> Vec<Finding<'_>> {
        let mut parts = parts(check).into_iter();
        let signature = parts.next().map_or_else(|| Signature::new(&check.name, ""), |it| it.0);
        let others = parts.map(|(signature, mut own)| {
            own.outside_model = check.outside_model;
            Finding { signature, check: Cow::Owned(own) }
        });
        [Finding { signature, check: Cow::Borrowed(check) }].into_iter().chain(others).collect()
    }
}

/// The failures in the evidence of a violated check, each with a check that describes it alone.
fn parts(check: &Check) -> Vec<(Signature, Check)> {
    let name = check.name.as_str();
    // The signature and the reason of each record.
    let of_records = |describe: &dyn Fn(&Record) -> (Signature, String)| {
        let records = check.evidence.as_array().into_iter().flatten();
        let repeats = records.clone().flat_map(|it| {
            let Record { node, signature, more, .. } = Record::from(it.clone());
            let record = move |text| json!({ "node": node, "signature": signature, "text": text });
            more.into_iter().map(record)
        });

        let part = |json: Json| {
            let (signature, reason) = describe(&json.clone().into());
            (signature, Check::new(name, check.verdict, reason).with_evidence(json!([json])))
        };
        records.cloned().chain(repeats).map(part).collect()
    };

    let node = |it: &Record| it.node.as_ref().map_or_else(String::new, ToString::to_string);
    let ending = |it: &Record| {
        let seconds = it.time.unwrap_or(0) as f64 / 1e9;
        let said = crash_log::cause(&it.log_tail).map(|line| format!(": {line}"));
        format!("{seconds:.3} s into the run: {}{}", it.status, said.unwrap_or_default())
    };

    match name {
        UNEXPECTED_EXIT => of_records(&|it| match it.signature.as_deref().map(Signature::from) {
            Some(traced) => {
                let reason =
                    format!("node {} crashed with {}, {}", node(it), traced.cause, ending(it));
                (traced, reason)
            }
            None => (
                Signature::of_exit(it),
                format!("node {} exited unexpectedly {}", node(it), ending(it)),
            ),
        }),
        LOG_ALARMS => of_records(&|it| {
            let of_text = || Signature::of_alarm(std::slice::from_ref(&it.text));
            let signature = it.signature.as_deref().map_or_else(of_text, Signature::from);
            (signature, format!("{} logged: {}", node(it), it.text))
        }),
        COMMANDS => of_records(&|it| {
            let signature = Signature::new(name, format!("{}, {}", it.message, it.status));
            (signature, format!("{} failed {}", it.message, ending(it)))
        }),
        // The reason already describes every assertion, but each has its own time.
        ASSERTIONS => (Evidence::of(check).failures.iter().enumerate())
            .map(|(at, failure)| {
                let mut own = check.clone();
                own.evidence["failures"].as_array_mut().into_iter().for_each(|it| it.swap(0, at));
                (Signature::new(name, text::of(&failure.message)), own)
            })
            .collect(),
        REPLICAS if check.evidence["anomaly"].is_null() => (replicas::parts(check).into_iter())
            .map(|(cause, own)| (Signature::new(name, cause), own))
            .collect(),
        _ if is_built_in(name) => ([check.clone()].into_iter().chain(anomaly::others(check)))
            .map(|own| (Signature::new(name, anomaly::cause(&own)), own))
            .collect(),
        _ => vec![(Signature::new(name, text::of_verdict(check)), check.clone())],
    }
}

impl Signature {
    pub(crate) fn new(check: &str, cause: impl Into<String>) -> Signature {
        Signature { check: check.to_owned(), cause: cause.into() }
    }

    fn of_exit(exit: &Record) -> Signature {
        let (log, status) = (&exit.log_tail, exit.status.replace(" (core dumped)", ""));
        let plain = || crash_log::identify_plain(log, status.starts_with("exit code"));
        let message = crash_log::identify(log).or_else(plain);
        let cause = message.map(|it| text::of(&it)).filter(|it| !it.is_empty());
        Signature::new(CRASH, cause.unwrap_or_else(|| text::of(&status)))
    }

    /// The signature of a crash that the tracer saw, unless its log identifies it better.
    pub(super) fn of_crash(crash: &Crash, log: &[String]) -> Option<Signature> {
        // Programs abort through a helper, which first prints the reason.
        let has_reason = crash.signal == "SIGABRT"
            && !crash.was_handled
            && crash_log::identify(log)
                .or_else(|| crash_log::identify_plain(log, false))
                .is_some_and(|it| !it.to_lowercase().contains("warn"));
        let offset = crash.offset.map(|it| format!(" [offset {it}]")).unwrap_or_default();
        let cause = text::of(&format!("{} in {}{offset}", crash.signal, crash.place));
        (!has_reason && !crash_log::is_distinctive(log, &crash.place))
            .then(|| Signature::new(CRASH, cause))
    }

    /// Whether it has the form of [`Signature::of_crash`].
    fn is_traced(&self) -> bool {
        self.check == CRASH
            && matches!(Vec::from_iter(self.cause.split(' '))[..], [signal, "in", place, ..] if signal.starts_with("SIG") && place != "process")
    }

    /// Whether a run may have this crash under another signature, because no tracer saw it.
    pub fn may_be_untraced_in(&self, verdict: &RunVerdict) -> bool {
        self.is_traced()
            && findings(verdict)
                .iter()
                .any(|it| it.signature.check == CRASH && !it.signature.is_traced())
    }

    /// The signature of an alarm, given its log line and the lines that follow.
    pub(super) fn of_alarm(lines: &[String]) -> Signature {
        match crash_log::identify_first(lines) {
            Some(message) => Signature::new(CRASH, text::of(&message)),
            None => Signature::new(LOG_ALARMS, text::of(lines.first().map_or("", String::as_str))),
        }
    }

    /// The signature of a data race between these functions.
    pub(super) fn of_race(race: &crash_log::Race) -> Signature {
        Signature::new(LOG_ALARMS, text::of(&format!("{RACE} {race}")))
    }

    pub fn is_race(&self) -> bool {
        self.check == LOG_ALARMS && self.cause.starts_with(RACE)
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
    fn has_part(&self, other: &Signature) -> bool {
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

    fn is_about_progress(&self) -> bool {
        [LIVENESS, AVAILABILITY].contains(&self.check.as_str())
            || self.check == REPLICAS && self.cause == replicas::UNANSWERED
    }

    /// Orders by specificity: crashes, other messages of the system, protocol invariants, history
    /// anomalies, and lack of progress.
    fn rank(&self) -> u8 {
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
        let is_unnamed = self.cause == anomaly::OTHER && !self.is_message();
        if is_unnamed { Signature::new(&self.check, "") } else { self.clone() }
    }

    /// The pattern that matches this failure in another build, whose source lines may have moved.
    #[must_use]
    pub fn in_any_build(&self) -> Signature {
        Signature::new(&self.check, text::with_any_line(&self.cause))
    }

    /// The source line that identifies a crash, if one does.
    pub fn line(&self) -> Option<u32> {
        let (_, line) = self.cause.strip_suffix(']')?.rsplit_once(" [line ")?;
        line.parse().ok()
    }

    /// The pattern that reports show: a wildcard replaces each secret.
    #[must_use]
    pub fn masked(&self) -> Signature {
        match self.is_message() {
            true => Signature::new(&self.check, seen::masked(&self.cause).replace(OMITTED, "*")),
            false => self.clone(),
        }
    }

    /// Whether two failures of one check share at least half of the words of the shorter.
    pub fn resembles(&self, other: &Signature) -> bool {
        // Every race has the same words around its two functions.
        let [own, others] = [self, other].map(|it| match it.is_race() {
            true => it.cause.split(" between ").skip(1).flat_map(|it| it.split(" and ")).collect(),
            false => std::collections::BTreeSet::from_iter(it.cause.split_whitespace()),
        });
        self.check == other.check
            && 2 * own.intersection(&others).count() >= own.len().min(others.len())
    }

    /// Whether this failure may keep a run from showing the `wanted` one: it takes a node or the
    /// service down, or it is of the same check, which may stop at its first anomaly.
    pub fn may_hide(&self, wanted: &Signature) -> bool {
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
        has_cause && is_same_check()
    }

    /// Whether this pattern describes the finding. A bare check name matches only findings of that
    /// check.
    pub fn describes(&self, finding: &Finding<'_>) -> bool {
        match self.is_check() {
            true => self.check == finding.check.name,
            false => {
                self.matches(&finding.signature)
                    || finding.by_log().is_some_and(|it| self.matches(&it))
            }
        }
    }

    /// The check of the first finding that this pattern describes.
    pub fn find<'a>(&self, verdict: &'a RunVerdict) -> Option<Cow<'a, Check>> {
        every_finding(verdict)
            .into_iter()
            .find(|finding| self.describes(finding))
            .map(|it| it.check)
    }
}

/// Parses a signature. A message is normalised, so users may paste it with its numbers.
impl From<&str> for Signature {
    fn from(written: &str) -> Signature {
        let (check, cause) = written.split_once(": ").unwrap_or((written, ""));
        let mut signature = Signature::new(check.trim(), cause.trim());
        if signature.is_message() && !signature.cause.is_empty() {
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
        match self.cause.is_empty() {
            true => f.write_str(&self.check),
            false => write!(f, "{}: {}", self.check, self.cause),
        }
    }
}

#[cfg(test)]
mod tests;
