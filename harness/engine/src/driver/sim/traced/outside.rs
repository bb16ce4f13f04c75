//! Files outside the nodes' directories: the paths that the system file declares, and the accesses
//! that the tracer detects.
//!
//! A simulated power loss does not affect such files, and nodes may share them with each other and
//! with later runs. The accesses are recorded for the judge's check `outside-files`.
//! `outside_paths` in the system file exempts harmless ones.

use std::path::{Path, PathBuf};

use cluster::manifest::{Access, OutsideFile};
use protocol::NodeId;
use tracer::{AccessKind, OutsideAccess};

/// Both forms of a declared path: as written, and with its existing symlinks resolved. A private
/// `/tmp` may lack these symlinks.
pub(super) fn spellings(path: &Path) -> impl Iterator<Item = PathBuf> {
    let resolve = |base: &Path| Some(base.canonicalize().ok()?.join(path.strip_prefix(base).ok()?));
    [path.to_owned()].into_iter().chain(path.ancestors().find_map(resolve))
}

/// Converts the accesses into manifest records. `nodes` correspond to the first hosts; the
/// remaining hosts have no node directory.
pub(super) fn records(accesses: &[OutsideAccess], nodes: &[NodeId]) -> Vec<OutsideFile> {
    let record = |it: &OutsideAccess| OutsideFile {
        node: nodes[it.host].clone(),
        path: it.path.display().to_string(),
        access: match it.kind {
            AccessKind::Write => Access::Write,
            AccessKind::ReadAfterPowerLoss => Access::ReadAfterPowerLoss,
            AccessKind::ReadFrom(host) => Access::ReadShared { writer: nodes[host].clone() },
            AccessKind::ReadLeftover => Access::ReadLeftover,
        },
    };
    accesses.iter().map(record).collect()
}
