//! Finds the interpreter behind `python3`, which may be a version manager's shim.
//!
//! pyenv's shim starts some forty programs, which cost more than a short run's node does.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use super::command::finish_within;
use super::environment;

/// What selects a version: the shim, and variables such as `PYENV_VERSION`.
type Selection = (PathBuf, Vec<(String, String)>);

static INTERPRETERS: Mutex<BTreeMap<Selection, Option<PathBuf>>> = Mutex::new(BTreeMap::new());

/// The interpreter that a command for `python3` runs.
pub(crate) fn interpreter(mut command: Command) -> Option<PathBuf> {
    command.args(["-IS", "-c", "import sys; print(sys.executable, end='')"]);
    let output = finish_within(command, Duration::from_mins(1)).ok()?;
    Some(PathBuf::from(String::from_utf8(output.stdout).ok()?)).filter(|it| it.is_file())
}

/// If a command's `program` is a shim of Python, puts the interpreter's directory before the shim's
/// in the command's `PATH`, as the shim would. The version is that of whitewater's own working
/// directory, as for `describe` and in the user's shell.
pub fn bypass_shim(program: &str, env: &mut BTreeMap<String, String>) -> Option<()> {
    let program = Some(program).filter(|it| it.starts_with("python") && !it.contains('/'))?;
    let path = env.get("PATH").cloned().or_else(|| std::env::var("PATH").ok())?;
    let mut entries = Vec::from_iter(std::env::split_paths(&path));
    let at = entries.iter().position(|it| it.join(program).is_file())?;
    let shims = Some(&entries[at]).filter(|it| it.ends_with("shims"))?;

    let selectors = env.clone().into_iter().filter(|(name, _)| name.ends_with("_VERSION"));
    let selection = (shims.join(program), selectors.collect());
    let mut known = INTERPRETERS.lock().unwrap_or_else(PoisonError::into_inner);
    let found = known.entry(selection).or_insert_with_key(|(shim, _)| {
        let mut command = environment::command(shim);
        command.envs(&*env);
        interpreter(command)
    });

    // A directory such as /usr/bin would hide other programs than the manager's.
    let own = found.as_ref()?.parent()?;
    let own = Some(own).filter(|it| shims.parent().is_some_and(|root| it.starts_with(root)))?;
    entries.insert(at, own.to_owned());
    env.insert("PATH".to_owned(), std::env::join_paths(entries).ok()?.into_string().ok()?);
    Some(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const PROGRAM: &str = "python3";

    #[test]
    fn a_shim_is_asked_once_for_each_version_and_only_its_own_versions_are_added() {
        let manager = tempfile::tempdir().unwrap();
        let root = manager.path().display();
        for directory in ["shims", "1/bin", "2/bin"] {
            fs::create_dir_all(manager.path().join(directory)).unwrap();
            fs::write(manager.path().join(directory).join(PROGRAM), "").unwrap();
        }
        // A child process writes the shim, because a file that this one had open could be busy.
        let shim = format!("#!/bin/sh\necho >>{root}/calls\nprintf %s \"$PYENV_VERSION\"\n");
        let write = r#"printf %s "$1" >"$0" && chmod +x "$0""#;
        let argv =
            ["sh", "-c", write, &format!("{root}/shims/{PROGRAM}"), &shim].map(str::to_owned);
        let limit = Duration::from_mins(1);
        crate::host::command::run_within(&argv, std::process::Stdio::null(), limit).unwrap();

        let given = format!("/none:{root}/shims:/bin");
        let path_with = |program: &str, interpreter: &str| {
            let env = [("PATH", given.as_str()), ("PYENV_VERSION", interpreter)];
            let mut env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
            bypass_shim(program, &mut env);
            env["PATH"].clone()
        };
        for version in [1, 2, 1] {
            let expected = format!("/none:{root}/{version}/bin:{root}/shims:/bin");
            assert_eq!(path_with(PROGRAM, &format!("{root}/{version}/bin/{PROGRAM}")), expected);
        }
        assert_eq!(fs::read(manager.path().join("calls")).unwrap().len(), 2);

        assert_eq!(path_with(PROGRAM, "/bin/sh"), given);
        assert_eq!(path_with(PROGRAM, "not installed"), given);
        // A script may enter another directory first.
        assert_eq!(path_with("sh", &format!("{root}/1/bin/{PROGRAM}")), given);
    }
}
