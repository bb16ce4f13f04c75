//! Tests of several invariants together, and what makes their traces.
//!
//! | file | what it has |
//! |---|---|
//! | [`testing`] | traces written by hand, and how they are judged |
//! | [`generate`], [`correct_runs`] | random correct clusters and their traces |
//! | [`mutations`], [`odd_events`] | correct traces with one thing made wrong |
//! | [`trace_dialects`], [`foreign`], [`libraries`] | correct traces as other systems write them |
//! | [`observed`] | traces that observers write, partial and complete |
//! | [`needed_events`], [`all_invariants`] | what holds of every invariant |

mod all_invariants;
pub(super) mod correct_runs;
mod foreign;
pub(super) mod generate;
mod libraries;
mod mutations;
mod needed_events;
mod observed;
mod odd_events;
pub(super) mod testing;
pub(super) mod trace_dialects;

use super::*;
