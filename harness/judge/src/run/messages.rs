//! Message counts of a run, as Maelstrom reports them.

use cluster::manifest::Manifest;
use cluster::system::Backend;
use results::scenario::Mode;
use results::{RunDir, message_log};
use serde_json::{Value as Json, json};

/// The counts, in total and per operation. Only stdio runs have them, for comparison with
/// Maelstrom: in protocol lockstep, reading them would take longer than judging the run.
pub fn stats(run: &RunDir, manifest: &Manifest, operations: u64) -> Option<Json> {
    let is_traced_stdio = manifest.backend.as_deref() == Some(Backend::TracedStdio.name());
    if manifest.scenario.mode != Mode::Stdio && !is_traced_stdio {
        return None;
    }
    let records = message_log::read_message_log(&run.messages()).ok()?.records;
    let is_node = |name: &str| manifest.nodes.iter().any(|node| node.as_str() == name);
    let between_nodes = records.iter().filter(|it| is_node(&it.src) && is_node(&it.dest)).count();
    let per_operation = |count: usize| {
        let hundredths = (count as u64 * 100).checked_div(operations)?;
        Some(hundredths as f64 / 100.0)
    };
    let count = |count: usize| json!({ "sent": count, "per_operation": per_operation(count) });
    Some(json!({
        "all": count(records.len()),
        "between_nodes": count(between_nodes),
        "of_clients": count(records.len() - between_nodes),
    }))
}

#[cfg(test)]
mod tests {
    use cluster::testing::manifest;
    use results::message_log::{Fate, MessageLogWriter, MessageRecord};

    use super::*;

    #[test]
    fn peer_messages_are_counted_separately_and_per_operation() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut log = MessageLogWriter::create(&run.messages()).unwrap();
        for (src, dest) in [("c1", "n1"), ("n1", "n2"), ("n2", "n1"), ("n1", "n3"), ("n1", "c1")] {
            log.write(&MessageRecord::new(1, src, dest, "read", Fate::Delivered)).unwrap();
        }
        log.finish().unwrap();
        let mut manifest = manifest();
        assert_eq!(stats(&run, &manifest, 2), None);
        manifest.scenario.mode = Mode::Stdio;
        let stats = stats(&run, &manifest, 2).unwrap();
        assert_eq!(stats["between_nodes"], json!({ "sent": 3, "per_operation": 1.5 }));
        assert_eq!(stats["all"]["sent"], 5);
    }
}
