//! `RLIMIT_NOFILE`.
//!
//! The tracer duplicates every descriptor that a tracee polls, and EMFILE would break determinism.
//! It therefore raises its own soft limit to the hard limit. Tracees get a fixed limit.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

pub(crate) fn raise() {
    // On failure the old limit still suffices for a few programs.
    let _ = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard));
}

/// Sets both limits to a value that databases accept, or to the hard limit if that is lower. Go
/// takes another path at its start if they differ.
pub(crate) fn fix() -> nix::Result<()> {
    let limit = getrlimit(Resource::RLIMIT_NOFILE)?.1.min(crate::computer::OPEN_FILES);
    setrlimit(Resource::RLIMIT_NOFILE, limit, limit)
}
