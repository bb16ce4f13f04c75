//! The signal mask and dispositions of the guardian, the process that starts and kills the nodes.
//!
//! It must survive a Ctrl-C that is meant for the harness, so that it can still clean up.

use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};

/// The guardian blocks these and reads them from a signalfd. It must survive a Ctrl-C, a hangup or
/// a `kill` that is meant for the harness.
const BLOCKED: [Signal; 5] =
    [Signal::SIGCHLD, Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT];

/// The signals to read from a signalfd.
pub(super) fn blocked_signals() -> SigSet {
    BLOCKED.into_iter().collect()
}

/// Blocks the signals, and resets all ignored ones to SIG_DFL. Otherwise nodes would inherit SIG_IGN,
/// even for their stop signal: `nohup` ignores SIGHUP, and `perf record` SIGUSR2.
pub(super) fn block() -> nix::Result<()> {
    // The guardian must survive SIGPIPE, which is reset when a node is spawned.
    let kept = [Signal::SIGKILL, Signal::SIGSTOP, Signal::SIGPIPE];
    let default = SigAction::new(SigHandler::SigDfl, SaFlags::empty(), SigSet::empty());

    for signal in Signal::iterator().filter(|it| !kept.contains(it)) {
        // SAFETY: the action is not a handler.
        let before = unsafe { sigaction(signal, &default) }?;
        if !matches!(before.handler(), SigHandler::SigIgn) {
            // SAFETY: this action was installed a moment ago.
            unsafe { sigaction(signal, &before) }?;
        }
    }

    blocked_signals().thread_set_mask()
}
