//! The released `Outcome::Unknown` and `verdict.json` hold gaps as strings, so tags carry their kind.

/// A gap that indicates a bug in a system's instrumentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TracingFault {
    /// An event's fields could not be parsed.
    Unreadable,
    /// An event contradicts others.
    Contradiction,
}

impl TracingFault {
    pub(crate) const PREFIX: &str = "tracing fault: ";
    pub(crate) const UNREADABLE: &str = "cannot be read: ";

    /// Classifies a gap of [`crate::invariants::Outcome::Unknown`]; `None` if it is not a tracing fault.
    pub fn of(gap: &str) -> Option<TracingFault> {
        let is_unreadable = gap.split_once(Self::PREFIX)?.1.contains(Self::UNREADABLE);
        Some(if is_unreadable { Self::Unreadable } else { Self::Contradiction })
    }
}
