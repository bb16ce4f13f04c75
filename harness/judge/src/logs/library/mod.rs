//! Collects the standard lines of a Raft library, and sorts them by Raft group and member.
//!
//! Libraries such as hashicorp/raft log their elections by default, so those of a product that
//! embeds one can be checked from its existing logs (`--library`).

mod doubts;
mod elections;
mod judged;
mod picture;
#[cfg(test)]
mod tests;
mod times;

use std::collections::{BTreeMap, BTreeSet};

use cluster::observe::library::{self, Line, Reader, Says};
use cluster::system::observer::Library;
use cluster::words::truncate;
use jiff::Timestamp;
use protocol::NodeId;

pub use picture::{LEADERS, leaders};

use super::envelopes::Message;
use super::file::LogFile;

/// Each takes less than 1 KB.
const RECORDS_MAX: usize = 2_000_000;
const QUOTE_CHARS_MAX: usize = 400;

struct Record {
    file: usize,
    number: u64,
    origin: Option<String>,
    /// Timestamps are compared only within a member.
    time: Option<Timestamp>,
    text: String,
    /// Its file ends within a number.
    is_cut: bool,
    line: Line,
}

pub struct Records {
    library: Library,
    all: Vec<Record>,
    /// By file and origin.
    readers: BTreeMap<(usize, Option<String>), Reader>,
}

/// One Raft group.
pub struct Group<'a> {
    /// Empty if nothing names it.
    pub name: String,
    library: Library,
    files: &'a [LogFile],
    members: BTreeMap<NodeId, Vec<&'a Record>>,
}

impl Records {
    pub fn new(library: Library) -> Records {
        Records { library, all: Vec::new(), readers: BTreeMap::new() }
    }

    /// Adds a message if it is the library's, and returns the number of records. `stored` is the
    /// message in its envelope.
    pub fn push(
        &mut self,
        file: usize,
        number: u64,
        is_unterminated: bool,
        message: &Message<'_>,
        stored: &str,
    ) -> Result<u64, String> {
        // Truncation and power loss leave zeros in a log.
        let text =
            message.text.trim_end_matches('\0').rsplit('\0').next().unwrap_or_default().trim();
        if library::is_unreadable(text) && !text.contains("at term %d") {
            return Err(format!(
                "line {number} of a log holds several records: put each on its own line"
            ));
        }

        // The traces of a run, beside its logs, quote their lines.
        let is_quoted = text.starts_with('{') && text.contains("\"t_ns\":");
        let reader = self.readers.entry((file, message.origin())).or_default();
        if !is_quoted
            && let Some(line) = reader.read(self.library, text)
            && !matches!(line.says, Says::Truncates(_))
        {
            if self.all.len() == RECORDS_MAX {
                return Err(format!(
                    "the logs have more than {RECORDS_MAX} lines about elections: check a shorter period"
                ));
            }

            // hashicorp/raft's victory ends in the tally, which is not used.
            let is_cut = is_unterminated
                && message.text.ends_with(|it: char| it.is_ascii_digit())
                && !text.contains(" tally=");
            let (origin, time) =
                (message.origin(), times::find(text).or_else(|| times::find(stored)));
            self.all.push(Record {
                file,
                number,
                origin,
                time,
                text: truncate(text, QUOTE_CHARS_MAX),
                is_cut,
                line,
            });
        }
        Ok(self.all.len() as u64)
    }

    pub fn silent_files<'a>(&self, files: &'a [LogFile]) -> Vec<&'a LogFile> {
        let with_lines = BTreeSet::from_iter(self.all.iter().map(|it| it.file));
        (0..files.len()).filter(|it| !with_lines.contains(it)).map(|it| &files[it]).collect()
    }

    pub fn groups<'a>(&'a self, files: &'a [LogFile]) -> Vec<Group<'a>> {
        let writer =
            |it: &Record| it.origin.clone().unwrap_or_else(|| results::shown(&files[it.file].log));
        // hashicorp/raft names no node in the line of a victory, so a whole log is one member.
        let mut addresses = BTreeMap::new();
        for record in self.all.iter().filter(|_| self.library == Library::HashicorpRaft) {
            if let Some(own) = record.line.unique_id() {
                addresses.entry(writer(record)).or_insert(own);
            }
        }

        let mut groups: BTreeMap<_, BTreeMap<NodeId, Vec<&Record>>> = BTreeMap::new();
        for record in &self.all {
            let member = match self.library {
                Library::HashicorpRaft => addresses.get(&writer(record)).copied(),
                _ => record.line.own.as_ref(),
            };
            let member = member.cloned().unwrap_or_else(|| NodeId::new(writer(record)));
            groups.entry(&record.line.group).or_default().entry(member).or_default().push(record);
        }

        Vec::from_iter(groups.into_iter().map(|(name, mut members)| {
            members.values_mut().for_each(|records| *records = order(records));
            let name = name.as_ref().map_or_default(|it| format!("group {it}"));
            Group { name, library: self.library, files, members }
        }))
    }
}

impl Group<'_> {
    pub fn lines(&self) -> usize {
        self.members.values().map(Vec::len).sum()
    }

    fn place(&self, record: &Record) -> String {
        self.files[record.file].place(record.number)
    }
}

/// Orders a member's files by time, or else by term, and drops the lines that a shipper has repeated.
fn order<'a>(records: &[&'a Record]) -> Vec<&'a Record> {
    let mut files = Vec::from_iter(records.chunk_by(|a, b| a.file == b.file));
    files.sort_by_cached_key(|file| {
        (file.iter().find_map(|it| it.time), file.iter().find_map(|it| it.line.term))
    });

    let mut seen = BTreeSet::new();
    files
        .concat()
        .into_iter()
        .filter(|it| it.time.is_none() || seen.insert((it.time, &it.text)))
        .collect()
}
