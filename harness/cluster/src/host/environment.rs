//! The part of the harness's environment that the programs of a run inherit.
//!
//! Their output is saved in a run directory, and may show their variables. So they get only a few
//! basic variables, and those that the user names.

use std::collections::BTreeMap;
use std::process::Command;

/// Lists the variables that programs inherit besides [`BASIC`] and `TMPDIR`.
pub const PASS_VARIABLE: &str = "WHITEWATER_PASS_ENV";

/// The variables that every program inherits, also under the tracer.
pub const BASIC: [&str; 5] = ["PATH", "HOME", "JAVA_HOME", "LD_LIBRARY_PATH", "LANG"];

/// The values of [`BASIC`].
pub fn basic() -> BTreeMap<String, String> {
    BASIC.into_iter().filter_map(|it| Some((it.to_owned(), std::env::var(it).ok()?))).collect()
}

/// The values of the variables that the user has named in [`PASS_VARIABLE`].
pub fn named() -> BTreeMap<String, String> {
    let with_value = |name: String| std::env::var(&name).ok().map(|value| (name, value));
    names().into_iter().filter_map(with_value).collect()
}

/// A command with the filtered environment. Use it for programs whose output may be saved in a run
/// directory.
pub fn command(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let passed = std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_passed));
    let mut command = Command::new(program);
    command.env_clear().envs(passed);
    command
}

/// Whether programs inherit this variable.
pub fn is_passed(name: &str) -> bool {
    BASIC.contains(&name) || name == "TMPDIR" || names().iter().any(|it| it == name)
}

fn names() -> Vec<String> {
    let listed = std::env::var(PASS_VARIABLE).unwrap_or_default();
    let names = listed.split(|it: char| it == ',' || it.is_whitespace());
    names.filter(|it| !it.is_empty()).map(str::to_owned).collect()
}
