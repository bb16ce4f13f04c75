//! Verifies the files that are embedded in a run directory, and extracts them into the cache. They
//! are copies of the run's system file, workload files and scripts, for a replay without the
//! originals.
//!
//! Only listed files are extracted, so an unlisted one cannot shadow a module. The cache outlives
//! the command because replays and shrunk scenarios refer to the extracted files.

use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use cluster::manifest::OMITTED;
use cluster::system::cache;

use crate::run::inputs::{self, Bundle, FILE_BYTES_MAX, FILES_MAX, Input};

/// Extracts a bundle from `copies` in a canonical run directory, and returns its new root.
pub fn extract(bundle: &Bundle, copies: &Path) -> Result<PathBuf, Vec<String>> {
    let (mut files, mut problems) = (Vec::new(), Vec::new());
    let embedded = bundle.files.iter().filter(|it| it.omitted.is_none());
    if embedded.clone().count() > FILES_MAX {
        return Err(vec![format!("run.json lists more than {FILES_MAX} embedded files")]);
    }
    for file in embedded {
        match read(file, copies) {
            Ok(bytes) => files.push((file, bytes)),
            Err(why) => problems.push(format!("the embedded copy of {:?} {why}", file.path)),
        }
    }
    if !problems.is_empty() {
        return Err(problems);
    }
    let listing = serde_json::to_vec(&bundle.files).expect("a list has string keys");
    let root = cache::folder("embedded", &blake3::hash(&listing).to_hex()[..32]);
    write(&root, &files).map_err(|error| vec![format!("cannot write {}: {error}", root.display())])
}

fn read(file: &Input, copies: &Path) -> Result<Vec<u8>, &'static str> {
    if !Path::new(&file.path).components().all(|it| matches!(it, Component::Normal(_))) {
        return Err("has an unsafe path");
    }
    let path = copies.join(&file.path);
    if path.canonicalize().map_err(|_| "is missing")? != path {
        return Err("has a symbolic link in its path");
    }
    if !path.metadata().is_ok_and(|it| it.is_file() && it.len() <= FILE_BYTES_MAX) {
        return Err("is not a regular file within the size limit");
    }
    let bytes = fs::read(path).map_err(|_| "cannot be read")?;
    let is_intact = file.digest.as_deref() == Some(blake3::hash(&bytes).to_hex().as_str());
    match memchr::memmem::find(&bytes, OMITTED.as_bytes()) {
        _ if is_intact => Ok(bytes),
        Some(_) => Err("is masked: run this in a checkout that has the original, or pass --system"),
        None => Err("does not match its digest"),
    }
}

fn write(root: &Path, files: &[(&Input, Vec<u8>)]) -> io::Result<PathBuf> {
    fs::create_dir_all(root)?;
    let staging = tempfile::tempdir_in(root)?;
    let staged = staging.path().join("file");
    for (file, bytes) in files {
        let path = root.join(&file.path);
        if inputs::digest(&path) != file.digest {
            inputs::create(&staged, if file.executable { 0o700 } else { 0o600 }, bytes)?;
            fs::create_dir_all(path.parent().unwrap_or(root))?;
            fs::rename(&staged, path)?;
        }
    }
    root.canonicalize()
}
