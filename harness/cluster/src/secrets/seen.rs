//! The secrets of all runs that this command has made or opened. They apply to the outputs that
//! belong to no single run: the terminal, and summaries. A finding is also stored in its masked
//! form, so that a page of another command does not depend on this set.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use results::{RunDir, Settings};

use super::{Mask, Secrets};
use crate::manifest::{Inputs, Manifest};

#[derive(Default)]
struct Seen {
    secrets: Secrets,
    mask: Arc<Mask>,
    /// Digests of the sources that were searched. Most runs of a search have the same.
    sources: BTreeSet<[u8; blake3::OUT_LEN]>,
}

fn lock() -> MutexGuard<'static, Seen> {
    static SEEN: LazyLock<Mutex<Seen>> = LazyLock::new(Mutex::default);
    SEEN.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn add_run(run: &RunDir) {
    if let Ok(manifest) = Manifest::read(&run.manifest()) {
        add(&manifest.scenario, manifest.internal.inputs.as_ref(), Some(run));
    }
}

pub fn add(scenario: &Settings, inputs: Option<&Inputs>, run: Option<&RunDir>) {
    let Settings { system, env, args, options, .. } = scenario;
    let texts = Vec::from_iter(options.iter().filter(|(_, value)| value.is_string()));
    let source = format!("{:?}", (system, env, args, texts, inputs));

    let mut seen = lock();
    if seen.sources.insert(blake3::hash(source.as_bytes()).into()) {
        seen.secrets.0.extend(Secrets::of(scenario, inputs, run).0);
        seen.mask = Arc::new(seen.secrets.mask());
    }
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
