//! Extracts the JSON of state lines from a log line, for runs and for `whitewater check`.
//!
//! In a state line, a node logs its Raft state after the marker `whitewater_state`. The node's
//! logger may add a prefix and colours, and concurrent threads may join several states into one
//! line.

use std::sync::LazyLock;

use memchr::memmem::Finder;
use protocol::state::{MARKER, StateLine};

use crate::host::ansi::without_colours;

static FINDER: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new(MARKER));

/// Passes on the JSON of each state, and returns whether there was any.
pub fn each_state(line: &str, mut visit: impl FnMut(&str)) -> bool {
    let text = without_colours(line);

    // Threads that write a line and its newline separately can join their lines.
    let (mut markers, mut has_state) = (FINDER.find_iter(text.as_bytes()).peekable(), false);
    while let Some(at) = markers.next() {
        let end = markers.peek().copied().unwrap_or(text.len());
        if let Some(json) = StateLine::json_in(&text[at..end]) {
            visit(json.lines().next().unwrap_or_default());
            has_state = true;
        }
    }
    has_state
}
