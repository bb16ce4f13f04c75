//! Transparent compression of the large files of retained runs: `trace.0.jsonl` becomes
//! `trace.0.jsonl.zst`. Readers pass the uncompressed name.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use crate::{Error, lines};

const SUFFIX: &str = ".zst";
/// The maximum size of a zstd frame header (RFC 8878, section 3.1.1).
const HEADER_BYTES: u64 = 18;

/// Replaces a file by its compressed form. If the process is killed, a complete copy exists under
/// at least one of the two names.
///
/// # Errors
/// [`Error::Io`]. The original is then unchanged.
pub fn compress(path: &Path) -> Result<(), Error> {
    let target = with_suffix(path);
    let dir = path.parent().unwrap_or(Path::new("."));
    let mut source = File::open(path).map_err(Error::io("open", path))?;
    let length = source.metadata().map_err(Error::io("read", path))?.len();
    let mut file = tempfile::Builder::new()
        .prefix(".tmp-")
        .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o644))
        .tempfile_in(dir)
        .map_err(Error::io("create a file beside", path))?;
    let written = (|| {
        let mut encoder = zstd::stream::write::Encoder::new(&mut file, 0)?;
        // Stores the content size in the frame header, for `length`.
        encoder.set_pledged_src_size(Some(length))?;
        io::copy(&mut source, &mut encoder)?;
        encoder.finish()?.flush()
    })();
    written.map_err(Error::io("compress", path))?;
    file.persist(&target).map_err(|error| Error::io("replace", &target)(error.error))?;
    fs::remove_file(path).map_err(Error::io("remove", path))
}

/// Returns `path` if it exists, or else the path of the compressed file if that file exists.
#[must_use]
pub fn find(path: &Path) -> PathBuf {
    let compressed = with_suffix(path);
    if !path.exists() && compressed.exists() { compressed } else { path.to_path_buf() }
}

/// Strips the suffix of a compressed file.
#[must_use]
pub fn plain_name(name: &str) -> &str {
    name.trim_suffix(SUFFIX)
}

/// The uncompressed length of a file.
///
/// # Errors
/// The file is missing or unreadable.
pub fn length(path: &Path) -> io::Result<u64> {
    let found = find(path);
    if found == path {
        return fs::metadata(path).map(|about| about.len());
    }
    let mut header = Vec::new();
    File::open(&found)?.take(HEADER_BYTES).read_to_end(&mut header)?;
    if let Ok(Some(length)) = zstd::zstd_safe::get_frame_content_size(&header) {
        return Ok(length);
    }
    // A compressor that reads from a pipe cannot store the size in the header.
    let mut source = lines::open(&found).map_err(io::Error::other)?.source;
    io::copy(&mut source, &mut io::sink())
}

/// The uncompressed content of a file, or its readable prefix if it is truncated.
///
/// # Errors
/// [`Error::Io`]
pub fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let mut content = Vec::new();
    let mut source = lines::open(&find(path))?.source;
    source.read_to_end(&mut content).map_err(Error::io("read", path))?;
    Ok(content)
}

fn with_suffix(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(SUFFIX);
    PathBuf::from(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compressed_file_is_read_by_its_plain_name() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("trace.0.jsonl");
        for content in [b"".to_vec(), b"{}\n".repeat(5_000), vec![7; 300]] {
            fs::write(&path, &content).unwrap();
            assert_eq!(
                (length(&path).unwrap(), read(&path).unwrap()),
                (content.len() as u64, content.clone())
            );
            compress(&path).unwrap();
            assert!(!path.exists());
            assert_eq!(
                (length(&path).unwrap(), read(&path).unwrap()),
                (content.len() as u64, content.clone())
            );
            // Compress without the length in the header, as a compressor that reads from a pipe
            // does.
            let piped = zstd::stream::encode_all(io::Cursor::new(&content), 0).unwrap();
            fs::write(find(&path), piped).unwrap();
            assert_eq!(length(&path).unwrap(), content.len() as u64);
            fs::remove_file(find(&path)).unwrap();
        }
        assert!(length(&path).is_err() && read(&path).is_err());
        assert_eq!(fs::read_dir(temp.path()).unwrap().count(), 0);
    }
}
