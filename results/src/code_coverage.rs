//! `coverage.json.zst`: the functions of each binary, and how many runs reached each of them.
//!
//! A run and a soak use the same format. Binaries are the same build if their names and function
//! tables are equal. Counts of different builds are never mixed, so a function that exists in only
//! one build does not lower the coverage of another build.

mod lcov;
mod report;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::json_file::{self, HasFormat};
use crate::{Error, RunDir, lines, write_atomically};

pub use report::{Binary, File, Package, Part, Report, Totals};

/// The file's name in the directory of a run or a soak.
pub const FILE_NAME: &str = "coverage.json.zst";

const FORMAT: u32 = 1;
/// The maximum size of the uncompressed file. A function takes about 100 bytes.
const BYTES_MAX: u64 = 128 << 20;
/// Every traced run writes the file, so speed matters more than size.
const ZSTD_LEVEL: i32 = 1;

/// A function of a binary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Function {
    /// Its symbol, demangled.
    pub name: String,
    /// Its package, crate or namespace.
    pub package: String,
    /// Its source file as the compiler recorded it; empty if unknown.
    pub file: String,
    /// The line of its entry; 0 if unknown.
    pub line: u32,
    /// The size of its machine code.
    pub bytes: u32,
    /// The number of runs that reached it.
    pub runs: u64,
    /// In a single run: when it was first reached, in milliseconds.
    pub first_ms: u64,
}

/// The function coverage of any number of runs. The default has no binaries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CodeCoverage {
    builds: BTreeMap<Build, Hits>,
    unsupported: BTreeSet<String>,
}

/// A binary's name and its sorted function table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Build {
    name: String,
    files: Vec<SourceFile>,
}

/// The functions that one package has in one file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct SourceFile {
    package: String,
    path: String,
    /// Line, name and bytes.
    functions: Vec<(u32, String, u32)>,
}

/// The counts of a build.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Hits {
    /// The number of runs that executed the build.
    runs: u64,
    /// The number of runs that reached each function, in the order of the function table.
    reached: Vec<u64>,
    /// Likewise [`Function::first_ms`]. Empty in a sum of runs, and in older files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    first_ms: Vec<u64>,
    /// The order among builds that share a name: the number of such builds that a run added before
    /// this build.
    position: usize,
    /// The versions of the system that the build belongs to. Only a soak knows them.
    versions: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
struct Stored<B, H> {
    format: u32,
    builds: Vec<(B, H)>,
    unsupported: BTreeSet<String>,
}

impl HasFormat for Stored<Build, Hits> {
    fn format(&self) -> u32 {
        self.format
    }
}

impl Build {
    /// Each file, with the number of runs that reached each of its functions.
    fn files_with<'a>(
        &'a self,
        hits: &'a Hits,
    ) -> impl Iterator<Item = (&'a SourceFile, &'a [u64])> {
        self.files.iter().scan(&hits.reached[..], |rest, file| {
            Some((file, rest.split_off(..file.functions.len())?))
        })
    }
}

impl Function {
    /// A function in one run.
    pub fn new(
        name: impl Into<String>,
        package: impl Into<String>,
        file: impl Into<String>,
        line: u32,
        bytes: u32,
        is_reached: bool,
    ) -> Function {
        let (name, package, file) = (name.into(), package.into(), file.into());
        Function { name, package, file, line, bytes, runs: is_reached.into(), first_ms: 0 }
    }
}

impl CodeCoverage {
    /// Adds a binary to the coverage of a single run. `name` is the binary's file name, and
    /// `functions` must list all its functions that are in scope, reached or not. Builds that share
    /// a name, as in an upgrade, are reported in the order of these calls.
    pub fn add_binary(&mut self, name: &str, mut functions: Vec<Function>) {
        fn key(it: &Function) -> (&str, &str, u32, &str, u32) {
            (&it.package, &it.file, it.line, &it.name, it.bytes)
        }
        functions.sort_by(|a, b| key(a).cmp(&key(b)));
        let reached = functions.iter().map(|it| it.runs.min(1)).collect();
        let has_times = functions.iter().any(|it| it.first_ms > 0);
        let first_ms = functions.iter().filter(|_| has_times).map(|it| it.first_ms).collect();

        let mut files: Vec<SourceFile> = Vec::new();
        for Function { name, package, file: path, line, bytes, .. } in functions {
            match files.last_mut().filter(|last| last.path == path && last.package == package) {
                Some(last) => last.functions.push((line, name, bytes)),
                None => {
                    files.push(SourceFile { package, path, functions: vec![(line, name, bytes)] })
                }
            }
        }
        if !files.is_empty() {
            let position = self.builds.keys().filter(|build| build.name == name).count();
            let hits = Hits { runs: 1, reached, first_ms, position, versions: BTreeSet::new() };
            self.insert(Build { name: name.to_owned(), files }, hits, u64::max);
        }
    }

    /// Records why a program has no instrumented sites, and therefore no coverage.
    pub fn add_unsupported(&mut self, sentence: String) {
        self.unsupported.insert(sentence);
    }

    /// Whether there is nothing to report.
    pub fn is_empty(&self) -> bool {
        self.builds.is_empty() && self.unsupported.is_empty()
    }

    /// The name, file and line of each function that some run reached.
    pub fn reached(&self) -> impl Iterator<Item = (&str, &str, u32)> {
        self.first_reached().map(|it| it.0)
    }

    /// Like [`CodeCoverage::reached`], each with its [`Function::first_ms`], or 0 if that is unknown.
    pub fn first_reached(&self) -> impl Iterator<Item = ((&str, &str, u32), u64)> {
        self.builds.iter().flat_map(|(build, hits)| {
            let functions = build.files.iter().flat_map(|file| {
                file.functions
                    .iter()
                    .map(|(line, name, _)| (name.as_str(), file.path.as_str(), *line))
            });
            let times = hits.first_ms.iter().copied().chain(std::iter::repeat(0));
            functions.zip(times).zip(&hits.reached).filter(|it| *it.1 > 0).map(|it| it.0)
        })
    }

    /// The name of each function of each build, and the number of runs that reached it.
    pub fn runs_by_function(&self) -> impl Iterator<Item = (&str, u64)> {
        self.builds.iter().flat_map(|(build, hits)| {
            let functions = build.files.iter().flat_map(|file| &file.functions);
            functions.map(|(_, name, _)| name.as_str()).zip(hits.reached.iter().copied())
        })
    }

    /// Adds the coverage of other runs. Commutative and associative.
    pub fn merge(&mut self, other: CodeCoverage) {
        self.combine(other, u64::saturating_add);
    }

    /// Adds the coverage of runs that may already be counted in `self`. The higher count of each
    /// function is kept, so no run counts twice. Commutative and associative.
    pub fn merge_overlapping(&mut self, other: CodeCoverage) {
        self.combine(other, u64::max);
    }

    /// Records that all builds in `self` belong to this version of the system.
    pub fn add_version(&mut self, version: &str) {
        self.builds.values_mut().for_each(|hits| _ = hits.versions.insert(version.to_owned()));
    }

    /// Removes the builds that belong to none of the accepted versions.
    pub fn retain_versions(&mut self, accept: impl Fn(&str) -> bool) {
        self.builds.retain(|_, hits| {
            hits.versions.retain(|version| accept(version));
            !hits.versions.is_empty()
        });
    }

    /// The builds, sorted by name. Builds that share a name are sorted by the order in which a run
    /// added them, and then by version.
    fn in_order(&self) -> Vec<(&Build, &Hits)> {
        let mut builds = Vec::from_iter(&self.builds);
        builds.sort_by_key(|(build, hits)| (&build.name, hits.position, hits.versions.last()));
        builds
    }

    fn combine(&mut self, other: CodeCoverage, count: fn(u64, u64) -> u64) {
        self.unsupported.extend(other.unsupported);
        other.builds.into_iter().for_each(|(build, hits)| self.insert(build, hits, count));
        self.builds.values_mut().for_each(|hits| hits.first_ms.clear());
    }

    fn insert(&mut self, build: Build, hits: Hits, count: fn(u64, u64) -> u64) {
        let ours = match self.builds.entry(build) {
            Entry::Vacant(entry) => {
                entry.insert(hits);
                return;
            }
            Entry::Occupied(entry) => entry.into_mut(),
        };
        ours.runs = count(ours.runs, hits.runs);
        ours.reached.iter_mut().zip(hits.reached).for_each(|(sum, more)| *sum = count(*sum, more));
        ours.position = ours.position.min(hits.position);
        ours.versions.extend(hits.versions);
    }

    /// Writes the file of a run atomically.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn write(&self, run: &RunDir) -> Result<(), Error> {
        self.write_in(run.path())
    }

    /// Writes the file into any directory, atomically.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn write_in(&self, dir: &Path) -> Result<(), Error> {
        let path = dir.join(FILE_NAME);
        let (builds, unsupported) = (self.builds.iter().collect(), self.unsupported.clone());
        let compress = || -> io::Result<Vec<u8>> {
            let mut encoder = zstd::Encoder::new(Vec::new(), ZSTD_LEVEL)?;
            encoder.include_checksum(true)?;
            let stored = Stored { format: FORMAT, builds, unsupported };
            encoder.write_all(&serde_json::to_vec(&stored)?)?;
            encoder.finish()
        };
        write_atomically(&path, &compress().map_err(Error::io("compress", &path))?)
    }

    /// Reads the file in the directory of a run or a soak. If the file is absent, the coverage is
    /// empty.
    ///
    /// # Errors
    /// The file is unreadable, damaged, too large or of a newer format.
    pub fn read(dir: &Path) -> Result<CodeCoverage, Error> {
        let path = &dir.join(FILE_NAME);
        let invalid = |problem: String| Error::io("read", path)(io::Error::other(problem));
        if !path.try_exists().map_err(Error::io("read", path))? {
            return Ok(CodeCoverage::default());
        }
        if !path.is_file() {
            return Err(invalid("not a regular file".to_owned()));
        }
        let mut json = Vec::new();
        zstd::Decoder::new(lines::open_raw(path)?)
            .and_then(|decoder| decoder.take(BYTES_MAX + 1).read_to_end(&mut json))
            .map_err(Error::io("decompress", path))?;
        if json.len() as u64 > BYTES_MAX {
            return Err(invalid(format!("more than {} MiB uncompressed", BYTES_MAX >> 20)));
        }
        let stored: Stored<Build, Hits> = json_file::parse(path, &json, "coverage", FORMAT)?;
        for (build, hits) in &stored.builds {
            let functions: usize = build.files.iter().map(|file| file.functions.len()).sum();
            if functions != hits.reached.len() || hits.reached.iter().any(|it| *it > hits.runs) {
                return Err(invalid("its counts do not match its functions and runs".to_owned()));
            }
        }
        Ok(CodeCoverage {
            builds: BTreeMap::from_iter(stored.builds),
            unsupported: stored.unsupported,
        })
    }
}

#[cfg(test)]
mod tests;
