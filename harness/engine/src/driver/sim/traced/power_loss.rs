//! Turns the tracer's report of a simulated power loss into evidence for the fault log.
//!
//! The evidence tells the user which unsynced bytes and directory operations the node lost. A node
//! may lose many, so each list is cut at a fixed length.

use results::power_loss::{DiskModel, PowerLoss};
use tracer::FileLoss;

use super::limits::FOLDER;

/// The length at which lists of files, ranges and operations are cut.
const LISTED_MAX: usize = 8;

pub(super) fn evidence(loss: &tracer::PowerLoss) -> PowerLoss {
    let model = if loss.needs_posix { DiskModel::Posix } else { DiskModel::Ext4Xfs };
    let mut lost = listed(&loss.files, "files", describe);
    lost.extend(listed(&loss.operations, "directory operations", String::clone));
    let not_covered =
        listed(&loss.not_covered, "files", |(path, why)| format!("{} ({why})", path.display()));
    PowerLoss { model, lost, not_covered }
}

fn describe(FileLoss { path, ranges, size_before, size_after, .. }: &FileLoss) -> String {
    let mut parts = listed(ranges, "ranges", |range| format!("bytes {range:?}"));
    if size_before != size_after {
        parts.push(format!("size {size_after} instead of {size_before}"));
    }
    format!("{}: {}", path.display(), parts.join(", "))
}

/// Describes the first items, with paths relative to the node's directory.
fn listed<T>(items: &[T], noun: &str, describe: impl Fn(&T) -> String) -> Vec<String> {
    let prefix = format!(" {FOLDER}/");
    let relative = |item| format!(" {}", describe(item)).replace(&prefix, " ").split_off(1);
    let total = (items.len() > LISTED_MAX).then(|| format!("… {} {noun} in all", items.len()));
    items.iter().take(LISTED_MAX).map(relative).chain(total).collect()
}
