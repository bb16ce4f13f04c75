//! Writes output files that the user names, without destroying an input by mistake.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Writes `content` to `path`. A regular file is replaced atomically, after following symlinks; a
/// device or pipe is written in place. Refuses to overwrite `input` or, if that is a directory, any
/// file in it that is not named `may_replace`.
///
/// # Errors
/// A message that includes the path.
pub fn write(
    path: &Path,
    input: &Path,
    may_replace: &str,
    content: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<(), String> {
    let failed = |error: io::Error| format!("{}: {error}", results::shown(path));
    let existing = fs::metadata(path).ok();
    if existing.as_ref().is_some_and(|existing| !existing.is_file()) || path.starts_with("/dev") {
        let file = File::options().write(true).open(path).map_err(failed)?;
        let mut out = BufWriter::new(file);
        return content(&mut out).and_then(|()| out.flush()).map_err(failed);
    }
    let target = match existing {
        Some(_) => path.canonicalize().map_err(failed)?,
        None => path.to_path_buf(),
    };
    if let (Some(existing), Ok(read)) = (&existing, fs::metadata(input)) {
        let is_input = (existing.dev(), existing.ino()) == (read.dev(), read.ino());
        let is_part = input.canonicalize().is_ok_and(|input| target.starts_with(input));
        if is_input || (is_part && target.file_name().is_none_or(|name| name != may_replace)) {
            let path = results::shown(path);
            return Err(format!("{path} is an input file: choose another output file"));
        }
    }
    let dir = target.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let file = tempfile::Builder::new()
        .prefix(".tmp-")
        .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o644))
        .tempfile_in(dir)
        .map_err(failed)?;
    let mut out = BufWriter::new(file);
    content(&mut out).map_err(failed)?;
    let file = out.into_inner().map_err(|error| failed(error.into_error()))?;
    file.persist(&target).map_err(|error| failed(error.error))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inputs_are_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::write(at("history"), "history").unwrap();
        fs::write(at("old"), "old").unwrap();
        fs::create_dir(at("run")).unwrap();
        for name in ["run.json", "report.html"] {
            fs::write(at("run").join(name), "old").unwrap();
        }
        std::os::unix::fs::symlink(at("old"), at("link")).unwrap();
        std::os::unix::fs::symlink(at("history"), at("same")).unwrap();
        fs::hard_link(at("history"), at("twin")).unwrap();
        let put = |path: &Path, input: &str| {
            write(path, &at(input), "report.html", |out| out.write_all(b"new"))
        };
        for name in ["history", "same", "twin"] {
            assert!(put(&at(name), "history").unwrap_err().contains("is an input file"), "{name}");
        }
        assert_eq!(fs::read_to_string(at("history")).unwrap(), "history");
        put(&at("link"), "history").unwrap();
        assert_eq!(fs::read_to_string(at("old")).unwrap(), "new");
        assert!(at("link").is_symlink());
        assert!(put(&at("run/run.json"), "run").is_err());
        put(&at("run/report.html"), "run").unwrap();
        put(&at("run/other"), "run").unwrap();
        // A FIFO is written in place, not replaced.
        let pipe = at("pipe");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        let reader = std::thread::spawn({
            let pipe = pipe.clone();
            move || fs::read_to_string(pipe).unwrap()
        });
        put(&pipe, "history").unwrap();
        assert_eq!(reader.join().unwrap(), "new");
        assert!(put(&at("no/folder"), "history").is_err());
    }
}
