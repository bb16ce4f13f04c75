//! The errors of a JVM that no program is meant to survive.

use serde::{Deserialize, Serialize};

/// An error of `java.lang`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum UncaughtError {
    AssertionError,
    OutOfMemoryError,
}

impl UncaughtError {
    pub const ALL: [UncaughtError; 2] = [Self::AssertionError, Self::OutOfMemoryError];

    /// The error that a line of a stack trace names. A lack of threads is the host's, and none.
    pub fn of(exception: &str) -> Option<UncaughtError> {
        match exception.split(':').next()?.trim_end() {
            class
                if class.ends_with("AssertionError")
                    && class.contains('.')
                    && !class.contains(' ') =>
            {
                Some(Self::AssertionError)
            }
            "java.lang.OutOfMemoryError" if !exception.contains("native thread") => {
                Some(Self::OutOfMemoryError)
            }
            _ => None,
        }
    }
}
