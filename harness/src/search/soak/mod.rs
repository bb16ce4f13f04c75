//! Many runs, and what they come to together.
//!
//! [`plan`] says what is run, [`log`] has a line for each run that ended, [`tally`] adds them up in
//! `groups`, and [`known`] has the failures that are accepted. [`summary`] puts the result into words and
//! numbers, [`junit`] and [`markdown`] write it down for others. [`store`] keeps all of it in a folder,
//! and [`reports`] writes the files for readers. `code_coverage` stores the functions reached.
//! [`versions`] decides which failures are fixed, and [`criteria`] whether enough was tested to pass.
//! [`lifecycle`] starts or resumes a soak, and `strategy` schedules its runs, which `guides` choose.

mod code_coverage;
mod compat;
pub mod criteria;
pub mod discovery;
mod downtime;
mod folders;
mod follow;
mod groups;
mod guides;
mod ineffective;
pub mod junit;
pub mod known;
pub mod lifecycle;
pub mod log;
pub mod markdown;
pub mod merge;
pub mod observe;
pub mod pattern;
pub mod plan;
pub mod reports;
pub mod store;
mod strategy;
pub mod summary;
pub mod tally;
pub mod versions;
