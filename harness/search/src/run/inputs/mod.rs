//! The inputs of a run: copies of small text files, and digests of programs.
//!
//! The copies, such as the system file and its scripts, are stored in the run directory, so that a
//! replay does not need the originals. The digests tell it whether a program has changed.

mod digests;
pub mod listing;
mod references;
pub mod trees;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use cluster::manifest::suggests_secret;

pub use digests::digest;
pub use references::normalized;

pub use cluster::manifest::{Bundle, Input, Inputs};
use results::RunDir;

/// The size limits for one copied file, and for all copied files of a run.
pub const FILE_BYTES_MAX: u64 = 256 << 10;
const TOTAL_BYTES_MAX: u64 = 1 << 20;
pub const FILES_MAX: usize = 64;

/// Inputs in memory, shared by runs until a file changes.
#[derive(Default)]
pub struct Snapshot {
    pub inputs: Inputs,
    /// Path in the run directory, mode and content.
    copies: Vec<(PathBuf, u32, String)>,
    stamps: BTreeMap<PathBuf, Option<(u64, SystemTime)>>,
}

impl Snapshot {
    /// Adds a file, the files that it references by paths starting with `prefix`, and their
    /// imports.
    pub fn add_bundle(&mut self, name: &str, prefix: &str) {
        self.add_translated(name, prefix, None);
    }

    /// [`Snapshot::add_bundle`] for a file that was translated to TOML, such as a Compose file.
    /// `translated` holds the TOML text and the files that the original includes.
    pub(crate) fn add_translated(
        &mut self,
        name: &str,
        prefix: &str,
        translated: Option<(&str, &[PathBuf])>,
    ) {
        let Ok(main) = Path::new(name).canonicalize() else { return };
        let (Some(base), Ok(main_file)) = (main.parent(), main.metadata()) else { return };
        let (mut root, first_copy) = (base.to_owned(), self.copies.len());
        let (mut seen, mut files) = (BTreeSet::new(), Vec::new());

        // Python resolves imports from the directory of the entry script.
        let mut queue = VecDeque::from([(main.clone(), None::<PathBuf>)]);
        while let Some((path, entry)) = queue.pop_front() {
            let path = references::normalized(&path);
            let Ok(file) = path.metadata() else { continue };
            if base.starts_with(&path) || !seen.insert(path.clone()) {
                continue;
            }
            while !path.starts_with(&root) && root.pop() {}
            self.stamps.insert(path.clone(), stamp(&path));

            let executable = file.mode() & 0o100 != 0;
            let is_restricted = file.mode() & 0o044 == 0 && main_file.mode() & 0o044 != 0;
            let is_private = is_restricted || is_in_secret_directory(&path, base);
            let content = match path != main && (is_secret(&path) || is_private && !executable) {
                true => Err(Input::SECRET),
                false => self.read(&path, &file),
            };
            let digest = match &content {
                Ok(text) => Some(blake3::hash(text.as_bytes()).to_hex().to_string()),
                Err(Input::SECRET) => None,
                Err(_) => digest(&path),
            };
            let omitted = content.as_ref().err().map(|why| (*why).to_owned());
            files.push(Input { path: path.display().to_string(), digest, executable, omitted });

            let Ok(text) = content else { continue };
            if path == main
                && let Ok(table) = toml::from_str(translated.map_or(&text, |it| it.0))
            {
                let included =
                    translated.iter().flat_map(|it| it.1).filter_map(|it| it.canonicalize().ok());
                queue.extend(included.map(|it| (it, None)));
                let named = references::named(&toml::Value::Table(table), prefix);
                queue.extend(named.iter().map(|it| (base.join(it), None)));
            } else {
                let parent = path.parent().unwrap_or(base);
                let entry = entry.as_deref().unwrap_or(parent);
                for import in references::imported(&text).iter().filter(|it| it.is_relative()) {
                    let found = [parent, entry].map(|dir| dir.join(import));
                    let found = found.into_iter().find(|it| it.is_file());
                    queue.extend(found.map(|it| (it, Some(entry.to_owned()))));
                }
            }
            self.copies.push((path, file.mode() & 0o777, text));
        }

        let relative = |path: &Path| path.strip_prefix(&root).unwrap_or(path).to_owned();
        for (path, ..) in &mut self.copies[first_copy..] {
            *path = Bundle::directory(self.inputs.bundles.len()).join(relative(path));
        }
        for file in &mut files {
            file.path = relative(Path::new(&file.path)).display().to_string();
        }

        let (name, root) = (name.to_owned(), root.display().to_string());
        self.inputs.bundles.push(Bundle { name, root, files });
    }

    fn read(&self, path: &Path, file: &fs::Metadata) -> Result<String, &'static str> {
        let used: u64 = self.copies.iter().map(|(.., text)| text.len() as u64).sum();
        if !file.is_file() {
            return Err(Input::IRREGULAR);
        }
        if file.len() > FILE_BYTES_MAX.min(TOTAL_BYTES_MAX.saturating_sub(used))
            || self.copies.len() >= FILES_MAX
        {
            return Err("over the size limit");
        }
        match fs::read_to_string(path) {
            Ok(text) if text.contains("PRIVATE KEY") => Err(Input::SECRET),
            Ok(text) => Ok(text),
            Err(_) => Err("not readable as text"),
        }
    }

    /// Adds the digest of a program that is not in a bundle.
    pub fn add_program(&mut self, path: &Path) {
        let is_known = self.stamps.contains_key(&references::normalized(path))
            || path.canonicalize().is_ok_and(|it| self.stamps.contains_key(&it));
        if let Some(name) = path.file_name().filter(|_| !is_known && !is_secret(path)) {
            self.stamps.insert(path.to_owned(), stamp(path));
            self.inputs.programs.insert(name.display().to_string(), digest(path));
        }
    }

    pub fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.stamps.keys()
    }

    /// Whether all files still have their size and modification time.
    pub fn is_current(&self) -> bool {
        self.stamps.iter().all(|(path, then)| stamp(path) == *then)
    }

    /// Writes the copies, which are no more widely readable than their originals.
    pub fn write(&self, run: &RunDir) -> Result<(), results::Error> {
        for (path, mode, text) in &self.copies {
            let path = run.path().join(path);
            create(&path, *mode, text.as_bytes()).map_err(|source| results::Error::Io {
                doing: "write",
                path,
                source,
            })?;
        }
        Ok(())
    }
}

/// Creates a new file and its parent directories.
pub fn create(path: &Path, mode: u32, bytes: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::File::options().write(true).create_new(true).mode(mode).open(path)?.write_all(bytes)
}

pub(super) fn stamp(path: &Path) -> Option<(u64, SystemTime)> {
    let file = path.metadata().ok()?;
    Some((file.len(), file.modified().ok()?))
}

/// Whether the name of a file, or of a link's target, suggests credentials.
fn is_secret(path: &Path) -> bool {
    let paths = [path.to_owned(), path.canonicalize().unwrap_or_default()];
    paths
        .iter()
        .filter_map(|it| it.file_name())
        .any(|name| suggests_secret(&name.to_string_lossy()))
}

/// Whether a file, or a link's target, is in a directory such as `secrets` or `.aws` that does not
/// also contain `base`.
fn is_in_secret_directory(path: &Path, base: &Path) -> bool {
    let is_private = |directory: &Path| {
        let name = directory.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        name.starts_with('.') || name.contains("secret") || name.contains("credential")
    };
    [path.to_owned(), path.canonicalize().unwrap_or_default()]
        .iter()
        .any(|path| path.ancestors().skip(1).take_while(|it| !base.starts_with(it)).any(is_private))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_recognised_by_file_and_directory_names() {
        let dir = tempfile::tempdir().unwrap();
        let names = ["secrets/db.txt", ".aws/config", "api_token.json", "conf/node.ini"];
        for name in names {
            create(&dir.path().join(name), 0o644, b"text").unwrap();
        }
        let main = dir.path().join("system.toml");
        let text = format!("command = {:?}", names.map(|it| format!("DIR/{it}")));
        create(&main, 0o644, text.as_bytes()).unwrap();
        let mut snapshot = Snapshot::default();
        snapshot.add_bundle(main.to_str().unwrap(), "DIR/");
        let copies: Vec<_> = snapshot.copies.iter().map(|it| it.0.to_str().unwrap()).collect();
        assert_eq!(copies, ["inputs/0/system.toml", "inputs/0/conf/node.ini"]);
    }
}
