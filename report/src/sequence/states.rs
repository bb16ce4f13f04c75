//! The nodes' states at the times of the diagram's lines.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use protocol::NodeId;
use protocol::trace::Fact;
use results::manifest::RunManifest;
use results::marks::RunTimes;
use results::status_log::StatusRecord;
use results::{RunDir, window};

use crate::activity::trace_bytes;

/// Of larger traces, only the first window is read.
const TRACES_BYTES_MAX: u64 = 32 << 20;
/// The samples of this interval give the states at the start.
const SAMPLED_NS: u64 = 1_000_000_000;

pub(super) const DOWN: &str = "down";

/// For each node, the texts of its states and the times from which they hold.
pub(super) struct States(Vec<Vec<(u64, String)>>);

impl States {
    /// The states at these times. Any other time gets that of the preceding one.
    pub fn read(
        run: &RunDir,
        manifest: &RunManifest,
        clock: &RunTimes,
        times: &BTreeSet<u64>,
        first_window: Option<&RangeInclusive<u64>>,
    ) -> States {
        let whole = 0..=times.last().copied().unwrap_or(0);
        let read = first_window.filter(|_| trace_bytes(run, manifest) > TRACES_BYTES_MAX);
        let read = read.unwrap_or(&whole);
        let before = read.start().saturating_sub(SAMPLED_NS)..=*read.start();
        let samples = window::lines(&run.statuses(), "time", &before).into_iter();
        let samples = Vec::from_iter(
            samples.filter_map(|it| serde_json::from_value::<StatusRecord>(it).ok()),
        );

        let of_node = |node: &NodeId| {
            let sample = samples.iter().rfind(|it| it.node == *node);
            let incarnations = 0..manifest.incarnations.get(node).map_or(1, Vec::len).max(1) as u32;
            let events = incarnations.flat_map(|at| {
                clock.trace(run, node, at, read.clone()).map(move |(time, line)| (at, time, line))
            });

            let (mut events, mut state) =
                (events.peekable(), sample.map_or_default(State::sampled));
            let mut changes: Vec<(u64, String)> = Vec::new();
            for &time in times {
                while let Some((incarnation, _, line)) = events.next_if(|(_, own, _)| *own <= time)
                {
                    state.apply(incarnation, &line);
                }
                let running =
                    clock.lifetimes(node).take_while(|(_, start, _)| *start <= time).last();
                let text = match running {
                    _ if clock.is_down(node, time) => DOWN.to_owned(),
                    _ if !read.contains(&time) => String::new(),
                    Some((incarnation, ..)) if incarnation > state.incarnation => {
                        "started".to_owned()
                    }
                    _ => state.text(),
                };
                if changes.last().is_none_or(|(_, last)| *last != text) {
                    changes.push((time, text));
                }
            }
            changes
        };
        States(manifest.nodes.iter().map(of_node).collect())
    }

    /// A node's state in one line. `None` if nothing is known.
    pub fn at(&self, column: usize, time: u64) -> Option<String> {
        let changes = self.0.get(column)?;
        let (_, text) = changes[..changes.partition_point(|(since, _)| *since <= time)].last()?;
        (!text.is_empty()).then(|| text.replace('\n', ", "))
    }

    /// The script's input.
    pub fn changes(&self) -> &[Vec<(u64, String)>] {
        &self.0
    }
}

/// The known part of a node's Raft state.
#[derive(Default)]
struct State {
    incarnation: u32,
    role: Option<String>,
    term: Option<u64>,
    vote: Option<NodeId>,
    /// The index and the term of its last entry.
    last: Option<(u64, Option<u64>)>,
    commit: Option<u64>,
}

impl State {
    fn sampled(sample: &StatusRecord) -> State {
        let (role, term, commit) =
            (Some(sample.role.clone()), Some(sample.term), Some(sample.commit));
        State { incarnation: sample.incarnation, role, term, commit, ..State::default() }
    }

    fn apply(&mut self, incarnation: u32, line: &[u8]) {
        let Ok((event, fact)) = Fact::parse(line) else { return };
        if incarnation != self.incarnation {
            *self = State { incarnation, ..State::default() };
        }
        if self.term.replace(event.head.term) < Some(event.head.term) {
            // A partial trace may not show that a leader steps down.
            self.role.take_if(|role| role == "leader");
            self.vote = None;
        }

        match fact.ev.as_str() {
            "start" => {
                (self.role, self.vote) = (Some("follower".to_owned()), fact.vote);
                self.last = fact.last.map(|index| (index, fact.last_term));
            }
            "leader" => self.role = Some("leader".to_owned()),
            "step" => self.role = fact.role,
            "vote" if fact.granted == Some(true) && !fact.pre => self.vote = fact.cand,
            "append" if let Some(last) = fact.ents.last() => {
                self.last = Some((last.0, Some(last.1)))
            }
            "trunc" => self.last = fact.from_idx.map(|from| (from.saturating_sub(1), None)),
            // The entries after the snapshot may or may not have been kept.
            "snap" if fact.op.as_deref() == Some("install") => {
                let is_beyond = |index: &u64| self.last.is_none_or(|(last, _)| last <= *index);
                self.last = fact.idx.filter(is_beyond).map(|index| (index, fact.entry_term));
            }
            "commit" => self.commit = fact.idx.or(self.commit),
            _ => {}
        }
    }

    fn text(&self) -> String {
        let parts = [
            self.role.clone(),
            self.term.map(|it| format!("term {it}")),
            self.vote.as_ref().map(|it| format!("voted for {it}")),
            self.last.map(|(index, term)| {
                format!("log to {index}{}", term.map_or_default(|it| format!(" of term {it}")))
            }),
            self.commit.map(|it| format!("commit {it}")),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join("\n")
    }
}
