//! Unpacks a pack, which is a run with copies of the files that it used, into the cache.
//!
//! The copies are rebuilt as a root directory, from which a replay runs the recorded programs. A
//! pack is untrusted, so every write goes through the [`Tree`] that also extracts container images.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use cluster::manifest::{Entry, Interface, Listing, Manifest, OMITTED};
use cluster::system::image::{self, Node, Tree, children};
use cluster::system::{Unpacked, originals};
use nix::sys::stat::futimens;
use nix::sys::time::TimeSpec;
use walkdir::WalkDir;

use super::{TOP, content_name};
use crate::run::inputs;

/// The mount points that every root needs.
const DIRECTORIES: [&str; 5] = ["/dev", "/etc", "/proc", "/sys", "/tmp"];

const LACKS_COPY: &str = "its copy is missing, perhaps because it holds a secret: run this in a \
    checkout that has the same file, or pass --system";

/// Recognises an archive by its extension, or by the name of its first member.
pub fn is_archive(path: &Path) -> bool {
    path.is_file() && (path.extension().is_some_and(|it| it == "pack") || has_own_content(path))
}

/// Whether a regular file begins like an archive.
pub fn has_own_content(path: &Path) -> bool {
    let begins_right = || {
        let mut head = Vec::new();
        image::decompressed(File::open(path)?)?.take(2048).read_to_end(&mut head)?;
        anyhow::Ok(
            head.get(257..262) == Some(b"ustar")
                && memchr::memmem::find(&head, TOP.as_bytes()).is_some(),
        )
    };
    begins_right().unwrap_or(false)
}

/// The run directory of an archive, and any other path as it is. No program is unpacked or run.
pub fn records_at(path: &Path) -> Result<PathBuf, String> {
    if !is_archive(path) {
        return Ok(path.to_owned());
    }
    let run = open_archive(path).map_err(|error| {
        let why = format!("{error:#}").replace(char::is_control, " ");
        format!("cannot open the pack {}: {why}", results::shown(path))
    })?;

    originals::remember(&run.to_string_lossy(), &path.to_string_lossy());
    Ok(run)
}

/// The name of the archive from which a run directory was extracted.
pub fn archive_of(run: &Path) -> Option<String> {
    let store = Unpacked::store().canonicalize().ok()?;
    let run = run
        .canonicalize()
        .ok()
        .filter(|it| it.starts_with(store) && it.join(Listing::PACKED).exists())?;
    Some(originals::name_of(&run.to_string_lossy()).unwrap_or("PACK".to_owned()))
}

/// Extracts an archive, and returns its run directory.
fn open_archive(path: &Path) -> Result<PathBuf> {
    let root = publish(&inputs::digest(path).context("it cannot be read")?, |tree| {
        image::apply(tree, File::open(path)?)?;

        // Commands write into the run directory, and must not follow a link out of it.
        for entry in WalkDir::new(&tree.root) {
            let entry = entry?;
            let (file, name) = (entry.file_type(), entry.path().strip_prefix(&tree.root)?);
            ensure!(
                file.is_dir() || file.is_file(),
                "{name:?} is neither a regular file nor a directory"
            );
        }
        Ok(())
    })?;

    let mut runs = children(&root.join(TOP)).unwrap_or_default().into_iter();
    runs.find(|it| it.join(Listing::PACKED).exists())
        .context("it is damaged, or no pack: it holds no run")
}

/// Puts local files in place of those of which a masked copy has neither the content nor the digest.
pub fn supply_masked(listing: &mut Listing) -> Result<()> {
    for (path, entry) in &mut listing.files {
        let Entry::File { size, digest: Some(digest), .. } = entry else { continue };
        if digest != OMITTED {
            continue;
        }

        let in_checkout = path.strip_prefix(&listing.directory).unwrap_or(path);
        let described = |it: &Path| Some((it.metadata().ok()?.len(), inputs::digest(it)?));
        let local = described(in_checkout).or_else(|| described(path));
        (*size, *digest) = local.context(LACKS_COPY).with_context(|| format!("{path:?}"))?;
    }
    Ok(())
}

/// Rebuilds the files of the recording host from the `contents` of a pack.
pub fn unpack(listing: Listing, manifest: &Manifest, contents: &Path) -> Result<Unpacked> {
    ensure!(
        listing.interface == Some(Interface::CURRENT),
        "its helper programs do not have interface {}, which this version needs: replay it with whitewater {}, \
         or name your own build with --system",
        Interface::CURRENT,
        manifest.versions.whitewater.escape_debug()
    );

    let programs = manifest.internal.inputs.clone().unwrap_or_default().programs;
    let pack =
        Unpacked { root: PathBuf::new(), listing, host: manifest.internal.host.clone(), programs };
    let json = serde_json::to_vec(&pack)?;

    let root = publish(&blake3::hash(&json).to_hex(), |tree| {
        for entry in pack.listing.files.values() {
            tree.quota.charge(if let Entry::File { size, digest: Some(_), .. } = entry {
                *size
            } else {
                0
            })?;
        }

        let mounted =
            pack.host.iter().flat_map(|it| &it.mounts).map(|(source, _)| source.as_path());
        for path in mounted.chain(DIRECTORIES.map(Path::new)) {
            tree.add(path, Node::Directory, 0o755, 0)?;
        }
        for (path, entry) in &pack.listing.files {
            let in_checkout = path.strip_prefix(&pack.listing.directory).unwrap_or(path);
            add(tree, path, entry, contents, in_checkout).with_context(|| format!("{path:?}"))?;
        }
        Ok(fs::write(tree.root.with_file_name(Unpacked::FILE), &json)?)
    })?;
    Ok(Unpacked { root, ..pack })
}

fn add(
    tree: &mut Tree,
    path: &Path,
    entry: &Entry,
    contents: &Path,
    in_checkout: &Path,
) -> Result<()> {
    let (mode, size, (seconds, nanos), digest) = match entry {
        Entry::Directory => return tree.add(path, Node::Directory, 0o755, 0),
        Entry::Link(target) => return tree.add(path, Node::Symlink(target.clone()), 0, 0),
        Entry::Omitted(_) => return Ok(()),
        Entry::Name => (0o644, 0, (0, 0), None),
        Entry::File { mode, size, mtime, digest } => (*mode, *size, *mtime, digest.as_deref()),
    };

    // A file without content gets one block, because the tracer hides the times of one with none.
    let (mut data, length): (Box<dyn io::Read>, _) = match digest {
        Some(digest) => (content(digest, contents, [in_checkout, path])?, size),
        None => (Box::new(io::repeat(0)), size.min(1)),
    };
    tree.add(path, Node::File(&mut data, size, vec![(0, length)]), mode, 0)
        .context("cannot extract its copy")?;

    let (copy, mtime) = (image::resolve(&tree.root, path)?, TimeSpec::new(seconds, nanos));
    fs::set_permissions(&copy, PermissionsExt::from_mode(mode & 0o777 | 0o400))?;
    futimens(File::open(&copy)?, &mtime, &mtime)?;
    ensure!(digest.is_none() || inputs::digest(&copy).as_deref() == digest, "its copy is damaged");
    Ok(())
}

/// A file's packed content. A masked copy lacks those with a secret, for which an equal local file serves.
fn content(digest: &str, contents: &Path, local: [&Path; 2]) -> Result<Box<dyn io::Read>> {
    let packed = contents.join(content_name(digest)?);
    if packed.is_file() {
        return Ok(Box::new(zstd::Decoder::new(File::open(packed)?)?));
    }

    let equal = local.into_iter().find(|it| inputs::digest(it).as_deref() == Some(digest));
    Ok(Box::new(File::open(equal.context(LACKS_COPY)?)?))
}

/// The root of the cache's entry for a digest. A new one is filled under a lock, and then renamed.
fn publish(digest: &str, fill: impl FnOnce(&mut Tree) -> Result<()>) -> Result<PathBuf> {
    let store = Unpacked::store();
    let lock = fs::create_dir_all(&store).and_then(|()| File::create(store.join("lock")));
    let lock = lock
        .and_then(|it| it.lock().map(|()| it))
        .with_context(|| format!("cannot write to {store:?}"))?;

    let [folder, work] = [&digest[..16], "unpacking"].map(|it| store.join(it));
    let _ = fs::remove_dir_all(&work);
    if folder.join(Unpacked::CHANGED).exists() || Unpacked::has_lost_files(&folder) {
        fs::rename(&folder, &work).and_then(|()| fs::remove_dir_all(&work))?;
    }
    if !folder.exists() {
        let filled = fill(&mut Tree::create(&work)?).and_then(|()| write_index(&work));
        filled.inspect_err(|_| drop(fs::remove_dir_all(&work)))?;
        nix::unistd::syncfs(&lock)?;
        fs::rename(work, &folder)?;
    }
    Ok(folder.join("root").canonicalize()?)
}

fn write_index(folder: &Path) -> Result<()> {
    let entries = Vec::from_iter(WalkDir::new(folder).min_depth(1).into_iter().flatten());
    let names = entries.iter().filter_map(|it| it.path().strip_prefix(folder).ok()?.to_str());
    Ok(fs::write(folder.join(Unpacked::INDEX), Vec::from_iter(names).join("\0"))?)
}
