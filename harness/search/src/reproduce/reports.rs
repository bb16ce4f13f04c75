//! Parses the values of nemesis events: the nodes that they name, and the effect on each.
//!
//! Jepsen's own nemeses return a map from nodes to whatever the test's `kill!` or `start!`
//! returned. Other nemeses return records of any shape, whose fields must not be taken for nodes.

use std::collections::{BTreeMap, BTreeSet};

use results::history::edn_to_json;
use serde_json::Value as Json;

use super::recording::Recording;

/// Requests that select nodes without naming them (`jepsen.nemesis.combined/db-nodes`).
const NODE_SPECS: &[&str] =
    &["one", "minority", "minority-third", "majority", "primaries", "all", "leader", "primary"];
/// Field names that must not be mistaken for node names, although their values may look like a
/// node's result.
const FIELDS: &[&str] = &[
    "status", "state", "result", "outcome", "action", "op", "type", "node", "target", "process",
    "leader", "primary", "follower", "error", "out", "err", "exit",
];

/// For each node, the peers whose packets it drops.
pub type Grudge = BTreeMap<String, Vec<String>>;
pub type Reports = BTreeMap<String, Effect>;

/// The effect that a result reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Killed,
    Paused,
    Resumed,
    Started,
    Restarted,
    /// Nothing was changed.
    Spared,
    /// The result only indicates success, as the empty output of a command does.
    Done,
    Unknown,
}

impl Effect {
    /// Parses a word, or a list that begins with one, such as `[:paused "java"]`.
    pub fn of(result: &Json) -> Effect {
        let word = match result.get(0).unwrap_or(result) {
            Json::String(word) => word.to_lowercase().replace(['_', ' '], "-"),
            Json::Null | Json::Bool(true) => return Effect::Done,
            Json::Array(items) if items.is_empty() => return Effect::Done,
            _ => return Effect::Unknown,
        };
        match &*word {
            "killed" | "crashed" => Effect::Killed,
            "paused" => Effect::Paused,
            "resumed" | "unpaused" => Effect::Resumed,
            "started" | "up" => Effect::Started,
            "restarted" => Effect::Restarted,
            "" | "ok" | "done" | "success" => Effect::Done,
            "still-alive" | "spared" | "skipped" | "noop" | "no-op" | "no-target"
            | "not-started" | "not-running" => Effect::Spared,
            _ if word.trim_start_matches("nemesis-").starts_with("already-") => Effect::Spared,
            _ => Effect::Unknown,
        }
    }
}

/// The names that are certainly nodes.
pub struct Cluster {
    known: BTreeSet<String>,
    /// Whether these are all the nodes.
    is_complete: bool,
}

impl Cluster {
    pub fn of(recording: &Recording) -> Cluster {
        if !recording.logged_nodes.is_empty() {
            let known = recording.logged_nodes.iter().cloned().collect();
            return Cluster { known, is_complete: true };
        }
        let mut known = recording.nodes.clone();
        for pair in recording.nemesis.windows(2) {
            // Keys of a result that its request also lists are nodes.
            let listed = names(&pair[0].value).into_iter();
            known.extend(listed.filter(|name| pair[1].value.get(name).is_some()));
        }
        for (node, others) in recording.nemesis.iter().filter_map(|it| grudge(&it.value)).flatten()
        {
            known.extend(others.into_iter().chain([node]));
        }
        Cluster { known, is_complete: false }
    }

    /// Whether all of these names could be nodes of the cluster.
    pub fn may_have<'a>(&self, mut names: impl Iterator<Item = &'a String>) -> bool {
        !self.is_complete || names.all(|name| self.known.contains(name))
    }

    /// Whether every name is a known node, or looks like a numbered host or an address.
    pub fn are_nodes<'a>(&self, mut names: impl Iterator<Item = &'a String>) -> bool {
        let is_host = |name: &str| {
            name.contains(|it: char| it.is_ascii_digit())
                && name.chars().all(|it| it.is_alphanumeric() || "-_.:".contains(it))
        };
        names.all(|name| self.known.contains(name) || !self.is_complete && is_host(name))
    }

    /// The effect on each node, if the value is a node, a list of nodes or a map from nodes to
    /// results.
    pub fn reports(&self, value: &Json) -> Option<Reports> {
        let Json::Object(results) = value else {
            let listed = value.as_str().map_or_else(|| names(value), |name| vec![name.to_owned()]);
            return (!listed.is_empty() && self.are_nodes(listed.iter()))
                .then(|| listed.into_iter().map(|node| (node, Effect::Done)).collect());
        };
        let reports: Reports =
            results.iter().map(|(node, result)| (node.clone(), Effect::of(result))).collect();
        let is_report = |(name, effect): (&String, &Effect)| {
            *effect != Effect::Unknown && !FIELDS.contains(&&**name)
        };
        let are_reports = !self.is_complete && reports.iter().all(is_report);
        (are_reports || self.are_nodes(reports.keys())).then_some(reports)
    }

    /// An operation's effect on each node: `Some(None)` if it succeeded without naming any, and
    /// `None` if its result is not understood.
    pub fn outcome(&self, request: &Json, result: &Json) -> Option<Option<Reports>> {
        if let Some(reports) = self.reports(result) {
            return Some(Some(reports));
        }
        let is_spec = result.as_str().is_some_and(|it| NODE_SPECS.contains(&it));
        let effect = if is_spec { Effect::Done } else { Effect::of(result) };
        // `[:killed "n1"]` names its node, and `[:killed "java"]` does not.
        let nodes = result.get(1).and_then(|it| self.reports(it)).or_else(|| self.reports(request));
        let with_effect = |all: Reports| all.into_keys().map(|node| (node, effect)).collect();
        (effect != Effect::Unknown).then(|| nodes.map(with_effect))
    }

    /// Whether two events with the same name may be a request and its result. Some histories record
    /// only results.
    pub fn may_pair(&self, request: &Json, result: &Json) -> bool {
        let Some(asked) = self.reports(request) else { return grudge(request).is_none() };
        let is_result = asked.values().any(|it| !matches!(it, Effect::Done | Effect::Unknown));
        let answered = self.reports(result).unwrap_or_default();
        !is_result && (asked.is_empty() || answered.keys().all(|node| asked.contains_key(node)))
    }

    /// Parses a grudge in the form of a request: a plain map.
    pub fn bare_grudge(&self, value: &Json) -> Option<Grudge> {
        let grudge: Grudge = serde_json::from_value(value.clone()).ok()?;
        self.are_nodes(grudge.keys().chain(grudge.values().flatten())).then_some(grudge)
    }
}

/// The map of `[:isolated grudge]` or `"Cut off grudge"`.
pub fn grudge(value: &Json) -> Option<Grudge> {
    let map = match value.as_str() {
        Some(text) => edn_to_json(&with_braces(text.strip_prefix("Cut off ")?))?,
        None => value.get(1).filter(|_| value[0] == "isolated")?.clone(),
    };
    serde_json::from_value(map).ok()
}

/// Some histories of Knossos have brackets in place of all braces.
fn with_braces(grudge: &str) -> String {
    match grudge.starts_with('[') {
        true => grudge.replace('[', "{").replace(']', "}"),
        false => grudge.to_owned(),
    }
}

/// The strings of a list.
pub fn names(value: &Json) -> Vec<String> {
    serde_json::from_value(value.clone()).unwrap_or_default()
}
