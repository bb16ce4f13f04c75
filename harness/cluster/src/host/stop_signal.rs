//! The signal that asks a node to shut down: the key `stop_signal` of a system file.

use std::str::FromStr;

use nix::sys::signal::Signal::{self, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use serde::{Deserialize, Serialize};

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
