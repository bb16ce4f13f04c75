//! Soaks: long series of runs with one combined outcome.
//!
//! [`lifecycle`] starts or resumes a soak, whose [`plan`] lists its configurations and seeds.
//! [`schedule`] chooses and executes each run. The [`store`] appends the result to a log, so that a
//! killed soak can resume, and the [`tally`] groups the failures by signature.
//!
//! The outcome depends on which failures [`judge::triage`] accepts or finds fixed, and on whether
//! enough was tested ([`criteria`]). [`reports`] writes it as JSON, Markdown and JUnit, and [`merge`]
//! combines the shards of a soak that ran on several machines.

mod cell;
pub mod criteria;
pub mod lifecycle;
pub mod merge;
pub mod plan;
pub mod reports;
pub mod schedule;
pub mod store;
pub mod tally;
pub mod testing;
