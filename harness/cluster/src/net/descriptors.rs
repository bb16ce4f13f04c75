//! The supply of file descriptors. A proxied connection needs two until both of its ends have closed.
//! Without them, the network drops connections, and a correct node appears to be unavailable.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use nix::libc::{EMFILE, ENFILE, ENOBUFS};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Nodes inherit the limit, and some programs close every descriptor below it.
const WANTED: u64 = 65_536;

/// All runs of this process share its descriptor table.
static SHORTAGES: AtomicU64 = AtomicU64::new(0);

/// Notices the shortages that occur during one run.
pub struct Supply {
    shortages_seen: u64,
}

impl Supply {
    /// Raises the soft `RLIMIT_NOFILE`, which is usually 1,024.
    pub fn raise() -> Supply {
        if let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE)
            && soft < WANTED
        {
            // The old limit suffices for most runs.
            let _ = setrlimit(Resource::RLIMIT_NOFILE, hard.min(WANTED), hard);
        }
        Supply { shortages_seen: SHORTAGES.load(Ordering::Relaxed) }
    }

    /// Describes a shortage since the last call.
    pub fn take_shortage(&mut self) -> Option<String> {
        let before = std::mem::replace(&mut self.shortages_seen, SHORTAGES.load(Ordering::Relaxed));
        (self.shortages_seen > before).then(|| {
            "the proxies have too many open files: raise `ulimit -n`, or use fewer clients or jobs".into()
        })
    }
}

/// Records whether the creation of a socket has failed for lack of descriptors.
pub(super) fn note(error: &io::Error) {
    // recvmsg(2) discards a descriptor beyond the limit and sets `MSG_CTRUNC`, which nix reports as ENOBUFS.
    if matches!(error.raw_os_error(), Some(EMFILE | ENFILE | ENOBUFS)) {
        SHORTAGES.fetch_add(1, Ordering::Relaxed);
    }
}
