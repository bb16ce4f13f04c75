//! Builds a [`Listing`] of the host's files that a run used, and decides which of them are
//! installed software and which may be secrets.
//!
//! A pack copies the listed files so that the run replays on another machine. Packs are shared, so
//! this classification decides which files they may contain.

use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use cluster::manifest::{Entry, Listing};
use cluster::system::image::children;
use tracer::computer::{Computer, Use, resolve};

use super::{FILE_BYTES_MAX, Input, digest, is_in_secret_directory, is_secret};

const TREE_BYTES_MAX: u64 = 2 << 30;
const PREFIXES: [&str; 8] =
    ["/usr", "/lib", "/lib64", "/bin", "/sbin", "/opt", "/nix/store", "/snap"];
const PACKAGE_DIRECTORIES: [&str; 4] = ["site-packages", "dist-packages", "node_modules", "gems"];
/// The parts of an installation beside its `bin`.
const PARTS: [&str; 8] =
    ["bin", "lib", "lib64", "libexec", "libs", "conf", "release", "pyvenv.cfg"];
const CODE: [&str; 12] =
    ["py", "pyc", "js", "rb", "pm", "sh", "go", "lua", "jar", "class", "beam", "dll"];
/// What libc and version managers read. Despite its name, the first holds no password.
const PUBLIC: [&str; 8] = [
    "etc/passwd",
    "etc/group",
    "etc/ld.so.cache",
    "etc/services",
    "etc/protocols",
    "etc/os-release",
    ".python-version",
    ".tool-versions",
];

/// The files in `/etc` that belong to Debian packages.
static CONFFILES: LazyLock<BTreeSet<PathBuf>> = LazyLock::new(|| {
    let lists = children("/var/lib/dpkg/info".as_ref()).unwrap_or_default().into_iter();
    let lists = lists.filter(|it| it.extension().is_some_and(|it| it == "conffiles"));
    String::from_iter(lists.flat_map(fs::read_to_string)).lines().map(PathBuf::from).collect()
});

pub(crate) struct Lister {
    pub listing: Listing,
    /// The directories of installed software, builds and images.
    prefixes: BTreeSet<PathBuf>,
    /// The targets of links whose names suggest a secret.
    hinted: BTreeSet<PathBuf>,
    began_ns: u64,
    umask: u32,
}

impl Lister {
    /// `paths` reveal the installations that the run used.
    pub fn new<'a>(
        listing: Listing,
        paths: impl Iterator<Item = &'a PathBuf> + Clone,
        began_ns: u64,
    ) -> Lister {
        let homes = paths.clone().filter_map(|it| it.parent().filter(|it| it.ends_with("bin")));
        let parts = homes.flat_map(|bin| PARTS.map(|it| bin.with_file_name(it)));
        // A version manager, such as pyenv, reads its own files before it runs a program.
        let managers = paths.clone().filter_map(|it| {
            Some(it.parent().filter(|it| it.ends_with("shims"))?.parent()?.into())
        });
        let prefixes = parts
            .chain(managers)
            .chain(PREFIXES.map(PathBuf::from))
            .chain(listing.cache.canonicalize())
            .collect();

        let links = paths.filter(|it| it.is_symlink() && is_secret(it));
        Lister {
            listing,
            prefixes,
            hinted: links.flat_map(fs::canonicalize).collect(),
            began_ns,
            umask: Computer::current().umask,
        }
    }

    /// Adds a path. A final symbolic link is followed only for [`Use::Content`], because it may
    /// belong to an image.
    pub fn add(&mut self, path: &Path, used: Use) {
        let found = match path.parent().zip(path.file_name()) {
            // Most paths come after their directory, which is resolved already.
            Some((parent, _))
                if self.listing.files.get(parent) == Some(&Entry::Directory)
                    && !path.is_symlink() =>
            {
                Some(path.to_owned())
            }
            Some((parent, name)) if used == Use::Status => {
                self.resolve(parent).map(|it| it.join(name))
            }
            _ => self.resolve(path),
        };
        found.and_then(|it| self.insert(it, used));
    }

    /// Adds a file or a directory. With `is_whole`, a pack gets everything in the directory.
    pub(crate) fn add_needed(&mut self, path: &Path, is_whole: bool) {
        let Some(path) = self.resolve(path) else { return };
        self.listing.trees.extend((is_whole && path.is_dir()).then(|| path.clone()));
        self.insert(path.clone(), if path.is_dir() { Use::Status } else { Use::Content });
    }

    /// Adds everything in [`Listing::trees`], up to `TREE_BYTES_MAX`.
    pub(crate) fn add_trees(&mut self) {
        let mut bytes = 0;
        while bytes < TREE_BYTES_MAX
            && let Some(tree) = self.listing.trees.pop_first()
        {
            for path in
                children(&tree).unwrap_or_default().into_iter().filter(|it| !it.ends_with(".git"))
            {
                let is_tree =
                    path.is_dir() && !path.is_symlink() && !path.join("latest").is_symlink();
                self.listing.trees.extend(is_tree.then(|| path.clone()));
                bytes += path.symlink_metadata().map_or(0, |it| it.len().max(4096));
                self.insert(path, Use::Content);
            }
        }
    }

    fn resolve(&mut self, path: &Path) -> Option<PathBuf> {
        resolve("/".as_ref(), &std::path::absolute(path).ok()?, &mut |it| {
            _ = self.insert(it.into(), Use::Status)
        })
    }

    fn insert(&mut self, path: PathBuf, used: Use) -> Option<()> {
        let file = path.to_str().and(path.symlink_metadata().ok())?;
        let entry = match self.listing.files.get(&path) {
            Some(Entry::File { digest: Some(_), .. } | Entry::Omitted(_)) => return None,
            _ if file.is_file() => self.regular(&path, &file, used)?,
            _ => outline(&path, file.file_type())?,
        };

        let listed =
            (file.is_dir() && used == Use::Content).then(|| fs::read_dir(&path).ok()).flatten();
        for child in listed.into_iter().flatten().flatten() {
            if let Some(entry) = child.file_type().ok().and_then(|it| outline(&child.path(), it)) {
                self.listing.files.entry(child.path()).or_insert(entry);
            }
        }
        self.listing.files.insert(path, entry).map(drop)
    }

    fn regular(&self, path: &Path, file: &Metadata, used: Use) -> Option<Entry> {
        let is_new = is_changed_since(file, self.began_ns);
        let digest = match used {
            Use::Status if is_new => return None,
            Use::Status => None,
            Use::Content if self.may_be_secret(path, file) => {
                return Some(Entry::Omitted(Input::SECRET.into()));
            }
            // The harness extracts its own files when it needs them, and a decoder may cache bytecode.
            Use::Content if is_new && !path.starts_with(&self.listing.cache) && !is_code(path) => {
                return Some(Entry::Omitted("changed after the run began".into()));
            }
            Use::Content => Some(digest(path)?),
        };
        Some(Entry::File {
            mode: file.mode() & 0o777,
            size: file.len(),
            mtime: (file.mtime(), file.mtime_nsec()),
            digest,
        })
    }

    /// The directory of the installation, build or image that has this file.
    fn installation<'a>(&self, path: &'a Path) -> Option<&'a Path> {
        path.ancestors().find(|dir| {
            self.prefixes.contains(*dir) || PACKAGE_DIRECTORIES.iter().any(|it| dir.ends_with(it))
        })
    }

    /// The directory of the system or of its tests that has this file.
    fn project(&self, path: &Path) -> Option<&Path> {
        let dirs = ["system_dir", "dir", "binary"]
            .into_iter()
            .filter_map(|it| self.listing.places.get(it));
        dirs.map(PathBuf::as_path).find(|it| path.starts_with(it))
    }

    /// Whether a file is a program or a library, or belongs to the system, an image or a package.
    pub(crate) fn is_software(&self, path: &Path, mode: u32) -> bool {
        self.installation(path).or(self.project(path)).is_some()
            || mode & 0o111 != 0
            || is_code(path)
            || is_public(path)
            || is_elf(path)
            || CONFFILES.contains(path)
    }

    fn may_be_secret(&self, path: &Path, file: &Metadata) -> bool {
        // Standard libraries have modules such as `token.py`. A project's own may hold a token.
        let home = [
            self.installation(path),
            self.project(path).filter(|it| !it.starts_with(&self.listing.cache)),
        ];
        if home[0] > home[1] && is_code(path)
            || is_public(path) && file.mode() & 0o004 != 0
            || is_elf(path)
        {
            return false;
        }

        let base = home[0].max(home[1]);
        // Under a strict umask, every file of a project is private.
        let is_restricted = file.mode() & 0o004 == 0 && (base.is_none() || self.umask & 0o004 == 0);
        let is_script = file.mode() & 0o100 != 0 && head(path, 2) == b"#!";
        // Maven and Gradle keep libraries in hidden directories.
        let is_hidden = is_in_secret_directory(path, base.unwrap_or(&self.listing.directory))
            && path.extension().is_none_or(|it| it != "jar");
        (is_restricted || is_hidden) && !is_script
            || self.hinted.contains(path)
            || looks_secret(path)
    }
}

pub(crate) fn is_changed_since(file: &Metadata, unix_ns: u64) -> bool {
    (file.ctime() * 1_000_000_000 + file.ctime_nsec()).cast_unsigned() > unix_ns
}

/// Whether a file's name suggests a secret, or it holds a private key.
pub(crate) fn looks_secret(path: &Path) -> bool {
    let text = head(path, FILE_BYTES_MAX);
    is_secret(path) || !text.contains(&0) && memchr::memmem::find(&text, b"PRIVATE KEY").is_some()
}

/// A directory entry, without the attributes of a regular file.
fn outline(path: &Path, kind: fs::FileType) -> Option<Entry> {
    path.to_str()?;
    match kind.is_symlink() {
        true => Some(Entry::Link(fs::read_link(path).ok()?.to_str()?.into())),
        false => Some(if kind.is_dir() { Entry::Directory } else { Entry::Name }),
    }
}

fn head(path: &Path, bytes: u64) -> Vec<u8> {
    let mut head = Vec::new();
    let _ = File::open(path).and_then(|it| it.take(bytes).read_to_end(&mut head));
    head
}

fn is_elf(path: &Path) -> bool {
    head(path, 4) == b"\x7fELF"
}

fn is_code(path: &Path) -> bool {
    path.extension().is_some_and(|found| CODE.iter().any(|it| found == *it))
}

fn is_public(path: &Path) -> bool {
    PUBLIC.iter().any(|it| path.ends_with(it))
}
