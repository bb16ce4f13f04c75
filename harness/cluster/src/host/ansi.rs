//! ANSI escape sequences in a program's output.

use std::borrow::Cow;

/// Removes the escape sequences. A line without any is not copied, and keeps its control characters,
/// which `strip_str` would drop from a crash's signature.
pub fn without_colours(line: &str) -> Cow<'_, str> {
    match memchr::memchr(0x1b, line.as_bytes()) {
        Some(_) => anstream::adapter::strip_str(line).to_string().into(),
        None => line.into(),
    }
}
