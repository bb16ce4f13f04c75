//! Finds the node that printed each segment (sequence of lines) whose lines have no field `node`.
//!
//! The name of the file, or the prefix that a log collector added, gives a label. Such a label need
//! not be the id that votes use. A leader's vote shows its real id.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;

use super::file::LogFile;
use super::segments::Segment;

/// The node of each of these segments.
pub fn nodes(segments: &[&Segment], files: &[LogFile]) -> Vec<NodeId> {
    if let Some(all) = segments.iter().map(|it| it.replica.node.clone()).collect() {
        return all;
    }

    let labels = labels(segments, files);
    let ids = BTreeSet::from_iter(segments.iter().flat_map(|it| &it.named));
    if ids.len() > checker::invariants::NODES_MAX {
        return labels.iter().map(NodeId::new).collect();
    }

    let mut leaders = BTreeMap::new();
    for (segment, label) in segments.iter().zip(&labels) {
        if let Some(id) = &segment.own_id {
            leaders.entry(label).or_insert(id);
        }
    }

    let agreements = Vec::from_iter(
        leaders.iter().filter_map(|(label, id)| Some(resembling(label, &ids)? == *id)),
    );
    let are_misleading = !agreements.is_empty() && !agreements.contains(&true);
    let id_of = |label: &String| match (leaders.get(label).copied(), are_misleading) {
        (Some(id), true) => id.clone(),
        (None, true) => NodeId::new(format!("the writer of {label}")),
        (id, false) => {
            resembling(label, &ids).or(id).cloned().unwrap_or_else(|| NodeId::new(label))
        }
    };
    segments
        .iter()
        .zip(&labels)
        .map(|(it, label)| it.replica.node.clone().unwrap_or_else(|| id_of(label)))
        .collect()
}

/// A segment's origin if its file has several, or else the last part of its path that differs
/// between the logs.
fn labels(segments: &[&Segment], files: &[LogFile]) -> Vec<String> {
    let mut origins: BTreeMap<usize, BTreeSet<&String>> = BTreeMap::new();
    for segment in segments {
        origins.entry(segment.file).or_default().extend(&segment.replica.origin);
    }
    // Compose numbers the containers of a service.
    let are_unscaled =
        origins.values().flatten().all(|it| it.ends_with("-1") || it.ends_with("_1"));

    let part = |file: usize, up: usize| files[file].log.iter().nth_back(up).unwrap_or_default();
    let differs =
        |up: &usize| origins.keys().any(|it| part(*it, *up) != part(segments[0].file, *up));
    let up = (0..files[segments[0].file].log.iter().count()).find(differs).unwrap_or(0);

    let label = |segment: &&Segment| match &segment.replica.origin {
        Some(origin) if origins.values().any(|it| it.len() > 1) => {
            origin[..origin.len() - if are_unscaled { "-1".len() } else { 0 }].to_owned()
        }
        _ => part(segment.file, up).to_string_lossy().into_owned(),
    };
    segments.iter().map(label).collect()
}

/// The id that is a label or its first word, or else the only one with the same last number.
fn resembling<'a>(label: &str, ids: &BTreeSet<&'a NodeId>) -> Option<&'a NodeId> {
    let word = label.split(['.', '/']).next().unwrap_or(label);
    if let Some(equal) =
        [label, word].iter().find_map(|name| ids.iter().find(|it| it.as_str() == *name))
    {
        return Some(equal);
    }

    let number = |text: &str| {
        text.rsplit(|it: char| !it.is_ascii_digit()).find_map(|it| it.parse::<u64>().ok())
    };
    let own = number(label)?;
    let mut alike = ids.iter().filter(|it| number(it.as_str()) == Some(own));
    alike.next().copied().filter(|_| alike.next().is_none())
}
