//! Compares a run's plan with what the user and the system file have asked for.
//!
//! Each difference is listed in the verdict as not covered, and in a soak's summary. Otherwise a
//! valid verdict would count as evidence about something that the run never did.

use std::collections::BTreeMap;

use cluster::host::environment::{self, PASS_VARIABLE};
use cluster::nemesis::kinds::operators;
use cluster::nemesis::{self, FaultKind, Need};
use protocol::launch::Disk;
use results::Settings;

use super::{Prepared, faults};

/// The keys of a Compose file that limit a container's resources.
const RESOURCE_LIMITS: [&str; 2] = ["mem_limit", "deploy.resources"];

impl Prepared {
    /// What was asked for, and no run of the scenario does.
    pub fn untested(&self) -> Vec<String> {
        [
            self.omitted_faults(),
            self.ignored_settings(),
            self.ignored_parts(),
            self.dropped_variables(),
        ]
        .concat()
    }

    /// All that the run with this seed leaves untested.
    pub(super) fn untested_by(&self, seed: u64) -> Vec<String> {
        let declared = self.built.system.not_covered.iter().cloned();
        self.untested().into_iter().chain(self.untested_power_loss(seed)).chain(declared).collect()
    }

    /// `all` asks only for the faults that the system declares. The others depend on the backend.
    fn is_asked_for(&self, kind: &FaultKind) -> bool {
        let (system, describe) = (&self.built.system, self.built.describe.as_ref());
        let has_feature = |name| self.offers(name) || self.client_offers(name);
        let is_declared = match kind.needs {
            Some(Need::Action) => system.action.contains_key(operators::request(kind)),
            Some(Need::Transfer) => has_feature("transfer"),
            Some(Need::Membership) => has_feature("membership"),
            Some(Need::Processes | Need::ProcessRestarts) => system.has_processes(),
            _ => faults::is_listed(kind, system, describe),
        };
        let is_group_named = self.scenario.faults.iter().any(|it| it == kind.group_name());
        is_declared || is_group_named && kind.needs != Some(Need::Action)
    }

    fn omitted_faults(&self) -> Vec<String> {
        let mut by_reason = BTreeMap::<&str, Vec<&str>>::new();
        for (kind, why) in self.faults.omitted.iter().filter(|(it, _)| self.is_asked_for(it)) {
            by_reason.entry(why).or_default().push(kind.name);
        }
        let actions = self.built.system.actions_for_workloads.iter();
        let actions = Vec::from_iter(actions.map(|it| format!("{}{it}", operators::PREFIX)));
        let faults = &self.scenario.faults;
        if !actions.is_empty()
            && (nemesis::are_all(faults) || faults.iter().any(|it| it == "action"))
        {
            by_reason.insert(
                "cannot run beside test commands",
                actions.iter().map(String::as_str).collect(),
            );
        }

        let sentence = |(why, names): (&str, Vec<&str>)| match &names[..] {
            [only] => format!("the fault {only}, which {why}"),
            _ => format!("the faults {}, each of which {why}", names.join(", ")),
        };
        by_reason.into_iter().map(sentence).collect()
    }

    fn ignored_settings(&self) -> Vec<String> {
        let (scenario, is_traced) = (&self.scenario, self.backend().is_traced());
        let all = [
            (
                scenario.disk_model.is_some() && (!is_traced || scenario.disk == Disk::Real),
                "`disk_model`, which needs power loss, and an unmodified binary in lockstep",
            ),
            (
                scenario.date != Settings::default().date && !is_traced,
                "`date`, which applies only to unmodified binaries in lockstep",
            ),
        ];
        let ignored = all.into_iter().filter(|(is_ignored, _)| *is_ignored);
        ignored.map(|(_, what)| what.to_owned()).collect()
    }

    /// The user's variables that may select code, and that the nodes do not get.
    fn dropped_variables(&self) -> Vec<String> {
        let system = &self.built.system;
        // An image has its own code, and a built-in system runs its release.
        if system.has_images() || self.is_built_in() && self.binary().is_none() {
            return Vec::new();
        }

        let is_open = |name: &&str| !self.scenario.env.contains_key(*name);
        let dropped =
            environment::dropped().filter(is_open).filter(|it| !system.env.contains_key(*it));
        let dropped = dropped.map(|it| format!("your `{it}`, which {PASS_VARIABLE} does not name"));

        let inherited = environment::basic();
        let is_replaced =
            |name: &&str| inherited.contains_key(*name) && system.env.contains_key(*name);
        let replaced = environment::of_runtimes().filter(is_open).filter(is_replaced);
        dropped
            .chain(replaced.map(|it| format!("your `{it}`, which the system file replaces")))
            .collect()
    }

    /// The parts of a project that the run does not use.
    fn ignored_parts(&self) -> Vec<String> {
        let system = &self.built.system;
        let notes = system.compose.iter().flat_map(|it| &it.notes);
        let limits =
            notes.flat_map(|it| it.split([' ', ','])).filter(|it| RESOURCE_LIMITS.contains(it));
        limits.map(|key| format!("`{key}`, which is not enforced")).collect()
    }

    /// What the run leaves untested, if the system promises to survive a power loss that no kill simulates.
    fn untested_power_loss(&self, seed: u64) -> Option<String> {
        let why = match self.backend() {
            _ if !self.promises_power_loss(seed) || self.disk(seed) != Disk::Real => return None,
            _ if self.scenario.disk == Disk::Real => "`disk` is `real`",
            backend if backend.is_deterministic() => "the nodes lack the feature `forgetful-disk`",
            _ => "kills in real time keep unsynced writes",
        };
        Some(format!("power loss, because {why}"))
    }
}
