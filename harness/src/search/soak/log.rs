//! `runs.jsonl`: one line for each run that ended, and for what was found out about failures later.
//!
//! A line is written at once, when all that belongs to it is in place. Whatever ends the harness, runs
//! with a whole line are finished, and all others are made again.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use results::coverage::Coverage;
use results::{Error, Overall};
use serde::{Deserialize, Serialize};

use crate::judge::signature::Signature;
use crate::search::guide::Origin;

/// Version of the `runs.jsonl` format; field `v` of every line.
pub const RUNS_FORMAT: u32 = 1;

/// Longest line that is read; ours are far shorter.
const LINE_BYTES_MAX: u64 = 1 << 20;

/// A line of `runs.jsonl`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "about", rename_all = "kebab-case")]
pub enum Line {
    /// A run that ended.
    Run(Record),
    /// A failed run, repeated on another version of the system.
    Rerun(Record),
    /// Checks that runs of a cell have: written when they are seen for the first time.
    Checks {
        /// The cell.
        cell: usize,
        /// Their names.
        checks: Vec<String>,
    },
    /// The protocol properties that no run of a cell has checked: written when they become fewer.
    Unchecked {
        /// The cell.
        cell: usize,
        /// Their names.
        properties: BTreeSet<String>,
    },
    /// A caveat of a run, such as a write outside a node's directory: written when first seen.
    Caveat {
        /// As in the run's verdict.
        text: String,
    },
    /// What became of the first failure of its kind.
    Followed(Followed),
    /// A `sometimes` assertion or a log pattern: written when first seen, and when it first occurs.
    Coverage(Coverage),
    /// A line of a later version.
    #[serde(other)]
    Unknown,
}

/// A run that ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// Its number in the plan.
    pub run: u64,
    /// Its cell.
    pub cell: usize,
    /// Its seed.
    pub seed: u64,
    /// For a branch of the guided search: the run that `seed` continues, and that branch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    /// States that it was the first to reach; `None` outside the guided search.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_states: Option<u64>,
    /// The soak's CPU time since its previous record, in milliseconds; `None` from an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_ms: Option<u64>,
    /// The version of the system under test.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub system: String,
    /// What it came to.
    pub verdict: Overall,
    /// Checks that were violated and thresholds that were crossed, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub violated: Vec<String>,
    /// Its distinct failures, the most specific first; empty from an older version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<Cause>,
    /// Checks that could not decide, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub undecided: Vec<String>,
    /// Whether a crash left the system down for most of the workload phase.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cut_short: bool,
    /// Why it failed or was not decided, in a sentence.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// Operations that succeeded.
    #[serde(default)]
    pub ok: u64,
    /// Of those, the ones between the first effective fault and the last heal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ok_under_faults: Option<u64>,
    /// The injected faults by kind; `None` from an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub faults: Option<Faults>,
    /// For a vacuous run: the fault groups that never took effect, if they are its only deficit,
    /// and otherwise empty. `None` for other runs, and in older records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ineffective_groups: Option<BTreeSet<String>>,
    /// 99 of 100 successful operations took no longer, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p99_ms: Option<f64>,
    /// The longest time after a fault without a success, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage_ms: Option<f64>,
    /// Successful operations a second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ok_per_second: Option<f64>,
    /// The counts of its [`Coverage`]; `None` if it was not judged, or by an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exercised: Option<BTreeMap<String, u64>>,
    /// When it ended, in milliseconds since 1970.
    pub ended_unix_ms: u64,
    /// Where its whole record is kept, within the soak's folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<PathBuf>,
}

/// A failure of a run.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Cause {
    pub signature: Signature,
    /// The reason of its finding.
    pub reason: String,
}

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

/// What became of the first failure of its kind.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Followed {
    /// The run.
    pub run: u64,
    /// What it violated.
    pub violated: Vec<String>,
    /// The signature of its group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<Signature>,
    /// Times that the result was run again, and how often it failed.
    pub runs: u64,
    /// Of those, the ones that failed.
    pub failed: u64,
    /// The shrunk scenario, within the soak's folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shrunk: Option<PathBuf>,
    /// Its fault events.
    #[serde(default)]
    pub fault_events: u64,
    /// Its operations.
    #[serde(default)]
    pub operations: u64,
    /// Why there is none, in a sentence.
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

/// Adds lines.
pub struct RunLog {
    file: File,
    path: PathBuf,
    /// Whether the last line may have been written in part.
    is_torn: bool,
}

impl RunLog {
    /// Opens the file, or makes it. A line that was cut stays, on its own.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn open(path: &Path) -> Result<RunLog, Error> {
        let fail = |doing, source| Error::Io { doing, path: path.to_path_buf(), source };
        let opened = OpenOptions::new().read(true).append(true).create(true).open(path);
        let mut file = opened.map_err(|error| fail("open", error))?;
        let mut last = [b'\n'];
        let is_empty = file.metadata().map_err(|error| fail("read", error))?.len() == 0;
        if !is_empty {
            file.seek(SeekFrom::End(-1))
                .and_then(|_| file.read_exact(&mut last))
                .map_err(|error| fail("read", error))?;
        }
        if last != [b'\n'] {
            file.write_all(b"\n").map_err(|error| fail("write", error))?;
        }
        Ok(RunLog { file, path: path.to_path_buf(), is_torn: false })
    }

    /// Adds a line. When this returns, a killed process loses nothing of it.
    ///
    /// # Errors
    /// [`Error::Io`]: a part of it may have been written, which no reader takes for a line.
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

/// Hands over every whole line, and gives the number of those that are damaged: cut by an interruption.
///
/// # Errors
/// The file cannot be read, or was written by a later version; in a sentence.
pub fn read(path: &Path, take: impl FnMut(Line)) -> Result<u64, String> {
    read_from(path, 0, take).map(|read| read.damaged)
}

/// What reading came to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Read {
    /// Damaged lines.
    pub damaged: u64,
    /// Where the last whole line ends.
    pub end: u64,
}

/// The same for the lines that begin at `from` or behind it.
///
/// # Errors
/// The same.
pub fn read_from(path: &Path, from: u64, mut take: impl FnMut(Line)) -> Result<Read, String> {
    let problem = |problem: String| format!("{}: {problem}", results::shown(path));
    let file = match File::open(path) {
        Ok(file) => file,
        // The harness was killed before it noted anything.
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
        // A record is one only with the end of its line: a number may have been cut.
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
            Some(line) => take(line),
            None => damaged += u64::from(!text.iter().all(|byte| matches!(byte, b'\n' | 0))),
        }
    }
}

/// The version of a line, if it is newer than what is read here.
fn newer_version(text: &[u8]) -> Option<u64> {
    // Lines begin with their version, so that hardly any is parsed for it.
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
pub mod tests {
    use super::*;

    /// A run that ended so.
    pub fn record(run: u64, verdict: Overall, violated: &[&str]) -> Record {
        Record {
            run,
            origin: None,
            new_states: None,
            cpu_ms: None,
            cell: 0,
            seed: 100 + run,
            system: "1.0".to_owned(),
            verdict,
            violated: violated.iter().map(|name| (*name).to_owned()).collect(),
            causes: Vec::new(),
            undecided: Vec::new(),
            cut_short: false,
            reason: String::new(),
            ok: 300,
            ok_under_faults: None,
            faults: None,
            ineffective_groups: None,
            p99_ms: None,
            outage_ms: None,
            ok_per_second: None,
            ended_unix_ms: 5,
            exercised: None,
            kept: None,
        }
    }

    /// A run that failed with these signatures.
    pub fn failed(run: u64, signatures: &[&str]) -> Record {
        let cause =
            |text: &&str| Cause { signature: (*text).into(), reason: format!("why {text}") };
        let causes: Vec<Cause> = signatures.iter().map(cause).collect();
        let checks = BTreeSet::from_iter(causes.iter().map(|cause| cause.signature.check()));
        let record = record(run, Overall::Violation, &Vec::from_iter(checks));
        Record { causes, ..record }
    }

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
             \"verdict\":\"violation\",\"violated\":[\"linearizable\"],\"ok\":300,\
             \"ended_unix_ms\":5}\n"
        );
        assert_eq!(lines(&path), (vec![line], 0));
    }

    #[test]
    fn wherever_it_is_cut_whole_lines_stay_and_further_ones_are_added() {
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
            // A line that lacks nothing but its end is made whole by the next one.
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
    fn a_later_version_is_refused_and_its_other_lines_are_not() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("runs.jsonl");
        std::fs::write(&path, "{\"v\":1,\"about\":\"weather\",\"run\":3}\n").unwrap();
        assert_eq!(lines(&path), (vec![Line::Unknown], 0));
        std::fs::write(&path, "{\"v\":2,\"about\":\"run\"}\n").unwrap();
        assert!(read(&path, |_| {}).unwrap_err().contains("runs format 2"));
    }
}
