//! Decides whether a cached build is up to date, from a digest of its inputs.
//!
//! The stamp is a line with that digest, and then the files that the build has read, each ending
//! with NUL. An empty stamp means that a build has begun.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use results::manifest::file_digest;

use super::reads::{self, Reads};
use crate::system::install::requires::expand;
use crate::system::{Places, System, SystemError, cache, fill};

/// The kind of record in which a build lists its inputs.
pub(super) const DEPFILE: &str = "depfile";

/// The variables that commonly change what a compiler produces.
const COMPILER_VARIABLES: [&str; 10] = [
    "CC",
    "CFLAGS",
    "CGO_ENABLED",
    "CPPFLAGS",
    "CXX",
    "CXXFLAGS",
    "GOEXPERIMENT",
    "GOFLAGS",
    "LDFLAGS",
    "RUSTFLAGS",
];

/// The state of a build's inputs.
pub(crate) struct Stamp<'a> {
    system: &'a System,
    places: &'a Places,
    output: &'a Path,
    path: PathBuf,
    /// The digest of `build_inputs`, taken before the build so that an edit during the build is
    /// noticed.
    declared: blake3::Hash,
}

impl<'a> Stamp<'a> {
    /// Reads `build_inputs`.
    ///
    /// # Errors
    /// One of them is missing or unreadable.
    pub(crate) fn new(
        system: &'a System,
        places: &'a Places,
        output: &'a Path,
    ) -> Result<Stamp<'a>, SystemError> {
        let path = record_of(output, "inputs");
        let mut seen = own_paths(output);
        let mut hasher = blake3::Hasher::new();
        for pattern in places.fill_all(&system.build_inputs)? {
            let failed = |why: &dyn std::fmt::Display| {
                SystemError::Malformed(format!("`build_inputs`: {pattern}: {why}"))
            };
            let inputs: Vec<_> = expand(&pattern).into_iter().filter(|it| it.exists()).collect();
            if inputs.is_empty() {
                return Err(failed(&"no such file or directory"));
            }
            for input in inputs {
                hash(&input, &mut hasher, &mut seen).map_err(|error| failed(&error))?;
            }
        }
        Ok(Stamp { system, places, output, path, declared: hasher.finalize() })
    }

    /// Why the output must be built; `None` if it is up to date. `is_first` says that this process has
    /// not used it yet.
    pub(crate) fn why_outdated(&self, is_first: bool) -> Option<&'static str> {
        let has_inputs = !self.system.build_inputs.is_empty();
        let knows_inputs =
            has_inputs || self.is_release() || record_of(self.output, DEPFILE).exists();

        match fs::read(&self.path) {
            _ if !self.output.exists() => Some("its output is missing"),
            // Only the build command knows its sources then.
            _ if is_first && !knows_inputs => Some("it has no `build_inputs`, and is no release"),
            Ok(text) if text.is_empty() => Some("the last build did not finish"),
            Ok(text) if text == self.text(&reads_in(&text)) => None,
            Ok(_) => Some("its inputs have changed"),
            Err(_) if !has_inputs && self.is_release() && self.is_versioned() => None,
            Err(_) => Some("its inputs were not recorded"),
        }
    }

    /// Whether the version names what is built. A project's version stays while its sources change, and
    /// an incremental build does not even read them all.
    fn is_release(&self) -> bool {
        let is_users = |it: &PathBuf| it.is_dir() && !it.starts_with(cache::root());
        self.system.version.is_some()
            && cache::holds(self.output)
            && !self.system.build.iter().flat_map(|it| self.paths_in(it)).any(|it| is_users(&it))
    }

    /// Whether each version of the system has its own output.
    fn is_versioned(&self) -> bool {
        ["{cache_dir}", "{version}"].iter().any(|it| self.system.builds.contains(it))
    }

    /// Writes a stamp for an existing output that has none. A read-only cache stays usable without
    /// a stamp.
    pub(crate) fn adopt(&self) {
        if !self.path.exists() {
            let _ = self.record(&Reads::new(), false);
        }
    }

    /// Keeps the output of a failed build from being used.
    pub(crate) fn invalidate(&self) -> io::Result<()> {
        fs::write(&self.path, "")
    }

    /// The files that the last build has read.
    pub(super) fn reads(&self) -> Reads {
        reads_in(&fs::read(&self.path).unwrap_or_default())
    }

    /// `is_outdated` says that an input changed during the build. The stamp then matches no digest.
    pub(super) fn record(&self, reads: &Reads, is_outdated: bool) -> io::Result<()> {
        let text = [if is_outdated { &b"outdated "[..] } else { &[] }, &self.text(reads)].concat();
        results::write_atomically(&self.path, &text).map_err(io::Error::other)
    }

    /// The stamp's content. Its digest covers `build_inputs`, the version, the build command, the files
    /// that the command names in `{system_dir}`, and those that it has read. Such files are hashed after
    /// a build, because some may be its outputs.
    fn text(&self, reads: &Reads) -> Vec<u8> {
        let mut hasher = blake3::Hasher::new();
        hasher.update(self.declared.as_bytes());
        if let Some(version) = self.system.version.as_ref().filter(|_| !self.is_versioned()) {
            hasher.update(version.as_bytes()).update(&[0]);
        }
        for part in &self.system.build {
            hasher.update(part.as_bytes()).update(&[0]);
            for path in self.paths_in(part).filter(|it| it.is_file() && it != self.output) {
                hasher.update(file_digest(&path).unwrap_or_default().as_bytes());
            }
        }
        let system_dir = PathBuf::from(fill("{system_dir}", self.places).unwrap_or_default());
        let mut seen = own_paths(self.output);
        for read in reads.iter().map(|it| system_dir.join(it)) {
            // A file that is gone or unreadable changes the digest too.
            reads::files(&read).iter().for_each(|it| _ = hash(it, &mut hasher, &mut seen));
            for directory in reads::subdirectories(&read) {
                hasher.update(directory.file_name().unwrap_or_default().as_bytes()).update(&[0]);
            }
        }
        // The releases of the built-in systems keep their flags until `--rebuild`.
        if !system_dir.starts_with(cache::root()) {
            for name in COMPILER_VARIABLES {
                hasher.update(std::env::var_os(name).unwrap_or_default().as_bytes()).update(&[0]);
            }
        }

        // The user, or a whitewater with another cache, may replace an output in the project.
        if let Ok(file) = self.output.metadata()
            && !cache::holds(self.output)
        {
            hasher.update(&file.mtime().to_le_bytes()).update(&file.mtime_nsec().to_le_bytes());
        }

        let mut text = format!("{}\n", hasher.finalize()).into_bytes();
        text.extend(reads.iter().flat_map(|it| [it.as_os_str().as_bytes(), &[0]].concat()));
        text
    }

    /// The paths in one part of the build command that begin with `{system_dir}`.
    fn paths_in(&self, part: &str) -> impl Iterator<Item = PathBuf> {
        let words = part.split(|it: char| it.is_whitespace() || "=;\"'".contains(it));
        let named = words.chain([part]).filter(|it| it.starts_with("{system_dir}"));
        named.filter_map(|it| fill(it, self.places).ok()).map(PathBuf::from)
    }
}

/// The paths that are no inputs, although a directory of inputs may contain them.
fn own_paths(output: &Path) -> BTreeSet<PathBuf> {
    [output, &cache::root()].iter().filter_map(|it| it.canonicalize().ok()).collect()
}

fn reads_in(stamp: &[u8]) -> Reads {
    let list = stamp.splitn(2, |it| *it == b'\n').nth(1).unwrap_or_default();
    let paths = list.split(|it| *it == 0).filter(|it| !it.is_empty());
    paths.map(|it| OsStr::from_bytes(it).into()).collect()
}

/// Hashes the names and contents of a file or tree, except `.git` and the paths in `seen`.
fn hash(path: &Path, hasher: &mut blake3::Hasher, seen: &mut BTreeSet<PathBuf>) -> io::Result<()> {
    let name = path.file_name().unwrap_or_default();
    // Editors leave dangling links, and links may form cycles.
    if name == ".git" || !path.canonicalize().is_ok_and(|real| seen.insert(real)) {
        return Ok(());
    }
    hasher.update(name.as_encoded_bytes()).update(&[0]);
    if path.is_file() {
        hasher.update(file_digest(path).map_err(io::Error::other)?.as_bytes());
    } else if path.is_dir() {
        let entries = fs::read_dir(path)?.map(|entry| entry.map(|it| it.path()));
        let entries: BTreeSet<PathBuf> = entries.collect::<io::Result<_>>()?;
        entries.iter().try_for_each(|entry| hash(entry, hasher, seen))?;
    }
    hasher.update(&[0]);
    Ok(())
}

/// The path of a stamp, lock or other record of a build's output. It is in the cache even if the output
/// is not, because any name in the project may be the user's.
pub(super) fn record_of(output: &Path, kind: &str) -> PathBuf {
    let name = format!(".{}.{kind}", output.file_name().unwrap_or_default().display());
    if cache::holds(output) {
        return output.with_file_name(name);
    }
    let directory = output.parent().unwrap_or(output);
    let directory = std::path::absolute(directory).unwrap_or_default();
    let digest = blake3::hash(directory.as_os_str().as_bytes()).to_hex();
    cache::folder("builds", &digest[..16]).join(name)
}
