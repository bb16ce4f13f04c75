//! Maps a directory to its system file: its own `system.toml`, or one that is generated for a solution
//! of MIT's Raft lab.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use super::lab::{self, Solution};
use super::{SystemError, built_in_names};

/// The system file that a directory stands for.
pub const SYSTEM_FILE: &str = "system.toml";

/// The system file of each solution that this process has built, or the error. A system is loaded many
/// times, and a failed build must not be repeated.
static BUILT: Mutex<BTreeMap<PathBuf, Result<String, String>>> = Mutex::new(BTreeMap::new());

/// The system file that a directory stands for. Any other name is returned unchanged.
///
/// # Errors
/// The directory holds no system, or its solution does not build.
pub fn file_of(name: &str) -> Result<String, SystemError> {
    let directory = Path::new(name);
    if !directory.is_dir() || built_in_names().contains(&name) {
        return Ok(name.to_owned());
    }
    let own = directory.join(SYSTEM_FILE);
    if own.exists() {
        return Ok(own.display().to_string());
    }

    let build = || {
        let file = lab::prepare(&Solution::find(directory)?)?.display().to_string();
        super::originals::remember(&file, name);
        Ok(file)
    };
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    built.entry(directory.to_owned()).or_insert_with(build).clone().map_err(SystemError::Malformed)
}

/// Whether this is a directory with a solution of the lab, and without a system file.
pub fn is_solution(name: &str) -> bool {
    let directory = Path::new(name);
    directory.is_dir() && !directory.join(SYSTEM_FILE).exists() && Solution::find(directory).is_ok()
}

/// Parses a system's name on the command line. The lab's package `raft` has the name of the built-in
/// Raft, whose verdict its author would take for their own.
///
/// # Errors
/// None: the type is that of a parser.
pub fn as_typed(name: &str) -> Result<String, std::convert::Infallible> {
    let is_shadowed = built_in_names().contains(&name) && is_solution(name);
    Ok(if is_shadowed { format!("./{name}") } else { name.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_stands_for_its_system_file_or_says_what_it_lacks() {
        let directory = tempfile::tempdir().unwrap();
        let [own, empty] = ["own", "empty"].map(|it| directory.path().join(it));
        [&own, &empty].iter().for_each(|it| std::fs::create_dir(it).unwrap());
        std::fs::write(own.join(SYSTEM_FILE), "").unwrap();

        let file = |path: &Path| file_of(path.to_str().unwrap());
        assert_eq!(Path::new(&file(&own).unwrap()), own.join(SYSTEM_FILE));
        let error = file(&empty).unwrap_err().to_string();
        assert!(error.contains("system.toml") && error.contains("func Make("), "{error}");
        assert_eq!(file_of("etcd@3.5.0").unwrap(), "etcd@3.5.0");
    }
}
