//! Soaks: long series of runs with one combined outcome.
//!
//! [`lifecycle`] starts or resumes a soak. `strategy` schedules the runs of its [`plan`], and
//! `guides` choose them in a guided search. The [`store`] appends each finished run to the [`log`],
//! and adds it to the [`tally`], which groups failures by signature.
//!
//! The outcome depends on which failures `triage` accepts or finds fixed, and on
//! whether enough was tested ([`criteria`]). The [`summary`] states it, and [`reports`] writes it
//! as JSON, [`markdown`] and [`junit`].
//!
//! The summary's `causes` rest on the `contrast` between the `features` of failing and other runs,
//! and on `earlier` soaks. `retries` look for their failures again, and `experiments` test what the
//! accepted ones need.
//!
//! With `--base`, `inquiries` settle the `suspicions`, and [`change`] reports them.

pub mod acceptance;
mod causes;
mod cell;
pub mod change;
mod code_coverage;
mod compat;
mod contrast;
mod coverage_markdown;
pub mod criteria;
mod damping;
pub mod discovery;
mod downtime;
mod earlier;
mod effort;
mod experiments;
mod features;
mod folders;
mod groups;
pub mod guides;
mod ineffective;
mod inquiries;
mod jobs;
pub mod junit;
pub mod lifecycle;
pub mod log;
pub mod markdown;
pub mod merge;
pub mod observe;
pub mod pattern;
pub mod plan;
mod refusals;
pub mod repeat;
pub mod reports;
mod retries;
mod shrinker;
mod stages;
pub mod store;
mod strategy;
pub mod summary;
mod suspicions;
mod table;
pub mod tally;
pub mod testing;
mod texts;
mod unexamined;
