//! Chooses and executes many runs: seed ranges, soaks, regression tests, replays and shrinking.
//!
//! Each is a strategy of the one `executor`. Nothing here prints: results are returned, and
//! diagnostics go to a `Frontend`.

pub(crate) mod campaign;
mod capacity;
pub(crate) mod change;
mod early_stop;
pub(crate) mod executor;
pub(crate) mod explain;
pub(crate) mod findings;
pub(crate) mod frontend;
pub(crate) mod guide;
pub(crate) mod interrupts;
pub(crate) mod issue;
pub(crate) mod junit;
pub(crate) mod known_file;
mod known_update;
pub(crate) mod launcher;
pub(crate) mod regressions;
mod repetition;
pub(crate) mod replay;
pub(crate) mod reproduce;
mod roles;
pub(crate) mod score;
pub(crate) mod shrink;
pub(crate) mod soak;
mod stored;
pub(crate) mod tradeoff;
mod undecided;
pub(crate) mod variants;

use serde_json::{Value as Json, json};

/// Removes the fields that are null or empty, so that those which a version adds change nothing.
fn without_empty_fields(json: Json) -> Json {
    let Json::Object(fields) = json else { return json };
    let fields = fields.into_iter().map(|(key, value)| (key, without_empty_fields(value)));
    fields.filter(|(_, it)| ![json!(null), json!([]), json!({})].contains(it)).collect()
}
