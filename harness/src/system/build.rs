//! Brings a system's program up to date before a run.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::{Places, System, SystemError, fill};
use crate::host::command::{Watch, finish_watched};

/// Runs the system's `build` command, if it has one that applies here: a command that needs the
/// harness's source tree is passed over where there is none (the program must then lie ready), and so is one whose
/// program is there. `watch` sees how far it is.
///
/// # Errors
/// The command cannot be run, fails or takes longer than `build_limit`; what it printed on standard error is quoted.
pub fn build(system: &System, places: &Places, watch: Watch) -> Result<(), SystemError> {
    let needs_source = system.build.iter().any(|part| part.contains("{source_dir}"));
    if system.build.is_empty() || (needs_source && !places.has_source()) {
        return Ok(());
    }
    if !system.builds.is_empty() {
        return build_once(system, places, watch);
    }
    let argv = places.fill_all(&system.build)?;
    run(system, places, &argv, None, watch)
}

/// Runs the `build` command of the system's decoder, if it has one.
///
/// # Errors
/// As for [`build`]; also an unknown placeholder in the decoder's command.
pub fn build_decoder(system: &System, places: &Places, watch: Watch) -> Result<(), SystemError> {
    let Some(decoder) = &system.observer.decoder else { return Ok(()) };
    places.fill_all(&decoder.command)?;
    match decoder.build.is_empty() {
        true => Ok(()),
        false => run(system, places, &places.fill_all(&decoder.build)?, None, watch),
    }
}

/// Runs the command in a folder.
fn run(
    system: &System,
    places: &Places,
    argv: &[String],
    folder: Option<&Path>,
    watch: Watch,
) -> Result<(), SystemError> {
    let mut command = Command::new(&argv[0]);
    let mut env = BTreeMap::new();
    system.extend_path(&mut env, places);
    command.args(&argv[1..]).envs(env).stdin(Stdio::null());
    if let Some(folder) = folder {
        command.current_dir(folder);
    }
    let output = finish_watched(command, system.build_limit.0, watch);
    let failed = |why: String| SystemError::Command {
        role: "build",
        system: system.name.clone(),
        command: argv.join(" "),
        why,
    };
    let output = output.map_err(failed)?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(failed(format!("{}\n{}", output.status, stderr.trim_end())));
    }
    Ok(())
}

/// Builds a program that is kept, in the folder where it is to lie.
fn build_once(system: &System, places: &Places, watch: Watch) -> Result<(), SystemError> {
    let program = PathBuf::from(fill(&system.builds, places)?);
    if program.exists() {
        return Ok(());
    }
    let argv = places.fill_all(&system.build)?;
    let folder = program.parent().unwrap_or(Path::new("."));
    let lock = || -> std::io::Result<File> {
        std::fs::create_dir_all(folder)?;
        let lock = File::create(folder.join("lock"))?;
        if lock.try_lock().is_err() {
            anstream::eprintln!("waiting for another run to build {}", program.display());
            lock.lock()?;
        }
        Ok(lock)
    };
    let cannot = |source| SystemError::Cache { path: folder.to_owned(), source };
    // Held until it is built: another run may want the same program.
    let _lock = lock().map_err(cannot)?;
    if program.exists() {
        return Ok(());
    }
    let version = system.version.as_deref().unwrap_or_default();
    anstream::eprintln!("building {} {version} in {}, once", system.name, folder.display());
    run(system, places, &argv, Some(folder), watch)?;
    match program.exists() {
        true => Ok(()),
        false => Err(SystemError::Command {
            role: "build",
            system: system.name.clone(),
            command: argv.join(" "),
            why: format!("it exited without creating {}", program.display()),
        }),
    }
}
