//! The on-disk format of a run: its directory layout, and a reader and writer for each file.
//!
//! - [`RunDir`]: the layout; [`RunManifest`]: `run.json`; [`scenario`]: the run's settings;
//!   [`script`]: scripted faults and operations.
//! - [`history`]: client operations, also in the formats of other tools; [`fault_log`]: injected
//!   faults; [`message_log`]: messages and their fates; [`trace_file`]: the nodes' protocol traces;
//!   [`calls`]: the client program's API calls.
//! - [`ops`]: the typed operations of a run's history, and which of them write.
//! - [`checkpoints`]: the lengths up to which these files are mutually consistent.
//! - [`verdict`]: `verdict.json` and the exit codes; [`evidence`]: the evidence for a violation;
//!   [`vacuity`]: the detection of vacuous runs; [`timeline`]: a run's events as sentences;
//!   [`entry_ops`]: the client operations in log entries; [`code_coverage`]: the functions reached.
//!
//! After a crash of the writer, an append-only file is readable up to its last complete line. All
//! other files are replaced atomically. This crate reads no clock, draws no random numbers, and
//! leaves verdicts to the checker.

#![forbid(unsafe_code)]

pub mod assertions;
pub mod calls;
pub mod checkpoints;
pub mod code_coverage;
pub mod compressed;
pub mod coverage;
pub mod date;
pub mod derived;
pub mod entry_ops;
pub mod evidence;
pub mod fault_group;
pub mod fault_log;
pub mod gst;
pub mod history;
pub mod json_log;
pub mod link;
pub mod manifest;
pub mod marks;
pub mod message_log;
pub mod observers;
pub mod ops;
pub mod power_loss;
mod predecessors;
pub mod run_dir;
pub mod run_id;
pub mod scenario;
pub mod scenario_text;
pub mod script;
#[doc(hidden)]
pub mod spelling;
pub mod status_log;
pub mod suppressed_output;
pub mod timeline;
mod trace_ends;
pub mod trace_file;
pub mod units;
pub mod vacuity;
pub mod verdict;
pub mod window;

mod error;
mod json_file;
mod lines;
mod named;
mod shown;
mod time_scan;
mod toml_file;
mod trigger;

pub use date::Date;
pub use error::Error;
pub use fault_log::{FaultEvent, FaultOp};
pub use lines::{LINE_BYTES_MAX, ShouldStop};
pub use manifest::RunManifest;
pub use run_dir::{DEFAULT_OUT, RunDir, write_atomically};
pub use run_id::RunId;
pub use scenario::{PartialSettings, Settings};
pub use shown::{is_control, shown, system_name};
pub use units::{BudgetLimits, Span};
pub use verdict::{
    Check, CheckVerdict, FaultCount, HarnessFailure, Overall, RunVerdict, exit_code,
};
