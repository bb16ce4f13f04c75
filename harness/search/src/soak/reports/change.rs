//! The part of a soak's reports that answers whether a change introduced a failure.
//!
//! With `--base`, a soak compares the changed build with the build before it (the *base*). This
//! part gives the conclusion for each signature, and names the changed functions that no run
//! reached.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

use cluster::words::markdown::{code, escaped};
use cluster::words::plural;
use judge::signature::Signature;
use judge::triage::attribution::{Attribution, Open, Score, Standing};
use serde::Serialize;

use crate::change::attribute::Conclusion;
use crate::change::functions::Reach;
use crate::change::report::Report;
use crate::files::junit::{Status, Suite};
use crate::soak::criteria::{Criteria, Outcome};
use crate::soak::plan::Plan;
use crate::soak::tally::Tally;
use crate::soak::tally::suspicions::{LISTED_MAX, Suspicions, scenario_of};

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
    /// Whether the base could run.
    #[serde(skip)]
    has_base: bool,
    #[serde(skip)]
    is_any_unexamined: bool,
}

#[derive(Clone, Debug, Serialize)]
pub struct ChangeFailure {
    pub signature: Signature,
    pub attribution: Attribution,
    pub standing: Standing,
    /// Whether it keeps the soak from passing.
    pub is_counting: bool,
    /// The seeds under which only one build had it.
    pub seeds: Score,
    /// The runs with this signature, and those in which the base had equal findings.
    pub runs: u64,
    pub equal_runs: u64,
    /// The findings that the base lacked, the worst result first.
    pub suspicions: Vec<Conclusion>,
}

impl ChangeFailure {
    fn new(
        signature: &Signature,
        runs: u64,
        all: &Suspicions,
        criteria: Criteria,
    ) -> ChangeFailure {
        let case = all.of(signature);
        let open = case.open.iter().take(LISTED_MAX).map(|it| {
            let shard = all.shards.get(&it.run).cloned().unwrap_or_default();
            let scenario = Some(shard.join(scenario_of(it.run)));
            Conclusion { scenario, ..Conclusion::undecided(&it.symptom, Open::Unexamined) }
        });
        let mut suspicions = Vec::from_iter(case.concluded.values().cloned().chain(open));
        suspicions.sort_by_key(|it| Reverse((it.standing(), it.score.candidate, it.trials)));

        let suspected =
            BTreeSet::from_iter(case.open.iter().chain(case.concluded.keys()).map(|it| it.run))
                .len() as u64;
        ChangeFailure {
            signature: signature.clone(),
            attribution: all.standing(signature).into(),
            standing: all.standing(signature),
            is_counting: !all.passes(signature, criteria.allows_doubts),
            seeds: all.seeds(signature),
            runs,
            equal_runs: runs.saturating_sub(suspected),
            suspicions,
        }
    }

    /// `5 runs: failed reruns: 4 on the new build, 0 on the base; equal findings on the base in 3`.
    pub fn evidence(&self) -> String {
        let findings = |count: usize, words| {
            (count > 0).then(|| format!("{} {words}", plural(count as u64, "finding")))
        };
        let open = |wanted| self.suspicions.iter().filter(|it| it.open == Some(wanted)).count();
        let matched = self.suspicions.iter().filter(|it| it.attribution == Attribution::InBase);
        let score = |Score { candidate, base }, words| {
            (candidate > 0)
                .then(|| format!("{words}: {candidate} on the new build, {base} on the base"))
        };
        let parts = [
            score(self.seeds, "seeds that only one build fails"),
            self.suspicions.first().and_then(|it| score(it.score, "failed reruns")),
            findings(open(Open::NoRecurrence), "did not recur"),
            findings(open(Open::SharedPart), "on the base too in a part of the run"),
            findings(open(Open::Unexamined), "not examined")
                .filter(|_| self.standing != Standing::Introduced),
            findings(matched.count(), "reproduced on the base"),
            (self.equal_runs > 0)
                .then(|| format!("equal findings on the base in {}", self.equal_runs)),
        ];
        let runs = plural(self.runs, "run");
        match Vec::from_iter(parts.into_iter().flatten()).join("; ") {
            parts if parts.is_empty() => runs,
            parts => format!("{runs}: {parts}"),
        }
    }
}

impl ChangeSummary {
    /// `None` without `--base`.
    pub fn new(
        plan: &Plan,
        tally: &Tally,
        criteria: Criteria,
        outcome: Outcome,
    ) -> Option<ChangeSummary> {
        let (base, suspicions) = plan.base.as_ref().zip(tally.suspicions.as_ref())?;
        let mut runs = BTreeMap::<_, BTreeSet<u64>>::new();
        for (key, group) in &tally.groups {
            let signature = &key.signature;
            if !key.is_known || suspicions.standing(signature) != Standing::InBase {
                runs.entry(signature).or_default().extend(group.failures.keys());
            }
        }
        let failures = runs
            .iter()
            .map(|(it, runs)| ChangeFailure::new(it, runs.len() as u64, suspicions, criteria));
        let mut failures = Vec::from_iter(failures);
        failures.sort_by_key(|it| Reverse((it.standing, it.runs)));

        let functions = base.functions.reach(&tally.code_coverage);
        let summary = ChangeSummary {
            base: base.name.clone(),
            verdict: String::new(),
            runs: tally.counts.runs,
            has_base: suspicions.base_problem().is_none(),
            is_any_unexamined: failures
                .iter()
                .any(|it| it.is_counting && suspicions.is_unexamined(&it.signature)),
            failures,
            worth: base.functions.headline(&functions),
            incomparable: base.functions.problem.clone(),
            functions,
        };
        Some(summary.with_outcome(outcome))
    }

    #[must_use]
    pub(crate) fn with_outcome(self, outcome: Outcome) -> ChangeSummary {
        let worst = self.failures.first().map_or(Standing::InBase, |it| it.standing);
        let count = self.failures.iter().filter(|it| it.standing == worst).count() as u64;
        let (failures, runs) = (plural(count, "failure"), plural(self.runs, "run"));
        let result = match worst {
            Standing::Introduced => format!("The change introduced {failures}"),
            Standing::Lead => format!(
                "The change is suspected: the soak found {}",
                plural(count, "probable regression")
            ),
            Standing::Uncompared => format!("The base could not be tested for {failures}"),
            Standing::Doubt if self.is_any_unexamined => {
                "The soak ended before it had examined every failure".to_owned()
            }
            Standing::Doubt if self.has_base => format!(
                "Nothing points to the change in {runs}, apart from {}",
                plural(count, "unconfirmed failure")
            ),
            Standing::InBase if outcome == Outcome::Passed => {
                format!("The change introduced no failure in {runs}")
            }
            Standing::Doubt | Standing::InBase => {
                "The soak neither blames nor clears the change".to_owned()
            }
        };
        // The list of functions says so, and in protocol lockstep it would end every headline.
        let is_unwatched =
            !self.functions.is_empty() && self.functions.iter().all(|it| it.runs.is_none());
        let worth = if is_unwatched { String::new() } else { format!("; {}", self.worth) };
        ChangeSummary { verdict: format!("{result}{worth}."), ..self }
    }

    /// The strongest suspicion of each signature, and then all further doubts.
    pub fn reports<'a>(&'a self, folder: &'a Path) -> impl Iterator<Item = Report<'a>> {
        let firsts =
            self.failures.iter().filter_map(|it| Some((it.suspicions.first()?, it.standing)));
        let doubted = self.failures.iter().filter(|it| it.standing < Standing::Lead);
        let further =
            doubted.flat_map(|it| it.suspicions.iter().skip(1)).map(|it| (it, it.standing()));
        let all = firsts.chain(further).filter(|(_, standing)| *standing != Standing::InBase);
        all.map(move |(conclusion, standing)| Report {
            conclusion,
            standing,
            base: &self.base,
            folder,
        })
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
            let _ = writeln!(out, "| {title} | {} | {} |", failure.standing, failure.evidence());
        }
        if self.failures.first().is_some_and(|it| it.standing == Standing::Doubt) {
            out += "\nThe base did not have an unconfirmed failure in the same form under the same seed. It may be a rare regression, or an open bug that the change has moved.";
            out += if self.failures.iter().any(|it| it.is_counting) {
                " `--allow-doubts` lets it pass once it has been examined.\n"
            } else {
                "\n"
            };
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
                Attribution::Undecided if failure.is_counting => {
                    Status::Error(format!("{}\n{details}", failure.standing))
                }
                Attribution::Undecided | Attribution::InBase => {
                    Status::Skipped(format!("{}; {}", failure.standing, failure.evidence()))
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
