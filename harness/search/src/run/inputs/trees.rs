//! Hashes the files in the directories that a system file names.
//!
//! A rebuild may change a library or a module there, and leave the executable as it was. These
//! digests are therefore part of the system's version. Files that runs write, such as logs, are
//! skipped.

use std::collections::{BTreeMap, VecDeque};
use std::io::Read as _;
use std::path::{Path, PathBuf};

/// Further entries of a tree, the deepest ones, are ignored.
const ENTRIES_MAX: usize = 100_000;
/// Further files of a tree are identified by their size.
const BYTES_MAX: u64 = 1 << 30;

const MODULES: [&str; 14] = [
    "beam", "class", "dll", "ez", "jar", "js", "lua", "mjs", "node", "php", "pm", "py", "rb", "so",
];

/// Whether a file is named like code that a program loads.
pub fn is_library(path: &Path) -> bool {
    path.extension().is_some_and(|it| MODULES.iter().any(|module| it == *module))
        || path.file_name().is_some_and(|it| it.to_string_lossy().contains(".so."))
}

/// Whether a regular file is a library or a compiled program.
pub fn is_code(path: &Path) -> bool {
    let mut magic = [0; 4];
    let read = std::fs::File::open(path).and_then(|mut it| it.read_exact(&mut magic));
    is_library(path) || read.is_ok() && magic == *b"\x7fELF"
}

/// Whether runs, and no build, change a file or directory.
fn is_output(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_result = ["run.json", "summary.json"].iter().any(|it| path.join(it).exists());
    name.starts_with('.') || name == "__pycache__" || name.ends_with(".log") || is_result
}

/// The digests of the wanted files below a directory. Links to directories are not followed.
pub fn digests(root: &Path, is_wanted: impl Fn(&Path) -> bool) -> BTreeMap<PathBuf, String> {
    let (mut all, mut bytes) = (BTreeMap::new(), 0);
    let mut queue = VecDeque::from([root.to_owned()]);
    for _ in 0..ENTRIES_MAX {
        let Some(path) = queue.pop_front() else { break };
        let Ok(file) = path.metadata() else { continue };
        if path != root && (is_output(&path) || file.is_dir() && path.is_symlink()) {
            continue;
        }

        if file.is_dir() {
            let entries = std::fs::read_dir(&path).into_iter().flatten().flatten();
            let mut entries = Vec::from_iter(entries.map(|it| it.path()));
            entries.sort();
            queue.extend(entries);
        } else if file.is_file() && is_wanted(&path) {
            bytes += file.len();
            let digest = (bytes <= BYTES_MAX).then(|| super::digest(&path)).flatten();
            all.insert(path, digest.unwrap_or_else(|| file.len().to_string()));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tree_has_nested_files_but_no_caches_results_or_loops() {
        let root = tempfile::tempdir().unwrap();
        for name in ["a/b.py", "a/__pycache__/b.pyc", ".git/index", "db.log", "out/1/run.json"] {
            super::super::create(&root.path().join(name), 0o644, b"text").unwrap();
        }
        std::os::unix::fs::symlink("..", root.path().join("a/up")).unwrap();
        assert_eq!(
            Vec::from_iter(digests(root.path(), |_| true).into_keys()),
            [root.path().join("a/b.py")]
        );
    }
}
