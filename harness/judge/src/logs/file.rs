//! An input file, and the log that it is a part of.
//!
//! Rotation spreads one log over several files. Nodes and clusters are told apart by their logs, so
//! the log's name omits the extension, and the number or date of a rotation.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex_lite::Regex;

pub struct LogFile {
    pub path: PathBuf,
    /// The path that all rotated parts share.
    pub log: PathBuf,
    pub has_tests: bool,
    /// It ends within a compressed frame.
    pub is_truncated: bool,
}

impl LogFile {
    pub fn new(path: &Path) -> LogFile {
        LogFile { path: path.to_owned(), log: log_of(path), has_tests: false, is_truncated: false }
    }

    /// Names the log after its pod, if this is the kubelet's `NAMESPACE_POD_UID/CONTAINER/N.log`.
    pub fn name_after_pod(&mut self) {
        let is_numbered =
            self.log.file_name().is_some_and(|it| it.to_string_lossy().parse::<u32>().is_ok());
        if let Some(directory) = self.path.ancestors().nth(2).filter(|_| is_numbered) {
            let name = directory.file_name().unwrap_or_default().to_string_lossy();
            self.log = directory.with_file_name(name.split('_').nth(1).unwrap_or(&name));
        }
    }

    pub fn place(&self, number: u64) -> String {
        format!("{}:{number}", results::shown(&self.path))
    }
}

/// A file's path without its extension, and without the number or date of a rotation.
fn log_of(path: &Path) -> PathBuf {
    static NAME: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"^(.+?)(?:\.(?:log|txt|out|err|json|gz|zst)|[-_.]20\d\d-?\d\d-?\d\d|$)")
            .expect("it is valid")
    });

    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let stem = NAME.captures(&name).and_then(|it| it.get(1));
    let stem = stem.map_or(&*name, |it| it.as_str());

    // In `n3.1.log`, the second number is that of the rotation.
    let is_rotated = |(node, rest): &(&str, &str)| {
        node.ends_with(|it: char| it.is_ascii_digit()) && rest.parse::<u32>().is_ok()
    };
    path.with_file_name(stem.split_once('.').filter(is_rotated).map_or(stem, |(node, _)| node))
}
