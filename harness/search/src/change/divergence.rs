//! Finds the time at which the lockstep runs of one seed on two builds first differ.
//!
//! If the runs were equal until just before a failure that only the changed build has, that failure
//! probably comes from the change.

use std::fs::File;
use std::io::{BufRead as _, BufReader};

use results::{RunDir, message_log};
use serde_json::Value as Json;

/// An event of the history, or a message: its time, and a digest of the whole record.
type Event = (u64, blake3::Hash);

/// The time of the first operation or message that differs; `u64::MAX` if none does.
pub fn first(one: &RunDir, other: &RunDir) -> u64 {
    let of_history = first_difference(&history(one), &history(other));
    of_history.min(first_difference(&messages(one), &messages(other)))
}

fn first_difference(one: &[Event], other: &[Event]) -> u64 {
    let at = one.iter().zip(other).take_while(|(own, its)| own == its).count();
    let differing = one.get(at).into_iter().chain(other.get(at));
    differing.map(|(time, _)| *time).min().unwrap_or(u64::MAX)
}

fn history(run: &RunDir) -> Vec<Event> {
    let lines =
        File::open(run.history()).into_iter().flat_map(|it| BufReader::new(it).split(b'\n'));
    let event = |line: Vec<u8>| {
        let time = serde_json::from_slice::<Json>(&line).ok()?["time"].as_u64()?;
        Some((time, blake3::hash(&line)))
    };
    lines.map_while(Result::ok).filter_map(event).collect()
}

fn messages(run: &RunDir) -> Vec<Event> {
    let mut all = Vec::new();
    // A run without a log of messages is compared by its history.
    let _ = message_log::each(&run.messages(), |message| {
        all.push((message.time, blake3::hash(format!("{message:?}").as_bytes())));
    });
    all
}
