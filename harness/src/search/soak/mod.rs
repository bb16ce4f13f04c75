//! Soaks: long series of runs with one combined outcome.
//!
//! [`lifecycle`] starts or resumes a soak. `strategy` schedules the runs of its [`plan`], and
//! `guides` choose them in a guided search. The [`store`] appends each finished run to the [`log`],
//! and adds it to the [`tally`], which groups failures by signature.
//!
//! The outcome depends on the accepted failures ([`known`]), the fixed ones ([`versions`]), and
//! whether enough was tested ([`criteria`]). The [`summary`] states it, and [`reports`] writes it
//! as JSON, [`markdown`] and [`junit`].
//!
//! The summary's `causes` rest on the `contrast` between the `features` of failing and other runs,
//! and on `earlier` soaks. Only the `retries` of their failures can affect the outcome.

mod causes;
mod cell;
mod code_coverage;
mod compat;
mod contrast;
pub mod criteria;
mod damping;
pub mod discovery;
mod downtime;
mod earlier;
mod effort;
mod features;
mod folders;
mod groups;
pub mod guides;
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
mod retries;
mod shrinker;
pub mod store;
mod strategy;
pub mod summary;
pub mod tally;
pub mod versions;
