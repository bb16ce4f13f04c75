//! The steps of a timeline from the traces of a family other than Raft.

use std::collections::HashSet;

use checker::families::{Event, Family, raft};
use protocol::trace::Head;
use serde::Deserialize;
use serde_json::Value as Json;

use super::{Detail, Step};
use crate::manifest::RunManifest;
use crate::{RunDir, trace_file};

/// The run's protocol family, unless that family uses Raft's events.
pub(super) fn of(run: &RunDir) -> Option<&'static Family> {
    let manifest = RunManifest::read(&run.manifest()).ok()?;
    trace_file::family_of(&manifest).filter(|family| **family != raft::FAMILY)
}

/// Appends a step per event. An outline has only restarts and rare events. Each decision is shown
/// once.
pub(super) fn push_events(
    family: &Family,
    events: Vec<Json>,
    detail: Detail,
    steps: &mut Vec<Step>,
) {
    let mut decided = HashSet::new();
    for event in events {
        let (Ok(head), Json::Object(object)) = (Head::deserialize(&event), event) else { continue };
        let event = Event::new(head, object);
        let Some(kind) = family.event_kinds().find(|it| it.name == event.name()) else { continue };
        let description = match event.name() {
            "start" if event.head.inc == 0 => continue,
            "start" => "restarts".to_owned(),
            _ if detail == Detail::Outline && kind.counted_as.is_none() => continue,
            "decide" if !decided.insert(["slot", "value"].map(|it| event.get(it).cloned())) => {
                continue;
            }
            _ => family.narrate(&event),
        };
        let Head { node, t_ns, .. } = &event.head;
        steps.push(Step::new(
            (*t_ns).max(0) as u64,
            node.as_str(),
            format!("{node} {description}"),
        ));
    }
}
