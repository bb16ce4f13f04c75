//! Reads the class files of jars and directories.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Cursor, Read, Seek};
use std::path::{Path, PathBuf};

use walkdir::{DirEntry, WalkDir};
use zip::ZipArchive;
use zip::read::ZipFile;

/// The limits on a jar, on the classes and nested jars that it unpacks to, and on one class.
const JAR_BYTES_MAX: u64 = 1 << 30;
const CLASS_BYTES_MAX: u64 = 64 << 20;
/// A jar in a jar in a jar is the deepest that is read.
pub(super) const NESTING_MAX: usize = 2;
const DIRECTORY_ENTRIES_MAX: usize = 500_000;

/// Contents by their path in a jar or below a directory.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

pub fn is_jar(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "jar" || it == "war")
}

/// Splits the path of a class file into the root of its packages and the name of its class.
pub(super) fn split_class(path: &str) -> Option<(&str, &str)> {
    let path = path.strip_suffix(".class").filter(|it| !it.ends_with("module-info"))?;
    if let Some(versioned) = path.strip_prefix("META-INF/versions/") {
        return Some(("", versioned.split_once('/')?.1));
    }

    let root =
        ["BOOT-INF/classes/", "WEB-INF/classes/"].into_iter().find(|it| path.starts_with(it));
    Some(path.split_at(root.map_or(0, str::len)))
}

pub(super) fn read_jar(file: impl Read) -> io::Result<Vec<u8>> {
    read_within(file, JAR_BYTES_MAX)
}

pub(super) fn read_class(file: impl Read) -> io::Result<Vec<u8>> {
    read_within(file, CLASS_BYTES_MAX)
}

fn read_within(file: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match file.take(limit + 1).read_to_end(&mut bytes)? as u64 > limit {
        true => Err(io::Error::other(format!("it has more than {} MiB", limit >> 20))),
        false => Ok(bytes),
    }
}

/// Whether an entry of a jar is a wanted class, or a jar that may have one.
pub(super) fn is_wanted(path: &str, wants: &dyn Fn(&str) -> bool) -> bool {
    is_jar(path.as_ref()) || split_class(path).is_some_and(|(_, class)| wants(class))
}

/// The nested jars of a jar, and its classes whose names `wants` accepts.
pub(super) fn unpack(
    jar: &mut ZipArchive<impl Read + Seek>,
    wants: &dyn Fn(&str) -> bool,
) -> io::Result<Files> {
    let wanted = jar.file_names().flatten().filter(|it| is_wanted(it, wants));
    let paths = Vec::from_iter(wanted.map(String::from));
    let (mut files, mut room) = (Files::new(), JAR_BYTES_MAX);

    for path in paths {
        let entry = jar.by_name(&path)?;
        let path = path_of(&entry);
        let bytes = read_within(entry, room)?;
        room -= bytes.len() as u64;
        files.insert(path, bytes);
    }
    Ok(files)
}

/// Java reads each name as UTF-8, whether or not the entry has the flag for that.
pub(super) fn path_of(entry: &ZipFile<'_, impl Read>) -> String {
    String::from_utf8_lossy(entry.name_raw()).into_owned()
}

/// The classes below the root of packages whose names `wants` accepts.
pub(super) fn read_directory(root: &Path, wants: &dyn Fn(&str) -> bool) -> io::Result<Files> {
    let mut files = Files::new();
    for path in files_below(root)? {
        let Some(path) = path.to_str() else { continue };
        if split_class(path).is_some_and(|(_, class)| wants(class)) {
            files.insert(path.to_owned(), read_class(File::open(root.join(path))?)?);
        }
    }
    Ok(files)
}

/// The relative paths of all but directories. Links to directories are not followed.
fn files_below(root: &Path) -> io::Result<Vec<PathBuf>> {
    let is_kernels = |it: &DirEntry| {
        let has_name = ["dev", "proc", "sys"].iter().any(|name| it.file_name() == *name);
        it.depth() == 1 && has_name && it.file_type().is_dir() && root.join("proc/self").exists()
    };
    let entries = WalkDir::new(root).min_depth(1).into_iter().filter_entry(|it| !is_kernels(it));

    let mut files = Vec::new();
    for (count, entry) in entries.flatten().enumerate() {
        if count >= DIRECTORY_ENTRIES_MAX {
            return Err(io::Error::other(format!(
                "it has more than {DIRECTORY_ENTRIES_MAX} files"
            )));
        }
        if !entry.file_type().is_dir() {
            files.extend(entry.path().strip_prefix(root).map(Path::to_owned));
        }
    }
    files.sort();
    Ok(files)
}

/// The jars anywhere below a directory.
pub fn jars_below(directory: &Path) -> Vec<PathBuf> {
    let all = files_below(directory).unwrap_or_default().into_iter().map(|it| directory.join(it));
    all.filter(|it| is_jar(it) && it.is_file()).collect()
}

/// A jar, and what the `Class-Path` of its manifest names.
pub fn with_dependencies(jar: &Path) -> Vec<PathBuf> {
    let manifest = || {
        let mut archive = ZipArchive::new(File::open(jar).ok()?).ok()?;
        String::from_utf8(read_class(archive.by_name("META-INF/MANIFEST.MF").ok()?).ok()?).ok()
    };
    // A line that begins with a space continues the previous one.
    let manifest = manifest().unwrap_or_default().replace('\r', "").replace("\n ", "");

    let listed =
        manifest.lines().find_map(|it| it.strip_prefix("Class-Path: ")).unwrap_or_default();
    let listed =
        listed.split_ascii_whitespace().map(|it| jar.with_file_name(it.replace("%20", " ")));
    [jar.to_owned()].into_iter().chain(listed.filter(|it| it.exists())).collect()
}

/// The wanted classes of a jar or a directory, including those of nested jars.
pub(super) fn classes(path: &Path, wants: &dyn Fn(&str) -> bool) -> io::Result<Vec<Vec<u8>>> {
    if path.is_dir() {
        return Ok(read_directory(path, wants)?.into_values().collect());
    }

    let (mut classes, mut jars) = (Vec::new(), vec![(read_jar(File::open(path)?)?, 0)]);
    while let Some((jar, depth)) = jars.pop() {
        for (path, bytes) in unpack(&mut ZipArchive::new(Cursor::new(jar))?, wants)? {
            match is_jar(path.as_ref()) {
                true => jars.extend((depth < NESTING_MAX).then_some((bytes, depth + 1))),
                false => classes.push(bytes),
            }
        }
    }
    Ok(classes)
}
