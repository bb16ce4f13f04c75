//! Paths and counts in messages.

use std::path::Path;

/// The path as people type it next: short where it can be.
pub fn shown(path: impl AsRef<Path>) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    let path = path.as_ref();
    path.strip_prefix(&here).unwrap_or(path).display().to_string()
}

/// `1 key`, `2 keys`, `2 kinds of fault`.
pub fn plural(count: u64, one: &str) -> String {
    let (noun, rest) = one.split_at(one.find(' ').unwrap_or(one.len()));
    format!("{count} {noun}{}{rest}", if count == 1 { "" } else { "s" })
}

/// `90 ok (40 under faults)`; the second count is absent if no fault took effect.
pub fn successes(ok: u64, under_faults: Option<u64>) -> String {
    match under_faults {
        Some(under_faults) => format!("{ok} ok ({under_faults} under faults)"),
        None => format!("{ok} ok"),
    }
}
