//! The part of a soak's reports that answers whether a change introduced a failure.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use serde::Serialize;

use super::criteria::Outcome;
use super::plan::Plan;
use super::suspicions::{LISTED_MAX, Suspicions, scenario_of};
use super::tally::Tally;
use crate::judge::signature::Signature;
use crate::search::change::functions::Reach;
use crate::search::change::inquiry::Conclusion;
use crate::search::change::report::Report;
use crate::search::junit::{Status, Suite};
use crate::triage::attribution::Attribution;
use crate::words::markdown::{code, escaped};
use crate::words::plural;

/// The most functions that a report lists, and the most failures that it describes. `summary.json`
/// has all of them.
const FUNCTIONS_MAX: usize = 30;
pub const DESCRIBED_MAX: usize = 5;

#[derive(Clone, Debug, Serialize)]
pub struct ChangeSummary {
    /// `--base`.
    pub base: String,
    /// The result in one line.
    pub verdict: String,
    /// By signature: the introduced ones first, and those of the base last.
    pub failures: Vec<ChangeFailure>,
    /// The changed functions, the least reached first.
    pub functions: Vec<Reach>,
    /// Why the binaries cannot be compared.
    pub incomparable: Option<String>,
    /// The clause of `verdict` about the functions.
    #[serde(skip)]
    worth: String,
    #[serde(skip)]
    runs: u64,
}

#[derive(Clone, Debug, Serialize)]
pub struct ChangeFailure {
    pub signature: Signature,
    pub attribution: Attribution,
    /// The runs with this signature, and those in which the base had equal findings.
    pub runs: u64,
    pub equal_runs: u64,
    /// The findings that the base lacked, the worst result first.
    pub suspicions: Vec<Conclusion>,
}

impl ChangeFailure {
    fn new(signature: &Signature, runs: u64, all: &Suspicions) -> ChangeFailure {
        let case = all.of(signature);
        let open = case.open.iter().take(LISTED_MAX).map(|it| {
            let shard = all.shards.get(&it.run).cloned().unwrap_or_default();
            let scenario = Some(shard.join(scenario_of(it.run)));
            Conclusion {
                scenario,
                ..Conclusion::undecided(
                    &it.symptom,
                    "its trials did not start, or were interrupted",
                )
            }
        });
        let mut suspicions = Vec::from_iter(case.concluded.values().cloned().chain(open));
        suspicions.sort_by_key(|it| Reverse((it.attribution, it.rates.candidate.failed)));

        let suspected =
            BTreeSet::from_iter(case.open.iter().chain(case.concluded.keys()).map(|it| it.run))
                .len() as u64;
        ChangeFailure {
            signature: signature.clone(),
            attribution: case.attribution(),
            runs,
            equal_runs: runs.saturating_sub(suspected),
            suspicions,
        }
    }

    /// `5 runs: 2 findings undecided; equal findings on the base in 3`.
    pub fn evidence(&self) -> String {
        let findings = |wanted, words| {
            let count = self.suspicions.iter().filter(|it| it.attribution == wanted).count();
            (count > 0).then(|| format!("{} {words}", plural(count as u64, "finding")))
        };
        let parts = [
            findings(Attribution::Introduced, "introduced"),
            findings(Attribution::Undecided, "undecided")
                .filter(|_| self.attribution == Attribution::Undecided),
            findings(Attribution::InBase, "at a similar rate on the base"),
            (self.equal_runs > 0)
                .then(|| format!("equal findings on the base in {}", self.equal_runs)),
        ];
        format!(
            "{}: {}",
            plural(self.runs, "run"),
            Vec::from_iter(parts.into_iter().flatten()).join("; ")
        )
    }
}

impl ChangeSummary {
    /// `None` without `--base`.
    pub fn new(plan: &Plan, tally: &Tally, outcome: Outcome) -> Option<ChangeSummary> {
        let (base, suspicions) = plan.base.as_ref().zip(tally.suspicions.as_ref())?;
        let groups = tally.groups.iter().filter(|(key, _)| !key.is_known);
        let mut failures = Vec::from_iter(groups.filter_map(|(key, group)| {
            Some(ChangeFailure::new(key.signature.as_ref()?, group.all.count, suspicions))
        }));
        failures.sort_by_key(|it| Reverse((it.attribution, it.runs)));

        let functions = base.functions.reach(&tally.code_coverage);
        let summary = ChangeSummary {
            base: base.name.clone(),
            verdict: String::new(),
            runs: tally.counts.runs,
            failures,
            worth: base.functions.headline(&functions),
            incomparable: base.functions.problem.clone(),
            functions,
        };
        Some(summary.with_outcome(outcome))
    }

    #[must_use]
    pub fn with_outcome(self, outcome: Outcome) -> ChangeSummary {
        let result = match (self.count(Attribution::Introduced), self.count(Attribution::Undecided))
        {
            (0, 0) if outcome == Outcome::Passed => {
                format!("The change introduced no failure in {}", plural(self.runs, "run"))
            }
            (0, 0) => "The soak neither blames nor clears the change".to_owned(),
            (0, open) => format!("The change may have introduced {}", plural(open, "failure")),
            (introduced, _) => format!("The change introduced {}", plural(introduced, "failure")),
        };
        ChangeSummary { verdict: format!("{result}; {}.", self.worth), ..self }
    }

    pub fn count(&self, wanted: Attribution) -> u64 {
        self.failures.iter().filter(|it| it.attribution == wanted).count() as u64
    }

    /// One introduced finding of each signature, and the open suspicions of the other signatures.
    pub fn reports<'a>(&'a self, folder: &'a Path) -> impl Iterator<Item = Report<'a>> {
        let conclusions = self.failures.iter().flat_map(|failure| {
            let shown = if failure.attribution == Attribution::Introduced { 1 } else { usize::MAX };
            failure.suspicions.iter().filter(|it| it.attribution != Attribution::InBase).take(shown)
        });
        conclusions.map(move |conclusion| Report { conclusion, base: &self.base, folder })
    }

    /// The names of the changed functions that no run reached.
    pub fn unreached(&self) -> Option<String> {
        let all = Vec::from_iter(
            self.functions.iter().filter(|it| it.runs == Some(0)).map(|it| &*it.name),
        );
        let (listed, rest) = all.split_at(all.len().min(FUNCTIONS_MAX));
        let more =
            if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
        (!all.is_empty()).then(|| listed.join(", ") + &more)
    }

    /// `folder` is the soak's directory, as it should appear in commands.
    pub fn markdown(&self, folder: &Path) -> String {
        let mut out = format!("\nThe base is {}.\n", code(&self.base));
        if !self.failures.is_empty() {
            out += "\n| failure | result | evidence |\n|---|---|---|\n";
        }
        for failure in &self.failures {
            let title = escaped(&failure.signature.masked().to_string());
            let _ = writeln!(out, "| {title} | {} | {} |", failure.attribution, failure.evidence());
        }
        out.extend(self.reports(folder).take(DESCRIBED_MAX).map(|it| it.markdown()));
        if self.reports(folder).count() > DESCRIBED_MAX {
            out += "\n`junit.xml` describes the others.\n";
        }

        if !self.functions.is_empty() {
            out += "\n## Changed functions\n\n";
        }
        for Reach { name, runs } in self.functions.iter().take(FUNCTIONS_MAX) {
            let runs = match runs {
                Some(0) => "**never reached**".to_owned(),
                Some(runs) => plural(*runs, "run"),
                None => "not watched".to_owned(),
            };
            let _ = writeln!(out, "- {}: {runs}", code(name));
        }
        if self.functions.len() > FUNCTIONS_MAX {
            let _ =
                writeln!(out, "\n{} more in `summary.json`.", self.functions.len() - FUNCTIONS_MAX);
        }
        out
    }

    /// A test case for each signature, and one for the verdict, which passes if the changed functions ran.
    pub fn junit(&self, folder: &Path) -> Suite {
        let case = |failure: &ChangeFailure| {
            let own = self
                .reports(folder)
                .filter(|it| it.conclusion.symptom.signature == failure.signature);
            let details = Vec::from_iter(own.map(|it| it.text())).join("\n");
            let status = match failure.attribution {
                Attribution::Introduced => Status::Failed {
                    message: self.verdict.clone(),
                    kind: Some("introduced"),
                    details,
                },
                Attribution::Undecided => Status::Error(details),
                Attribution::InBase => {
                    Status::Skipped(format!("{}; {}", failure.attribution, failure.evidence()))
                }
            };
            (failure.signature.masked().to_string(), status)
        };

        let is_measured =
            !self.functions.is_empty() && self.functions.iter().all(|it| it.runs.is_some());
        let is_clear = self.reports(folder).next().is_none();
        let reach = match self.unreached() {
            Some(names) => Status::Skipped(format!("never reached: {names}")),
            None if is_measured && is_clear => Status::Passed,
            None => Status::Skipped(self.worth.clone()),
        };
        let cases = self.failures.iter().map(case).chain([(self.verdict.clone(), reach)]);
        Suite { name: "change".to_owned(), properties: Vec::new(), cases: cases.collect() }
    }
}
