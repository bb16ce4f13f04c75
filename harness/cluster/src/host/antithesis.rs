//! The environment that Antithesis gives to programs: the SDKs' library and output files, and the
//! command that stops faults.
//!
//! Programs that were written for the Antithesis testing platform expect these, so the harness
//! provides them in order to run such programs unchanged.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use results::Error;
use results::assertions::{SDK_DIR, library_file, sdk_files};

/// `voidstar.c`, compiled. It also replaces the library of an image.
pub const LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/libvoidstar.so"));
/// The variable that names the library's output file.
pub(crate) const LIBRARY_OUTPUT: &str = "WHITEWATER_SDK_OUTPUT";
/// The library's output file if that variable is unset.
pub(crate) const LIBRARY_OUTPUT_LINK: &str = "/dev/.whitewater-sdk";
/// The variable that names the output file of SDKs that do not use the library.
pub(crate) const LOCAL_OUTPUT: &str = "ANTITHESIS_SDK_LOCAL_OUTPUT";

pub const STOP_FAULTS: &str = "ANTITHESIS_STOP_FAULTS";
/// The file name of the program that [`STOP_FAULTS`] names.
pub const STOP_FAULTS_NAME: &str = ".stop-faults";
/// That program. It appends its argument to [`QUIET_REQUESTS`] in its own directory.
pub const STOP_FAULTS_SCRIPT: &str = r#"#!/bin/sh
case $1 in '' | *[!0-9.]*) echo 'usage: $ANTITHESIS_STOP_FAULTS SECONDS' >&2; exit 2 ;; esac
echo "$1" >>"${0%/*}/.quiet"
"#;
/// Its end in real time. It waits while [`TCP_DISRUPTED`] exists, because its caller expects a
/// working network for the whole period.
pub const AWAIT_TCP_SCRIPT: &str = r#"while [ -e "${0%/*}/.disrupted" ]; do sleep 0.1 || sleep 1; done
"#;
pub const QUIET_REQUESTS: &str = ".quiet";
pub const TCP_DISRUPTED: &str = ".disrupted";

/// Creates the output files of an incarnation in `dir`, and puts their paths in `env`. The program
/// sees `dir` at `seen_as`.
pub fn prepare(
    dir: &Path,
    seen_as: &Path,
    incarnation: u32,
    env: &mut BTreeMap<String, String>,
) -> Result<(), Error> {
    for path in sdk_files(dir, incarnation).into_iter().chain([library_file(dir, incarnation)]) {
        std::fs::create_dir_all(path.parent().unwrap_or(dir))
            .and_then(|()| std::fs::write(&path, ""))
            .map_err(|source| Error::Io { doing: "create", path, source })?;
    }
    let ([file, mut dir], library) =
        (sdk_files(seen_as, incarnation), library_file(seen_as, incarnation));
    dir.pop();
    for (name, path) in
        [(LOCAL_OUTPUT, file), ("ANTITHESIS_OUTPUT_DIR", dir), (LIBRARY_OUTPUT, library)]
    {
        env.insert(name.to_owned(), path.display().to_string());
    }
    Ok(())
}

/// Whether any incarnation with output files in `dir` has signalled `setup_complete`.
pub(crate) fn has_signalled_setup(dir: &Path) -> bool {
    has_written(dir, &["\"antithesis_setup\""])
}

/// Whether any of them has evaluated an assertion.
pub fn has_asserted(dir: &Path) -> bool {
    has_written(dir, &["\"hit\":true", "\"hit\": true"])
}

fn has_written(dir: &Path, signs: &[&str]) -> bool {
    let has_signal = |file: std::fs::DirEntry| {
        let text = std::fs::read(file.path()).unwrap_or_default();
        signs.iter().any(|it| memchr::memmem::find(&text, it.as_bytes()).is_some())
    };
    // Some projects write the signal to a file of another name.
    let listings = (0..).map_while(|it| dir.join(format!("{SDK_DIR}/{it}")).read_dir().ok());
    listings.flatten().flatten().any(has_signal)
}

/// The longest quiet period that is requested in these lines of [`QUIET_REQUESTS`].
pub fn quiet_period(lines: &str) -> Option<Duration> {
    let seconds = lines.lines().filter_map(|line| line.parse().ok());
    seconds.map(|it| Duration::try_from_secs_f64(it).unwrap_or(Duration::MAX)).max()
}
