//! Passes that remove and simplify scripted faults.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::nemesis;
use protocol::NodeId;
use protocol::launch::Disk;
use results::fault_group::Group;
use results::link::{Link, LinkMessage};
use results::script::{EventTrigger, ScriptedFault};
use results::{Settings, Span};
use serde_json::{Map, Value as Json, json};

use super::nodes::as_kill;
use super::{ddmin_nonempty, first_failing_reseeded, remove_kinds, reseeded, sweep_items};
use crate::shrink::ddmin::ddmin;
use crate::shrink::shrinker::Shrinker;

/// The maximum number of faults in one of the [`short_windows`].
const WINDOW_MAX: usize = 3;
/// Lengths of the message prefixes that [`drop_single_messages`] tests.
const MESSAGE_PREFIXES: [u64; 4] = [8, 16, 32, 64];

pub fn remove_all_faults(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing fault events", &best);
    let candidate = Settings { fault: Vec::new(), ..best.clone() };
    shrinker.improve(best, vec![candidate])
}

/// Tries kills without power loss, which a reader can repeat with a signal.
pub fn keep_unsynced_writes(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("simplifying faults", &best);
    let candidate = Settings { disk: Disk::Real, disk_model: None, ..best.clone() };
    let candidates = Vec::from_iter((!best.fault.is_empty()).then_some(candidate));
    shrinker.improve(best, candidates)
}

/// Removes whole groups of faults. Each operator action is a group of its own.
pub fn remove_fault_kinds(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing kinds of fault", &best);
    let with = |fault| Settings { fault, ..best.clone() };
    remove_kinds(
        shrinker,
        &best.fault,
        |it| Group::of_fault(&it.kind).map_or(&it.kind, |group| group.name()),
        with,
    )
}

pub fn sweep_faults(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing fault events", &best);
    let with = |fault| Settings { fault, ..best.clone() };
    sweep_items(shrinker, best.fault.clone(), with)
}

/// Runs ddmin on the faults. If each subset is tested with several seeds, the search continues with
/// the seed that failed.
pub fn remove_faults(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing fault events", &best);
    let mut seed = best.seed;
    let mut first_failing = |lists: &[Vec<ScriptedFault>]| {
        let with = |fault| Settings { fault, ..best.clone() };
        first_failing_reseeded(
            shrinker,
            &Vec::from_iter(lists.iter().cloned().map(with)),
            &mut seed,
        )
    };
    let mut fault = best.fault.clone();
    if shrinker.oracle.is_traced() {
        let windows = short_windows(&fault);
        fault = first_failing(&windows).map_or(fault, |at| windows[at].clone());
    }
    let fault = ddmin(fault, first_failing);
    Settings { fault, ..reseeded(&best, seed) }
}

/// All short windows of consecutive faults, shortest first. Among windows of equal length, the
/// latest comes first, because it is closest to the finding.
fn short_windows(faults: &[ScriptedFault]) -> Vec<Vec<ScriptedFault>> {
    let sizes = 1..=WINDOW_MAX.min(faults.len().saturating_sub(1));
    sizes.flat_map(|size| faults.windows(size).rev().map(<[ScriptedFault]>::to_vec)).collect()
}

/// Replaces each fault by the first of its [`simplifications`] with which the scenario still fails.
pub fn simplify_faults(shrinker: &Shrinker<'_>, mut best: Settings) -> Settings {
    for at in 0..best.fault.len() {
        shrinker.report("simplifying faults", &best);
        let with = |simpler: ScriptedFault| {
            let mut candidate = best.clone();
            candidate.fault[at] = simpler;
            candidate
        };
        let candidates = simplifications(&best.fault[at]).into_iter().map(with).collect();
        best = shrinker.improve(best, candidates);
    }
    best
}

/// Variants of a fault as a plain kill, without a halt or crashes, with fewer targets or steps, with a
/// simpler trigger, or with probability 1.
fn simplifications(fault: &ScriptedFault) -> Vec<ScriptedFault> {
    let with_param = |key: &str, value: Json| {
        let mut simpler = fault.clone();
        simpler.params.insert(key.into(), value);
        simpler
    };

    let mut variants = Vec::from_iter(as_kill(fault));
    for key in nemesis::HALT_KEYS.iter().chain(&["crashes", nemesis::kinds::stall::BURSTS]) {
        let mut simpler = fault.clone();
        if simpler.params.remove(*key).is_some() {
            variants.push(simpler);
        }
    }

    if !["links", nemesis::kinds::twins::ROUNDS].iter().any(|key| fault.params.contains_key(*key)) {
        for target in fault.targets.iter().filter(|_| fault.targets.len() > 1) {
            variants.push(ScriptedFault { targets: vec![target.clone()], ..fault.clone() });
        }
        for target in fault.targets.iter().filter(|_| fault.targets.len() > 2) {
            let targets = fault.targets.iter().filter(|id| *id != target).cloned().collect();
            variants.push(ScriptedFault { targets, ..fault.clone() });
        }
    }

    for key in ["members", nemesis::kinds::twins::ROUNDS] {
        let Some(Json::Array(steps)) = fault.params.get(key) else { continue };
        for at in (0..steps.len()).filter(|_| steps.len() > 1) {
            let mut fewer = steps.clone();
            fewer.remove(at);
            variants.push(with_param(key, fewer.into()));
        }
    }

    if let Some(when) = &fault.when {
        if fault.patience.is_some() {
            variants.push(ScriptedFault { patience: None, ..fault.clone() });
        }
        // Keep a site trigger and move the fault to time zero instead. A stall cannot happen
        // without its site, and the faults injected during the stall must stay tied to the same
        // site.
        variants.push(match when.site {
            Some(_) => ScriptedFault { at: Span::default(), ..fault.clone() },
            None => ScriptedFault { when: None, patience: None, ..fault.clone() },
        });
        let undelayed = EventTrigger { after: None, ..when.clone() };
        let first_match = EventTrigger { count: None, ..undelayed.clone() };
        for when in [undelayed, first_match] {
            variants.push(ScriptedFault { when: Some(when), ..fault.clone() });
        }
    }

    if fault.params.get("probability").and_then(Json::as_f64).is_some_and(|it| it < 1.0) {
        variants.push(with_param("probability", json!(1.0)));
    }
    variants
}

/// Runs ddmin on the links of each network fault.
pub fn remove_links(shrinker: &Shrinker<'_>, mut best: Settings) -> Settings {
    for at in 0..best.fault.len() {
        let Some(Json::Array(links)) = best.fault[at].params.get("links").cloned() else {
            continue;
        };
        shrinker.report("removing links", &best);
        let with = |links: &[Json]| {
            let mut fault = best.fault.clone();
            fault[at].params.insert("links".into(), links.into());
            // These parameters describe the original partition, not the subset of its links.
            for description in nemesis::LINK_DESCRIPTIONS {
                fault[at].params.remove(description);
            }
            fault[at].targets = senders(links);
            Settings { fault, ..best.clone() }
        };
        let kept = ddmin_nonempty(shrinker, links.clone(), with);
        if kept.len() < links.len() {
            best = with(&kept);
        }
    }
    best
}

/// The sending node of each link. For a link from a client, the receiving node.
fn senders(links: &[Json]) -> Vec<NodeId> {
    let links = links.iter().filter_map(Json::as_str).filter_map(Link::parse);
    let nodes: BTreeSet<NodeId> = links
        .map(|link| if link.from.as_str().starts_with('c') { link.to } else { link.from })
        .filter(|node| node.as_str().starts_with('n'))
        .collect();
    nodes.into_iter().collect()
}

/// Replaces message loss on a single link by a list of dropped messages. It finds a prefix of the
/// link's messages whose loss suffices, and runs ddmin on that prefix.
pub fn drop_single_messages(shrinker: &Shrinker<'_>, mut best: Settings) -> Settings {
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
        shrinker.report("picking single messages", &best);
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
            Settings { fault, ..best.clone() }
        };
        let prefixes = MESSAGE_PREFIXES.map(|end| Vec::from_iter(0..end));
        let candidates = prefixes.each_ref().map(|prefix| with(prefix));
        let Some(hit) = shrinker.first_failing(&candidates) else { continue };
        let kept = ddmin_nonempty(shrinker, prefixes[hit].clone(), with);
        best = with(&kept);
    }
    best
}
