//! The fields in which two states differ.
//!
//! The workload `api` compares the states that it reads from nodes, and reports these fields. Each
//! has a *general path*: its path without the positions, ids and random names that vary between
//! runs. Two values of the barrier write (the *fence*) do not count as a difference.

use std::collections::BTreeSet;

use cluster::difference::{self, ANY, Difference, pointer};
use cluster::manifest::DifferingField;
use cluster::programs::runner::shows_fence;
use cluster::system::api::{Api, Read};
use serde_json::Value as Json;

use super::scanner::Sample;

/// The first difference at each general path.
pub fn differing(api: &Api, samples: [&Sample; 2]) -> Vec<DifferingField> {
    let (mut all, mut paths) = (Vec::new(), BTreeSet::new());
    each_difference(api, samples, |field, _| {
        if paths.insert(field.path.clone()) {
            all.push(field);
        }
    });
    all
}

/// Visits every difference. Refusals are all alike, since they may name their node, and so are two
/// fences.
pub fn each_difference(
    api: &Api,
    samples: [&Sample; 2],
    mut visit: impl FnMut(DifferingField, &Difference<'_>),
) {
    let [one, other] = samples;
    let is_fence = |found: &Difference<'_>| {
        let shows = |(value, sample): (Option<&Json>, &Sample)| {
            value.is_some_and(|it| !it.is_array() && shows_fence(&it.to_string(), sample.fence))
        };
        one.fence != other.fence && found.values.into_iter().zip(samples).all(shows)
    };

    let values = one.values.iter().zip(&other.values);
    for (at, (read, values)) in api.reads.iter().zip(values).enumerate() {
        let [first, second] = match values {
            (Err(_), Err(_)) => continue,
            (one, other) if one == other => [Json::Null, Json::Null],
            (one, other) => [one, other]
                .map(|it| it.clone().unwrap_or_else(|why| format!("refused: {why}").into())),
        };
        let mut found = difference::between(&first, &second);
        found.retain(|it| !is_fence(it));

        // Any other difference may have moved the blank lines.
        let lines = one.lines.get(&at).zip(other.lines.get(&at)).filter(|_| found.is_empty());
        let lists = lines.and_then(|(one, other)| one.difference(other));
        found.extend(
            lists.iter().map(|it| Difference { path: Vec::new(), values: it.each_ref().map(Some) }),
        );

        found.iter().for_each(|it| visit(field(api, samples, read, it), it));
    }
}

fn field(api: &Api, samples: [&Sample; 2], read: &Read, found: &Difference<'_>) -> DifferingField {
    let mut names = found.general_path(|name| api.literals.contains(name));
    let located = |names: &[&str]| match names {
        [] => format!("{}: /", read.label),
        _ => format!("{}: {}", read.label, pointer(names.iter().copied())),
    };
    let path = located(&names);

    // To ignore every position would be to ignore a whole row.
    if names.len() == found.path.len()
        && let Some((last, own)) = names.last_mut().zip(found.path.last())
        && *last == ANY
        && !found.is_of_order()
    {
        *last = own;
    }

    DifferingField {
        nodes: samples.map(|it| it.node.clone()),
        group: read.group.clone(),
        read: read.text.clone(),
        pointer: found.pointer(),
        path,
        selector: located(&names),
        is_of_order: found.is_of_order(),
        values: found.shown(),
    }
}
