//! Holds the `Chooser` of each configuration (cell) of a soak. The targeted tests that it has tried,
//! its *corpus*, are saved for later soaks to continue from.
//!
//! A soak writes only its own folder, and reads those of others. Shards therefore need no locks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use cluster::words::shown;
use results::{Error, Settings, write_atomically};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::executor::frontend::Frontend;
use crate::guide::ledger::sequences::SequenceCoverage;
use crate::guide::ledger::{Coverage, Ledger};
use crate::guide::{Chooser, Earlier, Search};
use crate::soak::merge;
use crate::soak::plan::{Cell, Plan};
use crate::soak::reports::summary::Summary;
use crate::soak::tally::Tally;

/// Version of a corpus file.
const FORMAT: u32 = 1;
/// The maximum size of a corpus file. A soak never writes a larger one.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The chooser of each cell, with its corpus file, relative to a soak's directory.
pub struct Guides {
    by_cell: Vec<(PathBuf, Chooser)>,
}

impl Guides {
    /// Starts each cell with the newest corpus of its scenario from each shard below `sources`.
    pub fn load(
        plan: &Plan,
        tally: &Tally,
        sources: &[PathBuf],
        frontend: &dyn Frontend,
    ) -> Guides {
        let mut soaks: Vec<PathBuf> = Vec::new();
        for source in sources.iter().filter(|_| plan.searches().any(|it| it != Search::Random)) {
            match merge::find(std::slice::from_ref(source)) {
                Ok(found) => {
                    let latest = found
                        .iter()
                        .filter(|it| is_earlier(it, plan))
                        .max_by_key(|it| it.file_name());
                    latest.into_iter().for_each(|it| note_states(it, frontend));
                    soaks.extend(found);
                }
                Err(why) => frontend.note(&format!("no corpus from {why}")),
            }
        }
        // Newest first: directory names begin with a timestamp.
        soaks.sort_by(|a, b| b.file_name().cmp(&a.file_name()));

        let nights = tally.night.earlier.as_ref().map_or_default(|it| it.case_runs.clone());
        let guide = |(at, cell): (usize, &Cell)| {
            let search = plan.search_plan(at);
            let ledger = match search.search {
                Search::Guided | Search::Random => Ledger::default(),
                targeted => inherit(&soaks, cell, targeted, plan, frontend),
            };
            let earlier = Earlier { nights: nights.clone(), tonight: tally.cells[at].cases.runs() };
            let chooser =
                Chooser::resume(&search, ledger, &earlier, (plan.shard.number - 1, plan.shard.of));
            (file_of(cell, search.search), chooser)
        };
        Guides { by_cell: plan.cells.iter().enumerate().map(guide).collect() }
    }

    /// Adds the combinations that the ledgers of all cells cover.
    pub fn describe(&self, summary: Summary) -> Summary {
        let choosers = self.by_cell.iter().map(|it| &it.1).filter(|it| !it.ledger.is_empty());
        let sequences = choosers.clone().map(|it| it.ledger.sequence_coverage());
        let episodes = choosers.filter(|it| it.search == Search::Episodes);

        Summary {
            sequences: sequences.reduce(SequenceCoverage::and).filter(|it| it.all > 0),
            episodes: episodes.map(|it| it.ledger.coverage()).reduce(Coverage::and),
            ..summary
        }
    }

    pub fn of(&mut self, cell: usize) -> &mut Chooser {
        &mut self.by_cell[cell].1
    }

    /// Writes the corpora into a soak's folder.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn save(&self, folder: &Path) -> Result<(), Error> {
        for (file, Chooser { ledger, .. }) in
            self.by_cell.iter().filter(|it| !it.1.ledger.is_empty())
        {
            let path = folder.join(file);
            let dir = path.parent().unwrap_or(folder);
            let failed = |source| Error::Io { doing: "create", path: dir.to_owned(), source };
            fs::create_dir_all(dir).map_err(failed)?;

            let stored = json!({ "format": FORMAT, "corpus": { "ledger": ledger } });
            write_atomically(&path, stored.to_string().as_bytes())?;
        }
        Ok(())
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Corpus {
    ledger: Ledger,
    /// What the guided search of 0.1 had reached.
    states: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize)]
struct Stored<T> {
    format: u32,
    corpus: T,
}

impl Corpus {
    fn read(path: &Path) -> Result<Corpus, String> {
        if path.metadata().is_ok_and(|it| it.len() > FILE_BYTES_MAX) {
            return Err(format!("it is larger than {} MiB", FILE_BYTES_MAX >> 20));
        }
        let bytes = fs::read(path).map_err(|error| error.to_string())?;

        let text = |error: serde_json::Error| error.to_string();
        match serde_json::from_slice::<Stored<IgnoredAny>>(&bytes).map_err(text)?.format {
            FORMAT => Ok(serde_json::from_slice::<Stored<Corpus>>(&bytes).map_err(text)?.corpus),
            other => Err(format!("corpus format {other}, but this version reads format {FORMAT}")),
        }
    }
}

fn is_earlier(soak: &Path, now: &Plan) -> bool {
    Plan::read(&soak.join("plan.json")).is_ok_and(|it| it.began_unix_ms != now.began_unix_ms)
}

/// Tells a user who still passes the states of the guided search on that they have no effect.
fn note_states(soak: &Path, frontend: &dyn Frontend) {
    let mut files = fs::read_dir(soak.join("corpus")).into_iter().flatten().flatten();
    if files.any(|file| Corpus::read(&file.path()).is_ok_and(|it| !it.states.is_empty())) {
        let soak = shown(soak);
        frontend.note(&format!("this version does not use the corpus of states in {soak}"));
    }
}

/// The path of a cell's corpus, relative to a soak's directory. It does not depend on the build
/// of the system or of whitewater.
pub(crate) fn file_of(cell: &Cell, search: Search) -> PathBuf {
    let own = cell.stored_heuristics.clone().unwrap_or_else(|| json!(cell.scenario.heuristics()));
    let heuristics =
        [json!("all")].into_iter().chain(own.as_array().into_iter().flatten().cloned());
    let mut scenario = Settings { binary: None, heuristics: None, ..cell.scenario.clone() };
    scenario.options.insert("@heuristics".to_owned(), heuristics.collect());
    let digest = blake3::hash(&serde_json::to_vec(&scenario).expect("a scenario is JSON"));

    // A ledger of sequences alone must not hide an older one with points.
    let folder = if search == Search::Sequences { "sequences" } else { "corpus" };
    format!("{folder}/{:.16}.json", digest.to_hex().as_str()).into()
}

fn inherit(
    soaks: &[PathBuf],
    cell: &Cell,
    search: Search,
    now: &Plan,
    frontend: &dyn Frontend,
) -> Ledger {
    let (mut ledger, mut shards) = (Ledger::default(), BTreeSet::new());
    let mut misses = Vec::new();
    for soak in soaks {
        let Ok(plan) = Plan::read(&soak.join("plan.json")) else { continue };
        // Each night tests another build, so it covers the sequences again.
        if search == Search::Sequences && plan.began_unix_ms < now.began_unix_ms {
            continue;
        }

        let earlier = plan.cells.iter().filter(|it| cell.inherits(it));
        let mut paths = [cell].into_iter().chain(earlier).map(|it| soak.join(file_of(it, search)));
        let Some(path) = paths.find(|it| it.exists()) else {
            let others = plan.cells.iter().filter(|it| soak.join(file_of(it, search)).exists());
            misses.extend(others.map(|it| cell.differences(it)));
            continue;
        };

        let shard = (plan.shard.number, plan.shard.of);
        if shards.contains(&shard) {
            continue;
        }
        match Corpus::read(&path) {
            Ok(earlier) => {
                ledger.merge(earlier.ledger);
                shards.insert(shard);
            }
            Err(why) => frontend.note(&format!("ignoring the corpus {}: {why}", shown(&path))),
        }
    }

    if let Some(keys) = misses.into_iter().min_by_key(BTreeSet::len).filter(|_| shards.is_empty()) {
        let (name, keys) = (&cell.name, Vec::from_iter(keys).join(", "));
        frontend.note(&format!("{name}: starting a new corpus; the nearest one differs in {keys}"));
    }
    ledger
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_corpus_keeps_the_name_that_the_order_of_its_stored_heuristics_gave_it() {
        let mut stored =
            json!(crate::soak::testing::plan(1, None, crate::soak::plan::Shard::WHOLE));
        let directory = tempfile::tempdir().unwrap();
        let mut read = |heuristics: [&str; 2]| {
            stored["cells"][0]["scenario"]["options"] = json!({ "@heuristics": heuristics });
            let path = directory.path().join("plan.json");
            fs::write(&path, stored.to_string()).unwrap();
            Plan::read(&path).unwrap().cells.remove(0)
        };
        let [earlier, now] =
            [["drawn-start", "recover"], ["recover", "drawn-start"]].map(&mut read);
        let unstored = Cell { stored_heuristics: None, ..now.clone() };

        assert!(now.inherits(&earlier));
        assert_ne!(file_of(&earlier, Search::Episodes), file_of(&now, Search::Episodes));
        assert_eq!(file_of(&unstored, Search::Episodes), file_of(&now, Search::Episodes));
    }
}
