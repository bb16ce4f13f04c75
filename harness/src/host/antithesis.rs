//! Gives each incarnation, and the client program, its own files for the Antithesis SDK's output.

use std::collections::BTreeMap;
use std::path::Path;

use results::Error;
use results::assertions::sdk_files;

/// Creates the files in `dir`, and puts their paths in `env`. The program sees `dir` at `seen_as`.
pub fn prepare(
    dir: &Path,
    seen_as: &Path,
    incarnation: u32,
    env: &mut BTreeMap<String, String>,
) -> Result<(), Error> {
    for path in sdk_files(dir, incarnation) {
        std::fs::create_dir_all(path.parent().unwrap_or(dir))
            .and_then(|()| std::fs::write(&path, ""))
            .map_err(|source| Error::Io { doing: "create", path, source })?;
    }
    let [file, mut dir] = sdk_files(seen_as, incarnation);
    dir.pop();
    for (name, path) in [("ANTITHESIS_SDK_LOCAL_OUTPUT", file), ("ANTITHESIS_OUTPUT_DIR", dir)] {
        env.insert(name.to_owned(), path.display().to_string());
    }
    Ok(())
}
