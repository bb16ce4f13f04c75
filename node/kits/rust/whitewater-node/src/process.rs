//! How the process exits.

use std::ffi::c_int;
use std::fmt::Display;

/// Prints one line and exits with code 2.
pub fn invalid_configuration(problem: impl Display) -> ! {
    eprintln!("invalid configuration: {problem}");
    std::process::exit(2)
}

/// Fatal errors.
pub trait OrExit<T> {
    /// The value; on an error, prints "cannot `action`" and exits with code 1.
    fn or_exit(self, action: &str) -> T;
}

impl<T, E: Display> OrExit<T> for Result<T, E> {
    fn or_exit(self, action: &str) -> T {
        self.unwrap_or_else(|error| {
            eprintln!("cannot {action}: {error}");
            std::process::exit(1)
        })
    }
}

/// Exits with code 0 on SIGTERM, and with code 101 on a panic in any thread or task.
pub(crate) fn install_handlers() {
    const SIGTERM: c_int = 15;
    unsafe extern "C" {
        fn signal(number: c_int, handler: extern "C" fn(c_int)) -> usize;
        safe fn _exit(code: c_int) -> !;
        safe fn atexit(handler: extern "C" fn()) -> c_int;
    }
    extern "C" fn flush() {
        let _ = crate::output::try_flush(); // The process ends in any case.
    }
    atexit(flush);

    extern "C" fn terminate(_: c_int) {
        _exit(0)
    }
    // SAFETY: the handler only calls _exit(2), which is async-signal-safe.
    unsafe { signal(SIGTERM, terminate) };
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(101)
    }));
}
