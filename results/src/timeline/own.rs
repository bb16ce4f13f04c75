//! What a Raft did by itself: elections, snapshots, truncations and catch-ups.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use serde::Deserialize;
use serde_json::Value as Json;
use serde_json::value::RawValue;

use super::Step;
use crate::marks::RunTimes;
use crate::observers::Observed;
use crate::{RunDir, RunManifest, window};

/// A follower that lacks a committed entry for this long has fallen behind.
const LAG_NS: u64 = 500_000_000;

/// The steps of each kind, in time order.
type Kinds = BTreeMap<&'static str, Vec<Step>>;

/// The fields of a trace event that matter here. A whole event takes three times as long to parse.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    ev: String,
    op: Json,
    term: Json,
    idx: Json,
    from_idx: Json,
    ents: Option<Box<RawValue>>,
}

impl Fields {
    fn last_entry(&self) -> Option<u64> {
        let entries: Vec<Vec<&RawValue>> = serde_json::from_str(self.ents.as_ref()?.get()).ok()?;
        entries.last()?.first()?.get().parse().ok()
    }
}

struct Event {
    node: NodeId,
    time: u64,
    fields: Fields,
}

/// The latest `most` steps of each kind that the traces of all groups show up to a time.
pub fn own_steps(run: &RunDir, until: u64, most: usize) -> Vec<Step> {
    let observed = RunManifest::read(&run.manifest()).and_then(|it| Observed::read(run, &it));
    let groups = observed.ok().flatten().unwrap_or_default().groups.into_iter().enumerate();
    let groups = groups.map(|(at, name)| (run.of_group(at), format!(", in group {name}")));

    let (clock, mut kinds) = (RunTimes::read(run), Kinds::new());
    for (traces, suffix) in [(run.clone(), String::new())].into_iter().chain(groups) {
        let event = |node: &NodeId, time, line: &[u8]| {
            Some(Event { node: node.clone(), time, fields: serde_json::from_slice(line).ok()? })
        };
        let mut events = window::read_traces(&traces, &clock, &(0..=until), event);
        events.sort_by_cached_key(|it| it.time);
        add_group(&events, &suffix, &mut kinds);
    }

    let latest = |mut steps: Vec<Step>| {
        steps.sort_by_key(|it| it.time);
        steps.split_off(steps.len().saturating_sub(most))
    };
    let mut steps = Vec::from_iter(kinds.into_values().flat_map(latest));
    steps.sort_by_key(|it| it.time);
    steps
}

fn add_group(events: &[Event], suffix: &str, kinds: &mut Kinds) {
    let (mut leaders, mut progress) = (BTreeSet::new(), Progress::default());
    for event in events {
        let (node, time, fields) = (event.node.as_str(), event.time, &event.fields);
        let mut add = |kind: &'static str, detail: String| {
            let step = Step::new(time, node, format!("{node} {kind}{detail}{suffix}"));
            kinds.entry(kind).or_default().push(step);
        };
        let index = |label: &str, field: &Json| {
            field.as_u64().map_or_default(|it| format!(" {label} index {it}"))
        };

        match (fields.ev.as_str(), fields.op.as_str().unwrap_or_default()) {
            ("leader", _) if leaders.insert((node, fields.term.as_u64())) => {
                add("becomes the leader", String::new());
            }
            ("snap", "take") => add("takes a snapshot", index("up to", &fields.idx)),
            ("snap", "install") => add("installs a snapshot", index("up to", &fields.idx)),
            ("trunc", _) => add("truncates its log", index("from", &fields.from_idx)),
            _ => {}
        }
        if let Some(from) = progress.catches_up(event) {
            add("catches up", format!(" from index {from} to {}", progress.committed));
        }
    }
}

#[derive(Default)]
struct Follower {
    last_index: u64,
    /// When it first lacked a committed entry, and its last index then.
    behind: Option<(u64, u64)>,
}

#[derive(Default)]
struct Progress<'a> {
    committed: u64,
    nodes: BTreeMap<&'a str, Follower>,
}

impl<'a> Progress<'a> {
    /// If this event ends a node's long lag, returns the index at which the lag began.
    fn catches_up(&mut self, event: &'a Event) -> Option<u64> {
        let (kind, time) = (event.fields.ev.as_str(), event.time);
        let index = match kind {
            "append" => event.fields.last_entry()?,
            "ack" | "commit" | "snap" => event.fields.idx.as_u64()?,
            _ => return None,
        };

        let node = self.nodes.entry(event.node.as_str()).or_default();
        node.last_index = node.last_index.max(index);
        let ended = node.behind.take_if(|_| index >= self.committed);

        if kind == "commit" && index > self.committed {
            self.committed = index;
            for node in self.nodes.values_mut().filter(|it| it.last_index < index) {
                node.behind.get_or_insert((time, node.last_index));
            }
        }
        ended.filter(|(since, _)| time - since >= LAG_NS).map(|(_, from)| from)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_long_lag_is_a_catch_up_and_later_steps_are_omitted() {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create_unlinked(out.path(), 0, || 0).unwrap();
        let write = |node: &str, events: &[(u64, &str, u64)]| {
            let line = |(ms, ev, idx): &(u64, &str, u64)| {
                let event =
                    json!({ "t_ns": ms * 1_000_000, "ev": ev, "idx": idx, "op": "install" });
                format!("{event}\n")
            };
            run.create_node_dir(&node.into()).unwrap();
            let text: String = events.iter().map(line).collect();
            std::fs::write(run.node_trace(&node.into(), 0), text).unwrap();
        };
        write("n1", &[(1, "leader", 0), (2, "leader", 0), (10, "commit", 2), (900, "commit", 9)]);
        write("n2", &[(5, "ack", 1), (11, "ack", 2), (901, "ack", 9), (2_000, "leader", 0)]);
        write("n3", &[(5, "ack", 1), (950, "snap", 7), (960, "ack", 9)]);

        let steps = own_steps(&run, 1_000_000_000, 9).into_iter().map(|it| it.text);
        let expected = [
            "n1 becomes the leader",
            "n3 installs a snapshot up to index 7",
            "n3 catches up from index 1 to 9",
        ];
        assert_eq!(Vec::from_iter(steps), expected);
    }
}
