//! The evidence of a check, as types.
//!
//! [`Check::evidence`] may be any JSON. [`Evidence::of`] reads the fields that built-in checks
//! write, and [`Check::add_evidence`] updates individual fields.
//!
//! [`Check::evidence`]: crate::Check::evidence
//! [`Check::add_evidence`]: crate::Check::add_evidence

pub(crate) mod fields;
mod findings;
mod times;
mod wording;

pub use fields::{Basis, Budget, Call, EventPlace, Evidence, Omitted, Record, WrongStep};
pub use findings::{Examined, FindingRecord, Repeats};
pub(crate) use times::line_times;
pub use times::{cited_events, event_times};
pub use wording::{Wording, sentence};

#[cfg(test)]
mod tests;
