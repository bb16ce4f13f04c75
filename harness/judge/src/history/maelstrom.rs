//! The workload and the consistency models of a test in a Maelstrom store.
//!
//! A test is stored as `store/<workload>/<start time>/`, and its `jepsen.log` begins with the
//! options of the test, one per line. Logs are often left out of repositories; the path then names
//! the workload.

use std::sync::Arc;

use checker::history::EventKind;
use checker::transactions::Isolation;
use results::history::{HistoryReader, HistorySource};
use results::{Check, CheckVerdict};

use crate::CheckerChoice;
use crate::watch::Watch;

/// Maelstrom's workloads: name, our model, and the operations that a meaningful test completes.
const WORKLOADS: [(&str, &str, &[&str]); 10] = [
    ("broadcast", "g-set", &["broadcast", "read"]),
    ("echo", "echo", &["echo"]),
    ("g-counter", "pn-counter", &["add", "read"]),
    ("g-set", "g-set", &["add", "read"]),
    ("kafka", "kafka", &["send", "poll"]),
    ("lin-kv", "cas-register", &["write", "read", "cas"]),
    ("pn-counter", "pn-counter", &["add", "read"]),
    ("txn-list-append", "list-append", &["txn"]),
    ("txn-rw-register", "rw-register", &["txn"]),
    ("unique-ids", "unique-ids", &["generate"]),
];

/// The part of the log that is searched for the options.
const LOG_BYTES_MAX: u64 = 1 << 20;

/// A stored test.
pub struct Test {
    pub model: CheckerChoice,
    /// Its `--consistency-models`, if the log exists.
    pub levels: Option<Vec<Isolation>>,
    /// Why there is nothing to judge, if the test ended before its first operation.
    pub aborted: Option<String>,
    operations: &'static [&'static str],
}

impl Test {
    /// The test that a history belongs to, if any.
    pub fn of(source: &HistorySource, watch: &Arc<Watch>) -> Option<Test> {
        if !source.is_lasting() {
            return None;
        }
        let log = source.jepsen_log(LOG_BYTES_MAX);
        let log = String::from_utf8_lossy(log.as_deref().unwrap_or_default());
        if log.contains("Running test") && !log.contains("maelstrom") {
            return None;
        }
        let workload = option(&log, "workload").or_else(|| workload_in_path(source))?;
        let (_, model, operations) = WORKLOADS.iter().find(|(name, ..)| *name == workload)?;
        // A Jepsen test may have the same name but another workload.
        let mut events = HistoryReader::open_source(source, &watch.for_reader()).ok()?;
        let is_known = |f: &str| operations.contains(&f) || matches!(f, "assign" | "crash");
        let first = events.next();
        if matches!(&first, Some(Ok(first)) if !is_known(&first.f)) {
            return None;
        }
        let aborted = first.and_then(Result::err).filter(|_| source.name().ends_with("jepsen.log"));
        let aborted = aborted.map(|error| format!("the test left no history: {error}"));
        let levels = option(&log, "consistency-models");
        let levels = levels.and_then(|names| names.split(',').map(|it| it.parse().ok()).collect());
        Some(Test { model: model.parse().ok()?, levels, aborted, operations })
    }

    /// An `unknown` check if some kind of operation never succeeded, which makes the test vacuous.
    pub fn activity(&self, source: &HistorySource, watch: &Arc<Watch>) -> Option<Check> {
        let mut missing = self.operations.to_vec();
        for event in HistoryReader::open_source(source, &watch.for_reader()).ok()? {
            let event = event.ok()?;
            missing.retain(|f| event.kind != EventKind::Ok || **f != *event.f);
            if missing.is_empty() {
                return None;
            }
        }
        let reason = format!("no {} succeeded", missing.join(" and no "));
        Some(Check::new("activity", CheckVerdict::Unknown, reason))
    }
}

/// The keyword or keywords of an option in the printed test, separated by commas.
fn option(log: &str, name: &str) -> Option<String> {
    let (_, value) = log.split_once(&format!("\n :{name}"))?;
    let value = value.trim_start();
    let keywords = match value.strip_prefix(['(', '[']) {
        Some(list) => list.split([')', ']']).next()?,
        None => value.split(['\n', '}']).next()?,
    };
    let names: Option<Vec<&str>> =
        keywords.split_whitespace().map(|it| it.strip_prefix(':')).collect();
    Some(names?.join(",").trim_end_matches(',').to_owned())
}

fn workload_in_path(source: &HistorySource) -> Option<String> {
    // Resolve the symlink `store/latest`. That fails for a path into an archive, which is then used
    // as given.
    let path = std::fs::canonicalize(source.name()).unwrap_or_else(|_| source.name().to_owned());
    let mut folders = path.parent()?.iter().rev();
    let started = folders.next()?.to_str()?;
    let is_date = |(date, _): (&str, &str)| date.len() == 8 && date.parse::<u32>().is_ok();
    let is_test = started == "latest" || started.split_once('T').is_some_and(is_date);
    folders.next().filter(|_| is_test)?.to_str().map(str::to_owned)
}
