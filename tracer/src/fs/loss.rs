//! The report of a power loss.

use std::ops::Range;
use std::path::PathBuf;

/// The effect of a kill on a program's files. Paths are those that the program sees.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PowerLoss {
    /// Files that lost data, most recently changed first.
    pub files: Vec<FileLoss>,
    /// Undone directory operations, newest first, such as `rename /a to /b`.
    pub operations: Vec<String>,
    /// Files that were left intact because the model could not follow them, with the reason.
    pub not_covered: Vec<(PathBuf, &'static str)>,
    /// Whether the outcome goes beyond the model of ext4 and XFS.
    pub needs_posix: bool,
}

/// The lost writes of one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileLoss {
    /// Its path before the power loss.
    pub path: PathBuf,
    /// Byte ranges that were reverted or cut off. Both ends are exact; changes less than a sector
    /// apart form one range.
    pub ranges: Vec<Range<u64>>,
    /// Its size before the power loss.
    pub size_before: u64,
    /// Its size afterwards.
    pub size_after: u64,
}
