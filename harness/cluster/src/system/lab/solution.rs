//! Recognises a solution of the lab in a directory.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

use results::shown;

/// The Raft package is at most this far below the given directory, as in `labs/2020/src/raft`.
const DEPTH_MAX: usize = 4;
/// The depth of `src/raft`.
const USUAL_DEPTH: usize = 2;
/// A search ends after this many directories. A repository of the course has about 40.
const DIRECTORIES_MAX: usize = 5_000;
/// Directories that have no sources of a solution, and may be large.
const SKIPPED: [&str; 4] = ["results", "target", "testdata", "node_modules"];

#[derive(Debug, PartialEq)]
pub struct Solution {
    /// The Raft package.
    pub package: PathBuf,
    /// The directory of its `go.mod`. Before 2021 there is none, and this is the package's parent.
    pub root: PathBuf,
}

impl Solution {
    /// Finds the Raft package in or below a directory.
    pub fn find(given: &Path) -> Result<Solution, String> {
        let directory = given.canonicalize().map_err(|it| format!("{}: {it}", shown(given)))?;
        let is_candidate = |it: &&PathBuf| {
            **it == directory
                || it.file_name().is_some_and(|it| it.to_string_lossy().contains("raft"))
        };
        let all = directories(&directory);
        let mut packages =
            Vec::from_iter(all.iter().filter(is_candidate).filter(|it| has_make(it)));
        let real = BTreeSet::from_iter(packages.iter().copied().filter(|it| !it.is_symlink()));
        packages
            .retain(|it| !it.is_symlink() || it.canonicalize().is_ok_and(|to| !real.contains(&to)));

        // Beside a package in the usual place, deeper ones are old copies. Otherwise any may be meant.
        let depth = |path: &Path| path.components().count() - directory.components().count();
        if let Some(nearest) = packages.first().map(|it| depth(it)).filter(|it| *it <= USUAL_DEPTH)
        {
            packages.retain(|it| depth(it) == nearest);
        }

        match packages[..] {
            [] => Err(format!(
                "{} has no system.toml, and no solution of MIT's Raft lab. A solution is a Go package with \
                 `func Make(`, in that directory or in one below it such as src/raft or src/raft1",
                shown(given)
            )),
            [package] => {
                let module = package.ancestors().find(|it| it.join("go.mod").is_file());
                let root = module.or(package.parent()).unwrap_or(package).to_owned();
                Ok(Solution { package: package.clone(), root })
            }
            _ => {
                let names = Vec::from_iter(packages.iter().map(|it| shown(it)));
                Err(format!(
                    "{} has several solutions; name one: {}",
                    shown(given),
                    names.join(", ")
                ))
            }
        }
    }
}

/// A directory and those below it, the nearest first. A symbolic link counts, but is not searched.
fn directories(top: &Path) -> Vec<PathBuf> {
    let (mut all, mut pending) = (Vec::new(), VecDeque::from([(top.to_owned(), 0)]));
    while let Some((directory, depth)) = pending.pop_front()
        && all.len() < DIRECTORIES_MAX
    {
        let is_searched = |entry: &fs::DirEntry| {
            let name = entry.file_name();
            let is_skipped =
                name.as_encoded_bytes().starts_with(b".") || SKIPPED.iter().any(|it| name == *it);
            !is_skipped && entry.path().is_dir()
        };
        if depth < DEPTH_MAX && !directory.is_symlink() {
            let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
            let mut children = Vec::from_iter(entries.filter(is_searched).map(|it| it.path()));
            children.sort();
            pending.extend(children.into_iter().map(|it| (it, depth + 1)));
        }
        all.push(directory);
    }
    all
}

fn go_files(directory: &Path) -> impl Iterator<Item = PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path());
    paths.filter(|it| it.extension().is_some_and(|it| it == "go") && it.is_file())
}

/// Whether a package has the lab's constructor.
fn has_make(package: &Path) -> bool {
    let has = |text: &[u8], part: &str| memchr::memmem::find(text, part.as_bytes()).is_some();
    let mut texts = go_files(package).flat_map(fs::read);
    texts.any(|text| has(&text, "\nfunc Make(") && has(&text, "labrpc"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RAFT: &str = "package raft\nfunc Make(peers []*labrpc.ClientEnd) {}";

    fn tree(files: &[(&str, &str)]) -> (tempfile::TempDir, PathBuf) {
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path().canonicalize().unwrap();
        for (name, text) in files {
            fs::create_dir_all(top.join(name).parent().unwrap()).unwrap();
            fs::write(top.join(name), text).unwrap();
        }
        (directory, top)
    }

    #[test]
    fn a_solution_is_found_from_each_directory_above_it() {
        let (_kept, top) = tree(&[
            ("labs/src/go.mod", ""),
            ("labs/src/raft1/raft.go", RAFT),
            ("labs/src/kvraft1/server.go", "package kvraft\nfunc MakeClerk() {}"),
            ("labs/src/old/raft/raft.go", RAFT),
            ("labs/src/results/runs/x.go", ""),
        ]);
        let expected = Solution { package: top.join("labs/src/raft1"), root: top.join("labs/src") };
        for given in ["labs", "labs/src", "labs/src/raft1"] {
            assert_eq!(Solution::find(&top.join(given)).unwrap(), expected, "{given}");
        }
    }

    #[test]
    fn two_solutions_are_named_and_one_without_a_module_has_its_parent_as_root() {
        let (_kept, top) = tree(&[("a/src/raft/raft.go", RAFT), ("b/2024/src/raft/raft.go", RAFT)]);
        let error = Solution::find(&top).unwrap_err();
        assert!(error.contains("a/src/raft") && error.contains("b/2024/src/raft"), "{error}");
        assert_eq!(Solution::find(&top.join("b")).unwrap().root, top.join("b/2024/src"));
    }
}
