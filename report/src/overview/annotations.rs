//! Reads the fields of a history that no checker reads: the node of each event, and the events of
//! the nemesis.
//!
//! Most histories have one record per line, so only the lines that mention a node or the nemesis
//! are parsed. Any other layout takes the general reader, which is several times slower.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use memchr::memmem::Finder;
use results::ShouldStop;
use results::history::{HistorySource, edn_to_json, for_each_record};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value as Json;

use crate::shown::truncate;

const NODES_MAX: usize = 255;
const NODE_CHARS: usize = 60;
const NEMESIS_EVENTS_MAX: usize = 20_000;

/// The annotations of a history.
#[derive(Debug, Default)]
pub struct Annotations {
    /// The names of the nodes, in order of first appearance.
    pub nodes: Vec<String>,
    /// The records of the nemesis, with their lines.
    pub nemesis: Vec<(u64, Json)>,
    /// The first line whose node is kept, and the number of lines.
    first_line: u64,
    line_count: u64,
    /// For each of those lines, the result of [`Annotations::node_of`].
    node_by_line: Vec<u8>,
}

/// The part of a client's JSON record that is needed.
#[derive(Deserialize)]
struct Addressed<'a> {
    #[serde(rename = "process")]
    _process: IgnoredAny,
    #[serde(borrow)]
    node: Cow<'a, str>,
}

impl Annotations {
    /// Reads the nemesis, and the nodes of `lines`. It keeps what it has read if it is stopped or
    /// the history is damaged, which the reader of the operations reports.
    pub fn read(
        source: &HistorySource,
        lines: &RangeInclusive<u64>,
        should_stop: &ShouldStop,
    ) -> Annotations {
        let empty = || Annotations {
            first_line: *lines.start(),
            line_count: (lines.end() + 1).saturating_sub(*lines.start()),
            ..Annotations::default()
        };
        let mut read = empty();
        let [nemesis, node] = ["nemesis", "node"].map(Finder::new);

        let mut number = 0;
        let has_other_layout = source.any_line(should_stop, |line| {
            number += 1;
            let is_nemesis = nemesis.find(line).is_some();
            let is_wanted = is_nemesis || (lines.contains(&number) && node.find(line).is_some());
            let may_be_torn = number > 1 && !line.ends_with(b"\n");
            is_wanted && !read.add_line(number, line, is_nemesis) && !may_be_torn
        });
        if !has_other_layout {
            return read;
        }

        let (mut read, mut previous) = (empty(), 0);
        let _ = for_each_record(source, should_stop, &mut |line, record| {
            read.add_record(line, record);
            // Records that share a line cannot be told apart by it.
            if std::mem::replace(&mut previous, line) == line {
                read.set_node(line, 0);
            }
        });
        read
    }

    /// The node of the event on a line, as an index into `nodes` plus one; 0 if it has none.
    pub fn node_of(&self, line: u64) -> u64 {
        let at = line.checked_sub(self.first_line);
        at.and_then(|at| self.node_by_line.get(at as usize)).map_or(0, |node| u64::from(*node))
    }

    /// Returns whether the line is one whole record.
    fn add_line(&mut self, number: u64, line: &[u8], may_be_nemesis: bool) -> bool {
        if !may_be_nemesis && let Some(node) = trailing_node(line) {
            self.add_node(number, node);
            return true;
        }
        if !may_be_nemesis && let Ok(Addressed { node, .. }) = serde_json::from_slice(line) {
            self.add_node(number, &node);
            return true;
        }

        let record = serde_json::from_slice::<Json>(line).ok();
        // The EDN parser would ignore further records on the line.
        let edn = || str::from_utf8(line).ok().filter(|it| it.matches(":process").count() == 1);
        let record = record.or_else(|| edn_to_json(edn()?));
        let Some(record) = record.filter(|it| it.get("process").is_some()) else { return false };
        self.add_record(number, record);
        true
    }

    fn add_record(&mut self, line: u64, record: Json) {
        let process = record["process"].as_str().or(record["client"].as_str());
        if process.is_some_and(|name| name.contains("nemesis")) {
            if self.nemesis.len() < NEMESIS_EVENTS_MAX {
                self.nemesis.push((line, record));
            }
        } else if let Some(node) = record["node"].as_str() {
            self.add_node(line, node);
        }
    }

    fn add_node(&mut self, line: u64, name: &str) {
        let name = truncate(name, NODE_CHARS);
        let at = self.nodes.iter().position(|known| *known == name).unwrap_or(self.nodes.len());
        if at == NODES_MAX {
            return;
        }
        if at == self.nodes.len() {
            self.nodes.push(name.into_owned());
        }
        self.set_node(line, at as u8 + 1);
    }

    fn set_node(&mut self, line: u64, node: u8) {
        let Some(at) = line.checked_sub(self.first_line).filter(|at| *at < self.line_count) else {
            return;
        };
        let at = at as usize;
        self.node_by_line.resize(self.node_by_line.len().max(at + 1), 0);
        self.node_by_line[at] = node;
    }
}

/// The node of a JSON line that ends with it, as those of a run do. This saves parsing them.
fn trailing_node(line: &[u8]) -> Option<&str> {
    let rest = line.strip_suffix(b"\"}\n")?;
    let (before, name) = rest.split_at(memchr::memrchr(b'"', rest)? + 1);
    let is_node = before.ends_with(br#","node":""#) && !name.contains(&b'\\');
    str::from_utf8(name).ok().filter(|_| is_node)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The node of each of the first three lines, and the lines of the nemesis.
    fn read(text: &str) -> (Vec<String>, Vec<u64>) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let never: ShouldStop = std::sync::Arc::new(|| false);
        let read = Annotations::read(&HistorySource::path(file.path()), &(1..=3), &never);
        let name = |line| match read.node_of(line) {
            0 => String::new(),
            node => read.nodes[node as usize - 1].clone(),
        };
        ((1..=3).map(name).collect(), read.nemesis.iter().map(|(line, _)| *line).collect())
    }

    #[test]
    fn nodes_and_the_nemesis_are_found_in_every_layout() {
        let json = [
            r#"{"process":0,"type":"invoke","f":"write","value":{"node":"x"},"node":"n1"}"#,
            r#"{"process":"nemesis","type":"info","f":"kill","value":null}"#,
            r#"{"process":0,"type":"ok","f":"write","value":"nemesis","node":"n2"}"#,
        ];
        let edn = [
            r#"{:process 0, :type :invoke, :f :write, :value {:node "x"}, :node "n1"}"#,
            "{:process :nemesis, :type :info, :f :kill, :value nil}",
            r#"{:process 0, :type :ok, :f :write, :value 1, :node "n2"}"#,
        ];
        let expected = (["n1", "", "n2"].map(String::from).to_vec(), vec![2]);
        for text in [
            json.join("\n"),
            edn.join("\n"),
            format!("[{}]", json.join(",\n")),
            format!("[{}]", json.join(",")),
            format!("[{}]", edn.join("\n")),
        ] {
            assert_eq!(read(&text), expected, "{text}");
        }
        assert_eq!(read(&edn.join(" ")), (vec![String::new(); 3], vec![1]));
    }
}
