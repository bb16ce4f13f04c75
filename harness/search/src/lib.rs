//! Chooses and executes runs: seed ranges, soaks, regression tests, replays and shrinking.
//!
//! [`run`] takes one scenario through the engine and the judge, and [`pack`] copies the files that
//! it used. Each search is a strategy of the one [`executor`].
//!
//! This crate never prints a result: it returns them, and reports progress to a [`frontend::Frontend`].

#![expect(missing_docs, reason = "only the program and its tests use this library")]
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod campaign;
mod capacity;
pub mod change;
mod early_stop;
pub mod executor;
pub mod explain;
pub mod findings;
pub mod frontend;
pub mod guide;
pub mod interrupts;
pub mod issue;
pub mod junit;
pub mod known_file;
mod known_update;
pub mod launcher;
pub mod masked_copy;
pub mod pack;
pub mod regressions;
mod repetition;
pub mod replay;
pub mod reproduce;
mod roles;
pub mod run;
pub mod score;
pub mod shrink;
pub mod situations;
pub mod soak;
mod stored;
pub mod tradeoff;
mod undecided;
pub mod variants;

use serde_json::{Value as Json, json};

/// Removes the fields that are null or empty, so that those which a version adds change nothing.
fn without_empty_fields(json: Json) -> Json {
    let Json::Object(fields) = json else { return json };
    let fields = fields.into_iter().map(|(key, value)| (key, without_empty_fields(value)));
    fields.filter(|(_, it)| ![json!(null), json!([]), json!({})].contains(it)).collect()
}
