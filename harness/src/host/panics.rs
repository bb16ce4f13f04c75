//! Records the panics of all threads, so that they are reported as harness failures.

use std::sync::{Mutex, PoisonError};

/// The maximum number of panics that are recorded.
const PANICS_MAX: usize = 16;

static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Installs a panic hook that records each panic, and then calls the previous hook.
pub fn remember() {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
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
