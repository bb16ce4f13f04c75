//! A run on disk: where its files lie, what they hold, how they are written and read.
//!
//! - [`RunDir`]: the layout; [`RunManifest`]: `run.json`; [`scenario`]: what a run should do;
//!   [`script`]: faults and operations that it spells out.
//! - [`history`]: what clients saw, also in files of other tools; [`fault_log`], [`message_log`]:
//!   what was done to the cluster and its messages; [`trace_file`]: what the nodes say they did.
//! - [`checkpoints`]: up to where all of these files belong together.
//! - [`verdict`]: `verdict.json` and the exit codes; [`evidence`]: what a violation in it rests on;
//!   [`vacuity`]: whether a run showed anything; [`timeline`]: what happened in it, in sentences;
//!   [`entry_ops`]: the operations that entries of the log carry.
//!
//! Everything that is appended is readable up to its last whole line whatever kills the writer;
//! everything else is replaced as a whole. No clock is read and no random number drawn here, and
//! no verdict is found: that is the checker's.

#![forbid(unsafe_code)]

pub mod assertions;
pub mod checkpoints;
pub mod compressed;
pub mod coverage;
pub mod coverage_events;
pub mod date;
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
pub mod power_loss;
mod predecessors;
pub mod run_dir;
pub mod run_id;
pub mod scenario;
pub mod scenario_text;
pub mod script;
pub mod status_log;
pub mod suppressed_output;
pub mod timeline;
mod trace_ends;
pub mod trace_file;
pub mod units;
pub mod vacuity;
pub mod verdict;
pub mod window;

mod compat;
mod error;
mod json_file;
mod lines;
mod shown;
mod time_scan;
mod toml_file;

#[expect(deprecated, reason = "the released paths")]
pub use compat::names::{carried, excused, sightings};
pub use date::Date;
pub use error::Error;
pub use fault_log::{FaultEvent, FaultOp};
pub use lines::{LINE_BYTES_MAX, ShouldStop};
#[expect(deprecated, reason = "a released path")]
pub use manifest::Manifest;
pub use manifest::RunManifest;
pub use run_dir::{DEFAULT_OUT, RunDir, write_atomically};
pub use run_id::RunId;
pub use scenario::{PartialSettings, Settings};
#[expect(deprecated, reason = "the released paths")]
pub use scenario::{Resolved, Scenario};
pub use shown::{is_control, shown};
pub use units::{BudgetLimits, Span};
pub use verdict::{
    Check, CheckVerdict, FaultCount, HarnessFailure, Overall, RunVerdict, exit_code,
};
