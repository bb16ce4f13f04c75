//! The tables `[membership]` and `[restart.NAME]` of a system file.
//!
//! Products differ in what a removed member does: it may exit, and may need other arguments or an
//! empty data directory to join again. These tables describe that, so that such an exit is not
//! reported as a crash.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use serde::{Deserialize, Serialize};

use crate::system::System;

/// How membership changes affect the processes of a system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Membership {
    /// The exit codes with which a removed member may exit.
    pub exit_codes: Vec<i32>,
    /// A removed member may exit with any code if one of these strings is at the end of its log.
    pub removal_errors: Vec<String>,
    /// The `[restart.NAME]` with which a removed node joins as a new member.
    pub rejoin: Option<String>,
    /// A joining node that exits with one of these strings at the end of its log is started again.
    pub join_errors: Vec<String>,
    /// How many nodes a random fault may remove or demote at once.
    pub max_non_voters: Option<NonZeroUsize>,
    /// The actions that rebuild the cluster from one node. Each needs a `[restart.NAME]` of the
    /// same name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub recoveries: Vec<String>,
}

/// An alternative way to start a node. Every key except `data` also applies to its later
/// incarnations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Restart {
    /// The data directory that the node finds.
    pub data: RestartData,
    /// Prepended to `command`; with placeholders.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub wrapper: Vec<String>,
    /// Appended to `command`; with placeholders.
    pub args: Vec<String>,
    /// Overrides `[env]`.
    pub env: BTreeMap<String, String>,
}

/// The data directory that a restarted node finds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum RestartData {
    /// The node keeps its data.
    #[default]
    Keep,
    /// The data directory is emptied.
    Empty,
}

impl System {
    /// Checks that `[membership]` and `[restart]` refer to each other.
    pub(crate) fn validate_membership(&self) -> Result<(), String> {
        let rejoin = self.membership.as_ref().and_then(|it| it.rejoin.as_ref());
        if let Some(name) = rejoin.filter(|name| !self.restart.contains_key(*name)) {
            return Err(format!("`membership.rejoin` needs a table `[restart.{name}]`"));
        }
        let recoveries = self.membership.as_ref().map_or(&[][..], |it| &it.recoveries);
        let is_defined = |name| self.restart.contains_key(name) && self.action.contains_key(name);
        if let Some(name) = recoveries.iter().find(|name| rejoin.is_none() || !is_defined(*name)) {
            return Err(format!(
                "`membership.recoveries` needs `rejoin`, `[action.{name}]` and `[restart.{name}]`"
            ));
        }
        if let Some((name, _)) =
            self.described_actions().find(|(name, _)| recoveries.contains(name))
        {
            return Err(format!(
                "`membership.recoveries`: the client program must perform `{name}`"
            ));
        }

        let of_actions = self.action.values().flat_map(|it| &it.restart);
        let used = Vec::from_iter(of_actions.chain(rejoin).chain(recoveries));
        match self.restart.keys().find(|name| !used.contains(name)) {
            Some(name) => Err(format!("`[restart.{name}]` is unused: set `membership.rejoin`")),
            None => Ok(()),
        }
    }
}
