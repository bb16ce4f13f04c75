//! The secrets of all runs that this command has made or opened. They apply to the outputs that
//! belong to no single run: the terminal, and summaries. A finding is also stored in its masked
//! form, so that a page of another command does not depend on this set.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use results::{RunDir, Settings};

use super::fingerprints::Source;
use super::{Fingerprints, Mask, Secrets, files, omitted};
use crate::manifest::{Inputs, Manifest};

#[derive(Default)]
struct Seen {
    secrets: Secrets,
    mask: Arc<Mask>,
    /// Digests of the sources that were searched. Most runs of a search have the same.
    searched: BTreeSet<[u8; blake3::OUT_LEN]>,
    /// The secrets that this command's own runs may have got, by their `system` and `env`.
    given: BTreeMap<(String, BTreeMap<String, String>), Fingerprints>,
}

impl Seen {
    /// Returns whether this is the first search of a source.
    fn begin_search(&mut self, source: &impl Debug) -> bool {
        self.searched.insert(digest(source))
    }

    fn extend(&mut self, secrets: Secrets) {
        self.secrets.extend(secrets);
        self.mask = Arc::new(self.secrets.mask());
    }
}

fn lock() -> MutexGuard<'static, Seen> {
    static SEEN: LazyLock<Mutex<Seen>> = LazyLock::new(Mutex::default);
    SEEN.lock().unwrap_or_else(PoisonError::into_inner)
}

fn digest(source: &impl Debug) -> [u8; blake3::OUT_LEN] {
    blake3::hash(format!("{source:?}").as_bytes()).into()
}

/// Adds the secrets of a recorded run.
pub fn add_run(run: &RunDir) {
    let Ok(manifest) = Manifest::read(&run.manifest()) else { return };
    let source = (
        Source::new(&manifest.scenario, manifest.internal.inputs.as_ref()),
        Vec::from_iter(omitted::variables(&manifest)),
        Fingerprints::read(run.path()).ok().flatten(),
    );

    let mut seen = lock();
    if !seen.searched.contains(&digest(&source)) && seen.begin_search(&run.path()) {
        let found = Secrets::search_run(run, &manifest, &seen.secrets);
        // Otherwise, the files of a similar run may show the rest.
        if found.is_complete {
            seen.begin_search(&source);
        }
        seen.extend(found.secrets);
    }
}

/// Adds the secrets of a scenario that has no run.
pub fn add(scenario: &Settings) {
    let mut seen = lock();
    if seen.begin_search(&Source::new(scenario, None)) {
        seen.extend(Secrets::of_scenario(scenario));
    }
}

/// Adds the secrets of a scenario that this command is about to run, and returns their
/// fingerprints. Those of the sources' earlier values are among them, because a system is loaded
/// only once.
pub fn add_given(scenario: &Settings, inputs: Option<&Inputs>) -> Fingerprints {
    // `inputs` has no digest of a key file, which may be replaced between two runs.
    let texts = Vec::from_iter(files::of(scenario, inputs, None).into_iter().map(|it| it.text));
    let source = Source::new(scenario, inputs);
    let key = (scenario.system.clone(), scenario.env.clone());

    let mut seen = lock();
    if seen.begin_search(&(&source, texts)) {
        let secrets = Secrets::of(scenario, inputs, None);
        seen.given.entry(key.clone()).or_default().extend(&Fingerprints::new(&secrets, source));
        seen.extend(secrets);
    }
    seen.given.entry(key).or_default().clone()
}

/// The fingerprints of all calls of [`add_given`].
pub fn given() -> Fingerprints {
    let mut all = Fingerprints::default();
    lock().given.values().for_each(|it| _ = all.extend(it));
    all
}

pub fn all() -> Secrets {
    lock().secrets.clone()
}

pub fn mask() -> Arc<Mask> {
    Arc::clone(&lock().mask)
}

pub fn masked(text: &str) -> String {
    mask().text(text)
}
