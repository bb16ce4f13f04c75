//! `verdict.json`: the checks of a run, and its overall verdict.
//!
//! In order of precedence, the overall verdict is violation, harness failure, unknown or valid. A
//! harness failure is recorded separately from the checks, so it cannot mask a proven violation.

use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::evidence::fields::Evidence;
use crate::json_file::{self, HasFormat};
use crate::{Error, write_atomically};

/// Version of the `verdict.json` format.
pub const VERDICT_FORMAT: u32 = 1;

/// Exit codes of the `whitewater` program.
pub mod exit_code {
    /// All applicable checks passed.
    pub const VALID: u8 = 0;
    /// A check found a violation.
    pub const VIOLATION: u8 = 1;
    /// A usage or configuration error, or the nodes never served after their first start.
    pub const USAGE: u8 = 2;
    /// No violation, and at least one check is undecided.
    pub const UNKNOWN: u8 = 3;
    /// The harness itself failed.
    pub const HARNESS_FAILURE: u8 = 4;

    /// The worse of two exit codes. Nothing masks a violation.
    pub fn worst(one: u8, other: u8) -> u8 {
        let rank = |code: u8| match code {
            VIOLATION => 4,
            USAGE => 3,
            HARNESS_FAILURE => 2,
            UNKNOWN => 1,
            _ => 0,
        };
        if rank(other) > rank(one) { other } else { one }
    }
}

/// The result of one check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CheckVerdict {
    /// The property held.
    Valid,
    /// The property was violated, as the evidence shows.
    Violation,
    /// Undecided: for example, a budget ran out, a trace has a gap, or the run was vacuous.
    Unknown,
    /// The system lacks a feature that the check needs.
    Skipped,
}

/// The verdict of a run, or of several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Overall {
    /// At least one check found a violation.
    Violation,
    /// No violation, but the harness failed.
    HarnessFailure,
    /// No violation or harness failure, but a check is undecided, or none applied.
    Unknown,
    /// All applicable checks passed.
    Valid,
}

impl Overall {
    /// The corresponding exit code.
    pub const fn exit_code(self) -> u8 {
        match self {
            Overall::Violation => exit_code::VIOLATION,
            Overall::HarnessFailure => exit_code::HARNESS_FAILURE,
            Overall::Unknown => exit_code::UNKNOWN,
            Overall::Valid => exit_code::VALID,
        }
    }

    /// Its name in `verdict.json` and in tables.
    pub const fn as_str(self) -> &'static str {
        match self {
            Overall::Violation => "violation",
            Overall::HarnessFailure => "harness-failure",
            Overall::Unknown => "unknown",
            Overall::Valid => "valid",
        }
    }

    const fn severity(self) -> u8 {
        match self {
            Overall::Violation => 3,
            Overall::HarnessFailure => 2,
            Overall::Unknown => 1,
            Overall::Valid => 0,
        }
    }

    /// Combines checks and harness failures. If no check applied, the result is unknown.
    pub fn of(
        checks: impl IntoIterator<Item = CheckVerdict>,
        has_harness_failure: bool,
    ) -> Overall {
        let (mut valid, mut violation, mut unknown) = (false, false, false);
        for check in checks {
            match check {
                CheckVerdict::Valid => valid = true,
                CheckVerdict::Violation => violation = true,
                CheckVerdict::Unknown => unknown = true,
                CheckVerdict::Skipped => {}
            }
        }
        if violation {
            Overall::Violation
        } else if has_harness_failure {
            Overall::HarnessFailure
        } else if unknown || !valid {
            Overall::Unknown
        } else {
            Overall::Valid
        }
    }

    /// The worst of several runs or files; `None` when there are none.
    pub fn worst(verdicts: impl IntoIterator<Item = Overall>) -> Option<Overall> {
        verdicts.into_iter().max_by_key(|verdict| verdict.severity())
    }
}

impl CheckVerdict {
    /// Its name in `verdict.json` and in tables.
    pub const fn as_str(self) -> &'static str {
        match self {
            CheckVerdict::Valid => "valid",
            CheckVerdict::Violation => "violation",
            CheckVerdict::Unknown => "unknown",
            CheckVerdict::Skipped => "skipped",
        }
    }
}

/// One check of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Check {
    /// Kebab-case name, such as `linearizable`.
    pub name: String,
    /// Its result.
    pub verdict: CheckVerdict,
    /// An explanation in one sentence, which may be empty.
    #[serde(default)]
    pub reason: String,
    /// Any JSON that supports the result, or null. [`Evidence::of`] reads the known fields.
    #[serde(default)]
    pub evidence: Json,
    /// Whether the run had faults outside the system's fault model.
    #[serde(default, rename = "outside-model", skip_serializing_if = "std::ops::Not::not")]
    pub outside_model: bool,
}

impl Check {
    /// The name of the skipped check that lists what a verdict does not cover.
    pub const NOT_COVERED: &str = "not-covered";

    /// Names observations that the other checks do not cover; `None` if there are none.
    pub fn not_covered(limits: &[String]) -> Option<Check> {
        let skipped = || Check::new(Check::NOT_COVERED, CheckVerdict::Skipped, limits.join("; "));
        (!limits.is_empty()).then(skipped)
    }

    /// How text calls the check with this name. Stored data and users' files keep the name.
    pub fn label_of(name: &str) -> &str {
        if name == "vacuity" { "enough-activity" } else { name }
    }

    /// The [labels](Check::label_of) of these names, separated by commas.
    pub fn labels_of(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
        let labels = names.into_iter().map(|name| Check::label_of(name.as_ref()).to_owned());
        Vec::from_iter(labels).join(", ")
    }

    /// How text calls this check.
    pub fn label(&self) -> &str {
        Check::label_of(&self.name)
    }

    /// A check without evidence.
    pub fn new(name: &str, verdict: CheckVerdict, reason: impl Into<String>) -> Check {
        Check {
            name: name.to_string(),
            verdict,
            reason: reason.into(),
            evidence: Json::Null,
            outside_model: false,
        }
    }

    /// Names the anomaly in one sentence, which also becomes the start of the reason. The rest of
    /// the reason is unchanged, because known-failure files match substrings of it.
    #[must_use]
    pub fn with_headline(mut self, headline: &str) -> Check {
        self.reason = format!("{headline} {}", self.reason);
        self.add_evidence(|it| it.headline = Some(headline.to_owned()));
        self
    }

    /// Marks a violation as a consequence of another check's violation, not a distinct failure.
    #[must_use]
    pub fn implied(mut self) -> Self {
        if self.verdict == CheckVerdict::Violation {
            self.add_evidence(|it| it.implied = true);
        }
        self
    }

    /// Whether it was marked as [`implied`](Self::implied).
    pub fn is_implied(&self) -> bool {
        self.evidence["implied"] == true
    }

    /// The sentence that names the anomaly, if the check gave one.
    pub fn headline(&self) -> Option<&str> {
        self.evidence.get("headline")?.as_str()
    }

    /// The reason without the headline.
    pub fn detail(&self) -> String {
        match self.headline() {
            Some(headline) => self.reason.replacen(&format!("{headline} "), "", 1),
            None => self.reason.clone(),
        }
    }

    /// Replaces the evidence.
    #[must_use]
    pub fn with_evidence(mut self, evidence: Json) -> Check {
        self.evidence = evidence;
        self
    }

    /// Adds advice on how to decide the check.
    #[must_use]
    pub fn with_advice(mut self, to_do: &str) -> Check {
        self.add_evidence(|it| it.to_do = Some(to_do.to_owned()));
        self
    }

    /// Calls `fill` on an empty [`Evidence`], and merges the fields that it sets into the check's
    /// evidence. Does nothing if that evidence is neither null nor an object.
    pub fn add_evidence(&mut self, fill: impl FnOnce(&mut Evidence)) {
        let mut added = Evidence::default();
        fill(&mut added);
        if self.evidence.is_object() || self.evidence.is_null() {
            for (name, value) in added.to_fields() {
                self.evidence[name] = value;
            }
        }
    }
}

/// A failure of the harness or of its host, not of the system under test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HarnessFailure {
    /// The step that failed, such as `injecting kill on n3`.
    pub during: String,
    /// The error.
    pub reason: String,
}

/// The counts of one kind of fault in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultCount {
    /// The fault's name, such as `kill` or `partition-bridge`.
    pub fault: String,
    /// The number of injections.
    pub injected: u64,
    /// The number of injections with evidence of an effect.
    pub effective: u64,
    /// The number of times that the fault was skipped as inapplicable.
    #[serde(default)]
    pub skipped: u64,
}

/// The content of `verdict.json`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunVerdict {
    /// [`VERDICT_FORMAT`].
    pub format: u32,
    /// The run's id, or the path of the file that was judged.
    pub subject: String,
    /// The overall result of the checks and harness failures.
    pub verdict: Overall,
    /// All checks, including skipped ones.
    pub checks: Vec<Check>,
    /// The failures of the harness, in order of occurrence.
    #[serde(default)]
    pub harness_failures: Vec<HarnessFailure>,
    /// Statistics, such as operation counts, rates and latencies. Where they apply, there are also:
    ///
    /// - `signatures`, and the `known_bugs` and `candidate_bugs` that the findings match;
    /// - `lead_up`, `faults_at_sites` and `power_loss`: what preceded a violation;
    /// - `unchecked_properties`, `caveats`, `suspicions`, uncaught `exceptions`, and `exclusions`
    ///   (lines for `[api]`);
    /// - `ok_under_faults`, `exercised`, `disruption`, `messages`, `thresholds`, `cpu_ms` (of a
    ///   single run), `timing` (section 5.6 of the Raft paper) and `gst`.
    #[serde(default)]
    pub stats: Map<String, Json>,
    /// The counts of each kind of fault.
    #[serde(default)]
    pub faults: Vec<FaultCount>,
}

impl RunVerdict {
    /// The key of [`RunVerdict::caveats`] in `stats`.
    pub const CAVEATS: &str = "caveats";
    /// The key in `stats` for descriptions of the site-triggered faults that preceded the first
    /// violation.
    pub const SITES: &str = "faults_at_sites";

    /// Unsupported syscalls that traced programs made, and reasons why the run may not repeat.
    pub fn caveats(&self) -> impl Iterator<Item = &str> {
        let listed = self.stats.get(RunVerdict::CAVEATS).and_then(|it| it.as_array());
        listed.into_iter().flatten().filter_map(|it| it.as_str())
    }

    /// Computes the overall verdict of these checks and failures.
    pub fn new(subject: &str, checks: Vec<Check>, harness_failures: Vec<HarnessFailure>) -> Self {
        let verdicts = checks.iter().map(|check| check.verdict);
        RunVerdict {
            format: VERDICT_FORMAT,
            subject: subject.to_string(),
            verdict: Overall::of(verdicts, !harness_failures.is_empty()),
            checks,
            harness_failures,
            stats: Map::new(),
            faults: Vec::new(),
        }
    }

    /// The corresponding exit code.
    pub fn exit_code(&self) -> u8 {
        self.verdict.exit_code()
    }

    /// The file's text.
    pub fn to_json(&self) -> String {
        let mut text =
            serde_json::to_string_pretty(self).expect("a verdict has string keys and plain values");
        text.push('\n');
        text
    }

    /// Writes the file atomically.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn write(&self, path: &Path) -> Result<(), Error> {
        write_atomically(path, self.to_json().as_bytes())
    }

    /// Reads the file.
    ///
    /// # Errors
    /// [`Error::Io`]; [`Error::Line`] if it is malformed; [`Error::Format`] if it is too new.
    pub fn read(path: &Path) -> Result<RunVerdict, Error> {
        json_file::read(path, "verdict", VERDICT_FORMAT)
    }

    /// Reads the file without the checks' evidence, which is most of its size.
    ///
    /// # Errors
    /// As for [`RunVerdict::read`].
    pub fn read_without_evidence(path: &Path) -> Result<RunVerdict, Error> {
        let brief: Brief = json_file::read(path, "verdict", VERDICT_FORMAT)?;
        let check = |check: BriefCheck| Check {
            outside_model: check.outside_model,
            ..Check::new(&check.name, check.verdict, check.reason)
        };
        Ok(RunVerdict {
            format: brief.format,
            subject: brief.subject,
            verdict: brief.verdict,
            checks: brief.checks.into_iter().map(check).collect(),
            harness_failures: brief.harness_failures,
            stats: brief.stats,
            faults: brief.faults,
        })
    }
}

/// A [`RunVerdict`] without evidence.
#[derive(Deserialize)]
struct Brief {
    format: u32,
    subject: String,
    verdict: Overall,
    checks: Vec<BriefCheck>,
    #[serde(default)]
    harness_failures: Vec<HarnessFailure>,
    #[serde(default)]
    stats: Map<String, Json>,
    #[serde(default)]
    faults: Vec<FaultCount>,
}

#[derive(Deserialize)]
struct BriefCheck {
    name: String,
    verdict: CheckVerdict,
    #[serde(default)]
    reason: String,
    #[serde(default, rename = "outside-model")]
    outside_model: bool,
}

impl HasFormat for RunVerdict {
    fn format(&self) -> u32 {
        self.format
    }
}

impl HasFormat for Brief {
    fn format(&self) -> u32 {
        self.format
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_worse_exit_code_wins() {
        let codes = [Overall::Valid, Overall::Unknown, Overall::HarnessFailure, Overall::Violation];
        for (at, better) in codes.iter().enumerate() {
            for worse in &codes[at..] {
                let (one, other) = (better.exit_code(), worse.exit_code());
                assert_eq!(exit_code::worst(one, other), other);
                assert_eq!(exit_code::worst(other, one), other);
            }
        }
        let found = exit_code::VIOLATION;
        assert_eq!(exit_code::worst(found, exit_code::USAGE), found, "nothing masks a violation");
    }

    #[test]
    fn checks_and_failures_determine_the_exit_code() {
        use CheckVerdict::{Skipped, Unknown, Valid, Violation};
        let rows: [(&[CheckVerdict], bool, u8); 11] = [
            (&[Valid], false, 0),
            (&[Valid, Skipped], false, 0),
            (&[Skipped], false, 3),
            (&[], false, 3),
            (&[Valid, Unknown], false, 3),
            (&[Valid], true, 4),
            (&[Unknown, Valid], true, 4),
            (&[], true, 4),
            (&[Violation, Unknown, Valid], false, 1),
            (&[Violation], true, 1),
            (&[Unknown, Skipped, Violation], true, 1),
        ];
        for (checks, has_harness_failure, code) in rows {
            let overall = Overall::of(checks.iter().copied(), has_harness_failure);
            assert_eq!(overall.exit_code(), code, "{checks:?} {has_harness_failure}");
        }
        let codes = [
            exit_code::VALID,
            exit_code::VIOLATION,
            exit_code::USAGE,
            exit_code::UNKNOWN,
            exit_code::HARNESS_FAILURE,
        ];
        assert_eq!(codes, [0, 1, 2, 3, 4]);
    }

    #[test]
    fn the_worst_verdict_wins() {
        use Overall::{HarnessFailure, Unknown, Valid, Violation};
        let order = [Valid, Unknown, HarnessFailure, Violation];
        for (i, a) in order.into_iter().enumerate() {
            for (j, b) in order.into_iter().enumerate() {
                assert_eq!(Overall::worst([a, b]), Some(order[i.max(j)]));
            }
        }
        assert_eq!(Overall::worst([]), None);
    }

    #[test]
    fn a_verdict_round_trips_with_stable_field_names() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("verdict.json");
        let failure = HarnessFailure { during: "healing".into(), reason: "no space".into() };
        let mut verdict = RunVerdict::new(
            "20261122T142501.123Z-9f3a2c41",
            vec![
                Check::new("linearizable", CheckVerdict::Valid, ""),
                Check::new("election-safety", CheckVerdict::Skipped, "no trace"),
            ],
            vec![failure],
        );
        verdict.faults.push(FaultCount {
            fault: "kill".into(),
            injected: 2,
            effective: 1,
            skipped: 0,
        });
        verdict.write(&path).unwrap();
        assert_eq!(RunVerdict::read(&path).unwrap(), verdict);
        let evidence = verdict.checks[0].clone().with_evidence(json!({"lines": [[1, 2]]}));
        RunVerdict { checks: vec![evidence, verdict.checks[1].clone()], ..verdict.clone() }
            .write(&path)
            .unwrap();
        assert_eq!(RunVerdict::read_without_evidence(&path).unwrap(), verdict);
        let json: Json = serde_json::from_str(&verdict.to_json()).unwrap();
        assert_eq!(json["verdict"], "harness-failure");
        assert_eq!(json["checks"][1]["verdict"], "skipped");
        assert!(json["stats"].is_object());
    }

    #[test]
    fn a_newer_format_is_rejected() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("verdict.json");
        std::fs::write(&path, r#"{"format":99,"shape":"unheard of"}"#).unwrap();
        let error = RunVerdict::read(&path).unwrap_err().to_string();
        assert!(error.contains("verdict format 99") && error.contains("reads format 1"), "{error}");
    }
}
