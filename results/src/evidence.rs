//! The evidence of a check, as types.
//!
//! [`Check::evidence`] may be any JSON. [`Evidence::of`] reads the fields that built-in checks
//! write, and [`Check::add_evidence`] updates individual fields.

pub(crate) mod fields;
mod findings;
mod times;

use crate::{Check, compat};
#[expect(deprecated, reason = "the released paths")]
pub use compat::evidence::{
    group, in_group, lines, of_events, of_operations, order, place_in, places, times,
};
pub use fields::{Basis, Budget, Call, EventPlace, Evidence, Omitted, Record};
pub use findings::{Examined, FindingRecord, Repeats};
pub use times::event_times;
pub(crate) use times::line_times;

impl Evidence {
    /// The evidence of a check. Fields that a verdict of an earlier version lacks are recovered
    /// from its sentences.
    pub fn of(check: &Check) -> Evidence {
        compat::evidence::read(&check.evidence)
    }
}

#[cfg(test)]
mod tests;
