//! The rare errors and warnings that nodes logged before a finding.

use std::collections::BTreeMap;

use protocol::NodeId;
use results::marks::RunTimes;
use results::{RunDir, RunManifest};

use super::{CLOSE_NS, Records, Scope, Step};
use crate::shown::truncate;

const LINE_CHARS: usize = 500;
/// A line's severity is looked for in this many characters, and its kind in this many words.
const PREFIX_CHARS: usize = 80;
const KIND_WORDS: usize = 24;
/// An error that recurs more often than this is part of the system's routine under faults.
const RARE_MAX: u64 = 3;

/// The severity of a line, the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// An error, an exception or a panic.
    Error,
    /// A warning.
    Warning,
}

impl Severity {
    /// The severity that the first words of a line state.
    pub fn of(line: &str) -> Option<Severity> {
        let start = truncate(line, PREFIX_CHARS).to_lowercase();
        // A field such as `error=` or `"error":` belongs to a line of any severity.
        let start = start.replace("error=", "").replace("\"error\":", "");
        start.split(|it: char| !it.is_alphanumeric()).find_map(|word| match word {
            "panic" | "panicked" | "fatal" | "ftl" | "err" | "erro" | "error" => {
                Some(Severity::Error)
            }
            "warn" | "warning" | "wrn" => Some(Severity::Warning),
            _ if word.ends_with("exception") => Some(Severity::Error),
            _ => None,
        })
    }
}

/// The latest of the lines that differ only in their values.
#[derive(Debug)]
pub struct LogLine {
    /// Their severity.
    pub severity: Severity,
    /// Their number.
    pub count: u64,
    /// In nanoseconds of the run.
    pub time: u64,
    /// The node that logged it.
    pub node: NodeId,
    /// The line.
    pub text: String,
}

/// One line of each kind up to a time, the gravest and rarest first. Kinds that also occurred while
/// the cluster started are routine, and are omitted.
pub fn rarest(run: &RunDir, manifest: &RunManifest, until: u64) -> Vec<LogLine> {
    let (clock, ready) = (RunTimes::read(run), manifest.times.ready.unwrap_or(0));
    let mut kinds: BTreeMap<String, (LogLine, bool)> = BTreeMap::new();
    for node in &manifest.nodes {
        for (time, line) in clock.log(run, node, 0..=until) {
            let line = String::from_utf8_lossy(&line);
            let Some(severity) = Severity::of(&line) else { continue };
            let text = truncate(line.trim_end(), LINE_CHARS).into_owned();
            let words = text.split(|it: char| !it.is_alphanumeric());
            let words = words.filter(|it| it.chars().all(char::is_lowercase));
            let kind = words.take(KIND_WORDS).collect();

            let mut line = LogLine { severity, count: 1, time, node: node.clone(), text };
            let mut is_routine = time < ready;
            if let Some((known, was_routine)) = kinds.remove(&kind) {
                let count = known.count + 1;
                line = LogLine { count, ..if known.time > time { known } else { line } };
                is_routine |= was_routine;
            }
            kinds.insert(kind, (line, is_routine));
        }
    }

    let rare = kinds.into_values().filter(|(_, is_routine)| !is_routine).map(|(line, _)| line);
    let mut lines = Vec::from_iter(rare);
    lines.sort_by_key(|it| (it.severity, it.count, it.time));
    lines
}

/// The rarest error around the start of a finding that has no other clue to its cause.
pub(super) fn before(records: &Records<'_>, scope: &Scope) -> Option<Step> {
    let Records { run, manifest, evidence, subject, .. } = records;
    if !evidence.places.is_empty() || !evidence.records().is_empty() || !subject.cited.is_empty() {
        return None;
    }

    let end = scope.end.saturating_add(CLOSE_NS).min(subject.time);
    let times = scope.begin.saturating_sub(CLOSE_NS)..=end;
    let is_clue = |it: &LogLine| {
        let is_near = times.contains(&it.time) && scope.has(it.node.as_str());
        it.severity == Severity::Error && it.count <= RARE_MAX && is_near
    };
    let LogLine { time, node, text, .. } =
        rarest(run, manifest, *times.end()).into_iter().find(is_clue)?;
    Some(Step::new(time, [&node], &format!("{node} logs: {text}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_severity_is_a_word_wherever_it_stands() {
        for (line, expected) in [
            ("ERROR handle_accept: failed to accept", Some(Severity::Error)),
            ("java.lang.IllegalStateException: gap", Some(Severity::Error)),
            ("[1] 2026/01/02 [WRN] slow consumer", Some(Severity::Warning)),
            (r#"{"level":"warn","error":"EOF"}"#, Some(Severity::Warning)),
            ("INFO closed: error=EOF", None),
            ("INFO a terror of errata", None),
        ] {
            assert_eq!(Severity::of(line), expected, "{line}");
        }
    }
}
