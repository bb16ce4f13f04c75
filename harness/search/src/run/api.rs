//! Sets up the workload `api`, which generates commands from the templates in a system file's
//! `[api]`.
//!
//! The templates come in groups of related commands. A random run uses one or two groups, because
//! commands on the same few objects interact most.

use std::sync::Arc;
use std::time::Duration;

use cluster::system::System;
use cluster::system::api::{self, Api, FENCE, SETUP};
use engine::coordinator::BurstsPlan;
use results::Settings;
use workloads::random::Stream;

use super::UsageError;

/// The share of runs with two groups in place of one: without faults, and with them. Commands on
/// the same few objects interact most, but a fault tests all objects at once.
const TWO_GROUPS_SHARES: [f64; 2] = [0.25, 0.75];

/// The workload `api` of a scenario.
#[derive(Clone, Debug)]
pub struct ApiWorkload {
    pub api: Api,
    /// `None` if every run has all groups.
    two_groups_share: Option<f64>,
}

impl ApiWorkload {
    /// # Errors
    /// The system has no `[api]`, or the scenario does not fit it.
    pub fn new(scenario: &Settings, system: &System) -> Result<ApiWorkload, UsageError> {
        let refuse = |why: &str| Err(UsageError(format!("the workload `api` {why}")));
        let whole = match &system.api {
            _ if scenario.workload.contains(',') => return refuse("must run alone"),
            _ if scenario.availability == Some(true) => {
                return refuse("pauses, so it cannot measure --availability");
            }
            _ if !scenario.consistency.is_empty() => {
                return refuse("judges no replies, so it takes no --consistency");
            }
            None => return refuse("needs a table `[api]` in the system file"),
            Some(api) => api,
        };
        let mut api = whole.select(&scenario.workload).map_err(UsageError)?;

        let mut scripted = Vec::new();
        for op in scenario.op.iter().filter(|it| !api::is_scripted_fence(&it.f, &it.value)) {
            let group = op.key.as_ref().map_or(Some(api::WORKLOAD), |it| it.as_str());
            let group = group.filter(|it| *it == api::WORKLOAD || whole.groups().contains(it));
            let is_line =
                op.value.as_str().is_some_and(|it| !it.is_empty() && !it.contains(['\n', '\r']));
            if group.is_none() || !is_line || [FENCE, SETUP].contains(&op.f.as_str()) {
                return refuse(
                    "takes an `[[op]]` with one command as its `value`, and a group as its `key`",
                );
            }
            scripted.extend(group);
        }
        if !scripted.is_empty() {
            // A common command may show in the state of any group.
            api = whole.with_groups(&if scripted.contains(&api::WORKLOAD) {
                whole.groups()
            } else {
                scripted
            });
        }

        let is_drawn = scenario.op.is_empty() && scenario.episode.is_none();
        let has_faults = cluster::nemesis::are_requested(scenario);
        Ok(ApiWorkload {
            api,
            two_groups_share: is_drawn.then_some(TWO_GROUPS_SHARES[usize::from(has_faults)]),
        })
    }

    /// Consecutive seeds begin with consecutive groups, so that a few runs cover them all.
    pub fn of_seed(&self, seed: u64) -> Arc<Api> {
        let Some(share) = self.two_groups_share else { return Arc::new(self.api.clone()) };
        let (groups, mut draw) = (self.api.groups(), Stream::new(seed, "groups").at(0));
        let count = groups.len() as u64;
        // The cells of a soak take turns, so a fixed order could give a cell only one group.
        let offset = Stream::new(seed / count, "first group").at(0).below(count);
        let first = groups[((seed % count + offset) % count) as usize];
        let second = draw.pick(&groups).filter(|_| draw.chance(share)).unwrap_or(&first);
        Arc::new(self.api.with_groups(&[first, second]))
    }

    pub fn plan(
        &self,
        seed: u64,
        scenario: &Settings,
        system: &System,
        recovery_limit: Duration,
    ) -> BurstsPlan {
        let interval =
            scenario.rate.map(|it| Duration::try_from_secs_f64(1.0 / it).unwrap_or(Duration::MAX));
        let period = scenario.fault_interval.0.saturating_add(scenario.fault_duration.0);
        BurstsPlan {
            api: self.of_seed(seed),
            interval: interval.unwrap_or_default(),
            fault_period: cluster::nemesis::are_requested(scenario).then_some(period),
            is_scripted: !scenario.op.is_empty(),
            is_directed: !scenario.episodes().is_empty(),
            is_durable: system.model.durable,
            recovery_limit,
        }
    }
}
