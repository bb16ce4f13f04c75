//! Records the distinct file operations and code locations (*sites*) that nodes reach under ptrace.
//!
//! The guided search uses them as coverage feedback, to choose later runs. To bound the record,
//! only the 1st, 2nd, 4th, … occurrence of a file operation is kept.

use std::collections::HashMap;
use std::path::Path;

use protocol::NodeId;
use results::coverage_events::{CoverageEvent, template};
use tracer::CrashPoint;

use super::limits;
use crate::coordinator::event::Nanos;

/// The maximum number of distinct events that a run tracks. Further ones are ignored.
const DISTINCT_MAX: usize = 2_000;

#[derive(Default)]
pub(super) struct Sightings {
    /// The 1st, 2nd, 4th, … occurrence of each distinct event.
    pub(super) noted: Vec<CoverageEvent>,
    occurrences: HashMap<String, u64>,
    /// For each host, the start of its latest time slice with file operations, and the number of
    /// file operations in that slice.
    operations: HashMap<usize, (Nanos, u32)>,
}

impl Sightings {
    /// Records a file operation in the time slice that began at `since`.
    pub(super) fn file(&mut self, since: Nanos, node: &NodeId, point: &CrashPoint) {
        let (began, count) = self.operations.entry(point.host).or_default();
        let before = if std::mem::replace(began, since) == since { *count } else { 0 };
        *count = before + 1;
        // Record only operations on the data directory: logs and temporary files hold no state.
        let data = Path::new(limits::FOLDER).join("data");
        if point.path.starts_with(&data) || point.path.as_os_str().is_empty() {
            let path = point.path.strip_prefix(&data).unwrap_or(&point.path).to_string_lossy();
            self.note(since, node, format!("{} {}", point.op, template(&path)), Some(before));
        }
    }

    /// Records the first hit of a site, in the time slice that began at `since`.
    pub(super) fn site(&mut self, since: Nanos, node: &NodeId, name: &str) {
        let event = CoverageEvent::new(since, node.clone(), name.to_owned(), None);
        self.noted.push(CoverageEvent { is_site: true, ..event });
    }

    fn note(&mut self, time: Nanos, node: &NodeId, what: String, halt_after: Option<u32>) {
        if self.occurrences.len() < DISTINCT_MAX || self.occurrences.contains_key(&what) {
            let count = self.occurrences.entry(what.clone()).or_default();
            *count += 1;
            if count.is_power_of_two() {
                self.noted.push(CoverageEvent::new(time, node.clone(), what, halt_after));
            }
        }
    }
}
