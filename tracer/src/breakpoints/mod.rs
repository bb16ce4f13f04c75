//! Breakpoints at [sites](crate::symbols), for code coverage and stalls.
//!
//! A *census* plants a one-shot breakpoint at each site, and notes its first hit (UnTracer: Nagy and
//! Hicks, S&P 2019). A [`SiteWatch`] keeps breakpoints in place. Only a hit that a watch selects is
//! visible to the scheduler and the clocks, so coverage does not change the schedule.
//!
//! The table records which breakpoints are needed, not which are planted in memory. A breakpoint
//! that is no longer needed is removed at its next hit, or earlier if another process of the same
//! executable hits it. A `fork` therefore needs no bookkeeping.

pub(crate) mod goroutine;
mod memory;
pub(crate) mod table;
pub(crate) mod text;
