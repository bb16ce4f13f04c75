//! Joins the operations of a history with the entries of the replicated log.
//!
//! The history has each operation's message ids, and traces name the request of each applied entry.
//! Together they give the operations in log order. The checker gets this order as a candidate
//! linearization (a witness), and verifies it by replay. The join also annotates a counterexample
//! with times, nodes and log entries.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::ControlFlow;

use checker::history::{History, Operation};
use cluster::manifest::Manifest;
use protocol::NodeId;
use results::trace_file::{self, AppliedEntry};
use results::{Error, RunDir, history};

use crate::history::findings::Entries;

/// Maps a request (client and message id) to the index of its operation.
type Requests = HashMap<(NodeId, u64), u32>;

fn requests(run: &RunDir, operations: &[Operation]) -> Result<Requests, Error> {
    let mut by_line: HashMap<u64, u32> = HashMap::with_capacity(2 * operations.len());
    let mut last_line = 0;
    for (at, operation) in (0_u32..).zip(operations) {
        for point in [Some(operation.invoked), operation.completed].into_iter().flatten() {
            by_line.insert(point.line, at);
            last_line = last_line.max(point.line);
        }
    }
    let mut clients: HashMap<u32, NodeId> = HashMap::new();
    let mut requests = Requests::new();
    history::read_messages(&run.history(), &mut |line, messages| {
        if let Some(&at) = by_line.get(&line) {
            // Only the invocation names the client, and it precedes the completion.
            if let Some(client) = messages.client {
                clients.insert(at, client);
            }
            if let Some(client) = clients.get(&at) {
                let ids = messages.msg_ids.into_iter();
                requests.extend(ids.map(|id| ((client.clone(), id), at)));
            }
        }
        if line < last_line { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(requests)
}

/// The indexes of the history's operations, in the order in which nodes applied them. If nodes
/// disagree, the order may be wrong, and the checker then rejects it.
///
/// # Errors
/// A file cannot be read.
pub fn applied_order(
    run: &RunDir,
    manifest: &Manifest,
    history: &History,
) -> Result<Vec<u32>, Error> {
    let requests = requests(run, history.operations())?;
    let mut order: BTreeMap<u64, u32> = BTreeMap::new();
    trace_file::read_applied(run, &manifest.correct_nodes(), &mut |_, entry| {
        if let Some(&at) = requests.get(&(entry.client, entry.msg_id)) {
            order.entry(entry.index).or_insert(at);
        }
    })?;
    Ok(order.into_values().collect())
}

/// Each operation's interval and the node that replied, by the line of its invocation.
fn intervals_and_nodes(run: &RunDir, operations: &[Operation]) -> Result<Entries, Error> {
    let points =
        |operation: &Operation| (operation.invoked.line, operation.completed.map(|it| it.line));
    let mut seen = BTreeMap::new();
    for (began, ended) in operations.iter().map(points) {
        seen.extend([Some(began), ended].into_iter().flatten().map(|line| (line, None)));
    }
    let last_line = seen.last_key_value().map_or(0, |(line, _)| *line);
    history::read_messages(&run.history(), &mut |line, messages| {
        if let Some(place) = seen.get_mut(&line) {
            *place = messages.time.zip(messages.node);
        }
        if line < last_line { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    let seconds = |ns: u64| ns as f64 / 1e9;
    let at = |line: u64| seen.get(&line)?.as_ref();
    let note = |(began, ended): (u64, Option<u64>)| {
        let (from, recipient) = at(began)?;
        let note = match ended.and_then(at) {
            Some((to, node)) => format!("{:.4} to {:.4} s at {node}", seconds(*from), seconds(*to)),
            None => format!("from {:.4} s, sent to {recipient}", seconds(*from)),
        };
        Some((began, note))
    };
    Ok(operations.iter().map(points).filter_map(note).collect())
}

/// A note for each operation, by the line of its invocation: its interval, its node and its log
/// entries, if any.
///
/// # Errors
/// A file cannot be read.
pub fn entries(
    run: &RunDir,
    manifest: &Manifest,
    operations: &[Operation],
) -> Result<Entries, Error> {
    let requests = requests(run, operations)?;
    // For each operation, its entries by index and term, and the nodes that applied each.
    let mut found: BTreeMap<u32, BTreeMap<(u64, u64), BTreeSet<NodeId>>> = BTreeMap::new();
    trace_file::read_applied(run, &manifest.correct_nodes(), &mut |node, entry| {
        let AppliedEntry { index, term, client, msg_id } = entry;
        if let Some(&at) = requests.get(&(client, msg_id)) {
            let places = found.entry(at).or_default();
            places.entry((index, term)).or_default().insert(node.clone());
        }
    })?;
    let mut notes = intervals_and_nodes(run, operations)?;
    for (at, places) in found {
        let note = notes.entry(operations[at as usize].invoked.line).or_default();
        if !note.is_empty() {
            note.push_str("; ");
        }
        note.push_str(&describe_entries(&places));
    }
    Ok(notes)
}

fn describe_entries(places: &BTreeMap<(u64, u64), BTreeSet<NodeId>>) -> String {
    let places: Vec<String> = places
        .iter()
        .map(|((index, term), nodes)| {
            let nodes: Vec<&str> = nodes.iter().map(NodeId::as_str).collect();
            format!("entry {index} of term {term}, applied by {}", nodes.join(", "))
        })
        .collect();
    places.join("; ")
}

#[cfg(test)]
mod tests {
    use checker::history::HistoryBuilder;
    use cluster::testing::{applied, manifest};
    use results::history::HistoryReader;

    use super::*;

    #[test]
    fn operations_are_joined_by_any_of_their_message_ids() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let manifest = manifest();
        let [first, second, ..] = manifest.nodes.as_slice() else { panic!("two nodes are needed") };
        let history = r#"{"process":0,"type":"invoke","f":"write","value":1,"client":"c1","msg_ids":[7]}
{"process":1,"type":"invoke","f":"write","value":2,"client":"c2","msg_ids":[7]}
{"process":0,"type":"ok","f":"write","value":1,"msg_ids":[7,8]}
{"time":1500000000,"process":2,"type":"invoke","f":"read","value":null,"client":"c3","msg_ids":[9],"node":"n1"}
{"time":1501200000,"process":2,"type":"ok","f":"read","value":1,"msg_ids":[9],"node":"n2"}
"#;
        std::fs::write(run.history(), history).unwrap();
        for node in [first, second] {
            run.create_node_dir(node).unwrap();
        }
        // Both nodes apply c1's retry, c2's request is applied twice, and one entry has no client.
        let trace = applied(first, 0, 4, Some(("c1", 8)))
            + &applied(first, 1, 5, None)
            + &applied(first, 2, 6, Some(("c2", 7)))
            + &applied(first, 3, 9, Some(("c2", 7)));
        std::fs::write(run.node_trace(first, 0), trace + "{\"ev\":\"apply\",").unwrap();
        let trace = applied(second, 0, 4, Some(("c1", 8)));
        std::fs::write(run.node_trace(second, 0), trace).unwrap();

        let mut builder = HistoryBuilder::new();
        for event in HistoryReader::open(&run.history()).unwrap() {
            builder.push(event.unwrap()).unwrap();
        }
        let history = builder.finish();
        // An operation that was applied twice appears twice.
        assert_eq!(applied_order(&run, &manifest, &history).unwrap(), [0, 1, 1]);
        let found = entries(&run, &manifest, history.operations()).unwrap();
        let expected = [
            (1, format!("entry 4 of term 2, applied by {first}, {second}")),
            (
                2,
                format!(
                    "entry 6 of term 2, applied by {first}; entry 9 of term 2, applied by {first}"
                ),
            ),
            (4, "1.5000 to 1.5012 s at n2".to_owned()),
        ];
        assert_eq!(found, Entries::from(expected));
    }
}
