//! Leads from a flag that a user has guessed to the right one, where clap's suggestion would mislead.

use clap::error::{ContextKind, ErrorKind};

/// The message that replaces clap's.
pub fn hint(error: &clap::Error) -> Option<String> {
    let command = std::env::args_os().nth(1)?.into_string().ok()?;
    let flag = error.get(ContextKind::InvalidArg)?.to_string();
    let has_for =
        std::env::args_os().any(|it| it.to_string_lossy().split('=').next() == Some("--for"));

    let is_length = match error.kind() {
        ErrorKind::UnknownArgument => {
            ["--duration", "--for", "--time", "--timeout"].contains(&&*flag)
        }
        // `run --for` exists, but only for regression tests.
        ErrorKind::MissingRequiredArgument => has_for && flag.starts_with("--regressions"),
        _ => return None,
    };
    let advice = match &*command {
        "run" if is_length => {
            "`--time-limit` sets the length of a run. For many runs in a given time, use `whitewater soak --for`"
        }
        "soak" if is_length => {
            "`--for` sets the length of a soak, and `--time-limit` that of each run"
        }
        "shrink" | "reproduce" | "explain" if is_length => {
            "`--budget` limits the time of this search"
        }
        "run" | "soak" => return super::maelstrom::hint(&flag),
        _ => return None,
    };
    Some(advice.to_owned())
}
