//! Gives each incarnation its own files for the Antithesis SDK's output.

use std::path::Path;

use results::Error;
use results::assertions::sdk_files;

use crate::host::guardian::StartNode;

/// Creates the files in `node_dir`, which the node sees as its working directory, and names them
/// in its environment.
pub fn prepare(node_dir: &Path, start: &mut StartNode) -> Result<(), Error> {
    for path in sdk_files(node_dir, start.incarnation) {
        std::fs::create_dir_all(path.parent().unwrap_or(node_dir))
            .and_then(|()| std::fs::write(&path, ""))
            .map_err(|source| Error::Io { doing: "create", path, source })?;
    }
    let [file, mut dir] = sdk_files(&start.cwd, start.incarnation);
    dir.pop();
    for (name, path) in [("ANTITHESIS_SDK_LOCAL_OUTPUT", file), ("ANTITHESIS_OUTPUT_DIR", dir)] {
        start.env.insert(name.to_owned(), path.display().to_string());
    }
    Ok(())
}
