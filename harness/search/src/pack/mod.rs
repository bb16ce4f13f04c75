//! Packs: a run with copies of the files that it used, so that it replays on another machine.
//!
//! The run's `pack.json` lists the files. Their contents lie in a directory `packed` above the run,
//! compressed and named by digest, so that the runs of a soak share them. An archive has both.

mod read;
mod write;

use std::path::{Path, PathBuf};

pub use read::{archive_of, has_own_content, is_archive, records_at, supply_masked, unpack};
pub use write::{Scope, archive, is_spec, keep};

pub(crate) const CONTENTS: &str = "packed";
/// The directory in an archive.
const TOP: &str = "whitewater-pack";

/// The contents of a packed run, which in a soak is `failures/CHECKS/ID`.
pub fn contents_of(run: &Path) -> Option<PathBuf> {
    let run = run
        .canonicalize()
        .ok()
        .filter(|it| it.join(cluster::manifest::Listing::PACKED).exists())?;
    run.ancestors().take(4).map(|it| it.join(CONTENTS)).find(|it| it.is_dir())
}

pub(crate) fn content_name(digest: &str) -> anyhow::Result<String> {
    Ok(format!("{}.zst", blake3::Hash::from_hex(digest)?))
}
