//! Enumerated values of scenario keys, and the table `[timing]`.

use std::fmt;
use std::str::FromStr;

use protocol::launch::Timing;
use serde::{Deserialize, Serialize};

use crate::Error;

/// The transport and the clock of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// Real sockets and real time.
    Tcp,
    /// Messages over standard input and output, real time.
    Stdio,
    /// Deterministic simulation in virtual time.
    Lockstep,
}

impl FromStr for Mode {
    type Err = Error;
    fn from_str(text: &str) -> Result<Mode, Error> {
        match text {
            "tcp" => Ok(Mode::Tcp),
            "stdio" => Ok(Mode::Stdio),
            "lockstep" | "deterministic" => Ok(Mode::Lockstep),
            _ => Err(Error::setting(text, "a mode: tcp, stdio or lockstep")),
        }
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Mode::Tcp => "tcp",
            Mode::Stdio => "stdio",
            Mode::Lockstep => "lockstep",
        })
    }
}

/// The input from which a message's latency and loss and an fsync's duration are derived, together
/// with the seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Draws {
    /// The sequence number of the message or fsync.
    ByNumber,
    /// The virtual time of the message or fsync. Removing one event then does not change the draws
    /// of the others.
    ByTime,
}

impl FromStr for Draws {
    type Err = Error;
    fn from_str(text: &str) -> Result<Draws, Error> {
        match text {
            "by-number" => Ok(Draws::ByNumber),
            "by-time" => Ok(Draws::ByTime),
            _ => Err(Error::setting(text, "by-number or by-time")),
        }
    }
}

/// The outcome that a scenario must have as a regression test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Mark {
    /// It must fail as recorded: the bug is open.
    MustFail,
    /// It must pass: the bug is fixed.
    MustStayFixed,
}

impl FromStr for Mark {
    type Err = Error;
    fn from_str(text: &str) -> Result<Mark, Error> {
        match text {
            "must-fail" => Ok(Mark::MustFail),
            "must-stay-fixed" => Ok(Mark::MustStayFixed),
            _ => Err(Error::setting(text, "a mark: must-fail or must-stay-fixed")),
        }
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Mark::MustFail => "must-fail",
            Mark::MustStayFixed => "must-stay-fixed",
        })
    }
}

/// The table `[timing]`. An absent key keeps its default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct TimingKeys {
    /// The minimum election timeout, in milliseconds.
    pub election_timeout_ms_min: Option<u64>,
    /// The maximum election timeout, in milliseconds.
    pub election_timeout_ms_max: Option<u64>,
    /// A leader's heartbeat interval, in milliseconds.
    pub heartbeat_ms: Option<u64>,
}

impl TimingKeys {
    pub(super) fn overlaid_by(self, over: TimingKeys) -> TimingKeys {
        TimingKeys {
            election_timeout_ms_min: over.election_timeout_ms_min.or(self.election_timeout_ms_min),
            election_timeout_ms_max: over.election_timeout_ms_max.or(self.election_timeout_ms_max),
            heartbeat_ms: over.heartbeat_ms.or(self.heartbeat_ms),
        }
    }

    pub(super) fn resolve(self) -> Timing {
        let default = Timing::default();
        Timing {
            election_timeout_ms_min: self
                .election_timeout_ms_min
                .unwrap_or(default.election_timeout_ms_min),
            election_timeout_ms_max: self
                .election_timeout_ms_max
                .unwrap_or(default.election_timeout_ms_max),
            heartbeat_ms: self.heartbeat_ms.unwrap_or(default.heartbeat_ms),
        }
    }
}
