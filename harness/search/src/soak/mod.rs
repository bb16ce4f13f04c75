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
//! With `--base`, `attributions` settle the `suspicions`, and [`change`] reports them.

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
