//! An operation as the timeline stores it.

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    Ok,
    Failed,
    /// It may have taken effect, or it never completed.
    #[default]
    Unknown,
}

/// An operation of the timeline. Times are in nanoseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Operation {
    pub began: u64,
    pub ended: Option<u64>,
    /// The row of its client.
    pub row: u32,
    pub process: i64,
    pub name: u32,
    pub outcome: Outcome,
    pub key: u32,
    pub value: u64,
    pub lines: [u64; 2],
}
