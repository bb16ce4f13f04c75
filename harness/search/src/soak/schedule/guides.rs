//! Holds the `Guide` of each configuration (cell) of a soak, which chooses runs from the results of
//! earlier ones. What it has learned, its *corpus*, is saved for later soaks to continue from.
//!
//! A soak writes only its own folder, and reads those of others. Shards therefore need no locks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use cluster::words::{plural, shown};
use results::{Error, Settings, write_atomically};

use crate::executor::frontend::Frontend;
use crate::guide::ledger::Coverage;
use crate::guide::ledger::sequences::SequenceCoverage;
use crate::guide::{Corpus, Guide, Search, guided};
use crate::soak::merge;
use crate::soak::plan::{Cell, Plan};
use crate::soak::reports::summary::Summary;

/// The maximum size of a corpus file. A soak never writes a larger one.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The corpus file and the guide of each cell whose search is not random.
pub struct Guides {
    by_cell: BTreeMap<usize, CellGuide>,
}

struct CellGuide {
    /// The corpus file, relative to a soak's directory.
    file: PathBuf,
    guide: Guide,
}

impl Guides {
    /// Starts each guide with the newest corpus of its scenario from each shard below `sources`.
    pub fn load(plan: &Plan, sources: &[PathBuf], frontend: &dyn Frontend) -> Guides {
        let mut soaks: Vec<PathBuf> = Vec::new();
        for source in sources.iter().filter(|_| plan.searches().any(|it| it != Search::Random)) {
            match merge::find(std::slice::from_ref(source)) {
                Ok(found) => soaks.extend(found),
                Err(why) => frontend.note(&format!("no corpus from {why}")),
            }
        }
        // Newest first: directory names begin with a timestamp.
        soaks.sort_by(|a, b| b.file_name().cmp(&a.file_name()));

        let guide = |cell: &usize| {
            let scenario = plan.scenario(*cell);
            let (search, own) = (plan.search_of(*cell), &plan.cells[*cell]);
            let corpus = inherit(&soaks, own, search, plan, frontend);
            let file = file_of(&own.scenario, search);
            (*cell, CellGuide { file, guide: Guide::new(search, &scenario, corpus) })
        };
        let cells = [&plan.guided, &plan.episodes, &plan.sequences].into_iter().flatten();
        let cells = cells.filter(|cell| **cell < plan.cells.len());
        let guides = Guides { by_cell: cells.map(guide).collect() };

        let states: usize = guides.by_cell.values().map(|it| it.guide.corpus.size()).sum();
        if states > 0 {
            frontend
                .step(&format!("continuing from a corpus of {}", plural(states as u64, "state")));
        }
        guides
    }

    /// Adds the combinations that the ledgers of all cells cover.
    pub fn describe(&self, summary: Summary) -> Summary {
        let guides =
            self.by_cell.values().map(|it| &it.guide).filter(|it| !it.corpus.ledger.is_empty());
        let sequences = guides.clone().map(|it| it.corpus.ledger.sequence_coverage());
        let episodes = guides.filter(|it| it.search == Search::Episodes);

        Summary {
            sequences: sequences.reduce(SequenceCoverage::and).filter(|it| it.all > 0),
            episodes: episodes.map(|it| it.corpus.ledger.coverage()).reduce(Coverage::and),
            ..summary
        }
    }

    pub fn of(&mut self, cell: usize) -> Option<&mut Guide> {
        self.by_cell.get_mut(&cell).map(|it| &mut it.guide)
    }

    /// Writes the corpora into a soak's folder.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn save(&mut self, folder: &Path) -> Result<(), Error> {
        let has_content = |it: &Corpus| it.size() > 0 || !it.ledger.is_empty();
        let cells = self.by_cell.values_mut().filter(|it| has_content(&it.guide.corpus));
        for CellGuide { file, guide } in cells {
            let path = folder.join(file);
            let dir = path.parent().unwrap_or(folder);
            let failed = |source| Error::Io { doing: "create", path: dir.to_owned(), source };
            fs::create_dir_all(dir).map_err(failed)?;
            write_atomically(&path, &guide.corpus.encode())?;
        }
        Ok(())
    }
}

/// The path of a scenario's corpus, relative to a soak's directory. It does not depend on the build
/// of the system or of whitewater.
fn file_of(scenario: &Settings, search: Search) -> PathBuf {
    let mut scenario = guided(scenario, &[]);
    scenario.binary = None;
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
) -> Corpus {
    let (mut corpus, mut shards) = (Corpus::default(), BTreeSet::new());
    let mut misses = Vec::new();
    for soak in soaks {
        let Ok(plan) = Plan::read(&soak.join("plan.json")) else { continue };
        // Each night tests another build, so it covers the sequences again.
        if search == Search::Sequences && plan.began_unix_ms < now.began_unix_ms {
            continue;
        }

        let earlier = plan.cells.iter().filter(|it| cell.inherits(it));
        let mut paths =
            [cell].into_iter().chain(earlier).map(|it| soak.join(file_of(&it.scenario, search)));
        let Some((size, path)) = paths.find_map(|it| Some((it.metadata().ok()?.len(), it))) else {
            let others =
                plan.cells.iter().filter(|it| soak.join(file_of(&it.scenario, search)).exists());
            misses.extend(others.map(|it| cell.differences(it)));
            continue;
        };

        let shard = (plan.shard.number, plan.shard.of);
        if shards.contains(&shard) {
            continue;
        }
        let bytes = match size > FILE_BYTES_MAX {
            true => Err(format!("it is larger than {} MiB", FILE_BYTES_MAX >> 20)),
            false => fs::read(&path).map_err(|error| error.to_string()),
        };
        match bytes.and_then(|it| Corpus::decode(&it)) {
            Ok(earlier) => {
                corpus.merge(earlier);
                shards.insert(shard);
            }
            Err(why) => frontend.note(&format!("ignoring the corpus {}: {why}", shown(&path))),
        }
    }

    if let Some(keys) = misses.into_iter().min_by_key(BTreeSet::len).filter(|_| shards.is_empty()) {
        let (name, keys) = (&cell.name, Vec::from_iter(keys).join(", "));
        frontend.note(&format!("{name}: starting a new corpus; the nearest one differs in {keys}"));
    }
    corpus
}
