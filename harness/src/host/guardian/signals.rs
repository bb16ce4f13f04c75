//! The guardian's own signals.

use nix::sys::signal::{SigHandler, SigSet, Signal, signal};

/// The guardian blocks these and reads them from a signalfd. It must survive a Ctrl-C, a hangup or
/// a `kill` that is meant for the harness.
const BLOCKED: [Signal; 5] =
    [Signal::SIGCHLD, Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT];

/// The signals to read from a signalfd.
pub(super) fn blocked_signals() -> SigSet {
    BLOCKED.into_iter().collect()
}

/// Blocks the signals, and resets them to SIG_DFL. Otherwise nodes would inherit SIG_IGN from a
/// harness that runs under `nohup`, or whose parent ignores SIGCHLD.
pub(super) fn block() -> nix::Result<()> {
    for blocked in BLOCKED {
        // SAFETY: no handler is installed, only the default action restored.
        unsafe { signal(blocked, SigHandler::SigDfl) }?;
    }
    blocked_signals().thread_set_mask()
}
