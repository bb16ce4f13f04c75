//! Passes that remove nodes and simplify node options.

use cluster::system::node_names;
use cluster::system::options::DEFAULT;
use results::Settings;
use results::fault_group::Group;
use results::link::Link;
use results::scenario::ByzantineNodes;
use results::script::{Roles, ScriptedFault};
use serde_json::{Map, Value as Json};

use super::Shrinker;

/// With this node option set to 1, nodes draw one election timeout per term.
pub const STEADY_TIMEOUTS: &str = "steady_timeouts";
/// The smallest cluster that is tested.
pub const NODES_MIN: u32 = 3;
/// Seeds with which the deterministic oracle tests a smaller cluster.
const SEEDS_PER_SIZE: u64 = 24;
const TRACED_SEEDS_PER_SIZE: u64 = 4;

/// Tests smaller clusters. Changing the cluster size changes every random draw, so the
/// deterministic oracle needs several seeds.
pub fn remove_nodes(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing nodes", &best);
    if best.nodes <= NODES_MIN || has_fixed_size(&best) {
        return best;
    }
    let candidates = if shrinker.oracle.is_deterministic() {
        let (seed, smallest) = (best.seed.unwrap_or(0), resized(&best, NODES_MIN).unforked());
        let count =
            if shrinker.oracle.is_traced() { TRACED_SEEDS_PER_SIZE } else { SEEDS_PER_SIZE };
        let seeds = (0..count).map(|offset| Some(seed.wrapping_add(offset)));
        seeds.map(|seed| Settings { seed, ..smallest.clone() }).collect()
    } else {
        (NODES_MIN..best.nodes).take(2).map(|nodes| resized(&best, nodes)).collect()
    };
    shrinker.improve(best, candidates)
}

/// Tries a single node, which makes all later candidates cheaper.
pub fn keep_one_node(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    let Some(candidate) = on_one_node(&best).filter(|_| shrinker.runs_alone) else { return best };
    shrinker.report("removing nodes", &best);
    shrinker.improve(best, vec![candidate])
}

/// A script on its first node, which gets all its restarts. `None` if it has other faults.
pub fn on_one_node(scenario: &Settings) -> Option<Settings> {
    let is_possible = scenario.nodes > 1 && !scenario.op.is_empty() && !has_fixed_size(scenario);
    if !is_possible || !scenario.fault.iter().all(is_restart) {
        return None;
    }

    let mut alone = scenario.clone();
    for fault in &mut alone.fault {
        (fault.targets, fault.roles) = (node_names(&scenario.system, 1), Roles::default());
    }
    Some(resized(&alone, 1))
}

/// Whether a fault ends a node's process, and starts it again.
pub fn is_restart(fault: &ScriptedFault) -> bool {
    matches!(Group::of_fault(&fault.kind), Some(Group::Kill | Group::Restart))
}

/// The kill that may stand for a fault of a disk, at which many products exit and restart.
pub fn as_kill(fault: &ScriptedFault) -> Option<ScriptedFault> {
    let is_of_disk = Group::of_fault(&fault.kind) == Some(Group::Disk);
    is_of_disk.then(|| ScriptedFault {
        kind: "kill-one".into(),
        params: Map::new(),
        ..fault.clone()
    })
}

/// Whether the scenario names Byzantine nodes, which a smaller cluster might not tolerate.
pub fn has_fixed_size(scenario: &Settings) -> bool {
    matches!(scenario.byzantine, Some(ByzantineNodes::Named(_)))
}

/// The scenario on its first `nodes` nodes. References to other nodes are removed, as are faults
/// that are left without targets, links or voters.
fn resized(scenario: &Settings, nodes: u32) -> Settings {
    let all = node_names(&scenario.system, scenario.nodes.max(nodes));
    let remains = |id: &str| all[nodes as usize..].iter().all(|gone| gone.as_str() != id);
    let link_remains = |name: &str| {
        let link = Link::parse(name);
        link.is_some_and(|link| remains(link.from.as_str()) && remains(link.to.as_str()))
    };

    let widen = |when: &mut results::script::EventTrigger| {
        when.node = when.node.take().filter(|id| remains(id.as_str()));
        when.link = when.link.take().filter(|link| link_remains(link));
    };

    let mut fault = scenario.fault.clone();
    for fault in &mut fault {
        fault.targets.retain(|id| remains(id.as_str()));
        for role in [&mut fault.roles.leader, &mut fault.roles.node] {
            *role = role.take().filter(|id| remains(id.as_str()));
        }

        if let Some(Json::Array(links)) = fault.params.get_mut("links") {
            links.retain(|link| link.as_str().is_some_and(link_remains));
        }
        for step in
            fault.params.get_mut("members").and_then(Json::as_array_mut).into_iter().flatten()
        {
            for ids in step.as_object_mut().into_iter().flat_map(Map::values_mut) {
                if let Json::Array(ids) = ids {
                    ids.retain(|id| id.as_str().is_some_and(remains));
                }
            }
        }

        fault.when.iter_mut().for_each(widen);
    }

    fault.retain(|fault| {
        let links = fault.params.get("links").and_then(Json::as_array);
        let members = fault.params.get("members").and_then(Json::as_array).into_iter().flatten();
        let mut voters = members.map(|step| step.get("voters").and_then(Json::as_array));
        !fault.targets.is_empty()
            && links.is_none_or(|links| !links.is_empty())
            && voters.all(|voters| voters.is_some_and(|voters| !voters.is_empty()))
    });

    let mut op = scenario.op.clone();
    for op in &mut op {
        op.node = op.node.take().filter(|id| remains(id.as_str()));
        op.when.iter_mut().for_each(widen);
        op.leader = op.leader.take().filter(|id| remains(id.as_str()));
        if op.value["node"].as_str().is_some_and(|id| !remains(id)) {
            op.value["node"] = all[0].as_str().into();
        }
    }

    Settings { nodes, fault, op, ..scenario.clone() }
}

/// Resets node options to their defaults: all at once, then one by one.
pub fn reset_options(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("setting options to their defaults", &best);
    let is_set = |(name, value): &(&String, &Json)| *value != DEFAULT && *name != STEADY_TIMEOUTS;
    let set: Vec<String> =
        best.options.iter().filter(is_set).map(|(name, _)| name.clone()).collect();
    let reset = |scenario: &Settings, names: &[String]| {
        let mut reset = scenario.clone();
        reset.options.extend(names.iter().map(|name| (name.clone(), Json::from(DEFAULT))));
        reset
    };
    let mut best = shrinker.improve(best.clone(), vec![reset(&best, &set)]);
    for name in set {
        let candidate = reset(&best, &[name]);
        best = shrinker.improve(best, vec![candidate]);
    }
    best
}

/// Sets numeric options to 1. A snapshot after every entry, for example, needs fewer operations
/// than one after every tenth.
pub fn lower_options(shrinker: &Shrinker<'_>, mut best: Settings) -> Settings {
    for name in &shrinker.numeric_options {
        if let Some(candidate) = lowered_to_one(&best, name) {
            shrinker.report("lowering options", &best);
            best = shrinker.improve(best, vec![candidate]);
        }
    }
    best
}

/// The scenario with this option set to 1; `None` unless its value is a larger number.
pub fn lowered_to_one(scenario: &Settings, name: &str) -> Option<Settings> {
    (scenario.options.get(name)?.as_u64()? > 1).then(|| {
        let mut lowered = scenario.clone();
        lowered.options.insert(name.to_owned(), 1.into());
        lowered
    })
}
