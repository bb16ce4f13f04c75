//! The record, in the user's cache, that a failed run was made here, and with which programs.
//!
//! A run directory may come from a stranger, and names commands. Only this record shows that they
//! are the user's own, so that the script of its bug report may be run without asking.
//! The records, in `recorded-1`, may be deleted: scripts then stay unconfirmed.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use cluster::manifest::{Bundle, Manifest, Start};
use cluster::programs::runner;
use cluster::system::{cache, originals};
use results::RunDir;
use results::calls::ApiCalls;
use serde::{Deserialize, Serialize};

use super::{Prepared, inputs};

/// Whether this process has taken a scenario from a run that is not the user's own.
static HAS_FOREIGN_SCENARIO: AtomicBool = AtomicBool::new(false);

/// What a run was made with.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Provenance {
    /// The digest of each program and input file.
    pub files: BTreeMap<PathBuf, String>,
    /// The directory of the system's build.
    pub build: Option<PathBuf>,
}

impl Provenance {
    /// Notes that further runs repeat this one's variables and arguments, so they are no more the
    /// user's own than it is.
    pub fn inherit_from(run: &RunDir) {
        HAS_FOREIGN_SCENARIO.fetch_or(Provenance::of(run).is_none(), Ordering::Relaxed);
    }

    /// `None` unless this user has recorded the run here, and its commands are unchanged.
    pub fn of(run: &RunDir) -> Option<Provenance> {
        let path = record_of(run)?;

        // Without a home directory, the cache is in /tmp.
        let is_own = path.metadata().ok()?.uid() == nix::unistd::geteuid().as_raw();
        serde_json::from_slice(&std::fs::read(path).ok().filter(|_| is_own)?).ok()
    }
}

impl Prepared {
    /// A failure to write it only leaves a script unconfirmed.
    pub(super) fn record_provenance(&self, run: &RunDir) {
        // The files of a pack, and those that a run directory embeds, may be anyone's.
        let is_foreign = HAS_FOREIGN_SCENARIO.load(Ordering::Relaxed)
            || self.is_packed()
            || !originals::of(&self.scenario).is_empty();
        let has_servers =
            Start::all(run).is_ok_and(|it| it.iter().any(|it| !it.address.is_empty()));
        if is_foreign || !has_servers {
            return;
        }

        let paths = Vec::from_iter(self.snapshot().paths().cloned().chain(self.product()));
        let with_digest = |path: PathBuf| {
            let digest = inputs::digest(&path)?;
            Some((std::path::absolute(path).ok()?, digest))
        };
        let provenance = Provenance {
            files: paths.into_iter().filter_map(with_digest).collect(),
            build: self.place("cache_dir"),
        };

        if let (Some(path), Ok(json)) = (record_of(run), serde_json::to_vec(&provenance)) {
            let _ = std::fs::create_dir_all(path.with_file_name(""));
            let _ = results::write_atomically(&path, &json);
        }
    }
}

/// The record is named by a digest of all files from which a script takes commands or arguments.
fn record_of(run: &RunDir) -> Option<PathBuf> {
    let spec = run.path().join(runner::DIRECTORY).join(runner::SPEC);
    let mut files = vec![
        run.manifest(),
        run.history(),
        run.faults(),
        Start::path(run),
        ApiCalls::path(run),
        spec,
    ];

    let inputs = Manifest::read(&run.manifest()).ok()?.internal.inputs.unwrap_or_default();
    for (at, bundle) in inputs.bundles.iter().enumerate() {
        let copies = run.path().join(Bundle::directory(at));
        files.extend(bundle.files.iter().map(|it| copies.join(Path::new(&it.path))));
    }

    let digests = Vec::from_iter(files.iter().map(|it| inputs::digest(it)));
    let name = blake3::hash(format!("{digests:?}").as_bytes()).to_hex();
    Some(cache::folder("recorded", "1").join(name.as_str()))
}
