//! The directory of a soak: its plan, its log, the reports, and a few kept runs.
//!
//! ```text
//! <out>/latest -> <id>           the newest soak
//! <out>/<id>/plan.json           the cells, seeds and limits
//!            runs.jsonl          a line for each finished run
//!            .whitewater-fingerprints.json    identifies the secrets of all its runs
//!            summary.json, summary.md, junit.xml    the reports
//!            known.toml          the known failures that accept this soak
//!            coverage.json.zst, coverage.lcov, coverage.html    the functions reached
//!            cells/<n>.toml      the scenario of each combination
//!            situations/<run>.toml    the scenario of a steered run that a report names;
//!                                     likewise episodes/, damped/, stages/ and branches/
//!            suspicions/<run>.toml    a run with findings that the base lacks
//!            contrast.json.zst   counts of what runs logged and reached
//!            corpus/<key>.json   the ledger of a cell's targeted tests
//!            sequences/<key>.json the ledger of the default search of a product
//!            failures/<checks>/  the first run of each signature; in known/ if it is accepted
//!            packed/             the programs and files that those runs used
//!            samples/            one valid run, and one undecided run of each kind
//!            running/            runs in progress
//! ```

pub(crate) mod code_coverage;
pub(crate) mod earlier;
pub(crate) mod folders;
pub mod log;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use cluster::secrets::{Fingerprints, seen};
use judge::signature::Signature;
use judge::triage::finding::StoredFinding;
use judge::triage::known::Day;
use judge::triage::memory::Memory;
use judge::unchecked_in;
use results::code_coverage::CodeCoverage;
use results::coverage::Coverage;
use results::run_dir::link_latest;
use results::{Error, Overall, RunDir, RunId, RunVerdict, compressed};
use walkdir::WalkDir;

use super::criteria::Criteria;
use super::plan::Plan;
use super::reports::summary::{State, Summary};
use super::reports::{Reported, io, located, write_reports, write_scenarios};
use super::schedule::features::Features;
use super::store::folders::{KnownStatus, folder_of};
use super::store::log::{AttributionRecord, Line, Record, RunLog, ShrinkResult, read};
use super::tally::Tally;
use super::tally::groups::{Group, GroupKey, KeptRun};
use super::tally::pattern;
use crate::issue;
use crate::pack;
use crate::run::page;

/// A soak's directory, locked and open for more runs.
pub struct Store {
    folder: PathBuf,
    /// Locked while the soak runs. The kernel releases the lock however the harness exits.
    _lock: File,
    log: RunLog,
    tally: Tally,
    plan: Plan,
    /// `None` if the file is lost or damaged. A new one would hide that earlier values are unknown.
    fingerprints: Option<Fingerprints>,
    /// The quota for kept runs, in bytes.
    keep_max: u64,
    /// The higher quota that applies to the first run of a signature.
    disk_max: u64,
    kept_bytes: u64,
    pack: pack::Scope,
    /// The directories that already hold a kept run, or whose sample exceeded the quota.
    occupied: BTreeSet<PathBuf>,
    /// The folder of the kept run of each signature. Signatures of one run share it.
    folders: BTreeMap<(KnownStatus, Signature), PathBuf>,
    /// Whether the first run of some signature was discarded for lack of space.
    is_over_budget: bool,
}

/// A soak that was killed or stopped before the end of its plan.
pub struct Interrupted {
    pub store: Store,
    pub finished: Progress,
    /// Whether it cannot be resumed, because its deadline has passed or its settings differ.
    pub is_over: bool,
    /// Whether it stopped gracefully, and wrote a final report.
    pub is_reported: bool,
}

/// How far a soak has progressed through its plan.
pub struct Progress {
    /// The unfinished runs below `next`.
    pub missing: Vec<u64>,
    /// One more than the highest finished run.
    pub next: u64,
    /// The number of finished runs.
    pub count: u64,
}

/// The first failure of a group, which is to be shrunk.
#[derive(Clone, Debug)]
pub struct FirstFailure {
    pub run: u64,
    pub violated: Vec<String>,
    /// The signature of its group.
    pub signature: Signature,
    /// Its kept run directory.
    pub record: PathBuf,
}

/// A kind of failure.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    status: KnownStatus,
    signature: Signature,
}

/// The directory in which a run is kept.
struct Destination {
    folder: PathBuf,
    /// The run's failures that have no kept run yet.
    firsts: Vec<Kind>,
}

/// The maximum number of distinct caveats. They name nodes and paths, so there can be many.
const CAVEATS_MAX: usize = 10;

/// The most messages of one signature that get a kept run each.
const VARIETIES_MAX: usize = 4;
/// The files that `replay` and a masked copy need.
const REPLAY_FILES: [&str; 4] = [Fingerprints::FILE, "run.json", "faults.jsonl", "verdict.json"];

impl Store {
    /// Creates the directory of a new soak.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn create(out: &Path, random: u32, plan: Plan, tally: Tally) -> Result<Store, Error> {
        let id = RunId::new(plan.began_unix_ms, random);
        let folder = out.join(id.as_str());
        write_scenarios(&folder, &plan)?;
        plan.cells.iter().for_each(|it| _ = seen::add_given(&it.scenario, None));
        seen::given().write(&folder)?;

        // The plan is written last, because it marks the directory as a resumable soak.
        let busy = || io("lock", &folder)(std::io::ErrorKind::WouldBlock.into());
        let lock = lock(&folder)?.ok_or_else(busy)?;
        plan.write(&folder.join("plan.json"))?;
        link_latest(out, id.as_str())?;
        Store::open(folder, lock, plan, tally)
    }

    /// Opens the interrupted soaks in `out` that match the requested plan, newest first. Soaks that
    /// are still running are skipped.
    ///
    /// # Errors
    /// The files of such a soak cannot be read or written.
    pub fn interrupted(
        out: &Path,
        requested: &Plan,
        tally: &Tally,
    ) -> Result<Vec<Interrupted>, String> {
        let Ok(entries) = fs::read_dir(out) else { return Ok(Vec::new()) };
        let mut folders: Vec<PathBuf> =
            entries.filter_map(Result::ok).map(|entry| entry.path()).collect();
        // Directory names begin with a timestamp. `latest` is a symlink to one of them.
        folders.sort();

        let mut interrupted = Vec::new();
        for folder in folders.into_iter().rev().filter(|folder| !folder.is_symlink()) {
            let Ok(plan) = Plan::read(&folder.join("plan.json")) else { continue };
            // A soak with other settings cannot resume, but its unreported failures still count.
            let has_ended = plan.ends_unix_ms().is_some_and(|end| end <= requested.began_unix_ms);
            let has_same_cells =
                || requested.cells.iter().zip(&plan.cells).all(|(now, it)| now.resumes(it));
            let has_other_search =
                requested.is_search_given && plan.searches().ne(requested.searches());
            // Under another schedule, its failed seeds would pass without a fix.
            let has_other_schedule = plan.schedule != requested.schedule;
            let is_over = has_ended || !has_same_cells() || has_other_search || has_other_schedule;
            // A stopped soak has reported its result, so it matters only while it has time left.
            let state = Reported::read(&folder).map(|reported| reported.state);
            let is_reported = state.as_deref().is_some_and(|state| state != "running");
            let is_left = match state.as_deref() {
                Some("running") | None => true,
                Some("stopped") => plan.has_end() && !has_ended,
                Some(_) => false,
            };
            if !plan.matches_request(requested) || !is_left {
                continue;
            }
            let text = |error: Error| error.to_string();
            let Some(lock) = lock(&folder).map_err(text)? else { continue };
            let mut store = Store::open(folder, lock, plan, tally.clone()).map_err(text)?;
            let finished = store.read_log()?;
            interrupted.push(Interrupted { store, finished, is_over, is_reported });
        }
        Ok(interrupted)
    }

    fn open(folder: PathBuf, lock: File, plan: Plan, mut tally: Tally) -> Result<Store, Error> {
        tally.night.setting = plan.setting();
        let running = folder.join("running");
        if running.exists() {
            // These runs were in progress when the harness was killed.
            fs::remove_dir_all(&running).map_err(io("remove", &running))?;
        }
        fs::create_dir_all(&running).map_err(io("create the directory", &running))?;

        let log = RunLog::open(&folder.join("runs.jsonl"))?;
        let kept_bytes = ["failures", "known", "samples", pack::CONTENTS]
            .map(|name| size_of(&folder.join(name)));
        let initial = (!plan.has_fingerprints).then(Fingerprints::default);
        Ok(Store {
            fingerprints: Fingerprints::read(&folder).ok().and_then(|it| it.or(initial)),
            log,
            plan,
            tally,
            _lock: lock,
            keep_max: u64::MAX,
            disk_max: u64::MAX,
            pack: pack::Scope::None,
            kept_bytes: kept_bytes.iter().sum(),
            occupied: BTreeSet::new(),
            folders: BTreeMap::new(),
            is_over_budget: false,
            folder,
        })
    }

    /// Sets the version that each cell now tests, and drops the code coverage of other versions.
    pub(crate) fn set_current(&mut self, current: Vec<String>) {
        let is_current = |version: &str| current.iter().any(|it| it == version);
        self.tally.code_coverage_mut().retain_versions(is_current);
        self.tally.night.current = current;
    }

    /// Sets the quotas: `keep_max` bytes for kept runs, and `disk_max` for the first run of a
    /// signature.
    #[must_use]
    pub(crate) fn with_quotas(self, keep_max: u64, disk_max: u64) -> Store {
        Store { keep_max: keep_max.min(disk_max), disk_max, ..self }
    }

    #[must_use]
    pub(crate) fn with_packs(self, pack: pack::Scope) -> Store {
        Store { pack, ..self }
    }

    fn read_log(&mut self) -> Result<Progress, String> {
        let mut ended = BTreeSet::new();
        let (mut tally, mut kept) = (self.tally.clone(), Vec::new());
        let mut take = |line: Line| match line {
            Line::Run(record) => {
                if self.plan.has(&record) && !record.is_retry() && ended.insert(record.run) {
                    let name = self.plan.cells.get(record.cell).map_or("", |cell| &cell.name);
                    tally.add(&record, name);
                    kept.extend(record.kept.is_some().then_some(record));
                }
            }
            Line::Rerun(record) => {
                if self.plan.has(&record) && (record.is_retry() || ended.contains(&record.run)) {
                    tally.add_rerun(&record, &self.plan.cells[record.cell].name);
                    kept.extend(record.kept.is_some().then_some(record));
                }
            }
            Line::Cancelled(record) => tally.add_cancelled(record),
            Line::Caveat { text } => _ = tally.caveats.insert(text),
            Line::Checks { cell, checks } => tally.add_checks(cell, checks),
            Line::Unchecked { cell, properties } => _ = tally.add_unchecked(cell, properties),
            Line::ShrinkResult(shrink_result) => tally.add_shrink_result(shrink_result),
            Line::Inquiry(inquiry) => tally.add_attribution(inquiry),
            Line::Exercised(exercised) => tally.add_exercised(exercised),
            Line::Memory(memory) => tally.add_earlier(memory),
            Line::Unknown => {}
        };

        read(&self.folder.join("runs.jsonl"), &mut take)?;
        code_coverage::load(&mut tally, [(&self.folder, &self.plan)]);
        self.tally = tally;
        kept.iter().for_each(|record| self.register_kept(record));

        let next = ended.last().map_or(0, |last| last + 1);
        let missing = (0..next).filter(|run| self.plan.is_in_shard(*run) && !ended.contains(run));
        Ok(Progress { missing: missing.collect(), next, count: ended.len() as u64 })
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Points the `latest` symlink at this soak.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn link(&self) -> Result<(), Error> {
        let (out, name) =
            (self.folder.parent(), self.folder.file_name().and_then(|it| it.to_str()));
        out.zip(name).map_or(Ok(()), |(out, name)| link_latest(out, name))
    }

    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// The total size of the kept runs.
    pub fn kept_bytes(&self) -> u64 {
        self.kept_bytes
    }

    /// Whether the first run of some signature was discarded for lack of space.
    pub(crate) fn is_over_budget(&self) -> bool {
        self.is_over_budget
    }

    /// For each group that has not been shrunk, its earliest kept run. Groups whose failures are
    /// all accepted or fixed are omitted.
    pub(crate) fn unshrunk_failures(&self, today: Day) -> Vec<FirstFailure> {
        let is_open = |(_, group): &(&GroupKey, &Group)| {
            self.tally.counting(group, today) > 0 && group.shrunk.is_empty()
        };
        let groups = self.tally.groups.iter().filter(is_open);
        let first = |(key, group): (&GroupKey, &Group)| {
            let KeptRun { run, folder: kept } = group.kept.clone()?;
            let (violated, signature) =
                (Vec::from_iter(group.checks.clone()), key.signature.clone());
            Some(FirstFailure { run, violated, signature, record: self.folder.join(kept) })
        };
        groups.filter_map(first).collect()
    }

    /// Takes the first of these failures that has a row, or else the first.
    pub(crate) fn next_to_shrink(
        &self,
        failures: &mut VecDeque<FirstFailure>,
        today: Day,
    ) -> Option<FirstFailure> {
        failures.front()?;
        let followers = self.tally.followers(today);
        let has_row =
            |it: &FirstFailure| !followers.contains_key(&GroupKey::rejected(&it.signature));
        failures.remove(failures.iter().position(has_row).unwrap_or(0))
    }

    /// The number of this run's signatures that have a shrink result.
    pub(crate) fn shrunk_signatures(&self, run: u64) -> usize {
        self.tally.groups.values().filter(|group| group.shrunk.contains_key(&run)).count()
    }

    /// Logs and tallies a finished run, and keeps its directory if it is the first with one of its
    /// signatures. Returns the unaccepted failures for which it was kept. A run whose number has
    /// failed before is a rerun.
    ///
    /// # Errors
    /// The log cannot be written. The run then counts as unfinished.
    pub fn add_run(
        &mut self,
        record: &mut Record,
        checks: Vec<String>,
        run: Option<&RunDir>,
    ) -> Result<Vec<FirstFailure>, Error> {
        // A resumed soak may have other secrets, and a key file may change between two runs.
        if let Some(mut all) = self.fingerprints.clone()
            && all.extend(&seen::given())
        {
            all.write(&self.folder)?;
            self.fingerprints = Some(all);
        }

        let cell = record.cell;
        let is_new = |check: &String| {
            self.tally
                .night
                .setting
                .cells
                .get(cell)
                .is_some_and(|cell| !cell.checks.contains(check))
        };
        let new_checks: Vec<String> = checks.into_iter().filter(is_new).collect();
        if !new_checks.is_empty() {
            self.log.add(&Line::Checks { cell, checks: new_checks.clone() })?;
            self.tally.add_checks(cell, new_checks);
        }

        let Destination { folder, firsts } = self.place(record);
        let is_first = !self.occupied.contains(&folder);
        let run = run.filter(|_| record.experiment.is_none() || !firsts.is_empty());
        let mut functions = CodeCoverage::default();
        if let Some(run) = run {
            match CodeCoverage::read(run.path()) {
                Ok(read) => functions = read,
                Err(error) => self.log_caveat(&code_coverage::caveat(&error))?,
            }
            record.kept = match is_first || self.differs(record, run) {
                true => self.keep(run, record, &folder),
                false => self.keep_replay_files(run, record, &folder),
            };
        }

        let name = self.plan.cells.get(cell).map_or("", |cell| &cell.name);
        if record.is_retry() || self.tally.failed_in(record.run) {
            self.log.add(&Line::Rerun(record.clone()))?;
            self.tally.add_rerun(record, name);
        } else {
            self.log.add(&Line::Run(record.clone()))?;
            self.tally.add(record, name);
        }

        if self.tally.night.is_current(record.cell, &record.system) {
            functions.add_version(&record.system);
            self.tally.code_coverage_mut().merge(functions);
        }
        self.register_kept(record);
        if is_first && record.verdict != Overall::Violation && record.experiment.is_none() {
            // A sample that did not fit is not tried again.
            self.occupied.insert(folder);
        }

        let unaccepted = firsts.into_iter().filter(|kind| kind.status != KnownStatus::Accepted);
        let first = |Kind { signature, .. }| {
            let (violated, kept) = (record.violated.clone(), record.kept.as_ref()?);
            Some(FirstFailure {
                run: record.run,
                violated,
                signature,
                record: self.folder.join(kept),
            })
        };

        // The fields that differ at one fence are shrunk once.
        let is_field = |it: &FirstFailure| it.signature.is_of(judge::REPLICAS);
        let mut firsts = Vec::from_iter(unaccepted.filter_map(first));
        firsts.dedup_by(|next, kept| {
            !record.last_burst.is_empty() && is_field(next) && is_field(kept)
        });
        Ok(firsts)
    }

    /// Registers a kept run as the example of each of its signatures that has none.
    fn register_kept(&mut self, record: &Record) {
        let Some(folder) = record.kept.as_deref().and_then(Path::parent) else { return };
        for Kind { status, signature } in self.kinds_of(record) {
            self.folders.entry((status, signature)).or_insert_with(|| folder.to_owned());
        }
        self.occupied.insert(folder.to_owned());
    }

    /// Whether a run shows a new failure with another message, and half of the quota is still free.
    fn differs(&self, record: &Record, run: &RunDir) -> bool {
        let differs = |cause: &StoredFinding| {
            let key = GroupKey::rejected(&cause.signature);
            let seen = self.tally.groups.get(&key).map(|it| &it.patterns);
            seen.is_some_and(|it| {
                it.len() < VARIETIES_MAX && !it.contains_key(&pattern::of(cause.shown_reason()))
            })
        };

        let kinds = self.kinds_of(record);
        let is_new = |it: &&StoredFinding| {
            kinds.contains(&Kind { status: KnownStatus::New, signature: it.signature.clone() })
        };
        record.causes.iter().filter(is_new).any(differs)
            && self.kept_bytes + size_of(run.path()) <= self.keep_max / 2
    }

    /// The failures of a run, unaccepted ones first.
    fn kinds_of(&self, record: &Record) -> Vec<Kind> {
        let name = self.plan.cells.get(record.cell).map_or("", |cell| &cell.name);
        let status = |entry| match entry {
            None => KnownStatus::New,
            Some(entry) if self.tally.is_expired(entry, Day::of(record.ended_unix_ms)) => {
                KnownStatus::Expired
            }
            Some(_) => KnownStatus::Accepted,
        };
        let parts = record.acceptance(self.tally.known(), name).parts.into_iter();
        let mut kinds = Vec::from_iter(
            parts.map(|it| Kind { status: status(it.entry), signature: it.signature().clone() }),
        );
        let mut seen = BTreeSet::new();
        kinds.retain(|it| seen.insert(it.clone()));
        kinds.retain(|kind| record.experiment.is_none() || kind.status == KnownStatus::New);
        kinds.sort_by_key(|kind| kind.status);
        kinds
    }

    /// The directory for a run, and the run's failures that have no kept run yet. If there are such
    /// failures, the run gets a new directory. That directory is named after the violated checks,
    /// and numbered if the name is taken.
    fn place(&self, record: &Record) -> Destination {
        let kept_in = |Kind { status, signature }: &Kind| {
            self.folders.get(&(*status, signature.clone())).cloned()
        };
        let mut kinds = self.kinds_of(record);
        let usual = kinds.first().and_then(kept_in);
        let split = record.experiment.as_ref().filter(|it| it.has_stayed).map(|it| &it.signature);
        kinds.retain(|kind| {
            let splits_group = split == Some(&kind.signature);
            kept_in(kind).is_none() || splits_group
        });
        let Some(Kind { status, .. }) = kinds.first() else {
            let folder = usual.unwrap_or_else(|| folder_of(record, KnownStatus::New));
            return Destination { folder, firsts: kinds };
        };
        let plain = folder_of(record, *status);
        let numbered = (2..).map(|number| plain.with_added_extension(number.to_string()));
        let mut folders = [plain.clone()].into_iter().chain(numbered);
        let folder = folders.find(|folder| !self.occupied.contains(folder)).unwrap_or_default();
        Destination { folder, firsts: kinds }
    }

    /// Logs a run's new caveats, and its cell's unchecked properties if they changed.
    ///
    /// # Errors
    /// The log cannot be written.
    pub(crate) fn log_limitations(
        &mut self,
        cell: usize,
        verdict: &RunVerdict,
    ) -> Result<(), Error> {
        for text in verdict.caveats() {
            self.log_caveat(text)?;
        }
        match unchecked_in(verdict) {
            Some(properties) if self.tally.add_unchecked(cell, properties.clone()) => {
                self.log.add(&Line::Unchecked { cell, properties })
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn log_caveat(&mut self, text: &str) -> Result<(), Error> {
        if self.tally.caveats.len() < CAVEATS_MAX && self.tally.caveats.insert(text.to_owned()) {
            self.log.add(&Line::Caveat { text: text.to_owned() })?;
        }
        Ok(())
    }

    /// Logs the `sometimes` assertions and log patterns that a run is the first to report or
    /// exercise.
    ///
    /// # Errors
    /// The log cannot be written.
    pub(crate) fn log_exercised(&mut self, exercised: Coverage) -> Result<(), Error> {
        for news in exercised.news(self.tally.exercised.get_or_insert_default()) {
            self.log.add(&Line::Exercised(news.clone()))?;
            self.tally.add_exercised(news);
        }
        Ok(())
    }

    /// Counts the features of a decided run that is in the log.
    pub(crate) fn add_features(&mut self, features: Features) {
        self.tally.contrast.merge(features.into());
    }

    /// Logs the failures of the earlier soaks below `folders`.
    ///
    /// # Errors
    /// The log cannot be written.
    pub(crate) fn log_earlier(&mut self, folders: &[PathBuf]) -> Result<(), Error> {
        let mut caveats = Vec::new();
        let memory = super::store::earlier::read(folders, &self.plan, &mut caveats);
        let needs_baseline =
            self.tally.known().failure.iter().any(|it| it.until.is_some() && it.rate.is_none());
        if memory.is_none() && needs_baseline && self.plan.base.is_none() {
            caveats.push(super::store::earlier::NO_BASELINE.to_owned());
        }
        caveats.iter().try_for_each(|it| self.log_caveat(it))?;
        let Some(mut memory) = memory else { return Ok(()) };
        self.tally.add_earlier(memory.clone());

        // A line has a limited length, so each failure gets its own.
        let failures = std::mem::take(&mut memory.failures).into_iter();
        let parts = failures.map(|it| Memory { failures: vec![it], ..Memory::default() });
        parts.chain([memory]).try_for_each(|it| self.log.add(&Line::Memory(it)))
    }

    /// Logs the result of shrinking a failure.
    ///
    /// # Errors
    /// The log cannot be written.
    pub(crate) fn add_shrink_result(&mut self, shrink_result: ShrinkResult) -> Result<(), Error> {
        self.log.add(&Line::ShrinkResult(shrink_result.clone()))?;
        self.tally.add_shrink_result(shrink_result);
        Ok(())
    }

    /// Logs a run that the deadline cancelled.
    ///
    /// # Errors
    /// The log cannot be written.
    pub(crate) fn add_cancelled(&mut self, record: Record) -> Result<(), Error> {
        self.log.add(&Line::Cancelled(record.clone()))?;
        self.tally.add_cancelled(record);
        Ok(())
    }

    /// Logs the result of an attribution.
    ///
    /// # Errors
    /// The log cannot be written.
    pub(crate) fn add_attribution(&mut self, inquiry: AttributionRecord) -> Result<(), Error> {
        self.log.add(&Line::Inquiry(inquiry.clone()))?;
        self.tally.add_attribution(inquiry);
        Ok(())
    }

    /// Moves a run directory into `folder`, if the quota allows. Returns its new relative path.
    fn keep(&mut self, run: &RunDir, record: &Record, folder: &Path) -> Option<PathBuf> {
        compress_traces(run);
        let bytes = size_of(run.path());
        // Samples get only part of the quota, to leave space for failures.
        let is_sample = folder.starts_with("samples");
        let most = if is_sample { self.keep_max / 4 } else { self.disk_max };
        if self.kept_bytes.saturating_add(bytes) > most {
            self.is_over_budget |= !is_sample;
            return None;
        }

        let kept = folder.join(run.id());
        let target = self.folder.join(&kept);
        fs::create_dir_all(target.parent()?).ok()?;
        fs::rename(run.path(), &target).ok()?;
        self.kept_bytes += bytes;

        if !is_sample
            && let Ok(run) = RunDir::open(&target)
            && let Ok(mut verdict) = judge::stored_verdict(&run)
        {
            // Neither write is essential: the log records the failure, and `whitewater report` can
            // regenerate the HTML report.
            if self.plan.limits.note(record, &mut verdict) {
                let _ = verdict.write(&run.verdict());
            }
            let _ = page::keep(&run, &verdict);
            // A known failure has been reported already.
            if !folder.starts_with("known") {
                let _ = issue::keep(&run, &verdict);
            }
            self.kept_bytes += size_of(&target).saturating_sub(bytes);

            let scope = if folder.starts_with("failures") { self.pack } else { pack::Scope::None };
            match pack::keep(
                &run,
                &self.folder,
                scope,
                self.keep_max.saturating_sub(self.kept_bytes),
            ) {
                Ok(bytes) => self.kept_bytes += bytes,
                Err(why) => _ = self.log_caveat(&format!("a failed run was not packed: {why:#}")),
            }
        }
        Some(kept)
    }

    /// Keeps the files that `replay` needs for a failed real-time run. A lockstep run needs only
    /// its seed. Always returns `None`, because these files are not a complete run.
    fn keep_replay_files(
        &mut self,
        run: &RunDir,
        record: &Record,
        folder: &Path,
    ) -> Option<PathBuf> {
        let mode = self.plan.cells.get(record.cell)?.scenario.mode;
        if record.verdict != Overall::Violation || mode == results::scenario::Mode::Lockstep {
            return None;
        }
        let bytes: u64 = REPLAY_FILES.iter().map(|name| size_of(&run.path().join(name))).sum();
        // Half of `disk_max` is reserved for the first runs of signatures.
        if self.kept_bytes.saturating_add(bytes) > self.keep_max.min(self.disk_max / 2) {
            return None;
        }
        let others = folder.join("others").join(run.id());
        let target = self.folder.join(&others);
        fs::create_dir_all(&target).ok()?;
        for name in REPLAY_FILES {
            // A run that was cancelled may lack the file.
            let _ = fs::copy(run.path().join(name), target.join(name));
        }
        self.kept_bytes += bytes;
        None
    }

    /// Writes the code coverage and the reports.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn report(&self, summary: &Summary) -> Result<(), Error> {
        code_coverage::save(&self.folder, &self.tally.code_coverage)?;
        self.tally.contrast.write(&self.folder)?;
        write_reports(&self.folder, summary)
    }

    pub fn summary(&self, state: State, now_unix_ms: u64, criteria: Criteria) -> Summary {
        located(Summary::new(&self.plan, &self.tally, state, now_unix_ms, criteria), &self.folder)
    }
}

/// Locks a soak's directory; `None` if another process holds the lock.
fn lock(folder: &Path) -> Result<Option<File>, Error> {
    let path = folder.join(".lock");
    let file = File::create(&path).map_err(io("create", &path))?;
    // Some network file systems do not support locks. The soak then runs without one.
    let is_busy = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    Ok((!is_busy).then_some(file))
}

/// Compresses a run's traces, which are most of its size. On an error, a trace stays uncompressed.
fn compress_traces(run: &RunDir) {
    let files = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
    let dirs =
        files(&run.nodes_dir()).flat_map(|node| files(&node.path().join("groups")).chain([node]));
    let traces = dirs.flat_map(|dir| files(&dir.path())).filter(|file| {
        let name = file.file_name();
        name.to_str().is_some_and(|name| name.starts_with("trace.") && name.ends_with(".jsonl"))
    });
    for trace in traces {
        let _ = compressed::compress(&trace.path());
    }
}

/// Bytes of a file, or of all files below a directory.
fn size_of(path: &Path) -> u64 {
    let entries = WalkDir::new(path).follow_root_links(false).into_iter().flatten();
    entries.flat_map(|it| it.metadata()).filter(|it| !it.is_dir()).map(|it| it.len()).sum()
}

#[cfg(test)]
mod tests;
