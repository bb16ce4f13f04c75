//! The cache directory: build outputs, and the extracted files of built-in systems.

use std::path::{Component, Path, PathBuf};

use crate::system::{File, SystemError, files_of};

/// Overrides the default, `whitewater` in the user's cache directory.
const VARIABLE: &str = "WHITEWATER_CACHE";

pub fn root() -> PathBuf {
    let of =
        |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let user = || of("XDG_CACHE_HOME").or_else(|| of("HOME").map(|home| home.join(".cache")));
    of(VARIABLE).unwrap_or_else(|| user().unwrap_or_else(std::env::temp_dir).join("whitewater"))
}

/// The build directory for one version of a system.
pub fn folder(system: &str, version: &str) -> PathBuf {
    let plain =
        |name: &str| name.replace(|one: char| !one.is_alphanumeric() && !"._-".contains(one), "_");
    root().join(format!("{}-{}", plain(system), plain(version)))
}

/// Whether a path lies strictly inside a subdirectory of the cache.
pub(crate) fn holds(path: &Path) -> bool {
    let is_name = |part| matches!(part, Component::Normal(_));
    let inside = path.strip_prefix(root());
    inside.is_ok_and(|it| it.components().count() > 1 && it.components().all(is_name))
}

/// Maps the path of a built-in system's file in another host's cache to the local cache.
pub fn relocate(system: &str, path: &Path) -> Option<PathBuf> {
    let folder = path.parent()?.file_name()?.to_str()?;
    if path.exists() || !folder.starts_with(&format!("files-{system}-")) {
        return None;
    }
    Some(write_files(system).ok()??.join(path.file_name()?)).filter(|it| it.is_file())
}

/// Extracts the native library of the Antithesis SDKs into a directory of its own.
///
/// # Errors
/// The cache is not writable.
pub fn sdk_library() -> Result<PathBuf, SystemError> {
    let library = crate::host::antithesis::LIBRARY;
    let folder = folder("voidstar", &blake3::hash(library).to_hex()[..16]);
    let path = std::path::absolute(folder.join("libvoidstar.so")).unwrap_or_default();
    if std::fs::read(&path).ok().as_deref() != Some(library) {
        let write = |()| results::write_atomically(&path, library).map_err(std::io::Error::other);
        let written = std::fs::create_dir_all(&folder).and_then(write);
        written.map_err(|source| SystemError::Cache { path: folder, source })?;
    }
    Ok(path)
}

/// Extracts a built-in system's embedded files, and returns their directory. `None` if it has none.
///
/// # Errors
/// The cache is not writable.
pub(crate) fn write_files(system: &str) -> Result<Option<PathBuf>, SystemError> {
    files_of(system).filter(|it| !it.is_empty()).map(|files| extract(system, files)).transpose()
}

/// Extracts embedded files, and returns their directory.
pub(in crate::system) fn extract(system: &str, files: &[File]) -> Result<PathBuf, SystemError> {
    let mut digest = blake3::Hasher::new();
    for (name, text) in files {
        digest.update(name.as_bytes()).update(&[0]).update(text.as_bytes()).update(&[0]);
    }
    // The name includes a digest, because other builds of whitewater may embed other files.
    let name = format!("files-{system}-{}", &digest.finalize().to_hex()[..16]);
    let folder = root().join(name);
    let write = |folder: &Path| -> std::io::Result<()> {
        std::fs::create_dir_all(folder)?;
        for (name, text) in files {
            let path = folder.join(name);
            if std::fs::read(&path).ok().as_deref() != Some(text.as_bytes()) {
                std::fs::create_dir_all(path.parent().unwrap_or(folder))?;
                results::write_atomically(&path, text.as_bytes()).map_err(std::io::Error::other)?;
            }
        }
        Ok(())
    };
    match write(&folder) {
        Ok(()) => Ok(folder),
        Err(source) => Err(SystemError::Cache { path: folder, source }),
    }
}
