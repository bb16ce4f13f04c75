//! The signal that asks a node to shut down: the key `stop_signal` of a system file.

use std::str::FromStr;

use nix::sys::signal::Signal::{
    self, SIGHUP, SIGINT, SIGKILL, SIGPIPE, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2,
};
use serde::{Deserialize, Serialize};

use super::crash_log::signal_of;
use super::guardian::ExitStatus;

const ALLOWED: [Signal; 6] = [SIGTERM, SIGINT, SIGQUIT, SIGHUP, SIGUSR1, SIGUSR2];

/// A node's stop signal. The default is SIGTERM.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopSignal(Option<i32>);

impl StopSignal {
    pub fn number(self) -> i32 {
        self.signal() as i32
    }

    pub fn signal(self) -> Signal {
        self.0.and_then(|number| number.try_into().ok()).unwrap_or(SIGTERM)
    }
}

/// Whether the stop signal explains an exit status. SIGKILL ends the grace period, and SIGPIPE
/// follows if the reader of a pipeline stops first.
pub fn is_orderly(status: ExitStatus) -> bool {
    let mut signals = ALLOWED.into_iter().chain([SIGKILL, SIGPIPE]);
    status == ExitStatus::Code { code: 0 } || signals.any(|it| it as i32 == signal_of(status))
}

impl FromStr for StopSignal {
    type Err = String;

    fn from_str(name: &str) -> Result<StopSignal, String> {
        let found = ALLOWED.into_iter().find(|it| it.as_str() == name);
        let names = ALLOWED.map(Signal::as_str).join(", ");
        let found =
            found.ok_or_else(|| format!("`stop_signal` is {name:?}, not one of {names}"))?;
        Ok(StopSignal(Some(found as i32)))
    }
}
