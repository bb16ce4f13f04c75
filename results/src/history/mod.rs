//! Histories as files: what clients saw, an event a line.
//!
//! [`HistoryWriter`] makes a run's `history.jsonl`; [`HistoryReader`] takes any history that
//! follows Jepsen's fields, and some that hold operations with their times, in the forms in which
//! people keep them, and gives the checker's events.
//! Whether the events make a history (pairs, one operation a process) is the checker's question.
//!
//! A line of `history.jsonl`:
//! `{"index":0,"time":12,"process":3,"type":"invoke","f":"write","key":"k1","value":7,
//! "client":"c3","msg_ids":[41]}`; `key` and `error` are absent where there is none; completions
//! carry the message ids that were tried and the node that answered last.
//!
//! JSON Lines are read as fast as a disk gives them: in chunks of whole lines, parsed by all
//! threads and given in order, by a parser of our own for plain lines and serde_json for the rest.
//! No file exhausts the memory: line length, nesting and what is read ahead are bounded
//! ([`LINE_BYTES_MAX`](crate::LINE_BYTES_MAX), [`NESTING_MAX`]).

mod archive;
mod batch;
mod by_time;
mod chunks;
mod completions;
mod decimal;
mod decoded;
mod detect;
mod edn;
mod edn_event;
mod etcd;
mod fast;
mod fields;
mod file_part;
mod form;
mod format;
mod intern;
mod json_log;
mod json_records;
mod jsonl;
mod keys;
mod limits;
mod messages;
mod moment;
mod numbers;
mod observed;
mod operations;
mod outcome;
mod packed;
mod pipeline;
mod printed;
mod reader;
mod records;
mod roles;
mod sorter;
mod source;
mod steps;
mod survey;
mod value;
mod writer;
mod zip_times;

pub use archive::{Folder, is_archive, unpack};
pub use fields::{Timed, is_transaction};
pub use format::Content;
pub use limits::{ARCHIVE_BYTES_MAX, ARCHIVE_FILES_MAX, NESTING_MAX, PIPE_BYTES_HELD};
pub use messages::{Messages, read_messages};
pub use reader::{HistoryReader, Torn, parse_line, parse_line_plainly};
pub use records::{edn_to_json, for_each_record};
pub use source::{HistorySource, is_something_else};
pub use value::{json_to_value, parse_value};
pub use writer::{HistoryWriter, Process, Record};

/// Version of the `history.jsonl` format; it stands in `run.json`.
pub const HISTORY_FORMAT: u32 = 1;
