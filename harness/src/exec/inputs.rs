//! The environment and the stdin of a command, which are the same for all seeds.
//!
//! A seed of `whitewater exec` repeats only with the same inputs. So stdin is read once and kept,
//! and variables that a shell changes between commands are dropped.

use std::io::{IsTerminal as _, Read as _};
use std::sync::OnceLock;

use cluster::host::environment;

/// An empty directory for temporary files. The command's `/tmp` is private too, but is not empty:
/// it shows the existing entries of the host's `/tmp`.
pub(super) const TMPDIR: &str = "/tmpdir";
/// Shells change these variables between commands. Passing them on would shift the addresses of the
/// program's stack and heap.
const VOLATILE: [&str; 6] = ["_", "OLDPWD", "SHLVL", "COLUMNS", "LINES", "WHITEWATER_LOG"];
const STDIN_MIB_MAX: usize = 64;

/// Set once a command has read its stdin.
pub static STDIN: OnceLock<Result<Vec<u8>, String>> = OnceLock::new();

pub(super) fn environment() -> impl Iterator<Item = (String, String)> {
    // The command stands in for one that the user would type, and its output is not stored.
    let is_limited = std::env::var_os(environment::PASS_VARIABLE).is_some();
    let inherited = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(move |(name, _)| !is_limited || environment::is_passed(name))
        .filter(|(name, _)| !VOLATILE.contains(&name.as_str()));
    // Disable Python's bytecode cache. Otherwise the first run would write the cache and later runs
    // would read it, so the runs would differ.
    let own = [("TMPDIR", TMPDIR), ("PYTHONDONTWRITEBYTECODE", "1")];
    inherited.chain(own.map(|(name, value)| (name.to_owned(), value.to_owned())))
}

/// The harness's entire stdin; empty for a terminal. A read error is stored in [`STDIN`].
pub(super) fn stdin() -> Vec<u8> {
    let read = || {
        let (stdin, mut data, most) = (std::io::stdin(), Vec::new(), STDIN_MIB_MAX << 20);
        if !stdin.is_terminal() {
            let read = stdin.take(most as u64 + 1).read_to_end(&mut data);
            read.map_err(|error| format!("cannot read stdin: {error}"))?;
        }
        let fits = data.len() <= most;
        fits.then_some(data).ok_or_else(|| format!("stdin has more than {STDIN_MIB_MAX} MiB"))
    };
    STDIN.get_or_init(read).clone().unwrap_or_default()
}
