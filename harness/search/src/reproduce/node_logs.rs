//! Finds the elections in the nodes' logs of a Jepsen store, with the parsers of Raft libraries'
//! lines.
//!
//! Jepsen downloads each node's logs into a directory with the node's name, beside the history.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use cluster::observe::library::{Reader, Says, recognise};
use walkdir::{DirEntry, WalkDir};

use super::recording::{Recording, Seconds, time_of_day};

/// The part of a log that is read, the longest line, and the depth of a node's directory.
const FILE_BYTES_MAX: u64 = 256 << 20;
const LINE_BYTES_MAX: u64 = 16 << 10;
const DEPTH_MAX: usize = 4;

const DAY: Seconds = 86_400.0;
/// Time zones differ by multiples of this.
const ZONE_STEP: Seconds = 900.0;
/// How long before the first operation a cluster may have been set up.
const SETUP_MAX: Seconds = 300.0;

/// A node became the leader.
#[derive(Debug, PartialEq)]
pub struct Win {
    pub at: Seconds,
    pub node: String,
}

/// The elections in the history's time, in order. There are none if the nodes run several groups.
pub fn wins(history: &Path, recording: &Recording) -> Vec<Win> {
    let Some(began) = recording.time_of_day else { return Vec::new() };
    let (mut wins, mut groups) = (Vec::new(), BTreeSet::new());

    for directory in entries(&history.with_file_name(".")) {
        let is_named = |node: &&String| directory.file_name() == Some(node.as_ref());
        let Some(node) = recording.logged_nodes.iter().find(is_named) else { continue };
        for file in files(&directory) {
            read(&file, |time, group| {
                groups.insert(group);
                let at = (time - began + SETUP_MAX).rem_euclid(DAY) - SETUP_MAX;
                wins.push(Win { at, node: node.clone() });
            });
        }
    }
    if groups.len() != 1 {
        return Vec::new();
    }

    // The nodes may log in another time zone than Jepsen. Their first election is part of the setup.
    wins.sort_by(|a, b| a.at.total_cmp(&b.at));
    let zone = (wins[0].at / ZONE_STEP).round() * ZONE_STEP;
    wins.iter_mut().for_each(|win| win.at -= zone);
    wins
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The regular files below a path. Symbolic links are not followed.
fn files(path: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = WalkDir::new(path).follow_root_links(false).max_depth(DEPTH_MAX).into_iter();
    entries.flatten().filter(|it| it.file_type().is_file()).map(DirEntry::into_path)
}

/// Reports the time of day and the group of each line in which a node takes the lead.
fn read(path: &Path, mut report: impl FnMut(Seconds, Option<String>)) {
    let Ok(file) = File::open(path) else { return };
    let mut file = BufReader::new(file.take(FILE_BYTES_MAX));
    let (mut reader, mut library, mut bytes) = (Reader::default(), None, Vec::new());

    while file.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes).is_ok_and(|it| it > 0) {
        let text = String::from_utf8_lossy(&bytes);
        library = library.or_else(|| recognise(&text));
        if let Some(line) = library.and_then(|it| reader.read(it, &text))
            && matches!(line.says, Says::Wins | Says::Becomes("leader"))
            && let Some(time) = time_of_day(&text)
        {
            report(time, line.group);
        }
        bytes.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_are_found_in_any_time_zone_and_across_midnight() {
        let store = tempfile::tempdir().unwrap();
        for (file, line) in [
            (
                "a/etcd.log",
                r#"{"ts":"2025-02-03T05:29:50.5Z","msg":"8e9e became leader at term 2"}"#,
            ),
            ("b/var/etcd.log", "raft2025/02/03 05:30:20 INFO: 91bc became leader at term 3"),
            ("b/other.log", "raft2025/02/03 05:30:30 INFO: 91bc became follower at term 4"),
            ("stranger/etcd.log", "raft2025/02/03 05:30:40 INFO: 77aa became leader at term 4"),
        ] {
            let path = store.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, line).unwrap();
        }

        let recording = Recording {
            logged_nodes: vec!["a".into(), "b".into()],
            time_of_day: time_of_day("2025-02-02 23:59:55,000{GMT} INFO"),
            ..Recording::default()
        };
        let expected = [Win { at: -4.5, node: "a".into() }, Win { at: 25.0, node: "b".into() }];
        assert_eq!(wins(&store.path().join("history.edn"), &recording), expected);
    }
}
