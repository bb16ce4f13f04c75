//! The evidence of a check, as types.
//!
//! [`Check::evidence`] may be any JSON. [`Evidence::of`] reads the fields that built-in checks
//! write, and [`Check::add_evidence`] updates individual fields.

pub(crate) mod fields;
mod findings;
mod times;

pub use fields::{Basis, Budget, Call, EventPlace, Evidence, Omitted, Record};
pub use findings::{Examined, FindingRecord, Repeats};
pub use times::event_times;
pub(crate) use times::line_times;

#[cfg(test)]
mod tests;
