//! A run's history without its times, for comparing the runs of one seed on two builds.
//!
//! A change may move the times without changing any result, so requests and outcomes are compared.
//! Hashes by key help to tell whether two findings are equal, and reports show the first operation
//! that differs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use checker::history::Event;
use cluster::secrets::seen;
use cluster::words::truncate;
use judge::command_sources;
use results::RunDir;
use results::history::HistoryReader;
use results::ops::Op;

use crate::known::findings::key_of;

const SHOWN_CHARS: usize = 200;
/// The characters of a long operation that are shown before the difference.
const LEAD_CHARS: usize = 60;

struct Entry {
    line: u64,
    /// The time of its completion, or `u64::MAX`.
    end: u64,
    key: Option<String>,
    /// The request and its outcome.
    text: String,
    /// False for a read without a result.
    is_relevant: bool,
}

#[derive(Default)]
pub struct History {
    /// In the order of the invocations.
    entries: Vec<Entry>,
    by_key: BTreeMap<Option<String>, blake3::Hasher>,
}

impl History {
    pub fn read(run: &RunDir) -> History {
        let mut entries = Vec::from_iter(Op::all(run).map(|op| Entry {
            line: op.line,
            end: op.end(),
            key: key_of(&op),
            is_relevant: op.writes || op.is_ok(),
            text: format!("{} -> {}", op.request(), op.result()),
        }));
        entries.sort_by_key(|it| it.line);

        // The number of polls and of failed reads depends on the timing alone.
        let (mut by_key, mut latest) = (BTreeMap::<_, blake3::Hasher>::new(), BTreeMap::new());
        for Entry { key, text, .. } in entries.iter().filter(|it| it.is_relevant) {
            if latest.insert(key, text) != Some(text) {
                by_key.entry(key.clone()).or_default().update(text.as_bytes());
            }
        }
        hash_recorded(run, by_key.entry(None).or_default());
        History { entries, by_key }
    }

    /// Hashes all operations on these keys. An operation without a key concerns every key.
    pub(crate) fn hash_keys(&self, keys: &BTreeSet<Option<String>>, hasher: &mut blake3::Hasher) {
        let is_whole = keys.is_empty() || keys.contains(&None);
        for (key, own) in &self.by_key {
            if is_whole || key.is_none() || keys.contains(key) {
                hasher.update(own.finalize().as_bytes());
            }
        }
    }

    /// The operations that completed before a time.
    pub fn until(&self, time: u64) -> impl Iterator<Item = &str> {
        self.entries.iter().filter(move |it| it.end < time).map(|it| &*it.text)
    }

    /// Whether all operations, including those that test commands recorded, have the same requests
    /// and outcomes.
    pub fn is_same_as(&self, other: &History) -> bool {
        let recorded = |it: &History| it.by_key.get(&None).map(blake3::Hasher::finalize);
        self.first_difference(other).is_none() && recorded(self) == recorded(other)
    }

    pub(crate) fn has_times_of(&self, other: &History) -> bool {
        self.entries.iter().map(|it| it.end).eq(other.entries.iter().map(|it| it.end))
    }

    /// The first operation whose request or outcome differs on the base.
    pub fn first_difference(&self, base: &History) -> Option<Difference> {
        let pairs = self.entries.iter().zip(&base.entries);
        let at = pairs.take_while(|(own, its)| own.text == its.text).count();
        self.entries.get(at).or(base.entries.get(at))?;

        let text =
            |it: &History| seen::masked(it.entries.get(at).map_or("no operation", |it| &it.text));
        let (candidate, base) = (text(self), text(base));
        let common =
            candidate.chars().zip(base.chars()).take_while(|(own, its)| own == its).count();
        let excerpt = |text: &str| match common > 2 * LEAD_CHARS {
            true => {
                let rest = String::from_iter(text.chars().skip(common - LEAD_CHARS));
                truncate(text, LEAD_CHARS) + &truncate(&rest, SHOWN_CHARS - LEAD_CHARS)
            }
            false => truncate(text, SHOWN_CHARS),
        };
        Some(Difference { operation: at + 1, candidate: excerpt(&candidate), base: excerpt(&base) })
    }
}

/// Hashes the histories that test commands wrote, without their times and processes.
fn hash_recorded(run: &RunDir, hasher: &mut blake3::Hasher) {
    for source in command_sources(run).unwrap_or_default() {
        let events = HistoryReader::open_source(&source, &(Arc::new(|| false) as _));
        for Event { kind, f, key, value, .. } in events.into_iter().flatten().map_while(Result::ok)
        {
            hasher.update(format!("{kind:?} {f} {key:?} {value}\n").as_bytes());
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Difference {
    /// Its position among the invocations, from 1.
    pub operation: usize,
    pub candidate: String,
    pub base: String,
}
