//! `runs.jsonl`: the append-only log of a soak, with a line for each finished run.
//!
//! A line is appended in one write, after the files that it names are in place. However the harness
//! exits, a run is finished if it has a complete line, and is otherwise repeated on resume.

pub(super) mod migrate;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use cluster::nemesis::needs::Steps;
use judge::signature::Signature;
use judge::triage::finding::StoredFinding;
use judge::triage::known::{Acceptance, Known};
use judge::triage::memory::Memory;
use judge::triage::night::Night;
use judge::triage::pair::Symptom;
use results::coverage::Coverage;
use results::{Error, Overall};
use serde::{Deserialize, Serialize};

use crate::change::attribute::Conclusion;
use crate::files::stored::serde_as_array;
use crate::guide::Origin;

/// Version of the `runs.jsonl` format; field `v` of every line.
pub const RUNS_FORMAT: u32 = 1;

/// The maximum length of a line. Valid lines are far shorter.
const LINE_BYTES_MAX: u64 = 1 << 20;

/// A line of `runs.jsonl`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "about", rename_all = "kebab-case")]
pub enum Line {
    /// A finished run.
    Run(Record),
    /// A failed run, repeated on another version of the system, a retry of an earlier soak's, or an
    /// experiment.
    Rerun(Record),
    /// A run that the deadline cancelled. A resumed soak makes it again.
    Cancelled(Record),
    /// Checks that appeared in a cell's runs for the first time.
    Checks { cell: usize, checks: Vec<String> },
    /// The protocol properties that no run of a cell has checked. Logged whenever the set shrinks.
    Unchecked { cell: usize, properties: BTreeSet<String> },
    /// A caveat of a run, such as a write outside a node's directory. Logged when first seen.
    Caveat { text: String },
    /// The result of shrinking the first failure of a group.
    #[serde(rename = "followed")]
    ShrinkResult(ShrinkResult),
    /// The result of an attribution into a finding that the base lacked.
    Inquiry(AttributionRecord),
    /// A `sometimes` assertion or a log pattern. Logged when first seen, and when first exercised.
    #[serde(rename = "coverage")]
    Exercised(Coverage),
    /// A part of what earlier soaks with the same settings have passed on.
    Memory(Memory),
    /// A kind of line that a later version added.
    #[serde(other)]
    Unknown,
}

/// The cost of a traced run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Work {
    pub syscalls: u64,
    pub has_episodes: bool,
}

serde_as_array!(Work { syscalls, has_episodes });

fn is_zero(number: &usize) -> bool {
    *number == 0
}

/// The result of a finished run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The run's number in the plan.
    pub run: u64,
    pub cell: usize,
    pub seed: u64,
    /// For a case of the Raft suite, and for a steered run that is not valid: what reproduces it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    /// Whether earlier runs had an influence on its scenario. It is then no sample of a failure's rate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_steered: bool,
    /// For a run of a case of the Raft suite: why it has not tested the situation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub case_missed: Option<String>,
    /// Whether the search drew the profile, and too few operations succeeded or no fault took effect.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_starved: bool,
    /// If the base ran it too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<crate::soak::tally::suspicions::BaseRun>,
    /// The syscalls of a traced run that no crash cut short, and whether it had episodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub work: Option<Work>,
    /// The CPU time of a traced run's processes and of their tracer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cost_ms: Option<u64>,
    /// Its wall-clock time, up to the soak's deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wall_ms: Option<u64>,
    /// The faults and templates that it omitted, by the frequent failure that needs each.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub omitted: Omitted,
    /// For a failed run of the workload `api`: the templates of its last burst.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub last_burst: BTreeSet<String>,
    /// The templates that it tried without success.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub refused: BTreeSet<String>,
    /// For an undecided run: where a node loops or waits, as `in FUNCTION`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hang: Option<String>,
    /// The undecided checks that saw something suspect, and did not merely test too little.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suspicions: Vec<StoredFinding>,
    /// The soak's CPU time since its previous record, if it was measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_ms: Option<u64>,
    /// The nodes' part of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_cpu: Option<cluster::host::cpu_meter::NodeTime>,
    /// The version of the system under test.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub system: String,
    pub verdict: Overall,
    /// The violated checks and exceeded thresholds, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub violated: Vec<String>,
    /// The distinct failures, the earliest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<StoredFinding>,
    /// How many of them follow the first at the same time.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub ties: usize,
    /// The other findings with those signatures, such as on other keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further: Vec<StoredFinding>,
    /// If it was repeated on the base: the findings that the base lacked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspects: Option<Vec<Symptom>>,
    /// If it is an experiment, `seed` and `origin` are those of the run that it repeats.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub experiment: Option<Experiment>,
    /// The undecided checks, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub undecided: Vec<String>,
    /// Whether a crash left the system down for most of the workload phase, or a divergence left
    /// nearly all of the history unexamined.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cut_short: bool,
    /// Why the run failed or is undecided.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The reason for reports, if it has a secret. Known failures are matched with the exact one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub masked_reason: Option<String>,
    /// The number of successful operations.
    #[serde(default)]
    pub ok: u64,
    /// The successful operations between the first effective fault and the last heal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ok_under_faults: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disruption: Option<judge::Disruption>,
    /// The injected faults by kind, if they were counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub faults: Option<Faults>,
    /// For a vacuous run: the fault groups that never took effect, if they are the only reason why
    /// it is vacuous, and otherwise empty. `None` for other runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ineffective_groups: Option<BTreeSet<String>>,
    /// The p99 latency of successful operations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p99_ms: Option<f64>,
    /// The longest outage after a fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage_ms: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ok_per_second: Option<f64>,
    /// How often the run exercised each situation; `None` if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exercised: Option<BTreeMap<String, u64>>,
    pub ended_unix_ms: u64,
    /// The kept run directory, relative to the soak's directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<PathBuf>,
}

impl Record {
    /// In milliseconds. CPU time does not depend on the host's load, but only a traced run has its
    /// own measured.
    pub fn cost(&self) -> Option<u64> {
        self.cost_ms.or(self.wall_ms)
    }

    pub(crate) const FIRST_RETRY: u64 = Night::FIRST_EXTRA;

    pub fn findings(&self) -> impl Iterator<Item = &StoredFinding> {
        self.causes.iter().chain(&self.further)
    }

    /// Matches the run, of the named cell, against the known failures.
    pub fn acceptance(&self, known: &Known, cell: &str) -> Acceptance<'_> {
        let violated = if self.verdict == Overall::Violation { &self.violated[..] } else { &[] };
        known.accept(&Vec::from_iter(self.findings()), violated, &self.reason, cell)
    }

    pub fn origin(&self) -> Origin {
        self.origin.clone().unwrap_or(Origin::fresh(self.seed))
    }

    pub fn shown_reason(&self) -> &String {
        self.masked_reason.as_ref().unwrap_or(&self.reason)
    }

    /// Whether it is a retry or an experiment, or a rerun of either.
    pub fn is_retry(&self) -> bool {
        (Record::FIRST_RETRY..2 * Record::FIRST_RETRY).contains(&self.run)
    }
}

/// A failed run that is repeated without what its failure is thought to need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Experiment {
    /// The number of that run.
    pub of: u64,
    pub signature: Signature,
    pub without: Steps,
    /// Whether the failure occurred, and nothing else explained it.
    pub has_stayed: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AttributionRecord {
    /// The run that raised the suspicion.
    pub run: u64,
    /// As in a [`Record`].
    pub cpu_ms: u64,
    pub conclusion: Conclusion,
}

pub type Omitted = BTreeMap<Signature, String>;

/// Faults by kind.
pub type Faults = BTreeMap<String, FaultTally>;

/// The faults of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultTally {
    pub injected: u64,
    pub effective: u64,
}

impl FaultTally {
    #[must_use]
    pub fn and(self, other: FaultTally) -> FaultTally {
        FaultTally {
            injected: self.injected.saturating_add(other.injected),
            effective: self.effective.saturating_add(other.effective),
        }
    }

    /// The sum of all kinds.
    pub fn total(faults: &Faults) -> FaultTally {
        faults.values().copied().fold(FaultTally::default(), FaultTally::and)
    }
}

/// The result of shrinking the first failure of a group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ShrinkResult {
    pub run: u64,
    /// The checks that the original run violated.
    pub violated: Vec<String>,
    /// The signature of its group.
    #[serde(default)]
    pub signature: Signature,
    /// The number of confirmation runs.
    pub runs: u64,
    /// The number of confirmation runs that failed.
    pub failed: u64,
    /// The shrunk scenario, relative to the soak's directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shrunk: Option<PathBuf>,
    /// The number of fault events in the shrunk scenario.
    #[serde(default)]
    pub fault_events: u64,
    /// The number of operations in the shrunk scenario.
    #[serde(default)]
    pub operations: u64,
    /// The number of its episodes, which replace faults and operations.
    #[serde(default)]
    pub episodes: u64,
    /// The faults that remain before the failure, if they are few.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needs: Option<String>,
    /// The kind of the last of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_fault: Option<String>,
    /// The `needs` of its suggested entry.
    #[serde(default, skip_serializing_if = "Steps::is_empty")]
    pub steps: Steps,
    /// Whether shrinking ended within its budget.
    #[serde(default)]
    pub is_minimal: bool,
    /// Why there is no shrunk scenario.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub problem: String,
}

/// A line with its version.
#[derive(Serialize)]
struct Versioned<'a> {
    v: u32,
    #[serde(flatten)]
    line: &'a Line,
}

/// Appends to `runs.jsonl`.
pub struct RunLog {
    file: File,
    path: PathBuf,
    /// Whether the last write failed, and may have left a partial line.
    is_torn: bool,
}

impl RunLog {
    /// Opens or creates the file. A torn last line is terminated, so that it cannot corrupt the
    /// next.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn open(path: &Path) -> Result<RunLog, Error> {
        let fail = |doing, source| Error::Io { doing, path: path.to_path_buf(), source };
        let opened = OpenOptions::new().read(true).append(true).create(true).open(path);
        let mut file = opened.map_err(|error| fail("open", error))?;
        let mut last = *b"\n";
        let is_empty = file.metadata().map_err(|error| fail("read", error))?.len() == 0;
        if !is_empty {
            file.seek(SeekFrom::End(-1))
                .and_then(|_| file.read_exact(&mut last))
                .map_err(|error| fail("read", error))?;
        }
        if last != *b"\n" {
            file.write_all(b"\n").map_err(|error| fail("write", error))?;
        }
        Ok(RunLog { file, path: path.to_path_buf(), is_torn: false })
    }

    /// Appends a line. It then survives SIGKILL, but not a power loss: there is no fsync.
    ///
    /// # Errors
    /// [`Error::Io`]. A partial line may have been written, which readers skip.
    pub fn add(&mut self, line: &Line) -> Result<(), Error> {
        let versioned = Versioned { v: RUNS_FORMAT, line };
        let mut text = if self.is_torn { vec![b'\n'] } else { Vec::new() };
        serde_json::to_writer(&mut text, &versioned).expect("a line has string keys");
        text.push(b'\n');
        let written = self.file.write_all(&text);
        self.is_torn = written.is_err();
        written.map_err(|source| Error::Io { doing: "write", path: self.path.clone(), source })
    }
}

/// Calls `take` for every intact line, and returns the number of damaged lines.
///
/// # Errors
/// The file is unreadable, or has a newer format.
pub fn read(path: &Path, take: impl FnMut(Line)) -> Result<u64, String> {
    read_from(path, 0, take).map(|read| read.damaged)
}

/// The result of [`read_from`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Read {
    /// The number of damaged lines.
    pub damaged: u64,
    /// The byte offset after the last complete line.
    pub end: u64,
}

/// Like [`read`], but starts at the byte offset `from`.
///
/// # Errors
/// As for [`read`].
pub fn read_from(path: &Path, from: u64, mut take: impl FnMut(Line)) -> Result<Read, String> {
    let problem = |problem: String| format!("{}: {problem}", results::shown(path));
    let file = match File::open(path) {
        Ok(file) => file,
        // The harness was killed before it created the log.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Read::default()),
        Err(error) => return Err(problem(error.to_string())),
    };
    let mut source = BufReader::with_capacity(1 << 18, file);
    source.seek(SeekFrom::Start(from)).map_err(|error| problem(error.to_string()))?;

    let (mut text, mut damaged) = (Vec::new(), 0);
    let (mut at, mut end) = (from, from);
    loop {
        text.clear();
        let read = source.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut text);
        let read = read.map_err(|error| problem(error.to_string()))?;
        if read == 0 {
            return Ok(Read { damaged, end });
        }
        at += read as u64;
        if text.ends_with(b"\n") {
            end = at;
        }
        // A line without its newline may be truncated.
        let parsed = match text.strip_suffix(b"\n") {
            Some(line) => serde_json::from_slice::<Line>(line).ok(),
            None => None,
        };
        if let Some(version) = newer_version(&text) {
            return Err(problem(format!(
                "runs format {version}, but this version reads format {RUNS_FORMAT}"
            )));
        }
        match parsed {
            Some(line) => take(migrate::line(line, &text)),
            None => damaged += u64::from(!text.iter().all(|byte| matches!(byte, b'\n' | 0))),
        }
    }
}

/// The format version of a line, if it is newer than [`RUNS_FORMAT`].
fn newer_version(text: &[u8]) -> Option<u64> {
    // Fast path: lines begin with their version.
    if text.starts_with(b"{\"v\":1,") {
        return None;
    }
    #[derive(Deserialize)]
    struct Version {
        v: u64,
    }
    let Version { v } = serde_json::from_slice(text).ok()?;
    (v > u64::from(RUNS_FORMAT)).then_some(v)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::soak::testing::record;

    fn lines(path: &Path) -> (Vec<Line>, u64) {
        let mut lines = Vec::new();
        let damaged = read(path, |line| lines.push(line)).unwrap();
        (lines, damaged)
    }

    #[test]
    fn a_golden_line() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("runs.jsonl");
        let line = Line::Run(record(7, Overall::Violation, &["linearizable"]));
        RunLog::open(&path).unwrap().add(&line).unwrap();
        assert_eq!(
            std::fs::read_to_string(&path).unwrap(),
            "{\"v\":1,\"about\":\"run\",\"run\":7,\"cell\":0,\"seed\":107,\"system\":\"1.0\",\
             \"verdict\":\"violation\",\"violated\":[\"linearizable\"],\
             \"causes\":[{\"signature\":\"linearizable\",\"reason\":\"\"}],\"ok\":300,\
             \"ended_unix_ms\":5}\n"
        );
        assert_eq!(lines(&path), (vec![line], 0));
    }

    #[test]
    fn lines_keep_their_stored_kinds() {
        let followed = r#"{"about":"followed","run":1,"violated":[],"runs":3,"failed":3}"#;
        std::assert_matches!(serde_json::from_str(followed), Ok(Line::ShrinkResult(_)));
        let exercised = serde_json::to_value(Line::Exercised(Coverage::default())).unwrap();
        assert_eq!(exercised["about"], "coverage");
    }

    #[test]
    fn truncation_at_any_byte_keeps_complete_lines_and_allows_appends() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("runs.jsonl");
        let line = |run| Line::Run(record(run, Overall::Valid, &[]));
        let mut log = RunLog::open(&path).unwrap();
        (0..3).for_each(|run| log.add(&line(run)).unwrap());
        let whole = std::fs::read(&path).unwrap();
        for cut in 0..=whole.len() {
            std::fs::write(&path, &whole[..cut]).unwrap();
            let kept = whole[..cut].iter().filter(|byte| **byte == b'\n').count() as u64;
            RunLog::open(&path).unwrap().add(&line(9)).unwrap();
            let (found, damaged) = lines(&path);
            let expected: Vec<Line> = (0..kept).chain([9]).map(line).collect();
            // Reopening completes a line that lacks only its newline.
            let is_completed = cut < whole.len() && whole[cut] == b'\n';
            if is_completed {
                assert_eq!(found.len(), expected.len() + 1, "cut at {cut}");
            } else {
                assert_eq!(found, expected, "cut at {cut}");
            }
            let is_clean = cut == 0 || whole[cut - 1] == b'\n' || is_completed;
            assert_eq!(damaged, u64::from(!is_clean), "cut at {cut}");
        }
    }

    #[test]
    fn a_newer_format_is_rejected_but_an_unknown_kind_of_line_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("runs.jsonl");
        std::fs::write(&path, "{\"v\":1,\"about\":\"weather\",\"run\":3}\n").unwrap();
        assert_eq!(lines(&path), (vec![Line::Unknown], 0));
        std::fs::write(&path, "{\"v\":2,\"about\":\"run\"}\n").unwrap();
        assert!(read(&path, |_| {}).unwrap_err().contains("runs format 2"));
    }
}
