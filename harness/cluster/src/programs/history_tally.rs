//! Counts the outcomes in the history that test commands are writing.
//!
//! Test commands are the user's own programs, and their exit codes need not show whether the nodes
//! accepted any write. If they record a history, these counts tell the judge.

use std::collections::BTreeMap;
use std::path::Path;

use checker::history::{Event, EventKind};
use results::history::HistoryReader;
use walkdir::WalkDir;

use crate::manifest::{Outcomes, WRITING_TXN};

/// The limit on distinct kinds of operation. Further kinds are not counted.
const KINDS_MAX: usize = 100;
/// Deeper directories are not searched.
const DEPTH_MAX: usize = 8;

/// The outcomes by kind of operation, in a file or in all files below a directory. Each file is
/// read up to its first parse error, which the judge reports.
pub fn of(path: &Path) -> BTreeMap<String, Outcomes> {
    let mut kinds = BTreeMap::new();
    let entries = WalkDir::new(path).follow_links(true).max_depth(DEPTH_MAX).into_iter().flatten();
    for file in entries.filter(|it| it.file_type().is_file()) {
        add(file.path(), &mut kinds);
    }
    kinds
}

fn add(path: &Path, kinds: &mut BTreeMap<String, Outcomes>) {
    for event in HistoryReader::open(path).into_iter().flatten().map_while(Result::ok) {
        let kind = kind(&event);
        if kinds.len() >= KINDS_MAX && !kinds.contains_key(kind) {
            continue;
        }
        let outcomes = kinds.entry(kind.to_owned()).or_default();
        match event.kind {
            EventKind::Invoke => {}
            EventKind::Ok => outcomes.ok += 1,
            EventKind::Fail if event.failure.is_some() || kind == "cas" => outcomes.observed += 1,
            _ => outcomes.failed += 1,
        }
    }
}

fn kind(event: &Event) -> &str {
    let mut steps = event.value.as_list().filter(|_| &*event.f == "txn").into_iter().flatten();
    let writes = steps.any(|step| {
        let name = step.as_list().and_then(|it| it.first()?.as_name());
        name.is_some_and(|it| !matches!(it, "r" | "read"))
    });
    if writes { WRITING_TXN } else { &event.f }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_a_directory_are_counted_together_up_to_a_torn_line() {
        let dir = tempfile::tempdir().unwrap();
        let event = |kind, f| format!("{{:process 0, :type :{kind}, :f :{f}, :value 1}}\n");
        let lines = [event("invoke", "write"), event("ok", "write"), event("invoke", "read")];
        std::fs::write(dir.path().join("a.edn"), lines.concat() + "{:process 0, :ty").unwrap();
        std::fs::write(dir.path().join("b.edn"), lines[0].clone() + &event("info", "write"))
            .unwrap();
        assert_eq!(of(dir.path())["write"], Outcomes { ok: 1, observed: 0, failed: 1 });
        assert!(of(&dir.path().join("absent")).is_empty());
    }
}
