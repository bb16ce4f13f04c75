//! Decides whether whitewater may replace a file whose name it has derived itself.
//!
//! A file that the user names is always replaced. Any other, such as the page beside a scenario or
//! the link `latest`, is replaced or removed only if it shows that whitewater wrote it.

use std::fs::{self, File};
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use crate::{Error, RunId};

/// A mark must be this near the start of a file.
const HEAD_BYTES: u64 = 64 << 10;

/// Whether there is nothing at `path`, or a regular file of which `is_ours` holds.
pub fn is_free(path: &Path, is_ours: impl Fn(&Path) -> bool) -> bool {
    // Any other error recurs when the file is written, and is reported then.
    path.symlink_metadata().map_or(true, |file| file.is_file() && is_ours(path))
}

/// `path` if it [is free](is_free), or else the first free one of `NAME.2.EXT`, `NAME.3.EXT` and so on.
pub fn free_name(path: &Path, is_ours: impl Fn(&Path) -> bool) -> PathBuf {
    let numbered = |number: u32| {
        let stem = path.with_extension(number.to_string());
        path.extension().map_or(stem.clone(), |it| stem.with_added_extension(it))
    };
    let mut names = [path.to_owned()].into_iter().chain((2..).map(numbered));
    names.find(|it| is_free(it, &is_ours)).unwrap_or_default()
}

/// For a file that can have no other name.
///
/// # Errors
/// [`Error::Io`] unless it [is free](is_free).
pub fn claim(path: &Path, is_ours: impl Fn(&Path) -> bool) -> Result<(), Error> {
    let why = "whitewater did not write it; move it, or choose another --out";
    is_free(path, is_ours).ok_or_else(|| {
        Error::io("replace", path)(std::io::Error::new(ErrorKind::AlreadyExists, why))
    })
}

/// Recognises whitewater's files of one kind by a text near their start.
pub fn marked(mark: &str) -> impl Fn(&Path) -> bool {
    move |path| String::from_utf8_lossy(&head(path)).contains(mark)
}

/// Recognises a file without a mark by another that whitewater always writes after it.
pub fn unchanged_since(later: &Path) -> impl Fn(&Path) -> bool {
    let modified = |path: &Path| path.metadata().and_then(|it| it.modified()).ok();
    let limit = modified(later);
    move |path| modified(path).zip(limit).is_some_and(|(time, limit)| time <= limit)
}

/// Recognises a file that whitewater creates empty, and then fills.
pub fn empty_or(is_ours: impl Fn(&Path) -> bool) -> impl Fn(&Path) -> bool {
    move |path| path.metadata().is_ok_and(|it| it.len() == 0) || is_ours(path)
}

/// Recognises binary files by these bytes at this offset.
pub fn with_magic(offset: usize, magic: &[u8]) -> impl Fn(&Path) -> bool {
    move |path| head(path).get(offset..).is_some_and(|it| it.starts_with(magic))
}

fn head(path: &Path) -> Vec<u8> {
    let mut head = Vec::new();
    let _ = File::open(path).and_then(|it| it.take(HEAD_BYTES).read_to_end(&mut head));
    head
}

/// Whether there is nothing at `path`, or a link to a run or a soak beside it.
pub(crate) fn is_free_for_link(path: &Path) -> bool {
    let Ok(target) = fs::read_link(path) else { return is_free(path, |_| false) };

    // A soak resumes under any name that it was given.
    let is_renamed_soak = target.iter().count() == 1
        && ["plan.json", "runs.jsonl"].iter().all(|it| path.join(it).is_file());
    is_renamed_soak || target.to_str().is_some_and(|it| it.parse::<RunId>().is_ok())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::RunDir;
    use crate::run_dir::unlink_latest;

    #[test]
    fn a_foreign_file_or_link_keeps_its_name() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let free = || free_name(&path("a.issue.md"), marked("ours"));
        assert_eq!(free(), path("a.issue.md"));

        fs::write(path("a.issue.md"), "mine").unwrap();
        symlink("nowhere", path("a.issue.2.md")).unwrap();
        fs::write(path("a.issue.3.md"), "ours").unwrap();
        assert_eq!(free(), path("a.issue.3.md"));
        assert!(claim(&path("a.issue.md"), marked("ours")).is_err());
    }

    #[test]
    fn a_foreign_latest_is_neither_replaced_nor_removed() {
        let out = tempfile::tempdir().unwrap();
        let latest = out.path().join("latest");
        let run_and_unlink = |random| {
            RunDir::create(out.path(), 0, || random).unwrap();
            unlink_latest(out.path());
        };

        run_and_unlink(1);
        assert!(!latest.is_symlink());

        symlink("v1.2", &latest).unwrap();
        run_and_unlink(2);
        assert_eq!(fs::read_link(&latest).unwrap(), Path::new("v1.2"));

        fs::remove_file(&latest).unwrap();
        fs::write(&latest, "mine").unwrap();
        run_and_unlink(3);
        assert_eq!(fs::read_to_string(&latest).unwrap(), "mine");
    }
}
