//! Histories in zip and tar archives.
//!
//! Candidate files are unpacked into one anonymous temporary file, so nothing is left behind and no
//! entry name ever becomes a path on disk. A truncated archive is rejected, because the missing
//! operations might explain an apparent anomaly.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use zip::result::ZipError;

use super::detect::is_tar;
use super::limits::{
    ARCHIVE_BYTES_MAX, ARCHIVE_DEPTH_MAX, ARCHIVE_FILES_MAX, ARCHIVE_NAME_BYTES_MAX,
    TAR_HEADER_BYTES_MAX,
};
use super::source::HistorySource;
use super::zip_times::Archive;
use crate::Error;
use crate::lines::{self, Opened};

/// A directory in an archive.
#[derive(Debug, Default)]
pub struct Folder {
    /// Files by name; `None` if not unpacked.
    pub files: BTreeMap<OsString, Option<HistorySource>>,
    /// Subdirectories by name.
    pub folders: BTreeMap<OsString, Folder>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Zip,
    /// Plain, or compressed with gzip or zstd.
    Tar,
}

/// The magic numbers of a non-empty and an empty zip archive.
const ZIP_MAGICS: [&[u8]; 2] = [b"PK\x03\x04", b"PK\x05\x06"];

/// Suffixes that identify a tar archive whose header is unreadable.
const TAR_SUFFIXES: [&str; 5] = [".tar", ".tar.gz", ".tgz", ".tar.zst", ".tzst"];

const COPY_BUFFER_BYTES: usize = 256 << 10;

/// The tar block size. An archive ends with two blocks of zeros.
const TAR_BLOCK_BYTES: u64 = 512;

/// Whether a file is an archive, by its first bytes or else by its name.
pub fn is_archive(path: &Path) -> bool {
    format(path).is_some()
}

fn format(path: &Path) -> Option<Format> {
    if !std::fs::metadata(path).is_ok_and(|file| file.is_file()) {
        return None;
    }
    let mut start = Vec::new();
    File::open(path).ok()?.take(4).read_to_end(&mut start).ok()?;
    let name = path.to_string_lossy().to_lowercase();
    if ZIP_MAGICS.contains(&&*start) || name.ends_with(".zip") {
        return Some(Format::Zip);
    }
    let mut block = Vec::new();
    let opened = lines::open(path).ok()?;
    let read = opened.source.take(TAR_BLOCK_BYTES).read_to_end(&mut block);
    let is_named = TAR_SUFFIXES.iter().any(|ending| name.ends_with(ending));
    (read.is_ok() && is_tar(&block) || is_named).then_some(Format::Tar)
}

/// Unpacks the entries whose path satisfies `is_wanted`.
///
/// # Errors
/// The archive is truncated, corrupt or encrypted, or exceeds [`ARCHIVE_FILES_MAX`] files or
/// [`ARCHIVE_BYTES_MAX`] unpacked bytes.
pub fn unpack(path: &Path, is_wanted: &dyn Fn(&Path) -> bool) -> Result<Folder, Error> {
    let file = tempfile::tempfile().map_err(cannot_write)?;
    let out = BufWriter::with_capacity(COPY_BUFFER_BYTES, file);
    let mut unpacker = Unpacker {
        path,
        is_wanted,
        out,
        written: 0,
        skipped_bytes: 0,
        files: BTreeMap::new(),
        buffer: vec![0; COPY_BUFFER_BYTES],
    };
    match format(path) {
        Some(Format::Zip) => unpacker.zip()?,
        _ => unpacker.tar()?,
    }
    unpacker.finish()
}

fn cannot_write(error: io::Error) -> Error {
    Error::io("write a temporary file", &std::env::temp_dir())(error)
}

fn unpack_error(path: &Path, problem: impl Into<String>) -> Error {
    Error::io("unpack", path)(io::Error::other(problem.into()))
}

/// The offset and length of an entry in the temporary file.
type Extent = (u64, u64);

struct Unpacker<'a> {
    path: &'a Path,
    is_wanted: &'a dyn Fn(&Path) -> bool,
    out: BufWriter<File>,
    /// Bytes in the temporary file.
    written: u64,
    /// Bytes of unwanted entries that were decompressed to reach later ones.
    skipped_bytes: u64,
    files: BTreeMap<PathBuf, Option<Extent>>,
    buffer: Vec<u8>,
}

impl Unpacker<'_> {
    fn zip(&mut self) -> Result<(), Error> {
        let path = self.path;
        let open = |archive: Archive| zip::ZipArchive::new(BufReader::new(archive));
        let mut opened = open(Archive::unchanged(lines::open_raw(path)?));
        if opened.is_err() {
            let archive = Archive::without_timestamps(lines::open_raw(path)?);
            opened = open(archive.map_err(Error::io("read", path))?);
        }
        let mut archive = opened.map_err(|error| match error {
            ZipError::Io(error) if error.kind() != io::ErrorKind::UnexpectedEof => {
                Error::io("read", path)(error)
            }
            _ => unpack_error(
                path,
                "the zip central directory is missing or corrupt: the archive \
                        may be truncated",
            ),
        })?;

        self.check_count(archive.len())?;
        for index in 0..archive.len() {
            let damaged = |error: ZipError| unpack_error(path, format!("it is damaged: {error}"));
            let entry = archive.by_index_raw(index).map_err(damaged)?;
            if entry.is_dir() || entry.is_symlink() {
                continue;
            }

            // Some Windows tools write backslashes as separators.
            let name = self.name(entry.name().map_err(damaged)?.replace('\\', "/").as_bytes())?;
            if !(self.is_wanted)(&name) {
                self.files.insert(name, None);
                continue;
            }

            let inner = path.join(&name);
            if entry.encrypted() {
                return Err(unpack_error(
                    &inner,
                    "it is encrypted: unpack it with its password first",
                ));
            }
            self.check_bytes(entry.size())?;
            drop(entry);

            let mut entry = archive.by_index(index).map_err(|error| match error {
                ZipError::CompressionMethodNotSupported(_) | ZipError::UnsupportedArchive(_) => {
                    unpack_error(&inner, "unsupported compression method: unpack it first")
                }
                error => damaged(error),
            })?;
            let extent = self.copy(&inner, &mut entry)?;
            self.files.insert(name, Some(extent));
        }
        Ok(())
    }

    fn tar(&mut self) -> Result<(), Error> {
        let path = self.path;
        let Opened { source, cut } = lines::open(path)?;
        let left = Rc::new(Cell::new(TAR_HEADER_BYTES_MAX));
        let zeros = Rc::new(Cell::new(0));
        let source = LimitedReader { source, left: Rc::clone(&left), zeros: Rc::clone(&zeros) };
        let mut archive = tar::Archive::new(source);

        let truncated = || unpack_error(path, "the archive is truncated");
        let damaged = |error: io::Error| match cut.load(Ordering::Relaxed) {
            true => truncated(),
            false => unpack_error(path, format!("the archive is truncated or corrupt: {error}")),
        };

        let mut entries = archive.entries().map_err(damaged)?;
        loop {
            left.set(TAR_HEADER_BYTES_MAX);
            zeros.set(0);
            let Some(entry) = entries.next() else { break };
            let mut entry = entry.map_err(damaged)?;
            left.set(u64::MAX);

            let kind = entry.header().entry_type();
            let name = self.name(&entry.path_bytes())?;
            self.check_bytes(entry.size())?;
            if kind.is_hard_link() {
                let target = entry.link_name_bytes().unwrap_or_default();
                let target = self.name(&target)?;
                let same = self.files.get(&target).copied().flatten();
                self.files.insert(name, same);
            } else if (kind.is_file() || kind.is_contiguous() || kind.is_gnu_sparse())
                && (self.is_wanted)(&name)
            {
                let extent = self.copy(&path.join(&name), &mut entry)?;
                if extent.1 < entry.size() {
                    return Err(truncated());
                }
                self.files.insert(name, Some(extent));
            } else {
                let passed = io::copy(&mut entry, &mut io::sink()).map_err(damaged)?;
                if passed < entry.size() {
                    return Err(truncated());
                }
                self.skipped_bytes += passed;
                if kind.is_file() {
                    self.files.insert(name, None);
                }
            }
            self.check_count(self.files.len())?;
        }

        // Requires a full block of zeros as the end marker. The padding of an entry is shorter than
        // a block, so it cannot be mistaken for the marker.
        if zeros.get() < TAR_BLOCK_BYTES {
            return Err(truncated());
        }

        // Reads to the end of the stream, because the decompressor verifies its checksum only
        // there.
        left.set(ARCHIVE_BYTES_MAX);
        zeros.set(0);
        let rest = io::copy(&mut archive.into_inner(), &mut io::sink()).map_err(damaged)?;
        if cut.load(Ordering::Relaxed) {
            return Err(truncated());
        }
        if zeros.get() < rest {
            return Err(unpack_error(path, "trailing data after the archive: unpack it first"));
        }
        Ok(())
    }

    /// Sanitises an entry name by dropping the root, `.` and `..`.
    fn name(&self, name: &[u8]) -> Result<PathBuf, Error> {
        if name.len() > ARCHIVE_NAME_BYTES_MAX {
            let problem = format!("an entry name is longer than {ARCHIVE_NAME_BYTES_MAX} bytes");
            return Err(unpack_error(self.path, problem));
        }
        let parts = Path::new(OsStr::from_bytes(name)).components();
        let name: PathBuf = parts.filter(|part| matches!(part, Component::Normal(_))).collect();
        if name.iter().count() > ARCHIVE_DEPTH_MAX {
            let problem = format!("directories are nested more than {ARCHIVE_DEPTH_MAX} deep");
            return Err(unpack_error(self.path, problem));
        }
        Ok(name)
    }

    fn check_count(&self, files: usize) -> Result<(), Error> {
        if files > ARCHIVE_FILES_MAX {
            let problem = format!("it has more than {ARCHIVE_FILES_MAX} files: unpack it first");
            return Err(unpack_error(self.path, problem));
        }
        Ok(())
    }

    /// Fails if `more` bytes would exceed the limit.
    fn check_bytes(&self, more: u64) -> Result<(), Error> {
        let so_far = self.written + self.skipped_bytes;
        if so_far.saturating_add(more) > ARCHIVE_BYTES_MAX {
            let gib = ARCHIVE_BYTES_MAX >> 30;
            let problem = format!("it holds more than {gib} GiB: unpack it first");
            return Err(unpack_error(self.path, problem));
        }
        Ok(())
    }

    fn copy(&mut self, name: &Path, source: &mut dyn Read) -> Result<Extent, Error> {
        let start = self.written;
        loop {
            let length = match source.read(&mut self.buffer) {
                Ok(0) => return Ok((start, self.written - start)),
                Ok(length) => length,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => {
                    return Err(unpack_error(
                        name,
                        format!("the archive is truncated or corrupt: {error}"),
                    ));
                }
            };
            // The sizes in the headers are untrusted.
            self.check_bytes(length as u64)?;
            self.out.write_all(&self.buffer[..length]).map_err(cannot_write)?;
            self.written += length as u64;
        }
    }

    fn finish(self) -> Result<Folder, Error> {
        let file = self.out.into_inner().map_err(|error| cannot_write(error.into_error()))?;
        let file = Arc::new(file);
        let mut root = Folder::default();
        for (name, extent) in self.files {
            let source = extent.map(|(start, length)| {
                HistorySource::part(&self.path.join(&name), Arc::clone(&file), start, length)
            });
            let mut folder = &mut root;
            for part in name.parent().into_iter().flat_map(Path::iter) {
                folder = folder.folders.entry(part.to_owned()).or_default();
            }
            if let Some(name) = name.file_name() {
                folder.files.insert(name.to_owned(), source);
            }
        }
        Ok(root)
    }
}

/// Fails after `left` bytes. This bounds extended tar headers, which the `tar` crate buffers.
struct LimitedReader {
    source: Box<dyn BufRead + Send>,
    left: Rc<Cell<u64>>,
    /// The number of trailing zeros read so far.
    zeros: Rc<Cell<u64>>,
}

impl Read for LimitedReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.source.read(buffer)?;
        let left = self.left.get().checked_sub(length as u64);
        self.left.set(left.ok_or_else(|| {
            io::Error::other(format!(
                "a tar extended header of more than {TAR_HEADER_BYTES_MAX} \
                        bytes"
            ))
        })?);
        let zeros = buffer[..length].iter().rev().take_while(|byte| **byte == 0).count();
        let before = if zeros == length { self.zeros.get() } else { 0 };
        self.zeros.set(before + zeros as u64);
        Ok(length)
    }
}
