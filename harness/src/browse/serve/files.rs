//! The served folder. It decides which paths are inside, and where they belong.

use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::manifest::Manifest;
use cluster::secrets::seen;
use report::folder::Link;
use results::RunDir;
use results::manifest::RunOutcome;
use search::soak::plan::Plan;
use search::soak::reports::Reported;

use super::address::Address;
use super::response::front_link;

/// A run that has recorded nothing for this long is considered dead.
const SILENCE: Duration = Duration::from_secs(15);
/// The most runs in progress that a page lists.
const IN_PROGRESS_MAX: usize = 64;

/// The canonical path of the folder.
#[derive(Clone, Debug)]
pub struct Folder(PathBuf);

impl Folder {
    pub fn open(named: &Path) -> Result<Folder, String> {
        let real = named.canonicalize().and_then(|real| std::fs::read_dir(&real).map(|_| real));
        real.map(Folder).map_err(|error| format!("{}: {error}", results::shown(named)))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The canonical form of a path, if it exists and no `..` or symlink takes it out of the folder.
    pub fn resolve(&self, path: impl AsRef<Path>) -> Option<PathBuf> {
        self.0.join(path).canonicalize().ok().filter(|it| it.starts_with(&self.0))
    }

    /// The same, relative to the folder, as an [`Address`] has it.
    pub fn name(&self, path: impl AsRef<Path>) -> Option<String> {
        Some(self.resolve(path)?.strip_prefix(&self.0).ok()?.to_str()?.to_owned())
    }

    /// What pages call a directory. The folder itself has an empty name.
    pub fn title(&self, name: &str) -> String {
        match name {
            "" => self.0.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            name => name.to_owned(),
        }
    }

    /// Whether a symlink in a directory, or up to `depth` levels below it, leaves the folder.
    pub fn has_escaping_link(&self, directory: &Path, depth: usize) -> bool {
        let mut entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        entries.any(|entry| match entry.file_type() {
            Ok(kind) if kind.is_symlink() => self.resolve(entry.path()).is_none(),
            Ok(kind) if kind.is_dir() && depth > 0 => {
                self.has_escaping_link(&entry.path(), depth - 1)
            }
            _ => false,
        })
    }

    /// The links to the front page, and to the soak and the run that contain this canonical path.
    pub fn trail(&self, path: &Path) -> Vec<Link> {
        let link = |directory: &Path| {
            let name = self.name(directory)?;
            let title = seen::masked(&self.title(&name));
            match directory.join("run.json").is_file() {
                true => Some(Address::Run(name).link("Report of the run")),
                false => {
                    is_soak(directory).then(|| Address::Soak(name).link(format!("Soak {title}")))
                }
            }
        };
        let mut trail = Vec::from_iter(path.ancestors().skip(1).filter_map(link));
        trail.push(front_link());
        trail.reverse();
        trail
    }

    /// Notes the secrets of the soak and the run at or above this canonical path. The files of
    /// earlier versions are not masked.
    pub fn note_secrets(&self, path: &Path) {
        for directory in path.ancestors().take_while(|it| it.starts_with(&self.0)) {
            let plan = Plan::read(&directory.join("plan.json"));
            plan.iter().flat_map(|it| &it.cells).for_each(|it| seen::add(&it.scenario));
            RunDir::open(directory).iter().for_each(seen::add_run);
        }
    }

    /// Links to those of these runs that are in progress, newest first.
    pub fn in_progress(&self, runs: impl Iterator<Item = PathBuf>) -> Vec<Link> {
        let mut running = Vec::from_iter(runs.filter(|it| is_running(&self.0.join(it))));
        // A run's directory is named after its start time.
        running.sort_by(|a, b| b.file_name().cmp(&a.file_name()));
        let names = running.iter().filter_map(|it| self.name(it)).take(IN_PROGRESS_MAX);
        names.map(|name| Address::Run(name.clone()).link(self.title(&name))).collect()
    }
}

fn is_soak(directory: &Path) -> bool {
    directory.join("plan.json").is_file() || Reported::read(directory).is_some()
}

/// Whether a run is in progress. A run whose harness was killed also lacks a verdict, but its files
/// no longer change.
pub fn is_running(path: &Path) -> bool {
    let is_judged = path.join("verdict.json").exists();
    let manifest = || Manifest::read(&path.join("run.json"));
    let is_recorded = ["history.jsonl", "checkpoints.jsonl", "run.json"].iter().any(|name| {
        let changed = path.join(name).metadata().and_then(|file| file.modified());
        changed.is_ok_and(|at| at.elapsed().unwrap_or_default() < SILENCE)
    });
    !is_judged
        && is_recorded
        && manifest().is_ok_and(|manifest| manifest.outcome == RunOutcome::Running)
}
