//! Tests that span several invariants, and their trace generators.
//!
//! | file | contents |
//! |---|---|
//! | [`testing`] | a builder for scripted traces, and helpers |
//! | [`generate`], [`correct_runs`] | random correct runs |
//! | [`mutations`], [`tracing_faults`] | runs with one injected violation or tracing fault |
//! | [`trace_dialects`], [`third_party`], [`libraries`] | other systems' correct traces |
//! | [`variants`] | correct variants of Raft |
//! | [`twins`], [`script`] | short traces on both sides of each rule's boundaries, and their notation |
//! | [`table`], [`wrong_steps`] | the manual's table of rules; the event and the citation of a violation |
//! | [`observed`] | traces that observers write, partial and complete |
//! | [`state_lines`] | traces that are derived from state lines |
//! | [`several_rules`] | runs that break several rules |
//! | [`sampled`], [`limits`] | the boundaries of the rules on `status` samples, and of the memory limits |
//! | [`blame`] | empty optional fields, and whether the library or its wrapper is at fault |
//! | [`needed_events`], [`all_invariants`] | properties of every invariant |

mod all_invariants;
mod blame;
pub(super) mod correct_runs;
pub(super) mod generate;
mod libraries;
mod limits;
mod mutations;
mod needed_events;
mod observed;
mod sampled;
mod script;
mod several_rules;
mod state_lines;
mod table;
pub(super) mod testing;
mod third_party;
pub(super) mod trace_dialects;
mod tracing_faults;
mod twins;
mod variants;
mod wrong_steps;

use super::*;
