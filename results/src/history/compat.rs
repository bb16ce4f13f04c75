//! The predecessor of [`HistorySource::content`].

use std::path::Path;

use super::{Content, HistorySource};

/// Whether a file is clearly not a history.
#[deprecated(note = "use `HistorySource::content`")]
pub fn is_something_else(path: &Path) -> bool {
    HistorySource::path(path).content() == Content::SomethingElse
}
