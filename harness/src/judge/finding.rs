//! What a violated check returns: its findings, and how far it examined.
//!
//! [`Findings::into_check`] gives the stored form, and [`Findings::of`] reads it back without loss.
//! Only the verdicts of earlier versions need `compat`, which recovers findings from sentences.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
pub use results::evidence::Examined;
use results::evidence::{Evidence, FindingRecord, Omitted, Repeats};
use results::timeline::Subject;
use results::{Check, CheckVerdict, RunDir};
use serde_json::{Value as Json, json};

use super::signature::Signature;

/// Beyond this many findings, a check lists only those with a new signature.
pub const LISTED_MAX: usize = 250;

/// One anomaly of one key or object, one exit, or one alarm.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    pub signature: Signature,
    /// The signatures that earlier versions, or a run without the tracer, give it. Patterns match
    /// them too. A signature that was only refined in parentheses needs none.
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
    /// Its reason and evidence, as if its check had found nothing else.
    pub check: Check,
}

impl Finding {
    /// A finding with the keys, nodes and operations that its evidence cites.
    pub fn new(
        check: &str,
        signature: Signature,
        reason: impl Into<String>,
        evidence: impl Into<Json>,
    ) -> Finding {
        let check =
            Check::new(check, CheckVerdict::Violation, reason).with_evidence(evidence.into());
        let cited = Evidence::of(&check);
        Finding {
            signature,
            aliases: Vec::new(),
            keys: cited.calls.iter().filter_map(|it| it.key.clone()).collect(),
            nodes: cited.named_nodes().cloned().collect(),
            operations: cited.lines.iter().filter_map(|it| it.first().copied()).collect(),
            onset_line: None,
            onset_ns: None,
            time_ns: None,
            repeats: None,
            check,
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

    /// See [`Check::with_headline`].
    #[must_use]
    pub fn with_headline(self, headline: &str) -> Finding {
        Finding { check: self.check.with_headline(headline), ..self }
    }

    /// The check that has only this finding.
    pub fn into_check(self, examined: Examined) -> Check {
        self.into_check_with(Vec::new(), &examined)
    }

    /// Whether a pattern describes it. A bare check name matches only findings of that check.
    pub fn matches(&self, pattern: &Signature) -> bool {
        match pattern.is_check() {
            true => pattern.check() == self.check.name,
            false => self.aliases.iter().chain([&self.signature]).any(|it| pattern.matches(it)),
        }
    }

    /// Its place in the history: the line of its onset, or else the last line that it cites.
    pub fn line(&self) -> Option<u64> {
        self.onset_line.or_else(|| Evidence::of(&self.check).lines.into_iter().flatten().max())
    }

    /// Counts a later finding with the same signature, instead of listing it.
    fn add_repeat(&mut self, later: Finding) {
        let mut operations =
            BTreeSet::from_iter(Evidence::of(&later.check).calls.into_iter().map(|it| it.f));
        let mut count = 1;
        for known in self.repeats.iter().chain(&later.repeats) {
            operations.retain(|it| known.operations.contains(it));
            count += known.count;
        }
        self.repeats = Some(update!(Repeats { count, operations, ..Repeats::default() }));
    }

    fn into_check_with(mut self, further: Vec<Finding>, examined: &Examined) -> Check {
        self.store();
        if matches!(examined, Examined::Partial { .. }) {
            self.store_omitted(Omitted::Findings);
        }

        let further = further.into_iter().map(|mut it| {
            it.store();
            it.check
        });
        self.check.with_findings(further.collect(), examined)
    }

    /// Writes its fields into its evidence.
    fn store(&mut self) {
        let record = update!(FindingRecord {
            signature: self.signature.to_string(),
            aliases: self.aliases.iter().map(Signature::to_string).collect(),
            keys: self.keys.clone(),
            nodes: self.nodes.clone(),
            operations: self.operations.clone(),
            onset_line: self.onset_line,
            onset_ns: self.onset_ns,
            time_ns: self.time_ns,
            repeats: self.repeats.clone(),
            ..FindingRecord::default()
        });
        record.store(&mut self.check);

        if self.repeats.is_some() {
            self.store_omitted(Omitted::Repeats);
        }
    }

    /// Scripts may read the released field `omitted`.
    fn store_omitted(&mut self, omitted: Omitted) {
        match self.check.evidence.get_mut(0).and_then(Json::as_object_mut) {
            Some(record) => _ = record.insert("omitted".to_owned(), json!(omitted)),
            None => self.check.add_evidence(|it| it.omitted = Some(omitted)),
        }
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
            check,
        })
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
    /// The findings of a check; `None` unless it is violated, and this version made it.
    pub fn of(check: &Check) -> Option<Findings> {
        let examined = Examined::of(check).filter(|_| check.verdict == CheckVerdict::Violation)?;
        let all = check.findings().into_iter().map(Finding::read).collect::<Option<_>>()?;
        Some(Findings { all, examined })
    }

    /// Sorts findings that cite one history, the earliest first.
    #[must_use]
    pub fn sorted_by_line(mut self) -> Findings {
        self.all.sort_by_cached_key(|it| it.line().unwrap_or(u64::MAX));
        self
    }

    /// Appends what the same check found in another part of the run.
    #[must_use]
    pub fn and(mut self, other: Findings) -> Findings {
        self.all.extend(other.all);
        Findings { examined: self.examined.and(other.examined), ..self }
    }

    /// The violated check; `None` if there is no finding.
    pub fn into_check(self) -> Option<Check> {
        let mut listed: Vec<Finding> = Vec::new();
        let mut firsts: BTreeMap<Signature, usize> = BTreeMap::new();
        for finding in self.all {
            let first = *firsts.entry(finding.signature.clone()).or_insert(listed.len());
            match listed.len() >= LISTED_MAX && first < listed.len() {
                true => listed[first].add_repeat(finding),
                false => listed.push(finding),
            }
        }

        let mut listed = listed.into_iter();
        Some(listed.next()?.into_check_with(listed.collect(), &self.examined))
    }
}

/// Looks up the times of findings that lack them, and the nodes that served their operations.
pub fn locate(run: &RunDir, findings: &mut [Finding]) {
    let open = Vec::from_iter(findings.iter_mut().filter(|it| it.time_ns.is_none()));
    let subjects = Subject::all(run, &Vec::from_iter(open.iter().map(|it| &it.check)));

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
                aliases: vec!["x: old".into()],
                onset_ns: Some(5),
                ..Finding::new("x", it.into(), it, evidence.clone())
            });
            let mut found =
                Findings { all: all.into(), examined: Examined::EachKey { unexamined: 3 } };
            let check = found.clone().into_check().unwrap();

            found.all.iter_mut().for_each(Finding::store);
            assert_eq!(check.evidence.is_array(), evidence.is_array());
            assert_eq!(Findings::of(&check), Some(found));
        }
    }

    #[test]
    fn a_full_list_counts_repeats_and_still_takes_a_new_signature() {
        let mut all = vec![finding("lost-write", &["write", "purge"]); LISTED_MAX + 2];
        all.extend([finding("lost-write", &["write"]), finding("diverged-replicas", &[])]);
        let check = Findings { all, examined: Examined::Whole }.into_check().unwrap();

        let all = Findings::of(&check).unwrap().all;
        assert_eq!(all[LISTED_MAX].signature.cause(), "diverged-replicas");
        assert_eq!(json!(all[0].repeats), json!({ "count": 3, "operations": ["write"] }));
        assert_eq!(check.evidence["omitted"], "repeats");
    }
}
