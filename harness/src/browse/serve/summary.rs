//! Reads what the viewer shows of a soak's `summary.json`, whichever version wrote it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use judge::signature::Signature;
use search::soak::reports::summary::Scope;
use search::soak::tally::FailureRate;
use serde::Deserialize;

/// A soak's last report.
#[derive(Debug, Deserialize)]
pub struct Summary {
    state: String,
    pub outcome: String,
    pub began_unix_ms: u64,
    pub updated_unix_ms: u64,
    pub runs: u64,
    pub violations: u64,
    problem: Option<String>,
    undecided_reason: Option<String>,
    stopped_early: Option<String>,
    change: Option<Change>,
    pub ends_unix_ms: Option<u64>,
    pub planned: Option<u64>,
    #[serde(default)]
    pub scope: Scope,
    table: Option<Vec<Row>>,
    #[serde(default)]
    accepted: Vec<Row>,
    causes: Option<Vec<Cause>>,
    #[serde(default)]
    groups: Vec<Cause>,
}

/// A row of the table of failures.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Row {
    /// `None` for the row of all accepted failures.
    #[serde(skip)]
    pub signature: Option<Signature>,
    /// Whether a planned run of this soak had the failure.
    #[serde(skip)]
    pub has_runs: bool,
    /// The failures without a row that followed it.
    #[serde(skip)]
    pub later: Vec<Signature>,
    pub cause: String,
    pub damage: String,
    pub runs: String,
    pub status: String,
    pub recent: Vec<String>,
    /// These are relative to the soak's directory.
    pub bug_report: Option<PathBuf>,
    pub run: Option<PathBuf>,
    pub shrunk: Option<PathBuf>,
}

/// An entry of `causes`, of `groups`, or of a change's `failures`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Cause {
    signature: Option<Signature>,
    checks: Vec<String>,
    damage: Option<String>,
    first: Option<Example>,
    suspicions: Vec<Example>,
    follows: Option<Signature>,
    consequences: Vec<Signature>,
    #[serde(alias = "runs")]
    count: u64,
    rates: BTreeMap<String, FailureRate>,
    is_known: bool,
    is_damped: bool,
    is_counting: Option<bool>,
    #[serde(alias = "attribution")]
    status: Option<String>,
    kept: Option<PathBuf>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Example {
    reason: String,
}

/// The comparison with a base build.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Change {
    verdict: String,
    failures: Vec<Cause>,
}

impl Cause {
    /// The first versions named a failure by its checks.
    fn name(&self) -> String {
        let signature = self.signature.as_ref();
        signature.map_or_else(|| self.checks.join(", "), |it| it.masked().to_string())
    }
}

impl Summary {
    /// `None` if the file is not a soak's summary.
    pub fn read(file: &Path) -> Option<Summary> {
        serde_json::from_slice(&std::fs::read(file).ok()?).ok()
    }

    pub fn has_ended(&self) -> bool {
        self.state != "running"
    }

    pub fn is_merge(&self) -> bool {
        self.state == "merged"
    }

    pub fn has_base(&self) -> bool {
        self.change.is_some()
    }

    /// Sentences that explain or qualify the outcome.
    pub fn remarks(&self) -> Vec<String> {
        let all = [
            self.change.as_ref().map(|it| it.verdict.clone()),
            self.problem.as_ref().map(|it| format!("Incomplete result: {it}")),
            // Any soak is undecided at first.
            self.undecided_reason
                .as_ref()
                .filter(|_| self.has_ended())
                .map(|it| format!("Undecided: {it}")),
            self.stopped_early.as_ref().map(|it| format!("Unfinished: {it}")),
            self.is_merge().then(|| "This is a merge. Its runs belong to its shards.".to_owned()),
        ];
        all.into_iter().flatten().collect()
    }

    /// The names of the failures that keep the soak from passing.
    pub fn failures(&self) -> Vec<String> {
        let counts = |it: &&Cause| {
            it.follows.is_none() && it.is_counting.unwrap_or(!it.is_known && it.count > 0)
        };
        self.compared().iter().chain(self.causes()).filter(counts).map(Cause::name).collect()
    }

    /// The table of failures.
    pub fn rows(&self) -> Vec<Row> {
        let mut rows = Vec::from_iter(self.compared().iter().map(|it| self.row(it)));
        match &self.table {
            Some(table) => rows.extend(table.iter().map(|it| self.with_signature(it))),
            None => rows.extend(self.causes().iter().map(|it| self.row(it))),
        }
        rows
    }

    /// The accepted failures that share one row of that table.
    pub fn accepted(&self) -> Vec<Row> {
        self.accepted.iter().map(|it| self.with_signature(it)).collect()
    }

    fn causes(&self) -> &[Cause] {
        self.causes.as_ref().unwrap_or(&self.groups)
    }

    fn compared(&self) -> &[Cause] {
        self.change.as_ref().map_or(&[], |it| &it.failures)
    }

    /// A stored row has only text, which begins with the name of its cause.
    fn with_signature(&self, row: &Row) -> Row {
        let named = self
            .causes()
            .iter()
            .filter(|it| it.follows.is_none() && row.cause.starts_with(&it.name()));
        let cause = named.max_by_key(|it| it.name().len());
        Row {
            signature: cause.and_then(|it| it.signature.clone()),
            has_runs: cause.is_some_and(|it| it.count > 0),
            later: cause.map_or_default(|it| it.consequences.clone()),
            ..row.clone()
        }
    }

    /// The row of a failure that `table` lacks.
    fn row(&self, cause: &Cause) -> Row {
        let mark = |is_set: bool, words| if is_set { words } else { "" };
        let example = cause.first.iter().chain(&cause.suspicions).map(|it| &it.reason);
        let symptom = cause.damage.iter().chain(example).take(1).cloned();
        let damage = symptom.chain(cause.consequences.iter().map(|it| it.masked().to_string()));

        let rates = cause.rates.iter();
        let rates = rates.map(|(name, it)| format!("{} of {} with {name}", it.failed, it.runs));
        let runs = match cause.rates.is_empty() {
            true => format!("{} of {}", cause.count, self.runs),
            false => Vec::from_iter(rates).join(", "),
        };

        let is_same = |it: &&Cause| it.name() == cause.name() && it.is_known == cause.is_known;
        Row {
            signature: cause
                .signature
                .clone()
                .or(cause.checks.first().map(|it| it.as_str().into())),
            has_runs: cause.count > 0,
            cause: cause.name() + mark(cause.is_known, " (known)"),
            damage: Vec::from_iter(damage).join("; then "),
            runs: runs + mark(cause.is_damped, ", suppressed"),
            status: cause.status.as_deref().unwrap_or("no earlier soak").replace('-', " "),
            run: self.groups.iter().find(is_same).and_then(|it| it.kept.clone()),
            ..Row::default()
        }
    }
}
