//! A copy of runs and soaks without their secrets, for a CI job to upload.
//!
//! The copy is a gzipped tar archive with the same layout, so later soaks, merges and replays read
//! it like the original. A file is masked if that leaves it usable, and is otherwise left out and
//! listed in [`OMISSIONS`]. Nothing unmasked is ever written, so a kill cannot leave a secret behind.

mod digests;
mod survey;

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::io::{Cursor, Read, Write};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result};
use cluster::manifest::{Listing, Manifest};
use cluster::programs::runner;
use cluster::secrets::{Fingerprints, Mask, Quoting};
use cluster::system::image::{self, children};
use flate2::write::GzEncoder;
use results::RunId;

use crate::pack;
use crate::run::inputs::listing::looks_secret;
use digests::Digests;
use survey::Survey;

/// The list of the files that were left out, in the first directory of a copy.
pub const OMISSIONS: &str = "omitted-files.txt";

/// A file is searched in memory, after decompression.
const FILE_BYTES_MAX: u64 = 1 << 30;
/// Archives within archives, such as the jars in a jar.
const NESTING_MAX: usize = 4;
/// The beginnings of the names of locks, unfinished files and caches.
const TRANSIENT: [&str; 4] = [".lock", ".tmp-", ".latest-", "whitewater-index."];
/// The files of a run, besides its inputs, whose offsets no other file records.
const DOCUMENTS: [&str; 5] = ["json", "toml", "md", "html", "sh"];

const HOLDS_SECRET: &str = "holds a secret, and cannot be masked";
const MAY_HOLD_SECRET: &str = "may hold a secret";
const UNSEARCHABLE: &str = "cannot be searched for secrets";

/// A file that the copy lacks.
pub struct Omission {
    pub name: PathBuf,
    pub why: &'static str,
}

/// Writes the archive of these directories.
///
/// # Errors
/// A file cannot be read or written, or a secret is no longer known. `out` is then incomplete.
pub fn write(roots: &[PathBuf], out: &mut dyn Write) -> Result<Vec<Omission>> {
    let survey = Survey::of(roots)?;
    let mask = survey.secrets.mask();
    let digests = Digests::of(&survey, &mask);

    let mut copy = Copy {
        tar: tar::Builder::new(GzEncoder::new(out, flate2::Compression::fast())),
        mask: mask.with_digests(digests.revealing()),
        has_secrets: survey.has_secrets,
        opaque: survey.opaque,
        digests,
        omissions: Vec::new(),
    };
    for root in roots {
        copy.add_directory(root, &name_of(root)?, None)?;
    }

    if let Some(root) = roots.first().filter(|_| !copy.omissions.is_empty()) {
        let lines = copy.omissions.iter().map(|it| format!("{:?} {}\n", it.name, it.why));
        copy.add_new(&name_of(root)?.join(OMISSIONS), String::from_iter(lines).as_bytes())?;
    }
    copy.tar.into_inner()?.finish()?;
    Ok(copy.omissions)
}

/// A relative path keeps its place, so that the commands in a summary work after extraction.
fn name_of(root: &Path) -> Result<PathBuf> {
    let parts = root.components().filter(|it| *it != Component::CurDir);
    match parts.clone().all(|it| matches!(it, Component::Normal(_))) && parts.clone().count() > 0 {
        true => Ok(parts.collect()),
        false => Ok(root.canonicalize()?.file_name().context("it cannot copy /")?.into()),
    }
}

fn is_run(directory: &Path) -> bool {
    directory.join("run.json").is_file()
}

fn is_soak(directory: &Path) -> bool {
    directory.join("plan.json").is_file()
}

/// Whether a run or a soak lacks the file that leads to its secrets, as after a kill at its start.
fn is_unfinished(directory: &Path) -> bool {
    let name = directory.canonicalize().ok().and_then(|it| it.file_name()?.to_str()?.parse().ok());
    name.is_some_and(|_: RunId| {
        !is_run(directory) && !is_soak(directory) && !directory.join("summary.json").is_file()
    })
}

/// The entries of a directory that belong in a copy. A soak deletes its runs in progress too.
fn entries(directory: &Path) -> Result<BTreeSet<PathBuf>> {
    let mut all = children(directory).with_context(|| format!("cannot read {directory:?}"))?;
    all.retain(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_running = name == "running" && is_soak(directory);
        !is_running
            && name != Fingerprints::FILE
            && !TRANSIENT.iter().any(|it| name.starts_with(it))
    });
    Ok(all)
}

struct Copy<'a> {
    tar: tar::Builder<GzEncoder<&'a mut dyn Write>>,
    mask: Mask,
    /// Whether a program was given a secret. The mask also has those that only the harness saw.
    has_secrets: bool,
    /// See [`Survey::opaque`].
    opaque: BTreeSet<PathBuf>,
    digests: Digests,
    omissions: Vec<Omission>,
}

/// The content of a file in the copy, or why it is left out.
type Masked = Result<Vec<u8>, &'static str>;

impl Copy<'_> {
    /// `run` is the run directory that contains `directory`, if any does.
    fn add_directory(&mut self, directory: &Path, name: &Path, run: Option<&Path>) -> Result<()> {
        if run.is_none() && is_unfinished(directory) {
            self.omissions.push(Omission { name: name.to_owned(), why: MAY_HOLD_SECRET });
            return Ok(());
        }
        self.tar.append_dir(name, directory)?;

        // An empty list tells a later export that nothing is left to mask.
        let is_masked = self.has_secrets && (is_run(directory) || is_soak(directory));
        if is_masked || directory.join(Fingerprints::FILE).exists() {
            self.add_new(&name.join(Fingerprints::FILE), &Fingerprints::default().to_json())?;
        }

        let run = run.or(is_run(directory).then_some(directory));
        let in_run = |path: &Path| Some(path.strip_prefix(run?).ok()?.to_owned());

        // A product may compress, split or encode what it stores.
        if self.has_secrets && in_run(directory).is_some_and(|it| is_storage(&it)) {
            if fs::read_dir(directory).map_or(true, |mut it| it.next().is_some()) {
                self.omissions.push(Omission { name: name.to_owned(), why: UNSEARCHABLE });
            }
            return Ok(());
        }

        for path in entries(directory)? {
            let name = name.join(match self.digests.renamed.get(&path) {
                Some(renamed) => renamed.clone(),
                None => self.masked_name(path.file_name().unwrap_or_default().as_ref()),
            });
            let file = path.symlink_metadata()?;
            if file.is_dir() {
                self.add_directory(&path, &name, run)?;
            } else if file.is_symlink() {
                let target = self.masked_name(&fs::read_link(&path)?);
                self.tar.append_link(&mut header(&file), name, target)?;
            } else if file.is_file() {
                self.add_file(&path, name, &file, in_run(&path).as_deref())
                    .with_context(|| format!("cannot copy {}", results::shown(&path)))?;
            }
        }
        Ok(())
    }

    fn add_new(&mut self, name: &Path, content: &[u8]) -> Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(content.len() as u64);
        Ok(self.tar.append_data(&mut header, name, content)?)
    }

    fn masked_name(&self, name: &Path) -> PathBuf {
        let mut bytes = name.as_os_str().as_encoded_bytes().to_vec();
        match self.mask.overwrite(&mut bytes, Quoting::None) {
            true => String::from_utf8_lossy(&bytes).into_owned().into(),
            false => name.to_owned(),
        }
    }

    fn add_file(
        &mut self,
        path: &Path,
        name: PathBuf,
        file: &Metadata,
        in_run: Option<&Path>,
    ) -> Result<()> {
        let is_output = in_run.is_some_and(|it| it.iter().count() > 1 && !it.starts_with("inputs"));
        let is_private = in_run.is_some_and(pack::is_spec) || is_output && looks_secret(path);
        let is_packed = in_run.is_none() && path.with_file_name("").ends_with(pack::CONTENTS);
        let is_listed = || {
            self.digests.packed.contains(&*path.file_name().unwrap_or_default().to_string_lossy())
        };

        let content = match file.len() {
            0 => Ok(Vec::new()),
            _ if is_private || self.opaque.contains(path) => Err(MAY_HOLD_SECRET),
            _ if in_run.is_none_or(|it| it.iter().count() == 1) && is_secret_pack(path) => {
                Err(MAY_HOLD_SECRET)
            }
            // An earlier copy was extracted over its original, and left this file behind.
            _ if is_packed && self.has_secrets && !is_listed() => Err(MAY_HOLD_SECRET),
            _ if self.mask.is_empty() => return Ok(self.tar.append_path_with_name(path, name)?),
            length if length > FILE_BYTES_MAX => Err(UNSEARCHABLE),
            // Its name is its digest.
            _ if is_packed => self.unchanged(fs::read(path)?),
            _ => self.masked(fs::read(path)?, path, in_run)?,
        };

        match content {
            Ok(bytes) => {
                let mut header = header(file);
                header.set_size(bytes.len() as u64);
                self.tar.append_data(&mut header, name, &bytes[..])?;
            }
            Err(why) => self.omissions.push(Omission { name, why }),
        }
        Ok(())
    }

    fn masked(&self, mut bytes: Vec<u8>, path: &Path, in_run: Option<&Path>) -> Result<Masked> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let extension =
            results::compressed::plain_name(&name).rsplit('.').next().unwrap_or_default();
        let is_structured = ["json", "jsonl", "toml"].contains(&extension);
        let quoting = if is_structured { Quoting::Numbers } else { Quoting::None };

        match Container::of(&bytes) {
            None => {}
            Some(kind @ (Container::Gzip | Container::Zstd)) => {
                return self.recompressed(bytes, kind, quoting);
            }
            Some(_) => return Ok(self.unchanged(bytes)),
        }

        // Checkpoints and the times of log lines are offsets into a run's other files.
        let is_document = in_run.is_none_or(|it| {
            it.starts_with("inputs") || it.iter().count() == 1 && DOCUMENTS.contains(&extension)
        });
        match str::from_utf8(&bytes).ok().filter(|_| is_document) {
            Some(page) if extension == "html" => Ok(Ok(self.mask.html(page.to_owned()).into())),
            Some(text)
                if in_run.is_some() && [Listing::RECORDED, Listing::PACKED].contains(&&*name) =>
            {
                Ok(Ok(digests::without_sizes(self.mask.record(text, quoting)).into()))
            }
            Some(text) => Ok(Ok(self.mask.record(text, quoting).into())),
            None => {
                self.mask.overwrite(&mut bytes, quoting);
                Ok(Ok(bytes))
            }
        }
    }

    fn recompressed(&self, bytes: Vec<u8>, kind: Container, quoting: Quoting) -> Result<Masked> {
        // A killed run leaves a truncated stream, whose unreadable end is dropped.
        let Some(Inflated { bytes: mut plain, is_whole }) = decompressed(&bytes) else {
            return Ok(Err(UNSEARCHABLE));
        };
        if Container::of(&plain).is_some() {
            return Ok(self.unchanged(bytes));
        }
        if !self.mask.overwrite(&mut plain, quoting) && is_whole {
            return Ok(Ok(bytes));
        }

        if kind == Container::Zstd {
            return Ok(Ok(zstd::bulk::compress(&plain, 0)?));
        }
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(&plain)?;
        Ok(Ok(encoder.finish()?))
    }

    /// For a file that is useless if it changes.
    fn unchanged(&self, bytes: Vec<u8>) -> Masked {
        match self.search(&bytes, NESTING_MAX) {
            Err(UNSEARCHABLE) if !self.has_secrets => Ok(bytes),
            result => result.map(|()| bytes),
        }
    }

    /// Succeeds if neither these bytes nor anything compressed in them has a secret.
    fn search(&self, bytes: &[u8], depth: usize) -> Result<(), &'static str> {
        if !self.mask.find(bytes).is_empty() {
            return Err(HOLDS_SECRET);
        }
        let Some(kind) = Container::of(bytes) else { return Ok(()) };

        let depth = depth.checked_sub(1).ok_or(UNSEARCHABLE)?;
        let search = |member: Option<Inflated>| {
            let Inflated { bytes, is_whole } = member.ok_or(UNSEARCHABLE)?;
            self.search(&bytes, depth)?;
            is_whole.ok_or(UNSEARCHABLE)
        };
        match kind {
            Container::Gzip | Container::Zstd => search(decompressed(bytes)),
            Container::Zip => {
                let mut zip = zip::ZipArchive::new(Cursor::new(bytes)).or(Err(UNSEARCHABLE))?;
                (0..zip.len()).try_for_each(|at| search(zip.by_index(at).ok().and_then(inflated)))
            }
            Container::Tar => {
                let mut tar = tar::Archive::new(bytes);
                let mut members = tar.entries().or(Err(UNSEARCHABLE))?;
                members.try_for_each(|member| search(member.ok().and_then(inflated)))
            }
            Container::Other => Err(UNSEARCHABLE),
        }
    }
}

/// Whether a file is the pack of a run that may have had secrets. A pack has no fingerprints.
fn is_secret_pack(path: &Path) -> bool {
    let manifest = || Manifest::read(&pack::records_at(path).ok()?.join("run.json")).ok();
    pack::is_archive(path) && manifest().is_none_or(|it| it.internal.has_secrets != Some(false))
}

/// Whether a directory of a run holds the data of a node, or the files of a container.
fn is_storage(name: &Path) -> bool {
    let parts = Vec::from_iter(name.iter().map(|it| it.to_str().unwrap_or_default()));
    match parts[..] {
        ["nodes", _, data] => data.split('.').next() == Some("data"),
        [runner::DIRECTORY, "layer" | "volumes"] => true,
        _ => false,
    }
}

fn header(file: &Metadata) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_metadata(file);
    header
}

/// A format in which a secret does not appear as it is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Container {
    Gzip,
    Zstd,
    Zip,
    Tar,
    /// xz, bzip2, LZ4, 7z or framed Snappy.
    Other,
}

impl Container {
    fn of(bytes: &[u8]) -> Option<Container> {
        const TAR_MAGIC: std::ops::Range<usize> = 257..262;
        match bytes {
            [0x1f, 0x8b, 0x08, ..] => Some(Container::Gzip),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Some(Container::Zstd),
            [b'P', b'K', 3, 4, ..] => Some(Container::Zip),
            [0xfd, b'7', b'z', b'X', b'Z', ..]
            | [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..]
            | [0x04, 0x22, 0x4d, 0x18, ..]
            | [b'7', b'z', 0xbc, 0xaf, ..]
            | [0xff, 6, 0, 0, b's', b'N', ..] => Some(Container::Other),
            _ => (bytes.get(TAR_MAGIC) == Some(b"ustar")).then_some(Container::Tar),
        }
    }
}

/// As much of a stream as could be read.
struct Inflated {
    bytes: Vec<u8>,
    is_whole: bool,
}

fn decompressed(bytes: &[u8]) -> Option<Inflated> {
    inflated(image::decompressed(bytes).ok()?)
}

/// `None` if it is too large.
fn inflated(source: impl Read) -> Option<Inflated> {
    let mut bytes = Vec::new();
    let is_whole = source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).is_ok();
    (bytes.len() as u64 <= FILE_BYTES_MAX).then_some(Inflated { bytes, is_whole })
}
