//! The part of the harness's environment that the programs of a run inherit.
//!
//! Their output may be saved in a run directory, and may show their variables. With
//! `WHITEWATER_PASS_ENV`, a user restricts them to a few basic variables and the listed ones.

use std::process::Command;

/// If set, programs inherit only [`BASIC`], `TMPDIR` and the variables that it lists.
pub const PASS_VARIABLE: &str = "WHITEWATER_PASS_ENV";

/// The variables that every program inherits, also under the tracer.
pub const BASIC: [&str; 5] = ["PATH", "HOME", "JAVA_HOME", "LD_LIBRARY_PATH", "LANG"];

/// The values of [`BASIC`].
pub fn basic() -> std::collections::BTreeMap<String, String> {
    BASIC.into_iter().filter_map(|it| Some((it.to_owned(), std::env::var(it).ok()?))).collect()
}

/// A command with the filtered environment. Use it for programs whose output may be saved in a run
/// directory.
pub fn command(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    if std::env::var_os(PASS_VARIABLE).is_some() {
        let passed = std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_passed));
        command.env_clear().envs(passed);
    }
    command
}

/// Whether [`PASS_VARIABLE`] lets programs inherit this variable.
pub fn is_passed(name: &str) -> bool {
    let Some(listed) = std::env::var_os(PASS_VARIABLE) else { return true };
    let listed = listed.to_string_lossy();
    let listed = listed.split(|it: char| it == ',' || it.is_whitespace());
    listed.chain(BASIC).chain(["TMPDIR"]).any(|it| it == name)
}
