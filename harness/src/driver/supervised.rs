//! Prepares a node for the supervisor, and explains its exit.

use std::path::Path;

use results::{Error, write_atomically};

use super::node_files::log_tail;
use crate::coordinator::end_of_log;
use crate::coordinator::event::Culprit;
use crate::host::supervisor::{
    DIRECTORY, EXIT_CAUSE, ExitCause, INIT_LOG, INITIALIZED, SPEC, Spec,
};

/// Writes the supervisor's files for an incarnation. It creates none itself, because power loss
/// could undo that.
pub fn prepare(node_dir: &Path, spec: &Spec) -> Result<(), Error> {
    let write = |name, content: &[u8]| write_file(&node_dir.join(DIRECTORY).join(name), content);
    write(SPEC, &serde_json::to_vec_pretty(spec).expect("a spec is JSON"))?;
    write(EXIT_CAUSE, b"")?;
    if !spec.init.is_empty() {
        write(INIT_LOG, b"")?;
        write(INITIALIZED, b"")?;
    }
    Ok(())
}

/// Writes a file atomically, and creates its parent directories.
pub fn write_file(path: &Path, content: &[u8]) -> Result<(), Error> {
    let parent = path.parent().unwrap_or(Path::new("."));
    std::fs::create_dir_all(parent).map_err(|source| Error::Io {
        doing: "create",
        path: parent.to_owned(),
        source,
    })?;
    write_atomically(path, content)
}

/// The part of a node that caused its unprompted exit, if its supervisor says so. Call this at every
/// exit, since it consumes the record.
pub fn take_culprit(node_dir: &Path) -> Option<Culprit> {
    let directory = node_dir.join(DIRECTORY);
    let cause = serde_json::from_slice(&std::fs::read(directory.join(EXIT_CAUSE)).ok()?).ok()?;
    // The next incarnation may run without a supervisor.
    let _ = std::fs::remove_file(directory.join(EXIT_CAUSE));
    Some(match cause {
        ExitCause::Launch(why) => Culprit::Launch(why),
        ExitCause::Init { command, status } => {
            let output = end_of_log(&log_tail(&directory.join(INIT_LOG)));
            Culprit::Launch(format!("its `init` failed ({status}): {command}; {output}"))
        }
        ExitCause::Process(name) => Culprit::Process(name),
    })
}
