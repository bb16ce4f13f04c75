//! The notes that precede a run: omitted faults and ignored settings.
//!
//! Without them, a user could take a valid verdict as evidence about faults that were not injected.

use cluster::nemesis;
use protocol::launch::Disk;

use super::built::Built;
use super::{Prepared, faults};

impl Prepared {
    /// What the user should know before the first run.
    pub fn warnings(&self) -> Vec<String> {
        let Prepared { scenario, built: Built { system, describe, .. }, .. } = self;
        let mut warnings =
            Vec::from_iter(self.untested().iter().map(|it| format!("not covered: {it}")));
        warnings.extend(super::triggers::unsupported_triggers(scenario, system, describe.as_ref()));
        warnings.extend(self.idle_byzantine());
        let ignored = system.commands.iter().flat_map(|it| &it.ignored);
        warnings.extend(
            ignored.map(|it| format!("{it} is ignored: it lacks the prefix of a test command")),
        );
        if let Some(compose) = &system.compose {
            let services = system
                .services(&self.nodes())
                .into_iter()
                .map(|(node, name)| format!("{node} is {name}"));
            warnings.push(Vec::from_iter(services).join(", "));
            warnings.extend(compose.notes.iter().cloned());
        }
        if scenario.variants.is_some() {
            warnings.push("`variants` is ignored: it applies to `run --regressions`".into());
        }
        warnings
    }

    /// The opt-in faults of the requested groups that `promises.faults` does not list.
    pub fn unlisted(&self) -> Vec<&'static str> {
        let kinds = nemesis::select(&self.scenario.faults).unwrap_or_default().into_iter();
        let Prepared { scenario, built: Built { system, describe, .. }, .. } = self;
        let unlisted =
            kinds.filter(|kind| faults::is_unrequested(kind, scenario, system, describe.as_ref()));
        unlisted.map(|kind| kind.name).collect()
    }

    /// The faults of the requested groups that are outside the system's model, each with the reason.
    pub fn left_out(&self) -> &[String] {
        &self.faults.left_out
    }

    /// Whether kills of durable nodes keep unsynced writes, so that a missing fsync goes unnoticed,
    /// and the system file does not say whether that matters.
    pub fn syncs_go_unseen(&self) -> bool {
        self.backend().capabilities().disk_faults
            && self.built.system.model.durable
            && self.scenario.disk != Disk::Real
            && self.built.system.promises.power_loss.is_none()
            && self.disk(self.scenario.seed.unwrap_or_default()) == Disk::Real
    }
}
