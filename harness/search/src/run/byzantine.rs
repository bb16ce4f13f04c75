//! Decides how many nodes of a scenario are Byzantine, and which ones for each seed.
//!
//! These nodes get the fault `lie`, or a twin: a second instance with the same identity. With
//! either, the default is as many as the system's fault model tolerates, and at least one. Clients
//! use the correct nodes.

use cluster::nemesis::kinds::lie;
use cluster::nemesis::kinds::twins;
use cluster::nemesis::kinds::twins::Rounds;
use cluster::nemesis::{FaultKind, Need, by_name};
use cluster::system::{Byzantine, System, model};
use protocol::NodeId;
use results::Settings;
use results::scenario::{ByzantineNodes, NODES_MAX};
use results::script::ScriptedFault;
use workloads::random::Stream;

use super::{Prepared, UsageError};

/// The name of the promise that a scenario exceeds if it has too many Byzantine nodes.
pub const TOLERATES: &str = "tolerates";

/// The Byzantine nodes of all runs of a scenario.
#[derive(Clone, Debug, Default)]
pub struct Quota {
    pub count: u32,
    /// The Byzantine nodes that the scenario names; empty if they are drawn from the seed.
    named: Vec<NodeId>,
    has_twins: bool,
}

pub fn is_byzantine(kind: &FaultKind) -> bool {
    matches!(kind.needs, Some(Need::Twins | Need::Lie))
}

/// Whether to inject the Byzantine faults that are selected only through `all`. By default they are
/// injected if the system's model tolerates a Byzantine node, except with `availability`, which
/// reserves the fault tolerance for other faults.
pub fn are_wanted(scenario: &Settings, system: &System) -> bool {
    match &scenario.byzantine {
        Some(ByzantineNodes::Named(nodes)) => !nodes.is_empty(),
        Some(nodes) => *nodes != ByzantineNodes::Count(0),
        None => {
            let mut names = scenario.faults.iter().chain(scenario.fault.iter().map(|it| &it.kind));
            let is_tolerated = model::tolerated_byzantine(&system.model, scenario.nodes) > 0;
            (is_tolerated && scenario.availability != Some(true))
                || names.any(|name| by_name(name).is_some_and(is_byzantine))
        }
    }
}

impl Quota {
    /// The quota of a scenario with these drawn faults.
    ///
    /// # Errors
    /// `byzantine` does not suit the faults or the cluster.
    pub fn new(
        scenario: &Settings,
        system: &System,
        drawn: &[&FaultKind],
    ) -> Result<Quota, UsageError> {
        let byzantine = scenario.byzantine.clone();
        let has = |kind: &FaultKind| {
            drawn.iter().any(|it| it.name == kind.name)
                || scenario.fault.iter().any(|script| script.kind == kind.name)
        };
        let has_twins = scenario.twins || has(twins::KIND);
        let is_used = has_twins || has(lie::KIND);
        let default = system.defaults.as_ref().and_then(|it| it.byzantine.clone());
        let tolerated = model::tolerated_byzantine(&system.model, scenario.nodes);
        let (count, named) = match byzantine {
            Some(ByzantineNodes::Named(nodes)) => (nodes.len() as u32, nodes),
            Some(ByzantineNodes::Count(count)) if is_used => (count, Vec::new()),
            Some(ByzantineNodes::Count(1..)) if byzantine != default => {
                return Err(UsageError(
                    "`byzantine` needs `--faults twins` or `--faults lie`, also with --gst"
                        .to_owned(),
                ));
            }
            _ => (if is_used { tolerated.max(1) } else { 0 }, Vec::new()),
        };
        let quota = Quota { count, named, has_twins };
        if is_used || count > 0 {
            quota.check(scenario, system).map_err(UsageError)?;
        }
        Ok(quota)
    }

    fn check(&self, scenario: &Settings, system: &System) -> Result<(), String> {
        let (count, members) = (self.count, system.nodes(scenario.nodes));
        let most = system.client_nodes(&members).len().saturating_sub(1);
        if count == 0 {
            return Err("twins and the fault lie need `byzantine` above 0".to_owned());
        } else if count as usize > most {
            return Err(format!(
                "clients need a correct node: `byzantine` can be at most {most}, not {count} (--nodes)"
            ));
        } else if self.has_twins && !system.can_have_twins(scenario.mode) {
            return Err(format!("twins need {}", Need::Twins.name()));
        } else if self.has_twins && scenario.nodes + count > NODES_MAX {
            return Err(format!("nodes and twins together can be at most {NODES_MAX}"));
        }
        for (at, node) in self.named.iter().enumerate() {
            if !members.contains(node) {
                return Err(format!("`byzantine`: there is no node `{node}` of {}", members.len()));
            } else if self.named[..at].contains(node) {
                return Err(format!("`byzantine` names {node} twice"));
            }
        }
        let can_ask = |node: &&NodeId| match self.named.is_empty() {
            true => !members.contains(node),
            false => !self.named.contains(node),
        };
        match scenario.op.iter().filter_map(|op| op.node.as_ref()).find(|node| !can_ask(node)) {
            Some(node) => Err(format!(
                "an `[[op]]` names {node}, which must be correct: list other nodes in `byzantine`"
            )),
            None => Ok(()),
        }
    }

    /// All nodes of a run: the members, followed by the twins.
    pub fn nodes(&self, scenario: &Settings, system: &System) -> Vec<NodeId> {
        system.nodes(scenario.nodes + if self.has_twins { self.count } else { 0 })
    }

    /// Checks the nodes that a scripted `twins` or `lie` names.
    pub fn check_script(&self, script: &ScriptedFault, nodes: &[NodeId]) -> Result<(), String> {
        if script.kind == twins::KIND.name
            && let Some(rounds) = Rounds::read(&script.params)?
            && let Some(node) = rounds.nodes().find(|node| !nodes.contains(node))
        {
            return Err(format!("there is no node `{node}` of {}, twins included", nodes.len()));
        }
        let is_correct = |id: &&NodeId| !id.as_str().starts_with('@') && !self.named.contains(id);
        match script.targets.iter().find(is_correct) {
            Some(node) if script.kind == lie::KIND.name => {
                Err(format!("only Byzantine nodes lie: list {node} in `byzantine`"))
            }
            Some(node) if script.kind == twins::KIND.name => {
                Err(format!("only Byzantine nodes have twins: list {node} in `byzantine`"))
            }
            _ => Ok(()),
        }
    }
}

impl Prepared {
    /// All nodes of a run: the members, followed by the twins.
    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.faults.quota.nodes(&self.scenario, &self.built.system)
    }

    /// The Byzantine nodes of the run with this seed.
    pub(super) fn byzantine(&self, seed: u64) -> Byzantine {
        let mut originals = self.nodes();
        let twins = originals.split_off(self.scenario.nodes as usize);
        let mut chosen = self.faults.quota.named.clone();
        if chosen.is_empty() {
            chosen.clone_from(&originals);
            Stream::new(seed, "byzantine").at(0).shuffle(&mut chosen);
            chosen.truncate(self.faults.quota.count as usize);
        }
        originals.retain(|node| chosen.contains(node));
        Byzantine { originals, twins }
    }

    /// The settings that the run with this seed records. They name the drawn options and Byzantine
    /// nodes explicitly, so that both stay the same if the seed or the faults are later changed.
    pub(super) fn recorded_settings(&self, seed: u64) -> Settings {
        let Byzantine { originals, twins } = self.byzantine(seed);
        let named = (!originals.is_empty()).then_some(ByzantineNodes::Named(originals));
        Settings {
            seed: Some(seed),
            options: self.options(seed),
            byzantine: named.or_else(|| self.scenario.byzantine.clone()),
            twins: self.scenario.twins || !twins.is_empty(),
            ..self.scenario.clone()
        }
    }

    /// The correct nodes that serve clients.
    pub(super) fn client_nodes(&self, seed: u64) -> Vec<NodeId> {
        let byzantine = self.byzantine(seed);
        let mut nodes =
            self.built.system.client_nodes(&self.built.system.nodes(self.scenario.nodes));
        nodes.retain(|node| !byzantine.contains(node));
        nodes
    }

    /// A warning if the scenario has Byzantine nodes, but no fault makes them deviate from the
    /// protocol.
    pub(super) fn idle_byzantine(&self) -> Option<String> {
        let mut kinds =
            self.faults.chosen.iter().chain(self.faults.script.iter().map(|(_, kind)| kind));
        (self.faults.quota.count > 0
            && !self.faults.quota.has_twins
            && !kinds.any(|kind| is_byzantine(kind)))
        .then(|| {
            "the Byzantine nodes follow the protocol: no fault twins or lie is selected".into()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_targets_of_a_byzantine_fault_must_be_byzantine() {
        let quota = Quota { count: 1, named: vec!["n1".into()], has_twins: true };
        for kind in ["twins", "lie"] {
            let check = |node: &str| {
                let script = toml::from_str(&format!("kind = '{kind}'\ntargets = ['{node}']"));
                quota.check_script(&script.unwrap(), &[])
            };
            assert_eq!(check("n1"), Ok(()));
            assert!(check("n2").unwrap_err().contains("list n2 in `byzantine`"));
        }
    }
}
