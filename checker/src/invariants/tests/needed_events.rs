//! Tests PROTOCOL.md's table of the events that each check needs, by removing each kind of event
//! from a run.

use super::generate::{Raft, Step};
use super::testing::name;
use super::trace_dialects::{Dialect, in_dialects};
use super::{Invariant, Invariants, Outcome, TraceItem};

const PROTOCOL: &str = include_str!("../../../../node/protocol/PROTOCOL.md");

const EVENTS: [&str; 12] = [
    "hard", "vote", "step", "leader", "append", "trunc", "synced", "commit", "apply", "cfg",
    "read", "snap",
];

/// A run with two elections, a log conflict, a configuration change, snapshots and reads.
fn eventful_run() -> Raft {
    let mut raft = Raft::new(4, 3);
    let steps: [Step; 17] = [
        (0, 0, 15, 0),
        (15, 0, 0, 0),
        (5, 0, 0, 0),
        (9, 0, 0, 0),
        // n3 elects n2, and n1 is left with an uncommitted entry.
        (0, 1, 6, 0),
        (15, 1, 0, 0),
        (15, 1, 0, 0),
        (12, 1, 3, 0),
        (15, 1, 0, 0),
        (14, 1, 15, 0),
        (1, 1, 0, 0),
        (1, 1, 2, 0),
        (10, 0, 9, 0),
        (11, 0, 0, 0),
        (11, 1, 0, 0),
        (15, 1, 0, 0),
        (14, 1, 15, 0),
    ];
    steps.into_iter().for_each(|step| raft.step(step));
    raft
}

fn judge_all(streams: Vec<Vec<TraceItem>>) -> Vec<Outcome> {
    let names = (1..=streams.len()).map(name);
    let mut invariants = Invariants::expecting(names).promising_exactly_once(true);
    streams.into_iter().flatten().for_each(|item| invariants.push(item));
    invariants.finish().into_iter().map(|finding| finding.outcome).collect()
}

/// The events without which the invariant's outcome is not valid.
fn needed_by(invariant: Invariant) -> Vec<&'static str> {
    let raft = eventful_run();
    let holds_without = |event: &'static str| {
        let streams: Vec<_> = raft
            .items()
            .into_iter()
            .map(|stream| in_dialects(stream, &[Dialect::Without(event)]))
            .collect();
        judge_all(streams)[invariant as usize] == Outcome::Valid
    };
    assert!(holds_without("nothing"), "{invariant:?}");
    EVENTS.into_iter().filter(|event| !holds_without(event)).collect()
}

#[test]
fn the_table_of_needed_events_is_right() {
    // | `check` | `event`, `event` | … |
    let row = |invariant: &Invariant| {
        let head = format!("| `{}` | ", invariant.name());
        let row = PROTOCOL.lines().find_map(|line| line.strip_prefix(&head));
        row.unwrap_or_else(|| panic!("no row for {}", invariant.name())).split(" |").next().unwrap()
    };
    for invariant in Invariant::ALL {
        let needed = needed_by(invariant).into_iter().map(|event| format!("`{event}`"));
        let needed: Vec<String> = needed.collect();
        let needed = if needed.is_empty() { "any".to_string() } else { needed.join(", ") };
        assert_eq!(row(&invariant), needed, "{}", invariant.name());
    }
}
