//! The aggregation that all reports of code coverage share: packages, files and functions, each
//! sorted by the bytes of code that were never reached.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;

use super::{Build, CodeCoverage, Function, Hits};

/// The maximum number of binaries in a report, and of reasons why programs have no coverage.
const BINARIES_MAX: usize = 10;
/// The maximum numbers of files and functions listed per binary. Totals include unlisted ones.
const FILES_MAX: usize = 2_000;
const FUNCTIONS_MAX: usize = 20_000;
/// The maximum number of unreached packages and files listed per binary. Unreached functions have a
/// separate limit of the same size.
const PARTS_MAX: usize = 15;
/// The bytes that are kept at each end of a long name, such as that of a C++ template.
const NAME_END_BYTES: usize = 150;

/// A summary of bounded size. Its names are untrusted text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// One entry per build.
    pub binaries: Vec<Binary>,
    /// The number of builds that are not listed. The smallest binaries are omitted first.
    pub omitted_binaries: usize,
    /// Sentences that explain why some programs have no instrumented sites.
    pub unsupported: Vec<String>,
}

/// The totals of a set of functions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Totals {
    /// The number of functions.
    pub functions: u64,
    /// The number of functions that some run reached.
    pub reached: u64,
    /// The size of the unreached functions' machine code.
    pub unreached_bytes: u64,
}

/// A build of a binary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Binary {
    /// Its file name, followed by a version or a number if several builds have that name.
    pub name: String,
    /// The number of runs that executed it.
    pub runs: u64,
    /// Its totals.
    #[serde(flatten)]
    pub totals: Totals,
    /// The largest parts that no run reached: packages and files, then functions. They are disjoint.
    pub never_reached: Vec<Part>,
    /// The packages that have a listed file.
    pub packages: Vec<Package>,
    /// The number of files that are not listed.
    pub omitted_files: usize,
}

/// A package, file or function that no run reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Part {
    /// `package`, `file` or `function`.
    pub kind: &'static str,
    /// Its name or path.
    pub name: String,
    /// The number of its functions.
    pub functions: u64,
    /// The size of its machine code.
    pub bytes: u64,
}

/// A package, crate or namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Package {
    /// Empty for functions outside any package.
    pub name: String,
    /// Its totals.
    #[serde(flatten)]
    pub totals: Totals,
    /// Its listed files.
    pub files: Vec<File>,
}

/// The functions that a package has in one source file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct File {
    /// Empty if unknown.
    pub path: String,
    /// Its totals.
    #[serde(flatten)]
    pub totals: Totals,
    /// Its listed functions, sorted by fewest runs and then by largest size. Their `package` and
    /// `file` fields are empty.
    #[serde(skip)]
    pub listed: Vec<Function>,
}

impl Totals {
    fn add(&mut self, other: Totals) {
        self.functions += other.functions;
        self.reached += other.reached;
        self.unreached_bytes += other.unreached_bytes;
    }

    /// `2 of 160 functions (1 %)`. The share is rounded down, so only full coverage is 100 %.
    pub fn text(&self) -> String {
        let Totals { functions, reached, .. } = *self;
        let noun = if functions == 1 { "function" } else { "functions" };
        format!("{reached} of {functions} {noun} ({} %)", 100 * reached / functions.max(1))
    }
}

impl Binary {
    /// Its totals in a sentence.
    pub fn headline(&self) -> String {
        let noun = if self.runs == 1 { "run" } else { "runs" };
        format!("{}: reached {} in {} {noun}", self.name, self.totals.text(), self.runs)
    }
}

impl Package {
    /// Its name in reports.
    pub fn title(&self) -> &str {
        if self.name.is_empty() { "(no package)" } else { &self.name }
    }
}

impl File {
    /// Its name in reports.
    pub fn title(&self) -> &str {
        if self.path.is_empty() { "(unknown file)" } else { &self.path }
    }
}

impl Report {
    /// The remarks on what the report lacks, in sentences.
    pub fn remarks(&self) -> impl Iterator<Item = String> {
        let omitted = self.omitted_binaries;
        let omitted = (omitted > 0).then(|| format!("smaller binaries not shown: {omitted}"));
        self.unsupported.iter().cloned().chain(omitted)
    }

    /// The totals of each binary, and the remarks.
    pub fn headline(&self) -> String {
        Vec::from_iter(self.binaries.iter().map(Binary::headline).chain(self.remarks())).join("; ")
    }
}

impl CodeCoverage {
    /// Aggregates the coverage into a report; `None` if the coverage is empty.
    pub fn report(&self) -> Option<Report> {
        let builds = self.in_order();
        let mut labelled = Vec::new();
        for namesakes in builds.chunk_by(|a, b| a.0.name == b.0.name) {
            let has_versions = namesakes.iter().any(|it| it.1.versions != namesakes[0].1.versions);
            for (number, (build, hits)) in (1..).zip(namesakes) {
                let name = match (namesakes.len(), hits.versions.last().filter(|_| has_versions)) {
                    (1, _) => build.name.clone(),
                    (_, None) => format!("{}, build {number}", build.name),
                    (_, Some(version)) => format!("{}, build {number} of {version}", build.name),
                };
                labelled.push((name, *build, *hits));
            }
        }
        // Sort by number of functions, so that the system's main binary precedes its libraries.
        // Builds that share a name keep their order.
        let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
        for (build, hits) in &builds {
            *sizes.entry(&build.name).or_default() += hits.reached.len();
        }
        labelled.sort_by_key(|(_, build, _)| Reverse(sizes[build.name.as_str()]));
        let listed = labelled.iter().take(BINARIES_MAX);
        (!self.is_empty()).then(|| Report {
            binaries: listed.map(|(name, build, hits)| binary(name, build, hits)).collect(),
            omitted_binaries: builds.len().saturating_sub(BINARIES_MAX),
            unsupported: self.unsupported.iter().take(BINARIES_MAX).map(|it| elided(it)).collect(),
        })
    }
}

fn binary(name: &str, build: &Build, hits: &Hits) -> Binary {
    let mut all = Totals::default();
    let (mut by_package, mut by_path) = (BTreeMap::new(), BTreeMap::new());
    let mut files = Vec::new();
    for (file, runs) in build.files_with(hits) {
        let mut totals = Totals::default();
        for ((_, _, bytes), runs) in file.functions.iter().zip(runs) {
            let unreached_bytes = if *runs == 0 { u64::from(*bytes) } else { 0 };
            totals.add(Totals { functions: 1, reached: u64::from(*runs > 0), unreached_bytes });
        }
        all.add(totals);
        by_package.entry(file.package.as_str()).or_insert_with(Totals::default).add(totals);
        by_path.entry(file.path.as_str()).or_insert_with(Totals::default).add(totals);
        files.push((file, runs, totals));
    }

    // Report unreached code at the coarsest level: as a package if the whole package is unreached,
    // else as a file if the whole file is unreached, else as single functions.
    let mut units: BTreeMap<(&str, &str), Totals> = BTreeMap::new();
    let mut functions = Vec::new();
    for (file, runs, totals) in &files {
        let candidates = [("package", &file.package, &by_package), ("file", &file.path, &by_path)];
        let mut candidates = candidates.into_iter().filter(|(_, name, _)| !name.is_empty());
        if let Some((kind, name, _)) = candidates.find(|it| it.2[it.1.as_str()].reached == 0) {
            units.entry((kind, name)).or_default().add(*totals);
            continue;
        }
        let unreached = file.functions.iter().zip(*runs).filter(|(_, runs)| **runs == 0);
        functions.extend(unreached.map(|((_, name, bytes), _)| {
            let totals = Totals { functions: 1, reached: 0, unreached_bytes: (*bytes).into() };
            (("function", name.as_str()), totals)
        }));
    }
    let never_reached = largest(units.into_iter().collect()).chain(largest(functions)).collect();

    files.sort_by_key(|(_, _, totals)| Reverse(totals.unreached_bytes));
    let mut packages: BTreeMap<&str, Vec<File>> = BTreeMap::new();
    let mut room = FUNCTIONS_MAX;
    for (file, runs, totals) in files.iter().take(FILES_MAX) {
        let mut functions = Vec::from_iter(file.functions.iter().zip(*runs));
        functions.sort_by_key(|((_, _, bytes), runs)| (**runs, Reverse(*bytes)));
        let listed =
            Vec::from_iter(functions.iter().take(room).map(|((line, name, bytes), runs)| {
                Function {
                    runs: **runs,
                    ..Function::new(elided(name), "", "", *line, *bytes, false)
                }
            }));
        room -= listed.len();
        let listed = File { path: elided(&file.path), totals: *totals, listed };
        packages.entry(&file.package).or_default().push(listed);
    }
    let package = |(name, files)| Package { name: elided(name), totals: by_package[name], files };
    let mut packages = Vec::from_iter(packages.into_iter().map(package));
    packages.sort_by_key(|package| Reverse(package.totals.unreached_bytes));
    let omitted_files = files.len().saturating_sub(FILES_MAX);
    Binary {
        name: elided(name),
        runs: hits.runs,
        totals: all,
        never_reached,
        packages,
        omitted_files,
    }
}

/// The largest of these parts, each given as its kind, name and totals.
fn largest(mut parts: Vec<((&'static str, &str), Totals)>) -> impl Iterator<Item = Part> {
    parts.sort_by_key(|(_, totals)| Reverse(totals.unreached_bytes));
    parts.into_iter().take(PARTS_MAX).map(|((kind, name), totals)| Part {
        kind,
        name: elided(name),
        functions: totals.functions,
        bytes: totals.unreached_bytes,
    })
}

/// Elides the middle of a long name.
fn elided(name: &str) -> String {
    if name.len() <= 2 * NAME_END_BYTES {
        return name.to_owned();
    }
    let end = name.ceil_char_boundary(name.len() - NAME_END_BYTES);
    format!("{}…{}", &name[..name.floor_char_boundary(NAME_END_BYTES)], &name[end..])
}
