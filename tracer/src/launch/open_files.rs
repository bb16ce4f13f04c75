//! `RLIMIT_NOFILE`.
//!
//! The tracer duplicates every descriptor that a tracee polls, and EMFILE would break determinism.
//! It therefore raises its own soft limit to the hard limit. Tracees keep the original, unless
//! the computer is hidden from them.

use std::sync::OnceLock;

use nix::sys::resource::{Resource, getrlimit, rlim_t, setrlimit};

/// The limit that the user has set.
static SET_BY_USER: OnceLock<rlim_t> = OnceLock::new();

/// Raises the soft limit, and returns its original value.
pub(crate) fn raise() -> rlim_t {
    *SET_BY_USER.get_or_init(|| {
        let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap_or((0, 0));
        // On failure the old limit still suffices for a few programs.
        let _ = setrlimit(Resource::RLIMIT_NOFILE, hard, hard);
        soft
    })
}

/// Sets the soft limit, to at most the hard one.
pub(crate) fn set(soft: rlim_t) -> nix::Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, soft.min(hard), hard)
}

/// Sets both limits to a value that databases accept, or to the hard limit if that is lower. Go
/// takes another path at its start if they differ.
pub(crate) fn fix() -> nix::Result<()> {
    let limit = getrlimit(Resource::RLIMIT_NOFILE)?.1.min(crate::computer::OPEN_FILES);
    setrlimit(Resource::RLIMIT_NOFILE, limit, limit)
}
