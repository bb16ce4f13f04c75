//! Limits on the time and memory of a check.
//!
//! The crate reads no clock and no memory statistics. The caller supplies a stop callback (for a
//! deadline or Ctrl-C) and a limit on the bytes that the check accounts for. A check that hits
//! either limit returns `unknown`, never a guess.

use std::sync::atomic::{AtomicU64, Ordering};

/// The limits of one check.
#[derive(Clone, Copy)]
pub struct Budget<'a> {
    /// Polled every few thousand steps, from any thread; `true` stops the check.
    pub should_stop: &'a (dyn Fn() -> bool + Sync),
    /// The limit on the check's estimate of its own memory: encoded operations, value tables,
    /// search configurations and the buffers of [`crate::stream`]. The input history is not
    /// counted.
    pub bytes_max: u64,
}

impl Budget<'static> {
    /// No limits.
    pub fn unlimited() -> Budget<'static> {
        Budget { should_stop: &|| false, bytes_max: u64::MAX }
    }
}

/// Why a check is undecided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Exhausted {
    /// [`Budget::should_stop`] returned `true`.
    Stopped,
    /// [`Budget::bytes_max`] was exceeded.
    Bytes,
    /// None of the methods that the caller allowed could decide.
    Methods,
    /// The verdict depends on discarded operations, which might have a linearization other than the
    /// chosen one. This is rare and specific to [`crate::stream`]; [`crate::check()`] decides such
    /// a history.
    Forgotten,
}

/// The memory of one check, summed over its meters.
#[derive(Default)]
pub(crate) struct Account {
    held: AtomicU64,
}

impl Account {
    /// Changes one contributor's share from `before` to `now` bytes, and returns the new total.
    pub(crate) fn change(&self, before: u64, now: u64) -> u64 {
        // Wrapping arithmetic also handles a decrease.
        let difference = now.wrapping_sub(before);
        self.held.fetch_add(difference, Ordering::Relaxed).wrapping_add(difference)
    }

    pub(crate) fn held(&self) -> u64 {
        self.held.load(Ordering::Relaxed)
    }
}

/// One task's view of the budget: accounts for its memory and polls the stop callback.
pub(crate) struct Meter<'a> {
    budget: &'a Budget<'a>,
    account: &'a Account,
    /// Bytes that are held until the meter is dropped.
    permanent: u64,
    held: u64,
    until_poll: u32,
}

/// Steps between polls of the callback. A step costs well under a microsecond.
const STEPS_PER_POLL: u32 = 2_048;

impl<'a> Meter<'a> {
    pub(crate) fn new(budget: &'a Budget<'a>, account: &'a Account) -> Meter<'a> {
        Meter { budget, account, permanent: 0, held: 0, until_poll: 0 }
    }

    /// Counts one step of work.
    pub(crate) fn step(&mut self) -> Result<(), Exhausted> {
        if self.until_poll == 0 {
            self.until_poll = STEPS_PER_POLL;
            if (self.budget.should_stop)() {
                return Err(Exhausted::Stopped);
            }
        }
        self.until_poll -= 1;
        Ok(())
    }

    /// Whether the whole check's memory use is below both `bytes` and a quarter of the budget.
    pub(crate) fn is_below(&self, bytes: u64) -> bool {
        self.account.held() < bytes.min(self.budget.bytes_max / 4)
    }

    /// Adds bytes that are held until the meter is dropped.
    pub(crate) fn keep(&mut self, bytes: u64) -> Result<(), Exhausted> {
        let before = self.held - self.permanent;
        self.permanent += bytes;
        self.hold(before)
    }

    /// Sets the current working memory, which is in addition to the bytes from [`Meter::keep`].
    pub(crate) fn hold(&mut self, bytes: u64) -> Result<(), Exhausted> {
        let bytes = self.permanent + bytes;
        let held = self.account.change(self.held, bytes);
        self.held = bytes;
        if held > self.budget.bytes_max { Err(Exhausted::Bytes) } else { Ok(()) }
    }
}

impl Drop for Meter<'_> {
    fn drop(&mut self) {
        self.account.change(self.held, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meters_share_the_byte_limit_and_release_on_drop() {
        let budget = Budget { should_stop: &|| false, bytes_max: 100 };
        let account = Account::default();
        let mut first = Meter::new(&budget, &account);
        assert_eq!(first.hold(60), Ok(()));
        {
            let mut second = Meter::new(&budget, &account);
            assert_eq!(second.hold(40), Ok(()));
            assert_eq!(second.hold(41), Err(Exhausted::Bytes));
        }
        assert_eq!(first.hold(100), Ok(()));
        assert_eq!(first.hold(5), Ok(()));
    }

    #[test]
    fn the_first_step_polls_the_callback() {
        let budget = Budget { should_stop: &|| true, bytes_max: u64::MAX };
        let account = Account::default();
        assert_eq!(Meter::new(&budget, &account).step(), Err(Exhausted::Stopped));
    }
}
