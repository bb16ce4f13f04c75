//! History files: the invocations and completions that clients observed.
//!
//! [`HistoryWriter`] writes a run's `history.jsonl`. [`HistoryReader`] reads any history with
//! Jepsen's fields, or with call and return times, and yields the checker's events. The checker,
//! not the reader, verifies that the events are well paired.
//!
//! A line of `history.jsonl`:
//! `{"index":0,"time":12,"process":3,"type":"invoke","f":"write","key":"k1","value":7,
//! "client":"c3","msg_ids":[41]}`. `key` and `error` are optional. A completion lists the message
//! ids of all attempts, and the node that replied last.
//!
//! JSON Lines are split into chunks, parsed in parallel and yielded in order. Line length
//! ([`LINE_BYTES_MAX`](crate::LINE_BYTES_MAX)), nesting ([`NESTING_MAX`]) and read-ahead are
//! bounded.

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
mod event_reader;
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
mod late_replies;
mod limits;
mod messages;
mod numbers;
mod observed;
mod operations;
mod outcome;
mod packed;
mod pipeline;
mod printed;
mod probe;
mod reader;
mod records;
mod roles;
mod sorter;
mod source;
mod timestamp;
mod torn;
mod value;
mod writer;
mod zip_times;

pub use archive::{Folder, is_archive, unpack};
pub use fields::{Timed, is_transaction};
pub use format::Content;
pub(crate) use late_replies::late_process_of;
pub use late_replies::{LATE_PROCESS, open_with_late_replies};
pub use limits::{ARCHIVE_BYTES_MAX, ARCHIVE_FILES_MAX, NESTING_MAX, PIPE_BYTES_HELD};
pub use messages::{Messages, read_messages};
pub use reader::{HistoryReader, Torn, parse_line, parse_line_plainly};
pub use records::{edn_to_json, for_each_record};
pub use source::HistorySource;
pub use value::{json_to_value, parse_value};
pub use writer::{HistoryWriter, Process, Record};

/// The version of the `history.jsonl` format, recorded in `run.json`.
pub const HISTORY_FORMAT: u32 = 1;
