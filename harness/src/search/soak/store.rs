//! The folder of a soak: its plan, a line for each run, the reports, and complete records of a few runs.
//!
//! ```text
//! <out>/latest -> <id>           the newest soak
//! <out>/<id>/plan.json           what is run
//!            runs.jsonl          a line for each run that ended
//!            summary.json, summary.md, junit.xml    what it came to so far
//!            coverage.json.zst, coverage.lcov, coverage.html    the functions reached
//!            cells/<n>.toml      the scenario of each combination
//!            branches/<run>.toml the scenario of each branch that a report names
//!            corpus/<key>.json   what the guided search has learnt of a cell
//!            failures/<checks>/  the first run of each signature
//!            samples/            a run that held, and one of each kind that could not be decided
//!            running/            runs under way
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use results::code_coverage::CodeCoverage;
use results::coverage::Coverage;
use results::run_dir::link_latest;
use results::{Error, Overall, RunDir, RunId, RunVerdict, compressed};

use super::code_coverage;
use super::criteria::Criteria;
use super::folders::{Standing, folder_of};
use super::groups::{Group, GroupKey};
use super::known::Day;
use super::log::{Followed, Line, Record, RunLog, read};
use super::plan::Plan;
use super::reports::{Reported, io, write_reports, write_scenarios};
use super::summary::{State, Summary};
use super::tally::Tally;
use super::versions::Current;
use crate::judge::signature::Signature;
use crate::judge::unchecked_in;
use crate::run::page;

/// A soak's folder, open for more runs.
pub struct Store {
    folder: PathBuf,
    /// Locked while the soak goes on: the kernel releases it whatever ends the harness.
    _lock: File,
    log: RunLog,
    tally: Tally,
    plan: Plan,
    /// Bytes that complete records may take.
    keep_max: u64,
    /// The same for the first run of a signature, which `keep_max` does not limit.
    disk_max: u64,
    kept_bytes: u64,
    /// Samples that are there already.
    sampled: BTreeSet<PathBuf>,
    /// The folder of the kept run of each signature. Signatures of one run share it.
    folders: BTreeMap<(Standing, Signature), PathBuf>,
    /// Whether the first run of a signature was not kept for want of room.
    is_over_budget: bool,
}

/// A soak whose harness was killed.
pub struct Interrupted {
    /// Its folder, locked.
    pub store: Store,
    /// What it had done.
    pub finished: Finished,
    /// Whether its time is up.
    pub is_over: bool,
    /// Whether it was ended in order, with a report.
    pub is_reported: bool,
}

/// What an interrupted soak had done.
pub struct Finished {
    /// Runs below `next` that have not ended.
    pub missing: Vec<u64>,
    /// Runs from here on have not begun.
    pub next: u64,
    /// How many had ended.
    pub count: u64,
}

/// A failure that is the first of its kind.
#[derive(Clone, Debug)]
pub struct FirstFailure {
    pub run: u64,
    pub violated: Vec<String>,
    /// The signature of its group.
    pub signature: Option<Signature>,
    /// Its complete record.
    pub record: PathBuf,
}

/// A kind of failure. The signature is `None` for a record without causes.
type Kind = (Standing, Option<Signature>);

/// Distinct caveats that a soak keeps. They name nodes and paths, so there can be many.
const CAVEATS_MAX: usize = 10;

/// Files of which a run cannot be repeated without.
const NEEDED_TO_REPEAT: [&str; 3] = ["run.json", "faults.jsonl", "verdict.json"];

impl Store {
    /// Makes the folder of a new soak.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn create(out: &Path, random: u32, plan: Plan, tally: Tally) -> Result<Store, Error> {
        let id = RunId::new(plan.began_unix_ms, random);
        let folder = out.join(id.as_str());
        write_scenarios(&folder, &plan)?;
        // A folder with a plan is whole.
        let busy = || io("lock", &folder)(std::io::ErrorKind::WouldBlock.into());
        let lock = lock(&folder)?.ok_or_else(busy)?;
        plan.write(&folder.join("plan.json"))?;
        link_latest(out, id.as_str())?;
        Store::open(folder, lock, plan, tally)
    }

    /// Soaks that did what is asked for now and were interrupted, the newest first.
    ///
    /// # Errors
    /// Their files cannot be read or written; in a sentence.
    pub fn interrupted(
        out: &Path,
        asked: &Plan,
        tally: &Tally,
    ) -> Result<Vec<Interrupted>, String> {
        let Ok(entries) = fs::read_dir(out) else { return Ok(Vec::new()) };
        let mut folders: Vec<PathBuf> =
            entries.filter_map(Result::ok).map(|entry| entry.path()).collect();
        // Their names begin with their time. Links are no soaks of their own.
        folders.sort();
        let mut interrupted = Vec::new();
        for folder in folders.into_iter().rev().filter(|folder| !folder.is_symlink()) {
            let Ok(plan) = Plan::read(&folder.join("plan.json")) else { continue };
            // With other settings it cannot go on, but its unreported failures still count.
            let is_over = plan.cells != asked.cells
                || (asked.is_search_given && plan.guided != asked.guided)
                || plan.ends_unix_ms().is_some_and(|end| end <= asked.began_unix_ms);
            // One that was stopped has reported, and goes on only as long as there is time.
            let state = Reported::read(&folder).map(|reported| reported.state);
            let is_reported = state.as_deref().is_some_and(|state| state != "running");
            let is_left = match state.as_deref() {
                Some("running") | None => true,
                Some("stopped") => plan.has_end() && !is_over,
                Some(_) => false,
            };
            if !plan.is_asked_for_by(asked) || !is_left {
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

    fn open(folder: PathBuf, lock: File, plan: Plan, tally: Tally) -> Result<Store, Error> {
        let running = folder.join("running");
        if running.exists() {
            // The harness was killed while these went on.
            fs::remove_dir_all(&running).map_err(io("remove", &running))?;
        }
        fs::create_dir_all(&running).map_err(io("create the directory", &running))?;
        let log = RunLog::open(&folder.join("runs.jsonl"))?;
        let kept_bytes = ["failures", "known", "samples"].map(|name| size_of(&folder.join(name)));
        Ok(Store {
            log,
            plan,
            tally,
            _lock: lock,
            keep_max: u64::MAX,
            disk_max: u64::MAX,
            kept_bytes: kept_bytes.iter().sum(),
            sampled: BTreeSet::new(),
            folders: BTreeMap::new(),
            is_over_budget: false,
            folder,
        })
    }

    /// Says which version of the system is tested now, and drops the code coverage of other versions.
    pub fn set_current(&mut self, current: Vec<Current>) {
        let is_current = |version: &str| current.iter().any(|it| it.version == version);
        self.tally.code_coverage_mut().retain_versions(is_current);
        self.tally.versions.set_current(current);
    }

    /// Lets kept runs take `keep_max` bytes, and the first run of a signature up to `disk_max`.
    #[must_use]
    pub fn keeping(self, keep_max: u64, disk_max: u64) -> Store {
        Store { keep_max: keep_max.min(disk_max), disk_max, ..self }
    }

    fn read_log(&mut self) -> Result<Finished, String> {
        let mut ended = BTreeSet::new();
        let (mut tally, mut kept) = (self.tally.clone(), Vec::new());
        let mut take = |line: Line| match line {
            Line::Run(record) => {
                if self.plan.has(&record) && ended.insert(record.run) {
                    let name = self.plan.cells.get(record.cell).map_or("", |cell| &cell.name);
                    tally.add(&record, name);
                    kept.extend(record.kept.is_some().then_some(record));
                }
            }
            Line::Rerun(record) => {
                if self.plan.has(&record) && ended.contains(&record.run) {
                    tally.add_rerun(&record, &self.plan.cells[record.cell].name);
                    kept.extend(record.kept.is_some().then_some(record));
                }
            }
            Line::Caveat { text } => _ = tally.caveats.insert(text),
            Line::Checks { cell, checks } => tally.add_checks(cell, checks),
            Line::Unchecked { cell, properties } => _ = tally.add_unchecked(cell, properties),
            Line::Followed(followed) => tally.add_followed(followed),
            Line::Coverage(coverage) => tally.add_coverage(coverage),
            Line::Unknown => {}
        };
        read(&self.folder.join("runs.jsonl"), &mut take)?;
        code_coverage::load(&mut tally, [(&self.folder, &self.plan)]);
        self.tally = tally;
        kept.iter().for_each(|record| self.note_kept(record));
        let next = ended.last().map_or(0, |last| last + 1);
        let missing = (0..next).filter(|run| self.plan.is_ours(*run) && !ended.contains(run));
        Ok(Finished { missing: missing.collect(), next, count: ended.len() as u64 })
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Makes `latest` lead to this soak.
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

    /// Bytes that complete records take.
    pub fn kept_bytes(&self) -> u64 {
        self.kept_bytes
    }

    /// Whether the first run of a signature was not kept for want of room.
    pub fn is_over_budget(&self) -> bool {
        self.is_over_budget
    }

    /// Failures whose first one was kept but not looked into yet.
    pub fn not_followed(&self, today: Day) -> Vec<FirstFailure> {
        let is_open = |(_, group): &(&GroupKey, &Group)| {
            self.tally.counting(group, today) > 0 && group.followed.is_none()
        };
        let groups = self.tally.groups.iter().filter(is_open);
        let first = |(key, group): (&GroupKey, &Group)| {
            let (run, kept) = group.kept.clone()?;
            let (violated, signature) =
                (Vec::from_iter(group.checks.clone()), key.signature.clone());
            Some(FirstFailure { run, violated, signature, record: self.folder.join(kept) })
        };
        groups.filter_map(first).collect()
    }

    /// The number of signatures of this run that were looked into.
    pub fn followed_of(&self, run: u64) -> usize {
        let followed = self.tally.groups.values().filter_map(|group| group.followed.as_ref());
        followed.filter(|it| it.run == run).count()
    }

    /// Takes a run that ended: keeps its record if it is the first with one of its signatures, and
    /// notes what it came to. Returns its failures that are the first of their kind and not
    /// accepted. A run that has failed before is a rerun.
    ///
    /// # Errors
    /// It cannot be noted; the run counts as not made.
    pub fn take(
        &mut self,
        mut record: Record,
        checks: Vec<String>,
        run: Option<&RunDir>,
    ) -> Result<Vec<FirstFailure>, Error> {
        let cell = record.cell;
        let is_new = |check: &String| {
            self.tally.cells.get(cell).is_some_and(|cell| !cell.checks.contains(check))
        };
        let new_checks: Vec<String> = checks.into_iter().filter(is_new).collect();
        if !new_checks.is_empty() {
            self.log.add(&Line::Checks { cell, checks: new_checks.clone() })?;
            self.tally.add_checks(cell, new_checks);
        }
        let (folder, firsts) = self.place(&record);
        let is_first = !self.sampled.contains(&folder);
        let mut functions = CodeCoverage::default();
        if let Some(run) = run {
            match CodeCoverage::read(run.path()) {
                Ok(read) => functions = read,
                Err(error) => self.note_caveat(&code_coverage::caveat(&error))?,
            }
            record.kept = match is_first {
                true => self.keep(run, &record, &folder),
                false => self.keep_what_repeats(run, &record, &folder),
            };
        }
        let name = self.plan.cells.get(cell).map_or("", |cell| &cell.name);
        if self.tally.groups.values().any(|group| group.failures.contains_key(&record.run)) {
            self.log.add(&Line::Rerun(record.clone()))?;
            self.tally.add_rerun(&record, name);
        } else {
            self.log.add(&Line::Run(record.clone()))?;
            self.tally.add(&record, name);
        }
        if self.tally.versions.is_current(&record) {
            functions.add_version(&record.system);
            self.tally.code_coverage_mut().merge(functions);
        }
        self.note_kept(&record);
        if is_first && record.verdict != Overall::Violation {
            // A sample that did not fit is not tried again.
            self.sampled.insert(folder);
        }
        let unaccepted = firsts.into_iter().filter(|(standing, _)| *standing != Standing::Accepted);
        let first = |(_, signature)| {
            let (violated, kept) = (record.violated.clone(), record.kept.as_ref()?);
            Some(FirstFailure {
                run: record.run,
                violated,
                signature,
                record: self.folder.join(kept),
            })
        };
        Ok(unaccepted.filter_map(first).collect())
    }

    /// Notes that a run, if it was kept, is an example of each of its signatures.
    fn note_kept(&mut self, record: &Record) {
        let Some(folder) = record.kept.as_deref().and_then(Path::parent) else { return };
        for (standing, signature) in self.kinds_of(record) {
            if let Some(signature) = signature {
                self.folders.entry((standing, signature)).or_insert_with(|| folder.to_owned());
            }
        }
        self.sampled.insert(folder.to_owned());
    }

    /// The failures of a run, those that are not accepted first.
    fn kinds_of(&self, record: &Record) -> Vec<Kind> {
        let name = self.plan.cells.get(record.cell).map_or("", |cell| &cell.name);
        let standing = |entry| match entry {
            None => Standing::New,
            Some(entry) if self.tally.is_expired(entry, Day::of(record.ended_unix_ms)) => {
                Standing::Expired
            }
            Some(_) => Standing::Accepted,
        };
        let parts = self.tally.known().accept(record, name).parts.into_iter();
        let mut kinds =
            Vec::from_iter(parts.map(|it| (standing(it.entry), it.signature().cloned())));
        kinds.sort_by_key(|(standing, _)| *standing);
        kinds
    }

    /// The folder for a run, and its failures of which no run is kept yet. If there are any, the
    /// folder is new. Folders are named after checks, and numbered if the name is taken.
    fn place(&self, record: &Record) -> (PathBuf, Vec<Kind>) {
        let kept_in = |(standing, signature): &Kind| match signature {
            Some(signature) => self.folders.get(&(*standing, signature.clone())).cloned(),
            None => Some(folder_of(record, *standing)).filter(|it| self.sampled.contains(it)),
        };
        let mut kinds = self.kinds_of(record);
        let usual = kinds.first().and_then(kept_in);
        kinds.retain(|kind| kept_in(kind).is_none());
        let Some((standing, _)) = kinds.first() else {
            return (usual.unwrap_or_else(|| folder_of(record, Standing::New)), kinds);
        };
        let plain = folder_of(record, *standing);
        let numbered = (2..).map(|number| plain.with_added_extension(number.to_string()));
        let mut folders = [plain.clone()].into_iter().chain(numbered);
        (folders.find(|folder| !self.sampled.contains(folder)).unwrap_or_default(), kinds)
    }

    /// Logs the caveats of a run and the protocol properties that it did not check, if they are news.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn note_limits(&mut self, cell: usize, verdict: &RunVerdict) -> Result<(), Error> {
        for text in verdict.caveats() {
            self.note_caveat(text)?;
        }
        match unchecked_in(verdict) {
            Some(properties) if self.tally.add_unchecked(cell, properties.clone()) => {
                self.log.add(&Line::Unchecked { cell, properties })
            }
            _ => Ok(()),
        }
    }

    fn note_caveat(&mut self, text: &str) -> Result<(), Error> {
        if self.tally.caveats.len() < CAVEATS_MAX && self.tally.caveats.insert(text.to_owned()) {
            self.log.add(&Line::Caveat { text: text.to_owned() })?;
        }
        Ok(())
    }

    /// Logs the `sometimes` assertions and log patterns of a run, as far as they are new.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn cover(&mut self, coverage: Coverage) -> Result<(), Error> {
        for news in coverage.news(self.tally.coverage.get_or_insert_default()) {
            self.log.add(&Line::Coverage(news.clone()))?;
            self.tally.add_coverage(news);
        }
        Ok(())
    }

    /// Notes what became of a first failure.
    ///
    /// # Errors
    /// It cannot be noted.
    pub fn follow(&mut self, followed: Followed) -> Result<(), Error> {
        self.log.add(&Line::Followed(followed.clone()))?;
        self.tally.add_followed(followed);
        Ok(())
    }

    /// Moves a run's directory to what is kept, if there is room for it.
    fn keep(&mut self, run: &RunDir, record: &Record, folder: &Path) -> Option<PathBuf> {
        compress_traces(run);
        let bytes = size_of(run.path());
        // Failures need the room more than samples do.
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
            && let Ok(mut verdict) = RunVerdict::read(&run.verdict())
        {
            // Neither write is essential: the log has the failure, and `whitewater report` makes a page.
            if self.plan.limits.note(record, &mut verdict) {
                let _ = verdict.write(&run.verdict());
            }
            let _ = page::keep(&run, &verdict);
            self.kept_bytes += size_of(&target.join(report::FILE_NAME));
        }
        Some(kept)
    }

    /// Runs in lockstep are repeated by their seed. Those in real time need the times of their faults.
    fn keep_what_repeats(
        &mut self,
        run: &RunDir,
        record: &Record,
        folder: &Path,
    ) -> Option<PathBuf> {
        let mode = self.plan.cells.get(record.cell)?.scenario.mode;
        if record.verdict != Overall::Violation || mode == results::scenario::Mode::Lockstep {
            return None;
        }
        let bytes: u64 = NEEDED_TO_REPEAT.iter().map(|name| size_of(&run.path().join(name))).sum();
        // Half of the disk's share is reserved for the first runs of signatures.
        if self.kept_bytes.saturating_add(bytes) > self.keep_max.min(self.disk_max / 2) {
            return None;
        }
        let others = folder.join("others").join(run.id());
        let target = self.folder.join(&others);
        fs::create_dir_all(&target).ok()?;
        for name in NEEDED_TO_REPEAT {
            // A run that was ended early may lack one.
            let _ = fs::rename(run.path().join(name), target.join(name));
        }
        self.kept_bytes += bytes;
        None
    }

    /// Writes what it has come to.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn report(&self, summary: &Summary) -> Result<(), Error> {
        code_coverage::save(&self.folder, &self.tally.code_coverage)?;
        write_reports(&self.folder, summary)
    }

    /// What it has come to.
    pub fn summary(&self, state: State, now_unix_ms: u64, criteria: Criteria) -> Summary {
        Summary::new(&self.plan, &self.tally, state, now_unix_ms, criteria)
    }
}

/// Locks a soak's folder; `None` if another process has it.
fn lock(folder: &Path) -> Result<Option<File>, Error> {
    let path = folder.join(".lock");
    let file = File::create(&path).map_err(io("create", &path))?;
    // Some shared disks know no locks. Then there is nothing that could tell.
    let is_busy = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    Ok((!is_busy).then_some(file))
}

/// Traces are most of a record. One that cannot be compressed stays as it is.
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
    let Ok(about) = fs::symlink_metadata(path) else { return 0 };
    if !about.is_dir() {
        return about.len();
    }
    let entries = fs::read_dir(path).into_iter().flatten().filter_map(Result::ok);
    entries.map(|entry| size_of(&entry.path())).sum()
}

#[cfg(test)]
mod tests {
    use super::super::criteria::tests::USUAL;
    use super::super::known::tests::known;
    use super::super::log::tests::{failed, record};
    use super::super::plan::Shard;
    use super::super::plan::tests::plan;
    use super::*;

    fn empty() -> Tally {
        Tally::new(1, Default::default())
    }

    /// A run's directory that holds one file.
    fn run(store: &Store, number: u32) -> RunDir {
        let run = RunDir::create_unlinked(&store.folder().join("running"), 0, || number).unwrap();
        fs::write(run.manifest(), [b' '; 1000]).unwrap();
        run
    }

    #[test]
    fn the_first_of_each_kind_is_kept_as_far_as_there_is_room() {
        let out = tempfile::tempdir().unwrap();
        let plan = plan(1, None, Shard::WHOLE);
        let store = Store::create(out.path(), 1, plan, empty()).unwrap();
        let mut store = store.keeping(4_500, 4_500);
        let mut take = |number: u64, verdict, violated: &[&str]| {
            let run = run(&store, number as u32);
            let record = record(number, verdict, violated);
            let first = store.take(record, vec!["a".to_owned()], Some(&run)).unwrap();
            (first.first().map(|first| first.run), run.path().exists())
        };
        assert_eq!(take(0, Overall::Valid, &[]), (None, false));
        assert_eq!(take(1, Overall::Valid, &[]), (None, true));
        assert_eq!(take(2, Overall::Violation, &["a"]), (Some(2), false));
        assert_eq!(take(3, Overall::Violation, &["a"]), (None, true));
        assert_eq!(take(4, Overall::Violation, &["a", "b"]), (Some(4), false));
        assert_eq!(take(5, Overall::Violation, &["b"]), (Some(5), false));
        assert_eq!(take(6, Overall::Violation, &["c"]), (None, true), "no room");
        assert!(store.is_over_budget());
        let followed = store.not_followed(Day::of(0));
        assert_eq!(followed.len(), 3);
        assert!(followed[0].record.join("run.json").exists());
        assert_eq!(store.tally().counts.failed, 5);
    }

    #[test]
    fn an_interrupted_soak_goes_on_where_it_was() {
        let out = tempfile::tempdir().unwrap();
        let asked = plan(1, Some(9), Shard::WHOLE);
        let mut store = Store::create(out.path(), 1, asked.clone(), empty()).unwrap();
        let resumed = || Store::interrupted(out.path(), &asked, &empty()).unwrap().pop();
        for number in [0, 1, 4] {
            let failure = record(number, Overall::Violation, &["a"]);
            store.take(failure, Vec::new(), Some(&run(&store, number as u32))).unwrap();
        }
        run(&store, 5);
        assert!(resumed().is_none(), "it still goes on");
        let before = store.tally().clone();
        let folder = store.folder().to_owned();
        drop(store);
        let other = Plan { runs: Some(10), ..asked.clone() };
        assert!(Store::interrupted(out.path(), &other, &empty()).unwrap().is_empty());
        let Interrupted { mut store, finished, is_over, .. } =
            resumed().expect("it was interrupted");
        assert!(!is_over);
        assert_eq!((finished.missing, finished.next, finished.count), (vec![2, 3], 5, 3));
        assert_eq!(store.tally(), &before);
        assert_eq!(fs::read_dir(folder.join("running")).unwrap().count(), 0);
        // What is kept already is not kept again.
        let again = record(2, Overall::Violation, &["a"]);
        assert!(store.take(again, Vec::new(), Some(&run(&store, 2))).unwrap().is_empty());
        let summary = store.summary(State::Ended, 9, USUAL);
        store.report(&summary).unwrap();
        drop(store);
        assert!(resumed().is_none(), "it has ended");
    }

    #[test]
    fn each_signature_has_a_folder_also_after_an_interruption() {
        let out = tempfile::tempdir().unwrap();
        let asked = plan(1, Some(9), Shard::WHOLE);
        let take = |store: &mut Store, number: u64, signature| {
            let run = run(store, number as u32);
            let first =
                store.take(failed(number, &[signature]), Vec::new(), Some(&run)).unwrap().pop()?;
            Some(first.record.parent()?.file_name()?.to_str()?.to_owned())
        };
        let mut store = Store::create(out.path(), 1, asked.clone(), empty()).unwrap();
        assert_eq!(take(&mut store, 0, "crash: gap").unwrap(), "unexpected-exit");
        assert_eq!(take(&mut store, 1, "crash: nil").unwrap(), "unexpected-exit.2");
        drop(store);
        let mut store = Store::interrupted(out.path(), &asked, &empty()).unwrap().remove(0).store;
        assert_eq!(take(&mut store, 2, "crash: nil"), None);
        assert_eq!(take(&mut store, 3, "crash: range").unwrap(), "unexpected-exit.3");
    }

    #[test]
    fn every_signature_of_a_run_gets_a_kept_run_whatever_the_quota() {
        let out = tempfile::tempdir().unwrap();
        let asked = plan(1, Some(9), Shard::WHOLE);
        let entry = "[[failure]]\nsignature = 'crash: gap'\nchecks = ['replicas']\nreason = 'r'\n\
                     until = 2999-01-31\n";
        let empty = || Tally::new(1, known(entry).unwrap());
        let take = |store: &mut Store, number: u64, signatures: &[&str]| {
            let run = run(store, number as u32);
            let firsts = store.take(failed(number, signatures), Vec::new(), Some(&run)).unwrap();
            (firsts.len(), !run.path().exists())
        };
        let store = Store::create(out.path(), 1, asked.clone(), empty()).unwrap();
        let mut store = store.keeping(0, u64::MAX);
        assert_eq!(take(&mut store, 0, &["crash: gap"]), (0, true));
        assert_eq!(take(&mut store, 1, &["crash: gap", "replicas: leases"]), (0, true));
        assert_eq!(take(&mut store, 2, &["crash: gap", "stream: a", "stream: b"]), (2, true));
        drop(store);
        let store = Store::interrupted(out.path(), &asked, &empty()).unwrap().remove(0).store;
        let mut store = store.keeping(0, u64::MAX);
        assert_eq!(take(&mut store, 3, &["stream: b"]), (0, false));
        assert_eq!(take(&mut store, 4, &["stream: a", "stream: c"]), (1, true));
        let kept = |group: &Group| group.kept.as_ref().map(|(run, _)| *run);
        let runs = Vec::from_iter(store.tally().groups.values().map(kept));
        assert_eq!(runs, [2, 2, 4, 0, 1].map(Some));
        assert_eq!(store.not_followed(Day::of(0)).len(), 3);
    }
}
