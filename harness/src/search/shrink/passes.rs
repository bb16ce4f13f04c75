//! What is left out, in which order.
//!
//! Each pass takes a failing scenario and gives back a failing one that is no larger. All of them
//! are gone through until none finds anything more, or time is up.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::NodeId;
use results::link::{Link, LinkMessage};
use results::scenario::ByzantineNodes;
use results::script::{FaultScript, OpScript, Trigger};
use results::{Resolved, Span};
use serde_json::{Map, Value as Json, json};

use super::ddmin::ddmin;
use super::shrinker::Shrinker;

/// An option of nodes that makes them draw election timeouts once a term, and its value for that.
pub const STEADY_TIMEOUTS: (&str, u64) = ("steady_timeouts", 1);

use crate::nemesis;
use crate::system::node_names;
use crate::system::options::DEFAULT;

/// Rounds over all passes.
const ROUNDS_MAX: usize = 6;
/// Seeds tried when the number of nodes changes: everything that is drawn changes with it.
const SEEDS_PER_SIZE: u64 = 24;
/// Where fewer faults are tried with several seeds: so few that follow each other come first.
const FAULTS_FEW: usize = 3;
/// The fewest nodes that still are a cluster.
const NODES_LEAST: u32 = 3;
/// A run goes on at least this long after its last event.
const MARGIN: Duration = Duration::from_millis(500);
/// Sixteenths of a run's length that are tried in its place.
const LENGTHS: [u32; 10] = [1, 2, 3, 4, 6, 8, 10, 12, 14, 15];
/// Messages picked one by one at most; a fault that touches more stays as it is.
const MESSAGES_MAX: u64 = 64;

/// The smallest scenario found that violates the same check as this one, which does.
pub fn shrink(shrinker: &Shrinker<'_>, failing: Resolved) -> Resolved {
    let mut best = failing;
    for _ in 0..ROUNDS_MAX {
        let before = best.clone();
        best = better(shrinker, best, vec![before.clone().unbranched()]);
        best = lower_numbers(shrinker, best);
        best = thinner(shrinker, best);
        best = shorten(shrinker, best, &LENGTHS);
        best = fewer_faults(shrinker, best);
        best = fewer_clients(shrinker, best);
        best = fewer_operations(shrinker, best);
        best = fewer_nodes(shrinker, best);
        best = simpler_faults(shrinker, best);
        best = plainer_options(shrinker, best);
        best = fewer_links(shrinker, best);
        best = single_messages(shrinker, best);
        best = rounder(shrinker, best);
        if best == before || shrinker.is_over() {
            break;
        }
    }
    tidy(shrinker, best)
}

/// The scenario with this seed. Another seed drops the branches, which would override it.
pub(super) fn reseeded(scenario: &Resolved, seed: Option<u64>) -> Resolved {
    match seed == scenario.seed {
        true => scenario.clone(),
        false => Resolved { seed, ..scenario.clone().unbranched() },
    }
}

/// The first candidate that fails, or what there was.
pub(super) fn better(
    shrinker: &Shrinker<'_>,
    best: Resolved,
    candidates: Vec<Resolved>,
) -> Resolved {
    let candidates: Vec<Resolved> = candidates.into_iter().filter(|one| *one != best).collect();
    match shrinker.first_failing(&candidates) {
        Some(at) => candidates.into_iter().nth(at).unwrap_or(best),
        None => best,
    }
}

/// Fewer operations all along the run: where any will do, as long as there are some at the right moment, this
/// is far quicker than leaving out stretches.
fn thinner(shrinker: &Shrinker<'_>, best: Resolved) -> Resolved {
    shrinker.show("removing operations", &best);
    let every = |nth: &usize| {
        let op = best.op.iter().step_by(*nth).cloned().collect();
        Resolved { op, ..best.clone() }
    };
    let strides = [32, 16, 8, 4, 2].iter().filter(|stride| **stride < best.op.len());
    let candidates = strides.map(every).collect();
    better(shrinker, best, candidates)
}

/// Ends earlier, after one of these sixteenths: what would come later is left out.
pub(super) fn shorten(shrinker: &Shrinker<'_>, best: Resolved, parts: &[u32]) -> Resolved {
    shrinker.show("ending earlier", &best);
    let length = best.time_limit.0;
    let cut = |share: &u32| {
        let limit = Duration::from_millis((length * *share / 16).as_millis() as u64);
        let mut fault = best.fault.clone();
        fault.retain(|fault| fault.at.0 < limit);
        let mut op = best.op.clone();
        op.retain(|op| op.at.0 < limit);
        // Without any operation clients would do what the seed says.
        (op.is_empty() == best.op.is_empty()).then(|| Resolved {
            time_limit: Span(limit.max(Duration::from_millis(1))),
            fault,
            op,
            ..best.clone()
        })
    };
    let candidates = parts.iter().filter_map(cut).collect();
    better(shrinker, best, candidates)
}

/// No longer than it takes until the last event has done its work.
fn tidy(shrinker: &Shrinker<'_>, best: Resolved) -> Resolved {
    let ops = best.op.iter().map(|op| op.at.0);
    let faults =
        best.fault.iter().map(|fault| fault.at.0 + fault.lasts.map_or(Duration::ZERO, |s| s.0));
    let last = ops.chain(faults).max().unwrap_or_default();
    let clients = best.op.iter().map(|op| op.client + 1).max().unwrap_or(best.clients);
    let limit = |margin: Duration| {
        let limit = Duration::from_millis((last + margin).as_millis() as u64 + 1);
        Span(limit.min(best.time_limit.0))
    };
    let candidates = [Duration::ZERO, MARGIN, MARGIN * 4]
        .into_iter()
        .flat_map(|margin| {
            let time_limit = limit(margin);
            let shorter = Resolved { time_limit, ..best.clone() };
            [Resolved { clients, ..shorter.clone() }, shorter]
        })
        .collect();
    better(shrinker, best, candidates)
}

pub(super) fn fewer_faults(shrinker: &Shrinker<'_>, best: Resolved) -> Resolved {
    shrinker.show("removing fault events", &best);
    let mut seed = best.seed;
    let mut first_failing = |lists: &[Vec<FaultScript>]| {
        let seeds = (0..shrinker.seeds).map(|more| seed.map(|seed| seed.wrapping_add(more)));
        // Each list with one seed, then each with the next: what fails often is found soon.
        let with = |seed: Option<u64>| {
            let of = move |fault: &Vec<FaultScript>| (fault.clone(), seed);
            lists.iter().map(of)
        };
        let candidates: Vec<Resolved> = seeds
            .flat_map(with)
            .map(|(fault, seed)| Resolved { fault, ..reseeded(&best, seed) })
            .collect();
        let at = shrinker.first_failing(&candidates)?;
        seed = candidates[at].seed;
        Some(at % lists.len())
    };
    let mut fault = best.fault.clone();
    if shrinker.seeds > 1 {
        let few = few_in_a_row(&fault);
        fault = first_failing(&few).map_or(fault, |at| few[at].clone());
    }
    let fault = ddmin(fault, first_failing);
    Resolved { fault, ..reseeded(&best, seed) }
}

/// One fault, or a few that follow each other, from the last ones back: the finding came after those.
fn few_in_a_row(faults: &[FaultScript]) -> Vec<Vec<FaultScript>> {
    let sizes = 1..=FAULTS_FEW.min(faults.len().saturating_sub(1));
    sizes.flat_map(|size| faults.windows(size).rev().map(<[FaultScript]>::to_vec)).collect()
}

fn fewer_clients(shrinker: &Shrinker<'_>, best: Resolved) -> Resolved {
    shrinker.show("removing clients", &best);
    let clients: Vec<u32> = super::explicit::clients(&best).into_keys().collect();
    if clients.len() < 2 {
        return best;
    }
    let with = |clients: &Vec<u32>| {
        let mut op = best.op.clone();
        op.retain(|op| clients.contains(&op.client));
        Resolved { op, ..best.clone() }
    };
    let kept = ddmin(clients, |lists| {
        // Without any operation clients would do what the seed says.
        let lists: Vec<&Vec<u32>> = lists.iter().filter(|list| !list.is_empty()).collect();
        let candidates: Vec<Resolved> = lists.iter().map(|list| with(list)).collect();
        shrinker.first_failing(&candidates)
    });
    if kept.is_empty() { best } else { with(&kept) }
}

fn fewer_operations(shrinker: &Shrinker<'_>, best: Resolved) -> Resolved {
    shrinker.show("removing operations", &best);
    if best.op.len() < 2 {
        return best;
    }
    let op = ddmin(best.op.clone(), |lists| {
        let lists: Vec<&Vec<OpScript>> = lists.iter().filter(|list| !list.is_empty()).collect();
        let with = |op: &Vec<OpScript>| Resolved { op: op.clone(), ..best.clone() };
        let candidates: Vec<Resolved> = lists.iter().map(|list| with(list)).collect();
        shrinker.first_failing(&candidates)
    });
    Resolved { op, ..best }
}

/// A smaller cluster. Nodes that are no more are taken out of faults and operations; since nothing
/// of what is drawn stays the same, several seeds are tried.
fn fewer_nodes(shrinker: &Shrinker<'_>, best: Resolved) -> Resolved {
    shrinker.show("removing nodes", &best);
    if best.nodes <= NODES_LEAST || has_fixed_size(&best) {
        return best;
    }
    let seed = best.seed.unwrap_or(0);
    let candidates = (0..SEEDS_PER_SIZE)
        .map(|more| Resolved {
            seed: Some(seed.wrapping_add(more)),
            ..without_nodes_above(&best, NODES_LEAST).unbranched()
        })
        .collect();
    better(shrinker, best, candidates)
}

/// Whether the scenario has Byzantine nodes, which a smaller cluster might not tolerate.
pub(super) fn has_fixed_size(scenario: &Resolved) -> bool {
    matches!(scenario.byzantine, Some(ByzantineNodes::Named(_)))
}

/// The scenario for `nodes` nodes: those beyond take the places of those that remain.
pub(super) fn without_nodes_above(scenario: &Resolved, nodes: u32) -> Resolved {
    let all = node_names(&scenario.system, scenario.nodes.max(nodes));
    let is_there = |id: &str| all[nodes as usize..].iter().all(|gone| gone.as_str() != id);
    let link_is_there = |name: &str| {
        let link = Link::parse(name);
        link.is_some_and(|link| is_there(link.from.as_str()) && is_there(link.to.as_str()))
    };
    let mut fault = scenario.fault.clone();
    for fault in &mut fault {
        fault.targets.retain(|id| is_there(id.as_str()));
        for role in [&mut fault.roles.leader, &mut fault.roles.node] {
            *role = role.take().filter(|id| is_there(id.as_str()));
        }
        if let Some(Json::Array(links)) = fault.params.get_mut("links") {
            links.retain(|link| link.as_str().is_some_and(link_is_there));
        }
        for step in
            fault.params.get_mut("members").and_then(Json::as_array_mut).into_iter().flatten()
        {
            for ids in step.as_object_mut().into_iter().flat_map(Map::values_mut) {
                if let Json::Array(ids) = ids {
                    ids.retain(|id| id.as_str().is_some_and(is_there));
                }
            }
        }
        if let Some(when) = &mut fault.when {
            when.node = when.node.take().filter(|id| is_there(id.as_str()));
            when.link = when.link.take().filter(|link| link_is_there(link));
        }
    }
    fault.retain(|fault| {
        let has_links = fault.params.get("links").and_then(Json::as_array);
        let members = fault.params.get("members").and_then(Json::as_array).into_iter().flatten();
        let mut voters = members.map(|step| step.get("voters").and_then(Json::as_array));
        !fault.targets.is_empty()
            && has_links.is_none_or(|links| !links.is_empty())
            && voters.all(|voters| voters.is_some_and(|voters| !voters.is_empty()))
    });
    let mut op = scenario.op.clone();
    for op in &mut op {
        op.node = op.node.take().filter(|id| is_there(id.as_str()));
    }
    Resolved { nodes, fault, op, ..scenario.clone() }
}

/// The nodes' options at their defaults: all of them, or one by one.
pub(super) fn plainer_options(shrinker: &Shrinker<'_>, best: Resolved) -> Resolved {
    shrinker.show("setting options to their defaults", &best);
    let is_set = |(name, value): &(&String, &Json)| *value != DEFAULT && *name != STEADY_TIMEOUTS.0;
    let set: Vec<String> = best.options.iter().filter(is_set).map(|it| it.0.clone()).collect();
    let plain = |scenario: &Resolved, names: &[String]| {
        let mut plain = scenario.clone();
        plain.options.extend(names.iter().map(|name| (name.clone(), Json::from(DEFAULT))));
        plain
    };
    let mut best = better(shrinker, best.clone(), vec![plain(&best, &set)]);
    for name in set {
        let candidate = plain(&best, &[name]);
        best = better(shrinker, best, vec![candidate]);
    }
    best
}

/// Numbers among the nodes' options at 1: a snapshot after each entry needs fewer entries than one after ten.
fn lower_numbers(shrinker: &Shrinker<'_>, best: Resolved) -> Resolved {
    let mut best = best;
    for name in &shrinker.numbers {
        if best.options.get(name).and_then(Json::as_u64) > Some(1) {
            shrinker.show("lowering options", &best);
            let mut lower = best.clone();
            lower.options.insert(name.clone(), 1.into());
            best = better(shrinker, best, vec![lower]);
        }
    }
    best
}

/// Each fault on its own: fewer targets, no condition, no halt, shorter.
pub(super) fn simpler_faults(shrinker: &Shrinker<'_>, best: Resolved) -> Resolved {
    let mut best = best;
    for at in 0..best.fault.len() {
        shrinker.show("simplifying faults", &best);
        let fault = best.fault[at].clone();
        let with = |simpler: FaultScript| {
            let mut fault = best.fault.clone();
            fault[at] = simpler;
            Resolved { fault, ..best.clone() }
        };
        let mut candidates = Vec::new();
        for key in nemesis::HALT_KEYS
            .iter()
            .chain(&["crashes"])
            .filter(|key| fault.params.contains_key(**key))
        {
            let mut simpler = fault.clone();
            simpler.params.remove(*key);
            candidates.push(with(simpler));
        }
        if !["links", nemesis::twins::ROUNDS].iter().any(|key| fault.params.contains_key(*key)) {
            for target in fault.targets.iter().filter(|_| fault.targets.len() > 1) {
                candidates
                    .push(with(FaultScript { targets: vec![target.clone()], ..fault.clone() }));
            }
            for target in fault.targets.iter().filter(|_| fault.targets.len() > 2) {
                let targets = fault.targets.iter().filter(|id| *id != target).cloned().collect();
                candidates.push(with(FaultScript { targets, ..fault.clone() }));
            }
        }
        for key in ["members", nemesis::twins::ROUNDS] {
            let Some(Json::Array(steps)) = fault.params.get(key) else { continue };
            for at in (0..steps.len()).filter(|_| steps.len() > 1) {
                let mut fewer = steps.clone();
                fewer.remove(at);
                let mut simpler = fault.clone();
                simpler.params.insert(key.into(), fewer.into());
                candidates.push(with(simpler));
            }
        }
        if let Some(when) = &fault.when {
            let plain = FaultScript { when: None, patience: None, ..fault.clone() };
            if fault.patience.is_some() {
                candidates.push(with(FaultScript { patience: None, ..fault.clone() }));
            }
            candidates.push(with(plain));
            let at_once = Trigger { after: None, ..when.clone() };
            candidates.push(with(FaultScript { when: Some(at_once), ..fault.clone() }));
            let first = Trigger { count: None, after: None, ..when.clone() };
            candidates.push(with(FaultScript { when: Some(first), ..fault.clone() }));
        }
        if let Some(probability) = fault.params.get("probability").and_then(Json::as_f64)
            && probability < 1.0
        {
            let mut simpler = fault.clone();
            simpler.params.insert("probability".into(), json!(1.0));
            candidates.push(with(simpler));
        }
        best = better(shrinker, best, candidates);
    }
    best
}

/// Fewer links of each fault.
pub(super) fn fewer_links(shrinker: &Shrinker<'_>, best: Resolved) -> Resolved {
    let mut best = best;
    for at in 0..best.fault.len() {
        let Some(Json::Array(links)) = best.fault[at].params.get("links").cloned() else {
            continue;
        };
        shrinker.show("removing links", &best);
        let with = |links: &Vec<Json>| {
            let mut fault = best.fault.clone();
            fault[at].params.insert("links".into(), Json::Array(links.clone()));
            // What a partition's sides were is no longer what it does.
            for description in ["sides", "bridge", "blocked", "ring", "zones", "spared"] {
                fault[at].params.remove(description);
            }
            fault[at].targets = senders(links);
            Resolved { fault, ..best.clone() }
        };
        let kept = ddmin(links.clone(), |lists| {
            let lists: Vec<&Vec<Json>> = lists.iter().filter(|list| !list.is_empty()).collect();
            let candidates: Vec<Resolved> = lists.iter().map(|list| with(list)).collect();
            shrinker.first_failing(&candidates)
        });
        if kept.len() < links.len() && !kept.is_empty() {
            best = with(&kept);
        }
    }
    best
}

/// The nodes that send on these links.
fn senders(links: &[Json]) -> Vec<NodeId> {
    let links = links.iter().filter_map(Json::as_str).filter_map(Link::parse);
    let nodes: BTreeSet<NodeId> = links
        .map(|link| if link.from.as_str().starts_with('c') { link.to } else { link.from })
        .filter(|node| node.as_str().starts_with('n'))
        .collect();
    nodes.into_iter().collect()
}

/// Losses on one link as single messages, if few are enough: the first so many of it.
fn single_messages(shrinker: &Shrinker<'_>, best: Resolved) -> Resolved {
    let mut best = best;
    for at in 0..best.fault.len() {
        let fault = &best.fault[at];
        let is_loss = matches!(
            fault.params.get("effect").and_then(Json::as_str),
            Some("drop" | "block" | "cut")
        );
        let link = match fault.params.get("links") {
            Some(Json::Array(links)) if links.len() == 1 => links[0].as_str().and_then(Link::parse),
            _ => None,
        };
        let Some(link) = link.filter(|_| is_loss) else { continue };
        shrinker.show("picking single messages", &best);
        let with = |numbers: &[u64]| {
            let mut fault = best.fault.clone();
            let message =
                |number: &u64| LinkMessage { link: link.clone(), number: *number }.to_string();
            let picked: Vec<String> = numbers.iter().map(message).collect();
            fault[at].params = Map::from_iter([("messages".to_owned(), json!(picked))]);
            fault[at].kind = "drop-all".into();
            fault[at].at = Span(Duration::ZERO);
            fault[at].when = None;
            fault[at].patience = None;
            fault[at].lasts = None;
            Resolved { fault, ..best.clone() }
        };
        // Most links carry far more than matters; windows of the first messages are tried.
        let windows: Vec<Vec<u64>> =
            [8, 16, 32, MESSAGES_MAX].map(|end| (0..end).collect()).to_vec();
        let candidates: Vec<Resolved> = windows.iter().map(|window| with(window)).collect();
        let Some(hit) = shrinker.first_failing(&candidates) else { continue };
        let kept = ddmin(windows[hit].clone(), |lists| {
            let lists: Vec<&Vec<u64>> = lists.iter().filter(|list| !list.is_empty()).collect();
            let candidates: Vec<Resolved> = lists.iter().map(|list| with(list)).collect();
            shrinker.first_failing(&candidates)
        });
        best = with(&kept);
    }
    best
}

/// Times in whole milliseconds, which people can read.
fn rounder(shrinker: &Shrinker<'_>, best: Resolved) -> Resolved {
    shrinker.show("rounding times", &best);
    let rounded = |digits_ms: u64| {
        let round = |span: Span| {
            let ms = span.0.as_nanos() as u64 / 1_000_000;
            Span(Duration::from_millis(ms / digits_ms * digits_ms))
        };
        let mut one = best.clone();
        for fault in &mut one.fault {
            fault.at = round(fault.at);
            fault.lasts = fault.lasts.map(|lasts| round(lasts).max(Span(Duration::from_millis(1))));
        }
        for op in &mut one.op {
            op.at = round(op.at);
        }
        one
    };
    let candidates = vec![rounded(50), rounded(10), rounded(1)];
    better(shrinker, best, candidates)
}
