//! Counts of operation outcomes.

/// Outcomes so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Operations completed with `ok`.
    pub ok: u64,
    /// Operations completed with `fail`.
    pub fail: u64,
    /// Operations completed with `info`.
    pub info: u64,
}

impl Totals {
    /// All completed operations.
    pub fn all(self) -> u64 {
        self.ok + self.fail + self.info
    }
}
