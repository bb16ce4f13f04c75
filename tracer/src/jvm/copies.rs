//! Keeps the rewritten copies of jars and class directories in a cache, by their content.
//!
//! A copy's directory appears by one rename, so it is whole or absent. A run that cannot write it
//! fails, because it would not repeat if it went on with the original.

use std::fs::{self, File};
use std::io::{self, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use zip::ZipArchive;

#[cfg(target_arch = "x86_64")]
pub(crate) use super::archive::COPIES;
use super::archive::Rewriting;
use super::class_file::Class;
use super::class_path::{self, Files};
use super::origin::Selection;

/// A part of each key. A change of the copies' bytes moves the schedules of stored runs,
/// because a pack has only the originals. Raise this and the harness's `SCHEDULE` with it.
const FORMAT: &str = "3";
/// The names in a copy's directory: the jar or the root of the changed classes, and a sentence about
/// those that run unchanged.
const COPY: &str = "copy";
const NOTE: &str = "unchanged";
/// The mtime of every copy in the cache. Programs see it, except on a class file.
pub(crate) const COPY_TIME: (i64, u32) = (1, 0);
/// A copy that no run has used for this long is deleted.
const UNUSED_MAX: Duration = Duration::from_hours(7 * 24);

pub(crate) struct Copies {
    pub(crate) cache: PathBuf,
    pub(crate) selection: Selection,
}

#[derive(Clone, Default)]
pub(crate) struct Copy {
    /// Below the cache; `None` if the original is used.
    pub(crate) path: Option<PathBuf>,
    /// A sentence about what runs unchanged.
    pub(crate) note: Option<String>,
    /// For a directory: the class files from which the copy was made.
    pub(crate) sources: Vec<String>,
}

impl Copy {
    fn refused(name: &str, why: &io::Error) -> Copy {
        Copy { note: Some(unreadable(name, why)), ..Copy::default() }
    }
}

fn unreadable(name: &str, why: &io::Error) -> String {
    format!("{} runs unchanged: {why}", name.escape_debug())
}

/// The root of the packages that a class file is below.
pub(crate) fn root_of_class(path: &Path, file: File) -> Option<PathBuf> {
    let name = Class::read(&class_path::read_class(file).ok()?).ok()?.name;
    let root = path.ancestors().nth(name.split('/').count())?;
    (root.join(name + ".class") == path).then(|| root.to_owned())
}

impl Copies {
    /// # Errors
    /// The cache cannot be written.
    pub(crate) fn of_jar(&self, name: &str, mut file: File) -> io::Result<Copy> {
        // Most jars are libraries, of which only the index is read.
        let wants = |class: &str| self.selection.may_select(class);
        let mut read = || {
            let index = ZipArchive::new(io::BufReader::new(&file))?;
            let is_wanted =
                index.file_names().flatten().any(|it| class_path::is_wanted(&it, &wants));
            file.rewind()?;
            is_wanted.then(|| class_path::read_jar(&file)).transpose()
        };
        let bytes = match read() {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return Ok(Copy::default()),
            Err(why) => return Ok(Copy::refused(name, &why)),
        };

        self.cached(name, [&*bytes], |rewriting| match rewriting.jar(name, &bytes, 0) {
            Ok(copy) => Files::from_iter(copy.map(|it| (COPY.to_owned(), it))),
            Err(why) => Files::from([(NOTE.to_owned(), unreadable(name, &why).into())]),
        })
    }

    /// # Errors
    /// The cache cannot be written.
    pub(crate) fn of_directory(&self, name: &str, root: &Path) -> io::Result<Copy> {
        let files = match class_path::read_directory(root, &|it| self.selection.may_select(it)) {
            Ok(files) if files.is_empty() => return Ok(Copy::default()),
            Ok(files) => files,
            Err(why) => return Ok(Copy::refused(name, &why)),
        };

        let contents = files.iter().flat_map(|(path, bytes)| [path.as_bytes(), bytes]);
        let copy = self.cached(name, contents, |rewriting| {
            let changed = rewriting.classes(name, &files).into_iter();
            changed.map(|(path, bytes)| (format!("{COPY}/{path}"), bytes)).collect()
        })?;
        Ok(Copy { sources: files.into_keys().collect(), ..copy })
    }

    fn cached<'a>(
        &self,
        name: &str,
        contents: impl IntoIterator<Item = &'a [u8]>,
        rewrite: impl FnOnce(&mut Rewriting<'_>) -> Files,
    ) -> io::Result<Copy> {
        let mut hasher = blake3::Hasher::new();
        write!(hasher, "{FORMAT} {name:?} {:?}", self.selection)?;
        for part in contents {
            hasher.update(&part.len().to_le_bytes()).update(part);
        }
        let key = &hasher.finalize().to_hex()[..32];
        let directory = self.cache.join(key);

        if directory.is_dir() {
            // A read-only cache still serves.
            let _ = File::open(&directory).and_then(|it| it.set_modified(SystemTime::now()));
        } else {
            let mut rewriting = Rewriting::new(&self.selection, key);
            let mut files = rewrite(&mut rewriting);
            files.extend(rewriting.libraries.iter().map(|it| (it.path.clone(), it.bytes())));
            if let Some(note) = summary(name, &rewriting.unchanged) {
                files.entry(NOTE.to_owned()).or_insert(note.into());
            }
            self.delete_unused();
            self.store(&directory, &files)?;
        }

        Ok(Copy {
            path: directory.join(COPY).exists().then(|| Path::new(key).join(COPY)),
            note: fs::read_to_string(directory.join(NOTE)).ok(),
            sources: Vec::new(),
        })
    }

    fn store(&self, directory: &Path, files: &Files) -> io::Result<()> {
        let new = tempfile::tempdir_in(&self.cache)?;
        for (path, bytes) in files {
            let path = new.path().join(path);
            fs::create_dir_all(path.parent().unwrap_or(new.path()))?;
            let mut file = File::create(&path)?;
            file.write_all(bytes)?;
            file.set_modified(UNIX_EPOCH + Duration::from_secs(COPY_TIME.0.cast_unsigned()))?;
            file.sync_all()?;

            // A node may run as another user.
            for each in path.ancestors().take_while(|it| it.starts_with(new.path())) {
                fs::set_permissions(each, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
            }
        }

        // A concurrent run may have stored the same copy.
        fs::rename(new.path(), directory).or_else(|error| directory.is_dir().ok_or(error))
    }

    fn delete_unused(&self) {
        for entry in fs::read_dir(&self.cache).into_iter().flatten().flatten() {
            let used = entry.metadata().and_then(|it| it.modified());
            if used.is_ok_and(|it| it.elapsed().is_ok_and(|age| age > UNUSED_MAX)) {
                // The rename keeps other runs from finding a part of it.
                let doomed = entry.path().with_extension("old");
                let _ = fs::rename(entry.path(), &doomed).and_then(|()| fs::remove_dir_all(doomed));
            }
        }
    }
}

fn summary(name: &str, unchanged: &[(String, String)]) -> Option<String> {
    let (class, why) = unchanged.first()?;
    let (name, class) = (name.escape_debug(), class.escape_debug());
    Some(match unchanged.len() {
        1 => format!("1 class of {name} runs unchanged, in whole or in part ({class}: {why})"),
        count => {
            format!("{count} classes of {name} run unchanged, in whole or in part ({class}: {why})")
        }
    })
}
