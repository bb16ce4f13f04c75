//! The image store: flattens container images into a cache, without root.
//!
//! The cache has a directory for each digest, with `config.json` and `root`. It is published by an
//! atomic rename, and never changes. Symlinks in `index` map the fingerprints of sources to
//! digests. Readers take no lock. A writer holds `lock`, and works in `unpacking`.

mod account;
mod directory;
mod export;
mod layer;
mod manifest;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};

pub use layer::{apply, decompressed};
use manifest::Manifest;
pub use tree::{Node, Tree, children, resolve};

/// An unpacked image and its configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// `sha256:` and the hash of the configuration, which is equal for all forms of an image.
    pub digest: String,
    /// The flattened layers. Runs share this directory, and must not write to it.
    pub root: PathBuf,
    /// `ENTRYPOINT`.
    pub entrypoint: Vec<String>,
    /// `CMD`.
    pub cmd: Vec<String>,
    /// `ENV`, without defaults.
    pub env: BTreeMap<String, String>,
    /// `USER`, or empty.
    pub user: String,
    /// `WORKDIR`, or empty.
    pub workdir: String,
    /// `VOLUME`.
    pub volumes: Vec<String>,
    /// `EXPOSE`, such as `2379/tcp`.
    pub ports: Vec<String>,
    /// The argv of `HEALTHCHECK`, or empty.
    pub healthcheck: Vec<String>,
    /// `STOPSIGNAL`.
    pub stop_signal: Option<String>,
}

impl Image {
    /// The host path of an existing path in the image, with symlinks resolved inside the root.
    pub fn resolve(&self, path: &Path) -> Option<PathBuf> {
        tree::resolve(&self.root, path).ok().filter(|it| it.exists())
    }
}

/// Opens an image, and unpacks it into `cache` on first use. A reference that begins with `/` or
/// `.` is the `PATH[:TAG]` of an OCI layout, an archive or a root directory. `sha256:ID` is a
/// cached image. Anything else is a name in the local storage of docker, podman or skopeo.
///
/// # Errors
/// The image is missing, damaged, too large or for another platform, or the cache is unwritable.
pub fn open(reference: &str, cache: &Path) -> Result<Image, String> {
    let open = || {
        let store = Store(std::path::absolute(cache)?);
        if reference.starts_with(['/', '.']) {
            store.open_path(reference)
        } else if reference.starts_with("sha256:") {
            let missing = || format!("not in {}: use its name or path first", cache.display());
            store.cached(manifest::hex_of(reference)?).with_context(missing)
        } else {
            export::open(&store, reference, &|tool| std::process::Command::new(tool))
        }
    };
    open().map_err(|error| format!("image {reference}: {error:#}").replace(char::is_control, " "))
}

fn hex(hasher: Sha256) -> String {
    hex::encode(hasher.finalize())
}

fn sha256(bytes: impl AsRef<[u8]>) -> String {
    hex(Sha256::new_with_prefix(bytes))
}

/// Identifies a version of a source file. It includes the ctime, because reproducible builds give
/// every version of a file the same mtime.
fn fingerprint(path: &Path, meta: &fs::Metadata) -> String {
    let times = [meta.mtime(), meta.mtime_nsec(), meta.ctime(), meta.ctime_nsec()];
    format!("{path:?} {} {times:?}", meta.len())
}

struct Store(PathBuf);

impl Store {
    fn open_path(&self, reference: &str) -> Result<Image> {
        // Both the path and the tag may contain colons. The longest existing path wins.
        let split = |(at, _)| (&reference[..at], Some(&reference[at + 1..]));
        let splits = reference.rmatch_indices(':').map(split);
        let mut splits = [(reference, None)].into_iter().chain(splits);
        let (path, tag) = splits.find(|it| Path::new(it.0).exists()).unwrap_or((reference, None));
        let path = fs::canonicalize(path)?;
        let meta = path.metadata()?;
        let has = |name| path.join(name).exists();
        if !meta.is_dir() {
            ensure!(meta.is_file(), "neither a regular file nor a directory");
            let key = sha256(format!("{} {tag:?}", fingerprint(&path, &meta)));
            self.get_or_import(&key, |work| self.import_archive(File::open(&path)?, tag, work))
        } else if has("oci-layout") || has("blobs/sha256") || has("repositories") {
            let manifest = manifest::select(&path, tag)?;
            self.get_or_import(&sha256(&manifest.config), |work| self.import(&manifest, work))
        } else {
            let is_docker_dir = has("manifest.json") && has("version");
            ensure!(!is_docker_dir, "the format docker-dir is unsupported: save it as oci-dir");
            ensure!(tag.is_none(), "the directory is not an OCI layout, so it has no tags");
            directory::open(self, &path)
        }
    }

    /// Looks up a digest or a key of the index.
    fn cached(&self, key: &str) -> Option<Image> {
        let id = fs::read_link(self.0.join("index").join(key)).unwrap_or_else(|_| key.into());
        let folder = self.0.join(id.file_name()?);
        let (config, root) = (fs::read(folder.join("config.json")).ok()?, folder.join("root"));
        let intact = folder.ends_with(sha256(&config)) && root.is_dir();
        manifest::image(&config, root).ok().filter(|_| intact)
    }

    /// Returns the cached image for `key`, or else imports it. `import` gets a scratch directory,
    /// and returns the hash of the image that it has published.
    fn get_or_import(&self, key: &str, import: impl Fn(&Path) -> Result<String>) -> Result<Image> {
        if let Some(image) = self.cached(key) {
            return Ok(image);
        }
        let unwritable = || format!("cannot write to {}", self.0.display());
        let (index, unpacking) = (self.0.join("index"), self.0.join("unpacking"));
        let lock = fs::create_dir_all(&index).and_then(|()| File::create(self.0.join("lock")));
        let _lock = lock.and_then(|it| it.lock().map(|()| it)).with_context(unwritable)?;
        if let Some(image) = self.cached(key) {
            return Ok(image);
        }
        // Remove the leftovers of a killed writer. Its export process may still be running, so the
        // new directory gets a unique name.
        _ = fs::remove_dir_all(&unpacking);
        let work = fs::create_dir_all(&unpacking).and_then(|()| tempfile::tempdir_in(&unpacking));
        let work = work.with_context(unwritable)?;
        let id = import(work.path())?;
        if id != key {
            tree::remove(&index.join(key))?;
            symlink(Path::new("..").join(&id), index.join(key)).with_context(unwritable)?;
        }
        self.cached(&id).with_context(unwritable)
    }

    fn import_archive(&self, archive: File, tag: Option<&str>, work: &Path) -> Result<String> {
        let mut layout = Tree::create(&work.join("archive"))?;
        layer::apply(&mut layout, archive)?;
        self.import(&manifest::select(&layout.root, tag)?, work)
    }

    fn import(&self, manifest: &Manifest, work: &Path) -> Result<String> {
        let mut tree = Tree::create(&work.join("image"))?;
        if self.cached(&sha256(&manifest.config)).is_none() {
            for (number, (path, diff_id)) in (1..).zip(&manifest.layers) {
                let hash = manifest::open(path).and_then(|file| layer::apply(&mut tree, file));
                let hash = hash.with_context(|| format!("layer {number}"))?;
                let intact = hash == manifest::hex_of(diff_id)?;
                ensure!(intact, "layer {number} is damaged: it does not match its diff_id");
            }
        }
        self.publish(&tree, &manifest.config)
    }

    fn publish(&self, tree: &Tree, config: &[u8]) -> Result<String> {
        let (id, folder) = (sha256(config), tree.root.with_file_name(""));
        if self.cached(&id).is_none() {
            manifest::image(config, PathBuf::new())?;
            tree.set_directory_times(&tree.root)?;
            fs::write(folder.join("config.json"), config)?;
            // Sync before publishing. Otherwise a power loss could leave a published image with
            // empty files.
            #[cfg(all(target_os = "linux", not(test)))]
            nix::unistd::syncfs(File::open(&folder)?)?;
            tree::remove(&self.0.join(&id))?;
            fs::rename(folder, self.0.join(&id))?;
        }
        Ok(id)
    }
}
