//! `apply-order`: each node hands the committed commands to its state machine in order, and all hand
//! over the same.
//!
//! The evidence is a line in the node's log for each message on the `applyCh` of MIT's lab. A line names
//! the delivery before it, so a missing line cannot look like a skipped command.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader};

use cluster::manifest::Manifest;
use cluster::words::plural;
use protocol::NodeId;
use results::evidence::{Evidence, Wording};
use results::marks::RunTimes;
use results::{Check, CheckVerdict, RunDir};
use serde::Deserialize;

use super::integrity::FileDamage;
use crate::finding::{Checked, Examined, Finding, Findings};
use crate::signature::Signature;

pub const APPLY_ORDER: &str = "apply-order";

const MARKER: &str = "whitewater_apply ";

const IN_ORDER: &str = "Figure 2 of the Raft paper (All Servers) applies the entries one by one, in the order of the log.";
const ONE_SENDER: &str = "Send commands and snapshots on applyCh from one goroutine, and let a snapshot replace the commands that still wait.";
const ONE_SAVE: &str = "Save the log and the snapshot together, and after a restart begin lastApplied at the snapshot's index.";

/// A place in the sequence of commands.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Point {
    Command(u64),
    Snapshot(u64),
    /// The start of the node, with the index of the snapshot that its service has loaded.
    Start(u64),
}

impl Point {
    fn index(self) -> u64 {
        let (Point::Command(index) | Point::Snapshot(index) | Point::Start(index)) = self;
        index
    }
}

impl fmt::Display for Point {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Point::Command(index) => write!(out, "command {index}"),
            Point::Snapshot(index) => write!(out, "a snapshot that ends at index {index}"),
            Point::Start(0) => write!(out, "it started without a snapshot"),
            Point::Start(index) => {
                write!(out, "it restarted with a snapshot that ends at index {index}")
            }
        }
    }
}

#[derive(Deserialize)]
struct Delivery {
    delivered: Point,
    after: Point,
    /// The state that it has brought, unless the service was past that command.
    state: Option<State>,
}

#[derive(Deserialize)]
struct State {
    index: u64,
    /// A hash of all commands up to there.
    hash: String,
}

struct Mistake {
    anomaly: &'static str,
    /// What happened, as a sentence.
    event: String,
    rule: String,
}

impl Delivery {
    /// What is wrong with it, regardless of other nodes.
    fn mistake(&self, node: &NodeId) -> Option<Mistake> {
        let Delivery { delivered, after, .. } = *self;
        let misordered = |anomaly, effect: String| Mistake {
            anomaly,
            event: format!("{node} sent {delivered} on applyCh after {after}, {effect}."),
            rule: match after {
                Point::Start(_) => format!("{IN_ORDER} {ONE_SENDER} {ONE_SAVE}"),
                Point::Command(_) | Point::Snapshot(_) => format!("{IN_ORDER} {ONE_SENDER}"),
            },
        };

        let next = after.index().saturating_add(1);
        match (delivered, &self.state) {
            (Point::Command(index), _) if index > next => {
                Some(misordered("skipped-command", format!("and so skipped command {next}")))
            }
            (Point::Command(index), _) if index < next => {
                Some(misordered("repeated-command", "when its service was past that command".into()))
            }
            (Point::Snapshot(index), Some(state)) if state.index != index => Some(Mistake {
                anomaly: "wrong-snapshot",
                event: format!(
                    "{node} sent a snapshot on applyCh with SnapshotIndex {index}, but its data is {}.",
                    match state.index {
                        0 => "empty".to_owned(),
                        other => format!("the snapshot of index {other}"),
                    }
                ),
                rule: "Figure 13 of the Raft paper keeps a snapshot's data and its lastIncludedIndex together. \
                       Read both under one lock, and pass the data to each Save."
                    .to_owned(),
            }),
            _ => None,
        }
    }
}

/// A delivery, and the offset of its line in the log of its node.
struct Logged<'a> {
    node: &'a NodeId,
    offset: u64,
    delivery: Delivery,
}

/// The check, if the system has the feature `apply-lines`.
pub fn check(run: &RunDir, manifest: &Manifest, damage: &FileDamage) -> Option<Checked> {
    manifest.internal.has_apply_lines.then_some(())?;
    let (nodes, mut all, mut gap) = (manifest.correct_nodes(), Vec::new(), None);
    for node in &nodes {
        let path = run.node_log(node);
        let unread = File::open(&path).and_then(|it| read(node, it, &mut all)).err();
        let unread = unread.map(|error| format!("the log of {node} cannot be read: {error}"));
        gap = gap.or(damage.of_file(&path).map(str::to_owned)).or(unread);
    }

    let clock = std::cell::LazyCell::new(|| RunTimes::read(run));
    let mut found = Vec::new();
    for (Logged { node, offset, .. }, Mistake { anomaly, event, rule }) in mistakes(&all) {
        let signature = Signature::of_anomaly(APPLY_ORDER, anomaly, None);
        let evidence = Evidence { to_do: Some(rule.clone()), ..Evidence::default() };
        let wording = Some(Wording::new(&event));
        let finding = Finding { wording, ..Finding::new(APPLY_ORDER, signature, rule, evidence) };
        found.push(finding.with_headline(&event).at(Some(node), clock.of_log(node, *offset)));
    }
    found.sort_by_key(|it| it.time_ns.unwrap_or(u64::MAX));

    let examined = match &gap {
        Some(gap) => Examined::Partial { rest: format!("some deliveries, because {gap}") },
        None => Examined::EachKind,
    };
    let unviolated = match (gap, all.len()) {
        (Some(gap), _) => Check::new(APPLY_ORDER, CheckVerdict::Unknown, gap),
        (None, 0) => {
            Check::new(APPLY_ORDER, CheckVerdict::Skipped, "no node sent a command on applyCh")
        }
        (None, count) => Check::new(
            APPLY_ORDER,
            CheckVerdict::Valid,
            plural(count as u64, "message") + " on applyCh",
        ),
    };
    Some(Findings { all: found, examined }.violated().unwrap_or_else(|| unviolated.into()))
}

/// Skips a line that a kill has cut short.
fn read<'a>(node: &'a NodeId, log: impl io::Read, all: &mut Vec<Logged<'a>>) -> io::Result<()> {
    let (marker, mut offset) = (memchr::memmem::Finder::new(MARKER), 0);
    for line in BufReader::new(log).split(b'\n') {
        let line = line?;
        let json = marker.find(&line).map(|at| &line[at + MARKER.len()..]);
        let delivery = json.and_then(|it| serde_json::from_slice(it).ok());
        all.extend(delivery.map(|delivery| Logged { node, offset, delivery }));
        offset += line.len() as u64 + 1;
    }
    Ok(())
}

/// The first delivery of each node that is wrong by itself, or else the lowest index at which two differ.
/// Later ones mostly follow from these.
fn mistakes<'a>(all: &'a [Logged<'a>]) -> Vec<(&'a Logged<'a>, Mistake)> {
    let (mut by_node, mut first_states, mut different) =
        (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for logged in all {
        if let Some(mistake) = logged.delivery.mistake(logged.node) {
            by_node.entry(logged.node).or_insert((logged, mistake));
        } else if let Some(State { index, hash }) = &logged.delivery.state {
            let (other, expected) = *first_states.entry(*index).or_insert((logged.node, hash));
            if hash != expected {
                different.entry(*index).or_insert((logged, other));
            }
        }
    }

    let different = different.pop_first().filter(|_| by_node.is_empty()).map(|(index, (logged, other))| {
        let nodes = match other == logged.node {
            true => format!("Before and after a restart, {other}"),
            false => format!("{other} and {}", logged.node),
        };
        let mistake = Mistake {
            anomaly: "different-commands",
            event: format!("{nodes} sent different commands on applyCh, at or before index {index}."),
            rule: "That breaks State Machine Safety (Figure 3 of the Raft paper). An entry was applied before it was committed, or a committed one was lost or left out.".to_owned(),
        };
        (logged, mistake)
    });
    by_node.into_values().chain(different).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each log has lines such as `command 4 after snapshot 3 with 4 abc`.
    fn anomalies(logs: &[&str]) -> Vec<(&'static str, String)> {
        let line = |text: &str| {
            let words = Vec::from_iter(text.split(' '));
            let state = words
                .get(6)
                .map(|it| format!(r#","state":{{"index":{it},"hash":"{}"}}"#, words[7]));
            let (kind, index, before, earlier) = (words[0], words[1], words[3], words[4]);
            let order =
                format!(r#""delivered":{{"{kind}":{index}}},"after":{{"{before}":{earlier}}}"#);
            format!("debug output {MARKER}{{{order}{}}}\n", state.unwrap_or_default())
        };
        let (nodes, mut all) = (["n1", "n2"].map(NodeId::from), Vec::new());
        for (node, log) in nodes.iter().zip(logs) {
            let text = log.split("; ").map(line).collect::<String>() + MARKER + "{\"deliv";
            read(node, text.as_bytes(), &mut all).unwrap();
        }
        mistakes(&all).into_iter().map(|(_, it)| (it.anomaly, it.event)).collect()
    }

    #[test]
    fn a_restart_or_an_older_snapshot_may_go_back() {
        let log = "command 1 after start 0 with 1 a; command 2 after command 1 with 2 b; \
                   snapshot 1 after command 2 with 1 a; command 2 after snapshot 1; command 2 after start 1 with 2 b";
        assert_eq!(anomalies(&[log, "snapshot 2 after start 0 with 2 b"]), []);
    }

    #[test]
    fn each_mistake_has_its_sentence() {
        let cases = [
            (
                ["command 4 after command 2", "command 1 after start 0"],
                "skipped-command",
                "skipped command 3",
            ),
            (
                ["command 1 after start 0", "command 7 after snapshot 9"],
                "repeated-command",
                "n2 sent command 7",
            ),
            (
                ["snapshot 9 after start 0 with 0 0", "command 1 after start 0"],
                "wrong-snapshot",
                "is empty",
            ),
            (
                ["command 1 after start 0 with 1 a", "snapshot 1 after start 0 with 1 b"],
                "different-commands",
                "n1 and n2",
            ),
        ];
        for (logs, anomaly, words) in cases {
            let found = anomalies(&logs);
            std::assert_matches!(&found[..], [(name, event)] if *name == anomaly && event.contains(words),
                "{found:?}"
            );
        }
    }
}
