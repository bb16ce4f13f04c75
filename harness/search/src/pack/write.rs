//! Packs a run: copies the files that it used, so that it replays on another machine.
//!
//! A soak keeps the copies in its own directory, within its disk quota, and `export` writes them to
//! an archive. Files that look like keys or password files are left out.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use cluster::host::scratch::Scratch;
use cluster::host::supervisor;
use cluster::manifest::{Entry, Listing, Manifest};
use cluster::programs::runner;
use cluster::system::image::children;
use results::RunDir;
use walkdir::WalkDir;

use super::{CONTENTS, TOP, content_name, contents_of};
use crate::run::inputs;
use crate::run::inputs::listing::{Lister, looks_secret};

/// Why a file in a node's directory is omitted.
const SECRET_OUTPUT: &str = "may hold a secret; a replay writes it again";

/// Which of the used files a pack has. It never has one that looks like a key or a password file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Scope {
    None,
    /// Programs, libraries, and the files of the system's directory, of images and of packages.
    Software,
    /// Other files too.
    All,
}

/// Packs a run of a soak in place. Returns the bytes that this has added, at most `room`.
pub fn keep(run: &RunDir, soak: &Path, scope: Scope, room: u64) -> Result<u64> {
    if scope == Scope::None || !run.path().join(Listing::RECORDED).exists() {
        return Ok(0);
    }
    let (listing, contents) = (listing(run, scope)?, soak.join(CONTENTS));

    // A soak empties `running` when it resumes, so a kill leaves nothing behind.
    let staging = tempfile::tempdir_in(soak.join("running"))?;
    let bytes = copy(&listing, &contents, staging.path(), room)?;
    fs::create_dir_all(&contents)?;
    for file in children(staging.path())? {
        fs::rename(&file, contents.join(file.strip_prefix(staging.path())?))?;
    }

    results::write_atomically(&run.path().join(Listing::PACKED), &listing.to_json())?;
    Ok(bytes)
}

/// Writes the archive of a run. Returns what it has and what it omits.
pub fn archive(run: &RunDir, out: &mut dyn Write) -> Result<Listing> {
    let scratch = Scratch::new_unless("pack", |_| true)?;
    let (mut listing, contents) = match contents_of(run.path()) {
        Some(contents) => {
            (Listing::read(&run.path().join(Listing::PACKED)).map_err(|it| anyhow!(it))?, contents)
        }
        None => (listing(run, Scope::All)?, scratch.path().to_owned()),
    };
    copy(&listing, &contents, scratch.path(), u64::MAX)?;
    fs::write(scratch.path().join(Listing::PACKED), listing.to_json())?;

    let mut tar = tar::Builder::new(encoder(out)?);
    let own = Path::new(TOP).join(run.id());
    tar.append_path_with_name(scratch.path().join(Listing::PACKED), own.join(Listing::PACKED))?;
    for digest in BTreeSet::from_iter(listing.files.values().filter_map(Entry::digest)) {
        let name = content_name(digest)?;
        verify(&contents.join(&name), digest)
            .with_context(|| format!("{CONTENTS}/{name} is damaged"))?;
        tar.append_path_with_name(contents.join(&name), Path::new(TOP).join(CONTENTS).join(name))?;
    }

    // The nodes' directories may hold copies of a volume's secrets.
    let secrets = BTreeSet::from_iter(
        listing.omitted().filter_map(|(path, _)| Some(path.file_name()?.to_owned())),
    );
    for entry in WalkDir::new(run.path()).min_depth(1).sort_by_file_name() {
        let path = entry?.into_path();
        let (name, file) = (path.strip_prefix(run.path())?, path.symlink_metadata()?);
        let last =
            PathBuf::from(name.to_string_lossy().rsplit(['/', '%']).next().unwrap_or_default());
        // The fingerprints of the run's secrets are among the hidden files.
        let is_record = name != Listing::PACKED && !name.to_string_lossy().starts_with('.');
        let may_be_secret = || {
            let is_nested = name != last;
            is_nested
                && file.len() > 0
                && (looks_secret(&path) || secrets.contains(last.as_os_str()))
        };

        if !file.is_file() || is_spec(name) || !is_record {
            continue;
        } else if may_be_secret() {
            listing.files.insert(path, Entry::Omitted(SECRET_OUTPUT.into()));
        } else {
            tar.append_path_with_name(&path, own.join(name))?;
        }
    }

    tar.into_inner()?.finish()?;
    Ok(listing)
}

/// Whether a file of a run is a helper's spec. Each run writes those again, and they may hold the
/// values of a `.env` file.
pub fn is_spec(name: &Path) -> bool {
    name.ends_with(runner::SPEC)
        || name.ends_with(Path::new(supervisor::DIRECTORY).join(supervisor::SPEC))
}

fn listing(run: &RunDir, scope: Scope) -> Result<Listing> {
    let (path, manifest) = (run.path().join(Listing::RECORDED), Manifest::read(&run.manifest())?);
    if !path.exists() {
        let is_reference = manifest.scenario.system == "raft" && manifest.scenario.binary.is_none();
        ensure!(
            is_reference,
            "the run has no {}: it was killed, came from a pack, or is of an earlier version; run its seed again",
            Listing::RECORDED
        );
        return Ok(Listing::default());
    }

    let recorded = Listing::read(&path).map_err(|it| anyhow!(it))?;
    let mut lister =
        Lister::new(recorded.clone(), recorded.files.keys(), manifest.started_at_unix_ns);
    if let Some(tree) = recorded.trees.first() {
        bail!(
            "the run did not list {tree:?}: an untraced run does that only for a violation, and up to 2 GiB"
        );
    }

    // No node opens a separate debug file, but gdb needs it.
    for (path, entry) in &recorded.files {
        let is_program = matches!(entry, Entry::File { mode, digest: Some(_), .. } if mode & 0o111 != 0)
            && !path.to_string_lossy().contains(".so");
        if is_program && let Some(debug) = tracer::inspect::debug_file_of(path) {
            lister.add_needed(&debug, false);
        }
    }

    let bundles = manifest.internal.inputs.iter().flat_map(|it| &it.bundles);
    let named = BTreeSet::from_iter(
        bundles.flat_map(|it| it.files.iter().map(|file| Path::new(&it.root).join(&file.path))),
    );
    for (path, entry) in
        recorded.files.into_iter().filter(|(path, _)| scope != Scope::All && !named.contains(path))
    {
        if matches!(entry, Entry::File { mode, digest: Some(_), .. } if !lister.is_software(&path, mode))
        {
            lister.listing.files.insert(path, Entry::Omitted("needs `soak --pack all`".into()));
        }
    }
    Ok(lister.listing)
}

/// Compresses the files that `contents` lacks into `staging`. Returns their size and the listing's.
fn copy(listing: &Listing, contents: &Path, staging: &Path, room: u64) -> Result<u64> {
    let mut bytes = listing.to_json().len() as u64;
    for (path, digest) in
        listing.files.iter().filter_map(|(path, entry)| Some((path, entry.digest()?)))
    {
        let name = content_name(digest)?;
        if !contents.join(&name).exists() && !staging.join(&name).exists() {
            ensure!(
                inputs::digest(path).as_deref() == Some(digest),
                "{path:?} is missing, or has changed since the run: replay the run, and if it still fails, export the replay"
            );
            let mut out = encoder(File::create(staging.join(name))?)?;
            io::copy(&mut File::open(path)?, &mut out)?;
            bytes += out.finish()?.metadata()?.len();
        }
        ensure!(bytes <= room, "its files exceed the disk quota (--keep)");
    }
    Ok(bytes)
}

/// A soak directory is untrusted input: a copy may be a symlink to one of the user's files.
fn verify(copy: &Path, digest: &str) -> Result<()> {
    ensure!(copy.symlink_metadata()?.is_file(), "it is no regular file");
    let found =
        blake3::Hasher::new().update_reader(zstd::Decoder::new(File::open(copy)?)?)?.finalize();
    ensure!(*found.to_hex() == *digest, "it does not match its digest");
    Ok(())
}

fn encoder<W: Write>(out: W) -> io::Result<zstd::Encoder<'static, W>> {
    let mut encoder = zstd::Encoder::new(out, 1)?;
    encoder.include_checksum(true).map(|()| encoder)
}
