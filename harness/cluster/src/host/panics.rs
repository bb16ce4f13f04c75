//! Records the panics of all threads, so that they are reported as harness failures.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, PoisonError};

/// The maximum number of panics that are recorded.
const PANICS_MAX: usize = 16;

static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

thread_local! {
    static IS_EXPECTED: Cell<bool> = const { Cell::new(false) };
}

/// Calls a library that panics on some input. Returns `None` after a panic, which is neither printed
/// nor recorded.
pub(crate) fn catch_quietly<T>(call: impl FnOnce() -> T) -> Option<T> {
    IS_EXPECTED.set(true);
    let result = catch_unwind(AssertUnwindSafe(call));
    IS_EXPECTED.set(false);
    result.ok()
}

/// Installs a panic hook that records each panic, and then calls the previous hook.
pub fn remember() {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if IS_EXPECTED.get() {
            return;
        }
        let mut panics = lock();
        if panics.len() < PANICS_MAX {
            panics.push(info.to_string().replace('\n', " "));
        }
        drop(panics);
        previous_hook(info);
    }));
}

/// The number of recorded panics.
pub fn count() -> usize {
    lock().len()
}

/// The first panic since [`count`] returned this value.
pub fn first_since(count: usize) -> Option<String> {
    lock().get(count).cloned()
}

fn lock() -> std::sync::MutexGuard<'static, Vec<String>> {
    PANICS.lock().unwrap_or_else(PoisonError::into_inner)
}
