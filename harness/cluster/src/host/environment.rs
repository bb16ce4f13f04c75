//! The part of the harness's environment that the programs of a run inherit.
//!
//! Their output is saved in a run directory, and may show their variables. So they get only a few
//! basic variables, those that tell a runtime where its code is, and those that the user names.

use std::collections::BTreeMap;
use std::process::Command;

/// Lists the variables that programs inherit besides the [`standard`] ones and `TMPDIR`.
pub const PASS_VARIABLE: &str = "WHITEWATER_PASS_ENV";

const BASIC: [&str; 3] = ["PATH", "HOME", "LANG"];

/// Lists of paths from which a runtime loads code. Without them, an installed copy would be tested.
const SEARCH_PATHS: [&str; 14] = [
    "JAVA_HOME",
    "LD_LIBRARY_PATH",
    "BUNDLE_GEMFILE",
    "CLASSPATH",
    "DOTNET_ROOT",
    "ERL_LIBS",
    "GEM_HOME",
    "GEM_PATH",
    "NODE_PATH",
    "PERL5LIB",
    "PYTHONHOME",
    "PYTHONPATH",
    "PYTHONUSERBASE",
    "RUBYLIB",
];

/// These select code too, but are no lists of paths.
const SELECTORS: [&str; 5] =
    ["LUA_CPATH", "LUA_PATH", "NODENV_VERSION", "PYENV_VERSION", "RBENV_VERSION"];

/// These may load code, but may as well hold a password, or instrument whitewater itself.
const OPTIONS: [&str; 7] = [
    "_JAVA_OPTIONS",
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "LD_PRELOAD",
    "NODE_OPTIONS",
    "PERL5OPT",
    "RUBYOPT",
];

/// The variables that every program inherits, also under the tracer.
pub fn standard() -> impl Iterator<Item = &'static str> {
    BASIC.into_iter().chain(of_runtimes())
}

/// Those of them that select a runtime's code.
pub fn of_runtimes() -> impl Iterator<Item = &'static str> {
    SEARCH_PATHS.into_iter().chain(SELECTORS)
}

/// The values of the [`standard`] variables, as programs get them.
pub fn basic() -> BTreeMap<String, String> {
    standard().filter_map(|it| Some((it.to_owned(), value(it)?))).collect()
}

/// Nodes have other working directories, so the relative entries of a search path become absolute.
pub(crate) fn value(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    if !SEARCH_PATHS.contains(&name) {
        return Some(value);
    }

    // Python and Java take an empty entry for the working directory. The loader expands `$ORIGIN`.
    let fills_empty = !value.is_empty() && ["PYTHONPATH", "CLASSPATH"].contains(&name);
    let absolute = |entry: &str| match std::path::absolute(if entry.is_empty() && fills_empty {
        "."
    } else {
        entry
    }) {
        Ok(path) if !entry.starts_with(['/', '$']) => path.display().to_string(),
        _ => entry.to_owned(),
    };
    Some(Vec::from_iter(value.split(':').map(absolute)).join(":"))
}

/// The variables that are set and may load code, and that programs do not inherit.
pub fn dropped() -> impl Iterator<Item = &'static str> {
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|it| !it.is_empty());
    OPTIONS.into_iter().filter(is_set).filter(|it| !is_passed(it))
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
    command.env_clear().envs(passed).envs(basic());
    command
}

/// Whether programs inherit this variable.
pub fn is_passed(name: &str) -> bool {
    standard().any(|it| it == name) || name == "TMPDIR" || names().iter().any(|it| it == name)
}

fn names() -> Vec<String> {
    let listed = std::env::var(PASS_VARIABLE).unwrap_or_default();
    let names = listed.split(|it: char| it == ',' || it.is_whitespace());
    names.filter(|it| !it.is_empty()).map(str::to_owned).collect()
}
