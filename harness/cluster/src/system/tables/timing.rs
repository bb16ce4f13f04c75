//! The nodes' effective election timeouts, which may differ from the requested ones.
//!
//! Nodes that implement the node contract read their timeouts from `node.json`. Other nodes have
//! fixed timeouts, which the system file or `describe` can declare. The liveness checks derive from
//! them how long a cluster may be without a leader.

use std::time::Duration;

use protocol::launch::Timing;
use results::{PartialSettings, Settings, Span};
use serde::{Deserialize, Serialize};

use crate::system::System;

/// The assumed maximum for nodes that neither accept nor declare timeouts: the longest default
/// election timeout of etcd's and HashiCorp's Raft.
const ASSUMED_TIMEOUT_MS_MAX: u64 = 2_000;

/// The mean duration of faults and their mean interval, in maximum election timeouts.
const TIMEOUTS_PER_FAULT: u32 = 2;
/// A run is extended to hold this many faults, up to [`SCALED_RUN_MAX`].
const FAULTS_PER_RUN: u32 = 15;
const SCALED_RUN_MAX: Duration = Duration::from_mins(2);
/// The scaled interval is capped, so that at least this many faults fit in a run.
const FAULTS_MIN: u32 = 5;

/// Election timeouts as a system declares them, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ElectionTimeouts {
    /// The minimum election timeout, in milliseconds.
    pub election_timeout_ms_min: u64,
    /// The maximum election timeout, in milliseconds.
    pub election_timeout_ms_max: u64,
}

/// The rate that spreads the operations of a run over a longer time limit, so that its CPU cost
/// changes little. Clients still invoke one operation per second.
pub fn spread_rate(rate: Option<f64>, from: Span, to: Span) -> Option<f64> {
    rate.map(|it| ((it * from.0.div_duration_f64(to.0) * 10.0).round() / 10.0).max(1.0).min(it))
}

impl System {
    /// Whether this is an unmodified product that reveals nothing about its elections.
    pub fn is_opaque_product(&self) -> bool {
        let is_product = self.client.is_some() || self.commands.is_some() || self.has_images();
        is_product && !self.is_observed() && self.describe.is_empty()
    }

    /// Raises the default fault interval, fault duration and time limit, so that most faults
    /// outlast an election. Settings in `given` are kept.
    pub fn scale_pace(&self, given: &PartialSettings, run: &mut Settings) {
        // Scenarios with a seed were recorded when only observed systems were scaled.
        let Some(timing) = self.timing.filter(|_| self.is_observed() || given.seed.is_none())
        else {
            return;
        };
        let mean = Duration::from_millis(timing.election_timeout_ms_max).min(SCALED_RUN_MAX)
            * TIMEOUTS_PER_FAULT;
        let raise = |given: Option<Span>, value: &mut Span, to: Duration| {
            *value = given.unwrap_or(Span(value.0.max(to)));
        };
        if given.fault_interval.is_none() && given.fault.is_empty() && given.op.is_empty() {
            raise(given.time_limit, &mut run.time_limit, SCALED_RUN_MAX.min(mean * FAULTS_PER_RUN));
        }
        let mean = mean.min(run.time_limit.0 / FAULTS_MIN);
        raise(given.fault_interval, &mut run.fault_interval, mean);
        raise(given.fault_duration, &mut run.fault_duration, mean);
    }

    /// The effective timing if the harness requests `asked`. `described` holds the timeouts that
    /// the `describe` command declared.
    pub fn real_timing(&self, asked: Timing, described: Option<ElectionTimeouts>) -> Timing {
        match self.timing.or(described) {
            Some(real) => Timing {
                election_timeout_ms_min: real.election_timeout_ms_min,
                election_timeout_ms_max: real.election_timeout_ms_max,
                ..asked
            },
            None if self.describe.is_empty() => Timing {
                election_timeout_ms_max: asked.election_timeout_ms_max.max(ASSUMED_TIMEOUT_MS_MAX),
                ..asked
            },
            None => asked,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_pace_is_scaled() {
        let pace = |system: &System, settings: &str| {
            let given: PartialSettings = toml::from_str(settings).unwrap();
            let mut run = given.clone().resolve().unwrap();
            system.scale_pace(&given, &mut run);
            [run.fault_interval, run.fault_duration, run.time_limit].map(|span| span.0.as_secs())
        };
        let mut system = System::load("etcd").unwrap();
        system.observer = toml::from_str("log = [{ event = 'snap', regex = 'x' }]").unwrap();
        system.timing.as_mut().unwrap().election_timeout_ms_max = 3_000;
        assert_eq!(pace(&system, ""), [6, 6, 90]);
        assert_eq!(pace(&system, "fault_duration = '1s'"), [6, 1, 90]);
        assert_eq!(pace(&system, "time_limit = '20s'"), [4, 4, 20]);
        system.observer = Default::default();
        assert_eq!(pace(&system, ""), [6, 6, 90]);
        assert_eq!(pace(&system, "seed = 1"), [1, 2, 60]);
    }

    #[test]
    fn declared_timeouts_win_and_undeclared_ones_are_assumed_long() {
        let max = |keys: &str, described: Option<u64>| {
            let text = format!(
                "name = \"x\"\ncommand = [\"x\"]\n{keys}\n[model]\nfamily = \"raft\"\ndurable = true\n\
                 retry_safe = true\npeer_delivery = \"fifo\"\n"
            );
            let asked = Timing {
                election_timeout_ms_min: 150,
                election_timeout_ms_max: 300,
                heartbeat_ms: 50,
            };
            let described = described.map(|max| ElectionTimeouts {
                election_timeout_ms_min: 1,
                election_timeout_ms_max: max,
            });
            let system = System::parse(&text, "x.toml").unwrap();
            system.real_timing(asked, described).election_timeout_ms_max
        };
        let describe = "describe = [\"x\"]";
        let own = "[timing]\nelection_timeout_ms_min = 500\nelection_timeout_ms_max = 900";
        assert_eq!(max("", None), ASSUMED_TIMEOUT_MS_MAX);
        assert_eq!(max(describe, None), 300);
        assert_eq!(max(describe, Some(5_000)), 5_000);
        assert_eq!(max(&format!("{describe}\n{own}"), Some(5_000)), 900);
    }
}
