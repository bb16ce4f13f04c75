//! The results of checks, and the findings of a violated one.
//!
//! They stay typed while a verdict is made. [`Checked::store`] gives the form of `verdict.json`, and
//! [`Findings::of`] reads a stored verdict back without loss.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use checker::invariants::Rule;
use protocol::NodeId;
pub use results::evidence::Examined;
use results::evidence::{Evidence, FindingRecord, Omitted, Repeats, Wording};
use results::timeline::Subject;
use results::{Check, CheckVerdict, HarnessFailure, RunDir, RunVerdict};
use serde_json::{Value as Json, json};

use super::signature::Signature;

/// Beyond this many findings, a check lists only those with a new signature.
pub const LISTED_MAX: usize = 250;

/// One anomaly of one key or object, one exit, or one alarm.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    pub signature: Signature,
    /// Its other signatures, such as the one that a run without the tracer gives it. Patterns match
    /// them too.
    pub aliases: Vec<Signature>,
    /// Its keys or objects, each as JSON text.
    pub keys: BTreeSet<String>,
    pub nodes: BTreeSet<NodeId>,
    /// The history lines at which its operations were invoked.
    pub operations: Vec<u64>,
    /// The history line of its first symptom, if that precedes the end of the evidence.
    pub onset_line: Option<u64>,
    /// The time of its first symptom. [`locate`] supplies it, unless the check has.
    pub onset_ns: Option<u64>,
    /// When its evidence was complete. [`locate`] supplies it.
    pub time_ns: Option<u64>,
    /// The later findings with its signature that are not listed.
    pub repeats: Option<Repeats>,
    /// Its parts for reports, if they are not just the headline and the rest of the reason.
    pub wording: Option<Wording>,
    pub evidence: Evidence,
    /// Its name and reason, as if its check had found nothing else. Until it is stored, the JSON
    /// has only the details that [`Evidence`] has no field for.
    pub check: Check,
}

impl Finding {
    /// A finding with the keys, nodes and operations that its evidence cites.
    pub fn new(
        check: &str,
        signature: Signature,
        reason: impl Into<String>,
        evidence: Evidence,
    ) -> Finding {
        Finding {
            signature,
            aliases: Vec::new(),
            keys: evidence.calls.iter().filter_map(|it| it.key.clone()).collect(),
            nodes: evidence.named_nodes().cloned().collect(),
            operations: evidence.lines.iter().filter_map(|it| it.first().copied()).collect(),
            onset_line: None,
            onset_ns: None,
            time_ns: None,
            repeats: None,
            wording: None,
            evidence,
            check: Check::new(check, CheckVerdict::Violation, reason),
        }
    }

    /// The same, with the signature `CHECK: ANOMALY (REFINEMENT)`. The anomaly is `anomaly` or
    /// `guarantee` of the evidence, and the refinement its `circumstance`. Each may be absent.
    pub fn of_anomaly(check: &str, reason: impl Into<String>, evidence: Evidence) -> Finding {
        let anomaly = evidence.anomaly.as_ref().or(evidence.guarantee.as_ref());
        let signature = Signature::of_anomaly(
            check,
            anomaly.map_or("", |it| it),
            evidence.circumstance.as_deref(),
        );
        Finding::new(check, signature, reason, evidence)
    }

    /// A finding whose evidence is JSON already.
    pub fn of_json(check: &str, signature: Signature, reason: &str, evidence: Json) -> Finding {
        let stored = Check::new(check, CheckVerdict::Violation, reason).with_evidence(evidence);
        Finding {
            check: stored.clone(),
            ..Finding::new(check, signature, "", Evidence::of(&stored))
        }
    }

    /// A finding that is one record, such as an exit.
    pub(crate) fn of_record(
        check: &str,
        signature: Signature,
        reason: String,
        record: Json,
    ) -> Finding {
        Finding::new(check, signature, reason, Evidence::default()).with_details(record)
    }

    #[must_use]
    pub(crate) fn with_details(self, details: Json) -> Finding {
        Finding { check: self.check.with_evidence(details), ..self }
    }

    #[must_use]
    pub fn at(self, node: Option<&NodeId>, time_ns: Option<u64>) -> Finding {
        Finding { nodes: node.into_iter().cloned().collect(), onset_ns: time_ns, time_ns, ..self }
    }

    /// See [`Check::with_headline`].
    #[must_use]
    pub fn with_headline(mut self, headline: &str) -> Finding {
        self.check.reason = format!("{headline} {}", self.check.reason);
        self.evidence.headline = Some(headline.to_owned());
        self
    }

    /// Adds a clause to its reason, and to what reports show.
    pub fn add_note(&mut self, note: &str) {
        self.check.reason += &format!("; {note}");
        self.wording.iter_mut().for_each(|it| it.add(note));
    }

    /// The result of a check that has only this finding.
    pub fn alone(self, examined: Examined) -> Checked {
        Checked::Violated(Findings { all: vec![self], examined })
    }

    /// Whether a pattern describes it. A bare check name matches only findings of that check.
    pub fn matches(&self, pattern: &Signature) -> bool {
        match pattern.is_check() {
            true => pattern.check() == self.check.name,
            false => self.aliases.iter().chain([&self.signature]).any(|it| pattern.matches(it)),
        }
    }

    /// The time of its wrong step, or else of its first symptom.
    pub fn origin_ns(&self) -> Option<u64> {
        self.evidence.wrong_step.as_ref().map(|it| it.time_ns).or(self.onset_ns)
    }

    /// Whether its rule concerns a single step of Raft, and not the damage that follows.
    pub(crate) fn is_single_step(&self) -> bool {
        let Evidence { anomaly, circumstance, .. } = &self.evidence;
        let is_own = |rule: &&Rule| {
            (rule.invariant().name(), rule.name(), rule.refinement())
                == (&self.check.name, anomaly.as_deref().unwrap_or(""), circumstance.as_deref())
        };
        Rule::ALL.iter().find(is_own).is_some_and(|rule| !rule.is_damage())
    }

    /// Its place in the history: the line of its onset, or else the last line that it cites.
    pub fn line(&self) -> Option<u64> {
        self.onset_line.or_else(|| self.evidence.lines.iter().flatten().copied().max())
    }

    /// Counts a later finding with the same signature, instead of listing it.
    fn add_repeat(&mut self, later: Finding) {
        let mut operations = BTreeSet::from_iter(later.evidence.calls.into_iter().map(|it| it.f));
        let mut count = 1;
        for known in self.repeats.iter().chain(&later.repeats) {
            operations.retain(|it| known.operations.contains(it));
            count += known.count;
        }
        self.repeats = Some(Repeats { count, operations });
    }

    fn record(&self) -> FindingRecord {
        FindingRecord {
            signature: self.signature.to_string(),
            aliases: self.aliases.iter().map(Signature::to_string).collect(),
            keys: self.keys.clone(),
            nodes: self.nodes.clone(),
            operations: self.operations.clone(),
            onset_line: self.onset_line,
            onset_ns: self.onset_ns,
            time_ns: self.time_ns,
            repeats: self.repeats.clone(),
            wording: self.wording.clone(),
        }
    }

    /// Its check with all its evidence, but without its [`FindingRecord`].
    pub fn unrecorded(self) -> Check {
        let mut check = self.check;
        check.add_evidence(|it| *it = self.evidence);
        check
    }

    /// The stored form of this finding alone.
    pub fn store(self) -> Check {
        let (record, has_repeats) = (self.record(), self.repeats.is_some());
        let mut check = self.unrecorded();
        record.store(&mut check);
        if has_repeats {
            store_omitted(&mut check, Omitted::Repeats);
        }
        check
    }

    fn read(check: Check) -> Option<Finding> {
        let record = FindingRecord::of(&check)?;
        Some(Finding {
            signature: Signature::stored(&record.signature),
            aliases: record.aliases.iter().map(|it| Signature::stored(it)).collect(),
            keys: record.keys,
            nodes: record.nodes,
            operations: record.operations,
            onset_line: record.onset_line,
            onset_ns: record.onset_ns,
            time_ns: record.time_ns,
            repeats: record.repeats,
            wording: record.wording,
            evidence: Evidence::of(&check),
            check,
        })
    }
}

/// Sets the field `omitted`, which scripts may read.
fn store_omitted(check: &mut Check, omitted: Omitted) {
    match check.evidence.get_mut(0).and_then(Json::as_object_mut) {
        Some(record) => _ = record.insert("omitted".to_owned(), json!(omitted)),
        None => check.add_evidence(|it| it.omitted = Some(omitted)),
    }
}

/// What one check found.
#[derive(Clone, Debug, PartialEq)]
pub struct Findings {
    /// The earliest first.
    pub all: Vec<Finding>,
    pub examined: Examined,
}

impl Findings {
    /// The result of their check, which may have an `undecided` part. No known failure accepts that.
    pub fn conclude(mut self, check: &str, undecided: Option<Check>) -> Checked {
        if let Some(undecided) = &undecided {
            let rest = format!("an undecided symptom ({})", undecided.reason);
            self.examined = self.examined.and(Examined::Partial { rest });
        }
        let otherwise = undecided.unwrap_or_else(|| Check::new(check, CheckVerdict::Valid, ""));
        self.violated().unwrap_or_else(|| otherwise.into())
    }

    /// The findings of a stored check; `None` unless it is violated, and has their records.
    pub fn of(check: &Check) -> Option<Findings> {
        let examined = Examined::of(check).filter(|_| check.verdict == CheckVerdict::Violation)?;
        let all = check.findings().into_iter().map(Finding::read).collect::<Option<_>>()?;
        Some(Findings { all, examined })
    }

    /// Sorts findings that cite one history, the earliest first.
    #[must_use]
    pub(crate) fn sorted_by_line(mut self) -> Findings {
        self.all.sort_by_cached_key(|it| it.line().unwrap_or(u64::MAX));
        self
    }

    /// Appends what the same check found in another part of the run.
    #[must_use]
    pub fn and(mut self, other: Findings) -> Findings {
        self.all.extend(other.all);
        Findings { examined: self.examined.and(other.examined), ..self }
    }

    /// The result of their check; `None` if there is no finding.
    pub fn violated(self) -> Option<Checked> {
        let mut listed: Vec<Finding> = Vec::new();
        let mut firsts: BTreeMap<Signature, usize> = BTreeMap::new();
        for finding in self.all {
            let first = *firsts.entry(finding.signature.clone()).or_insert(listed.len());
            match listed.len() >= LISTED_MAX && first < listed.len() {
                true => listed[first].add_repeat(finding),
                false => listed.push(finding),
            }
        }

        (!listed.is_empty()).then_some(Checked::Violated(Findings { all: listed, ..self }))
    }
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq)]
pub enum Checked {
    /// It is valid, undecided or skipped.
    Unviolated(Check),
    /// There is at least one finding.
    Violated(Findings),
}

impl From<Check> for Checked {
    fn from(check: Check) -> Checked {
        Checked::Unviolated(check)
    }
}

/// The name, verdict and reason of a violated check are those of its first finding.
impl Deref for Checked {
    type Target = Check;

    fn deref(&self) -> &Check {
        match self {
            Checked::Unviolated(check) => check,
            Checked::Violated(found) => &found.all[0].check,
        }
    }
}

impl DerefMut for Checked {
    fn deref_mut(&mut self) -> &mut Check {
        match self {
            Checked::Unviolated(check) => check,
            Checked::Violated(found) => &mut found.all[0].check,
        }
    }
}

impl Checked {
    pub fn findings(&self) -> &[Finding] {
        if let Checked::Violated(found) = self { &found.all } else { &[] }
    }

    pub(crate) fn findings_mut(&mut self) -> &mut [Finding] {
        if let Checked::Violated(found) = self { &mut found.all } else { &mut [] }
    }

    /// Adds a clause to its reason. See [`Finding::add_note`].
    pub fn add_note(&mut self, note: &str) {
        match self {
            Checked::Unviolated(check) => check.reason += &format!("; {note}"),
            Checked::Violated(found) => found.all[0].add_note(note),
        }
    }

    /// Replaces the result by `unknown`.
    pub fn doubt(&mut self, reason: impl Into<String>) {
        *self = Check::new(&self.name, CheckVerdict::Unknown, reason).into();
    }

    /// The form that a verdict has.
    pub fn store(self) -> Check {
        let Findings { all, examined } = match self {
            Checked::Unviolated(check) => return check,
            Checked::Violated(found) => found,
        };

        let mut further = Vec::from_iter(all.into_iter().map(Finding::store));
        let mut first = further.remove(0);
        if matches!(examined, Examined::Partial { .. }) {
            store_omitted(&mut first, Omitted::Findings);
        }
        first.with_findings(further, &examined)
    }
}

/// The verdict with these results.
pub fn verdict(subject: &str, checks: Vec<Checked>, failures: Vec<HarnessFailure>) -> RunVerdict {
    RunVerdict::new(subject, checks.into_iter().map(Checked::store).collect(), failures)
}

/// The operations, nodes and times that each finding refers to.
pub fn subjects(run: &RunDir, findings: &[&mut Finding]) -> Vec<Subject> {
    let cited = findings.iter().map(|it| (it.evidence.clone(), it.record(), String::new()));
    Subject::of_findings(run, cited.collect())
}

/// Looks up the times of findings that lack them, and the nodes that served their operations.
pub fn locate(run: &RunDir, findings: &mut [Finding]) {
    let open = Vec::from_iter(findings.iter_mut().filter(|it| it.time_ns.is_none()));
    let subjects = subjects(run, &open);

    for (finding, subject) in open.into_iter().zip(subjects) {
        finding.time_ns = Some(subject.time).filter(|it| *it != u64::MAX);
        finding.onset_ns = Some(subject.onset).filter(|it| *it != u64::MAX);
        finding.nodes.extend(subject.nodes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(anomaly: &str, kinds: &[&str]) -> Finding {
        let calls = Vec::from_iter(kinds.iter().map(|it| json!({ "f": it, "key": "7" })));
        Finding::of_anomaly(
            "durability",
            anomaly,
            json!({ "anomaly": anomaly, "calls": calls }).into(),
        )
    }

    #[test]
    fn findings_survive_both_stored_forms() {
        for evidence in [json!({ "nodes": ["n2"], "custom": 1 }), json!([{ "node": "n2" }])] {
            let all = ["x: a", "x: b (c: d)"].map(|it| Finding {
                aliases: vec!["x: untraced".into()],
                onset_ns: Some(5),
                ..Finding::of_json("x", it.into(), it, evidence.clone())
            });
            let examined = Examined::EachKey { unexamined: 3 };
            let check = Checked::Violated(Findings { all: all.into(), examined }).store();
            let read = Findings::of(&check).unwrap();

            assert_eq!(check.evidence.is_array(), evidence.is_array());
            assert_eq!(
                (read.all[1].signature.cause(), read.all[1].onset_ns),
                ("b (c: d)", Some(5))
            );
            assert_eq!(Checked::Violated(read).store(), check);
        }
    }

    #[test]
    fn a_full_list_counts_repeats_and_still_takes_a_new_signature() {
        let mut all = vec![finding("lost-write", &["write", "purge"]); LISTED_MAX + 2];
        all.extend([finding("lost-write", &["write"]), finding("diverged-replicas", &[])]);
        let check = Findings { all, examined: Examined::Whole }.violated().unwrap().store();

        let all = Findings::of(&check).unwrap().all;
        assert_eq!(all[LISTED_MAX].signature.cause(), "diverged-replicas");
        assert_eq!(json!(all[0].repeats), json!({ "count": 3, "operations": ["write"] }));
        assert_eq!(check.evidence["omitted"], "repeats");
    }
}
