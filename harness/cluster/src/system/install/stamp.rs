//! Decides whether a cached build is up to date, from a digest of its inputs that is stored next to
//! the output.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use results::manifest::file_digest;

use crate::system::install::requires::expand;
use crate::system::{Places, System, SystemError, fill};

/// The lock file in the directory of a build's output.
pub(crate) const LOCK: &str = "lock";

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
        let name = output.file_name().unwrap_or_default().to_string_lossy();
        let path = output.with_file_name(format!(".{name}.inputs"));
        let own = [output, &path, &output.with_file_name(LOCK), &users_path(output)];
        let mut seen = own.iter().filter_map(|it| it.canonicalize().ok()).collect();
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
        match fs::read_to_string(&self.path) {
            _ if !self.output.exists() => Some("its output is missing"),
            // Only the build command knows its sources then.
            _ if is_first && !has_inputs && self.system.version.is_none() => {
                Some("it has no `version` or `build_inputs`")
            }
            Ok(text) if text == self.text() => None,
            Ok(text) if text.is_empty() => Some("the last build did not finish"),
            Ok(_) => Some("its inputs have changed"),
            Err(_) if !has_inputs && self.is_versioned() => None,
            Err(_) => Some("its inputs were not recorded"),
        }
    }

    /// Whether each version of the system has its own output.
    fn is_versioned(&self) -> bool {
        ["{cache_dir}", "{version}"].iter().any(|it| self.system.builds.contains(it))
    }

    /// Writes a stamp for an existing output that has none. A read-only cache stays usable without
    /// a stamp.
    pub(crate) fn adopt(&self) {
        if !self.path.exists() {
            let _ = self.record();
        }
    }

    /// Keeps the output of a failed build from being used.
    pub(crate) fn invalidate(&self) -> io::Result<()> {
        fs::write(&self.path, "")
    }

    pub(crate) fn record(&self) -> io::Result<()> {
        results::write_atomically(&self.path, self.text().as_bytes()).map_err(io::Error::other)
    }

    /// The stamp's content: a digest of `build_inputs`, the version, the build command, and the files
    /// that the command names in `{system_dir}`. Those files are hashed after a build, because some
    /// may be its outputs.
    fn text(&self) -> String {
        let mut hasher = blake3::Hasher::new();
        hasher.update(self.declared.as_bytes());
        if let Some(version) = self.system.version.as_ref().filter(|_| !self.is_versioned()) {
            hasher.update(version.as_bytes()).update(&[0]);
        }
        for part in &self.system.build {
            hasher.update(part.as_bytes()).update(&[0]);
            let words = part.split(|it: char| it.is_whitespace() || "=;\"'".contains(it));
            let named = words.chain([&**part]).filter(|it| it.starts_with("{system_dir}/"));
            let paths = named.filter_map(|it| fill(it, self.places).ok()).map(PathBuf::from);
            for path in paths.filter(|it| it.is_file() && it != self.output) {
                hasher.update(file_digest(&path).unwrap_or_default().as_bytes());
            }
        }
        format!("{}\n", hasher.finalize())
    }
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

/// The file that the runs which use a build's output hold a shared lock on.
pub(crate) fn users_path(output: &Path) -> PathBuf {
    let name = output.file_name().unwrap_or_default().display();
    output.with_file_name(format!(".whitewater-users-{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_version_or_declared_inputs_keep_a_build() {
        let directory = tempfile::tempdir().unwrap();
        let (output, places) = (directory.path().join("server"), Places::default());
        let system = |keys: &str| {
            let text = format!("build = ['make']\nbuilds = {output:?}\n{keys}");
            crate::system::tests::parse(&text).unwrap()
        };
        let is_kept = |built: &str, now: &str, is_first: bool| {
            fs::write(&output, "").unwrap();
            Stamp::new(&system(built), &places, &output).unwrap().record().unwrap();
            Stamp::new(&system(now), &places, &output).unwrap().why_outdated(is_first).is_none()
        };

        assert!(!is_kept("", "", true) && is_kept("", "", false));
        assert!(is_kept("version = '1'", "version = '1'", true));
        assert!(!is_kept("version = '1'", "version = '2'", true));
        let inputs = format!("build_inputs = [{:?}]", directory.path());
        assert!(is_kept(&inputs, &inputs, true));
    }
}
