//! What one scan found in the folder: the index of its runs, its soaks, and its unfinished runs.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use report::folder::soaks::{self, State};
use search::soak::plan::Plan;

use super::address::Address;
use super::files::Folder;
use super::summary::Summary;
use crate::browse::index::choices::Choices;
use crate::browse::index::selection::Selection;
use crate::browse::index::{self, Found, Index, Progress, Source, Summarised};

/// A soak that has missed three of its reports is dead.
const SILENCE_MS: u64 = 30_000;

/// The content of the folder. It omits everything behind a symlink that leaves the folder.
pub struct Catalog {
    pub folder: Folder,
    /// Newest first.
    pub soaks: Vec<Soak>,
    /// The runs outside soaks that have no verdict yet.
    pub unjudged: Vec<PathBuf>,
    index: Mutex<Index>,
    /// The sources outside the folder.
    hidden: Vec<String>,
    /// By soak. Collecting them takes a scan of all runs, which is too slow for each page.
    choices: BTreeMap<Option<String>, Choices>,
}

/// A soak, or a merge of soaks.
pub struct Soak {
    /// Its path within the folder.
    pub name: String,
    pub has_plan: bool,
    /// `None` before its first report.
    pub summary: Option<Summary>,
    began_unix_ms: u64,
}

impl Catalog {
    /// Updates the folder's index, and reads its soaks' summaries.
    ///
    /// # Errors
    /// As for [`Index::of_found`].
    pub fn of(folder: &Folder, found: &Found, progress: &Progress) -> Result<Catalog, String> {
        let index = Index::of_found(found, progress)?;
        let mut soaks = Vec::from_iter(found.soaks.iter().filter_map(|it| Soak::read(folder, it)));
        soaks.sort_by_key(|it| Reverse(it.began_unix_ms));

        let names = |wanted: fn(&&Source) -> bool| {
            found.sources.iter().filter(wanted).map(|it| it.name.clone())
        };
        let hidden = Vec::from_iter(names(|it| !it.is_inside));
        let choices = index.choices(&Selection { hidden: &hidden, ..Selection::default() });
        Ok(Catalog {
            folder: folder.clone(),
            soaks,
            unjudged: names(|it| it.is_inside && it.is_unjudged).map(PathBuf::from).collect(),
            index: Mutex::new(index),
            hidden,
            choices: choices.map_err(|error| error.to_string())?,
        })
    }

    pub fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The soak at this path, which may be a symlink such as `latest`.
    pub fn soak(&self, path: &str) -> Option<&Soak> {
        let name = self.folder.name(path)?;
        self.soaks.iter().find(|it| it.name == name)
    }

    /// The runs of a soak, or all runs.
    pub fn runs<'a>(&'a self, soak: Option<&'a str>) -> Selection<'a> {
        Selection { soak, hidden: &self.hidden, filters: Vec::new() }
    }

    /// The values that these runs have.
    pub fn choices(&self, soak: Option<&str>) -> Choices {
        let parts = self.choices.iter().filter(|(of, _)| soak.is_none() || of.as_deref() == soak);
        Choices::union(parts.map(|(_, choices)| choices))
    }
}

impl Soak {
    /// `None` if the directory's files are not those of a soak.
    fn read(folder: &Folder, found: &Summarised) -> Option<Soak> {
        let file = |name: &str| folder.resolve(Path::new(&found.name).join(name));
        folder.note_secrets(&folder.resolve(&found.name)?);

        let summary = file("summary.json").and_then(|it| Summary::read(&it));
        let began_unix_ms = match &summary {
            // A merge is newer than its shards.
            Some(summary) if summary.is_merge() => summary.updated_unix_ms,
            Some(summary) => summary.began_unix_ms,
            None => Plan::read(&file("plan.json")?).ok()?.began_unix_ms,
        };
        Some(Soak { name: found.name.clone(), has_plan: found.has_plan, summary, began_unix_ms })
    }

    pub fn address(&self) -> Address {
        Address::Soak(self.name.clone())
    }

    pub fn state(&self) -> State {
        let reported = self.summary.as_ref().map_or(self.began_unix_ms, |it| it.updated_unix_ms);
        match &self.summary {
            Some(summary) if summary.has_ended() => State::Ended,
            _ if now_unix_ms().saturating_sub(reported) < SILENCE_MS => State::Running,
            _ => State::Silent { since: to_the_second(&index::time(reported)) },
        }
    }

    /// Its entry in a list.
    pub fn listed(&self, folder: &Folder) -> soaks::Soak {
        let summary = self.summary.as_ref();
        soaks::Soak {
            link: self.address().link(folder.title(&self.name)),
            began: to_the_second(&index::time(self.began_unix_ms)),
            outcome: summary.map(|it| it.outcome.clone()),
            state: self.state(),
            runs: summary.map_or(0, |it| it.runs),
            violations: summary.map_or(0, |it| it.violations),
            failures: summary.map_or_default(Summary::failures),
        }
    }
}

/// A time of the index, without its milliseconds.
pub fn to_the_second(time: &str) -> String {
    time.split('.').next().unwrap_or_default().to_owned()
}

pub fn now_unix_ms() -> u64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |it| it.as_millis() as u64)
}
