//! Finds the run directories and soak logs below a folder, and turns them into rows of the SQLite
//! index.
//!
//! A soak does not keep the directory of every run, so its rows come from its log. File sizes and
//! mtimes tell whether a source must be read again.

use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use cluster::secrets::seen;
use judge::triage::finding::StoredFinding;
use results::manifest::RunSummary;
use results::{RunId, RunVerdict, Settings};
use rusqlite::types::Value;
use rustc_hash::FxHashSet;
use search::run::RunResult;
use search::soak::plan::Plan;
use search::soak::reports::repeat::is_repeatable;
use search::soak::schedule::observe::{self, Place, Thresholds};
use search::soak::store::log::{self, Line, Record};

/// The depth limit below a symlink, which may point anywhere.
const SYMLINK_DEPTH_MAX: usize = 4;

/// A row of the index.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Row {
    /// The directory name, or the soak's name and the run's number if the run was not kept.
    pub id: String,
    /// In UTC, in the format of SQLite's date functions.
    pub time: String,
    pub soak: Option<String>,
    pub number: Option<i64>,
    pub cell: Option<String>,
    /// Its directory within the folder, if it was kept.
    pub path: Option<String>,
    pub system: String,
    pub version: String,
    pub mode: String,
    pub nodes: u32,
    pub workload: String,
    pub faults: String,
    pub bugs: String,
    pub seed: u64,
    pub verdict: String,
    pub violated: String,
    pub undecided: String,
    pub reason: String,
    pub ok: u64,
    pub p99_ms: Option<f64>,
    pub outage_ms: Option<f64>,
    pub ok_per_second: Option<f64>,
    /// The faults that were injected; `None` if the record does not count them.
    pub injected: Option<String>,
    /// The signatures of its findings, one per line, because a signature may contain commas.
    pub signatures: String,
    /// Whether its scenario is known.
    pub is_repeatable: bool,
}

/// A directory that has the plan or the summary of a soak. A merge, and a soak that could not start,
/// have no plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summarised {
    /// Its path within the folder.
    pub name: String,
    pub has_plan: bool,
    /// The size and mtime of its summary.
    stamp: String,
}

/// The directory of a run or a soak.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// Its path within the folder.
    pub name: String,
    path: PathBuf,
    pub is_soak: bool,
    /// Whether it is a run that has no verdict yet.
    pub is_unjudged: bool,
    /// False if it is reached through a symlink that leaves the folder.
    pub is_inside: bool,
    /// The sizes and mtimes of its files. A change invalidates its rows.
    pub stamp: String,
    /// Length of a soak's log.
    length: u64,
}

/// All sources below a folder, and the soaks inside it, each sorted. The runs that a soak kept are
/// part of that soak.
///
/// # Errors
/// The folder cannot be read. Unreadable entries below it are skipped.
pub fn find(folder: &Path) -> io::Result<(Vec<Source>, Vec<Summarised>)> {
    fs::read_dir(folder)?;
    let root = folder.canonicalize()?;
    let mut search = Search {
        folder,
        root: &root,
        found: Vec::new(),
        soaks: Vec::new(),
        links: Vec::new(),
        seen: FxHashSet::default(),
    };
    search.visit(folder.to_owned(), root.clone(), usize::MAX);
    // Follow symlinks last, so that a link such as `latest` does not name a source that was already
    // found by its real path. Other links may lead outside the folder.
    search.links.sort();
    while let Some(link) = search.links.pop() {
        if let Ok(real) = link.canonicalize()
            && real.is_dir()
        {
            search.visit(link, real, SYMLINK_DEPTH_MAX);
        }
    }
    search.found.sort_by(|a, b| a.name.cmp(&b.name));
    search.soaks.sort_by(|a, b| a.name.cmp(&b.name));
    Ok((search.found, search.soaks))
}

struct Search<'a> {
    folder: &'a Path,
    /// The canonical path of the folder.
    root: &'a Path,
    found: Vec<Source>,
    soaks: Vec<Summarised>,
    links: Vec<PathBuf>,
    /// Canonical paths of the visited directories.
    seen: FxHashSet<PathBuf>,
}

impl Search<'_> {
    /// Scans the directory `path`, whose canonical path is `real`.
    fn visit(&mut self, path: PathBuf, real: PathBuf, depth: usize) {
        let is_inside = real.starts_with(self.root);
        if !self.seen.insert(real.clone()) {
            return;
        }
        let file = |name: &str| fs::metadata(path.join(name)).ok().filter(Metadata::is_file);
        let (plan, run) = (file("plan.json"), file("run.json"));
        let is_soak = plan.is_some();
        let name = path.strip_prefix(self.folder).unwrap_or(&path);
        // Names that are not UTF-8 must stay distinct.
        let name = name.to_str().map_or_else(|| format!("{name:?}"), str::to_owned);

        let summary = if run.is_none() { file("summary.json") } else { None };
        if is_inside && (is_soak || summary.is_some()) {
            let stamp = stamp(summary.as_ref());
            self.soaks.push(Summarised { name: name.clone(), has_plan: is_soak, stamp });
        }

        if is_soak || run.is_some() {
            let verdict = file("verdict.json");
            let is_unjudged = !is_soak && verdict.is_none();
            let (stamp, length) = match is_soak {
                true => (stamp(plan.as_ref()), file("runs.jsonl").map_or(0, |log| log.len())),
                false => (format!("{}, {}", stamp(run.as_ref()), stamp(verdict.as_ref())), 0),
            };
            // A user's own `plan.json` must not hide the runs beside it.
            let has_own_runs = !is_soak || file("runs.jsonl").is_some();
            let path = path.clone();
            self.found.push(Source { name, path, is_soak, is_unjudged, is_inside, stamp, length });
            if has_own_runs {
                return;
            }
        }

        let Ok(entries) = fs::read_dir(&path) else { return };
        for entry in entries.flatten().filter(|_| depth > 0) {
            match entry.file_type() {
                Ok(kind) if kind.is_dir() => {
                    self.visit(entry.path(), real.join(entry.file_name()), depth - 1);
                }
                Ok(kind) if kind.is_symlink() => self.links.push(entry.path()),
                _ => {}
            }
        }
    }
}

fn stamp(file: Option<&Metadata>) -> String {
    let stamp = |file: &Metadata| {
        let changed = file.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
        Some(format!("{} {}", file.len(), changed.as_nanos()))
    };
    file.and_then(stamp).unwrap_or_default()
}

impl Source {
    /// Whether the source is a soak, whose log can grow.
    pub fn is_soak(&self) -> bool {
        self.is_soak
    }

    /// Whether the log is still at least as long as the indexed part.
    pub fn holds(&self, read: u64) -> bool {
        self.length >= read
    }

    /// Whether the log has grown beyond the indexed part.
    pub fn has_more(&self, read: u64) -> bool {
        self.length > read
    }

    fn log(&self) -> PathBuf {
        self.path.join("runs.jsonl")
    }

    /// Calls `take` for each run in a soak's log from offset `from`, and returns the new offset.
    ///
    /// # Errors
    /// The soak cannot be read.
    pub fn soak(&self, from: u64, mut take: impl FnMut(Row)) -> Result<u64, String> {
        let plan = Plan::read(&self.path.join("plan.json"))?;
        let soak = self.path.file_name().map(|name| name.to_string_lossy().into_owned());
        let soak = soak.unwrap_or_default();
        // The records of earlier versions have no masked reason.
        plan.cells.iter().for_each(|it| seen::add(&it.scenario));

        log::read_from(&self.log(), from, |line| {
            if let Line::Run(record) = line
                && let Some(cell) = plan.cells.get(record.cell)
            {
                record
                    .kept
                    .iter()
                    .flat_map(|it| results::RunDir::open(&self.path.join(it)))
                    .for_each(|it| seen::add_run(&it));
                let kept = record.kept.as_ref().map(|kept| Path::new(&self.name).join(kept));
                let row = Row {
                    id: format!("{soak}#{}", record.run),
                    time: time(record.ended_unix_ms),
                    soak: Some(soak.clone()),
                    number: i64::try_from(record.run).ok(),
                    cell: Some(cell.name.clone()),
                    path: kept.map(|kept| kept.display().to_string()),
                    ..row(&cell.scenario, record)
                };
                take(row);
            }
        })
        .map(|read| read.end)
    }

    /// The row of a run; `None` if it has no verdict.
    ///
    /// # Errors
    /// The run cannot be read.
    pub fn run(&self) -> Result<Option<Row>, String> {
        let text = |error: results::Error| error.to_string();
        if !self.path.join("verdict.json").is_file() {
            return Ok(None);
        }
        let manifest = RunSummary::read(&self.path.join("run.json")).map_err(text)?;
        let verdict =
            RunVerdict::read_without_evidence(&self.path.join("verdict.json")).map_err(text)?;
        let id = self.path.file_name().map(|name| name.to_string_lossy().into_owned());
        let id = id.unwrap_or_default();
        let began_ms = manifest.started_at_unix_ns / 1_000_000;
        let place = Place {
            run: 0,
            cell: 0,
            seed: manifest.seed,
            system: manifest.versions.system.clone().unwrap_or_default(),
            omitted: Default::default(),
            experiment: None,
            ended_unix_ms: began_ms,
        };

        let mut findings = Vec::new();
        if verdict.verdict != results::Overall::Valid
            && let Ok(run) = results::RunDir::open(&self.path)
        {
            seen::add_run(&run);
            // Signatures are part of the evidence, which is slow to read.
            let whole = RunVerdict::read(&run.verdict()).map_err(text)?;
            findings = search::known::findings::read(&whole, None);
            findings.extend(judge::Suspicion::all(&whole).into_iter().map(Into::into));
        }

        let judged = RunResult::Judged(Box::new(verdict));
        let record = observe::record(place, &judged, Thresholds::default());
        let record = Record { causes: findings, ..record };
        Ok(Some(Row {
            id,
            time: time(began_ms),
            path: Some(self.name.clone()),
            ..row(&manifest.scenario, record)
        }))
    }
}

fn row(scenario: &Settings, record: Record) -> Row {
    // The first signature and the report are those of the earliest finding.
    let first = record.causes.first().filter(|it| !it.reason.is_empty());
    let reason: &String = first.map_or(record.shown_reason(), StoredFinding::shown_reason);
    let reason = seen::masked(reason);
    Row {
        injected: record.faults.as_ref().map(|it| Vec::from_iter(it.keys().cloned()).join(",")),
        signatures: signatures(record.causes.iter().chain(&record.suspicions)),
        is_repeatable: is_repeatable(&record),
        system: scenario.system.clone(),
        version: record.system,
        mode: scenario.mode.to_string(),
        nodes: scenario.nodes,
        workload: scenario.workload.clone(),
        faults: scenario.faults.join(","),
        bugs: scenario.bug.join(","),
        seed: record.seed,
        verdict: record.verdict.as_str().to_owned(),
        violated: record.violated.join(","),
        undecided: record.undecided.join(","),
        reason,
        ok: record.ok,
        p99_ms: record.p99_ms,
        outage_ms: record.outage_ms,
        ok_per_second: record.ok_per_second,
        ..Row::default()
    }
}

/// The distinct signatures, as reports print them.
fn signatures<'a>(findings: impl IntoIterator<Item = &'a StoredFinding>) -> String {
    let mut distinct = FxHashSet::default();
    let all = findings.into_iter().map(|it| it.signature.masked().to_string().replace('\n', " "));
    Vec::from_iter(all.filter(|it| distinct.insert(it.clone()))).join("\n")
}

/// A seed as the index stores it. SQLite's integers are signed, so a large one is text.
pub fn seed_value(seed: u64) -> Value {
    i64::try_from(seed).map_or_else(|_| Value::from(seed.to_string()), Value::from)
}

/// Formats Unix time in milliseconds as `2026-11-22 14:25:01.123`.
pub fn time(unix_ms: u64) -> String {
    let id = RunId::new(unix_ms, 0);
    let digits = id.as_str();
    format!(
        "{}-{}-{} {}:{}:{}",
        &digits[..4],
        &digits[4..6],
        &digits[6..8],
        &digits[9..11],
        &digits[11..13],
        &digits[13..19]
    )
}
