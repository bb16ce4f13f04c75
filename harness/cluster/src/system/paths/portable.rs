//! The fixed paths and environment that the programs of a built-in system see under ptrace, so that
//! a seed's run does not depend on where they are installed.
//!
//! A program copies its arguments and environment to its heap. Their length thus moves its
//! allocations and garbage collections, and with them the schedule that a seed gives.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use crate::host::{environment, python};
use crate::system::{Places, System, cache, files_of, fill, split_version};

const STANDARD_PATH: [&str; 3] = ["/usr/local/bin", "/usr/bin", "/bin"];

/// What replaces the host's paths and the inherited variables.
#[derive(Clone, Debug)]
pub struct Portable {
    /// Directories of the host, and where programs see them.
    pub mounts: Vec<(PathBuf, PathBuf)>,
    pub env: BTreeMap<String, String>,
}

impl Portable {
    /// `None` unless `name` is a built-in system. Also `None` if it needs a version manager's shim,
    /// which finds its program through the user's environment.
    pub fn of(name: &str, system: &System, places: &Places) -> Option<Portable> {
        files_of(split_version(name).0)?;
        let commands = system.client.iter().flat_map(|it| it.commands());
        let programs = [&system.command].into_iter().chain(commands).filter_map(|it| it.first());
        let installed = programs.chain(system.requires.keys());
        let mut path = Vec::new();
        for program in installed.filter(|it| !it.contains(['/', '{']) && *it != "sh") {
            let found = system.find_program(program, places)?;
            let found = if program == "python3" { PYTHON.clone()? } else { found };
            path.push(found.parent().filter(|it| !it.ends_with("shims"))?.display().to_string());
        }
        // An installed program may need them in order to start.
        let inherited = environment::of_runtimes().filter(|_| !path.is_empty());
        let inherited = inherited.filter_map(|it| Some((it, environment::value(it)?)));
        let mut env = Vec::from_iter(inherited);
        path.extend(STANDARD_PATH.map(str::to_owned));
        env.extend([("PATH", path.join(":")), ("HOME", "/tmp".into()), ("LANG", "C.UTF-8".into())]);
        // The cache may lie in the other directory, so it is replaced first.
        let mounts =
            [(cache::root(), "/.cache"), (fill("{bin_dir}", places).ok()?.into(), "/.bin")];
        let mounts = mounts.into_iter().filter(|it| it.0.is_dir() && it.0 != Path::new("/"));
        Some(Portable {
            mounts: mounts.map(|(own, seen)| (own, seen.into())).collect(),
            env: env.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
        })
    }
}

/// The interpreter that `python3` runs.
static PYTHON: LazyLock<Option<PathBuf>> =
    LazyLock::new(|| python::interpreter(std::process::Command::new("python3")));
