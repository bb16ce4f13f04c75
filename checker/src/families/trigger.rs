//! The named triggers of a family.

/// An event that a fault can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Its name in scenarios.
    pub name: &'static str,
    /// One line for `whitewater list moments`.
    pub summary: &'static str,
    /// The trace event or message that fires the trigger.
    pub when: When,
}

/// The trace event or message that signals a [`Moment`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// A trace event, optionally restricted by a (field, value) pair. An empty value matches any
    /// non-null value.
    Trace(&'static str, Option<(&'static str, &'static str)>),
    /// A trace event with a long list, given as (event, list field, minimum length).
    TraceOfMany(&'static str, &'static str, usize),
    /// A message of this type arrives.
    Arrives(&'static str),
    /// A message of this type was sent.
    Sent(&'static str),
}

impl Moment {
    pub(super) const fn new(name: &'static str, summary: &'static str, when: When) -> Moment {
        Moment { name, summary, when }
    }

    /// Whether the trigger fires on a trace event, rather than on a message.
    pub fn is_about_traces(&self) -> bool {
        matches!(self.when, When::Trace(..) | When::TraceOfMany(..))
    }
}
