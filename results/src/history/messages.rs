//! The message ids of operations, which join a history to the nodes' traces.

use std::ops::ControlFlow;
use std::path::Path;

use protocol::NodeId;
use serde::Deserialize;

use crate::Error;
use crate::lines::{self, Lines};

/// The fields of a history event that identify its messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Messages {
    /// On an invocation: the client's id in messages.
    #[serde(default)]
    pub client: Option<NodeId>,
    /// The message ids tried so far.
    #[serde(default)]
    pub msg_ids: Vec<u64>,
    /// The node that was contacted first, or that replied last.
    #[serde(default)]
    pub node: Option<NodeId>,
    /// Nanoseconds since the run began.
    #[serde(default)]
    pub time: Option<u64>,
}

/// Calls `take` with the line number and messages of each event in a run's `history.jsonl`, until
/// `take` returns `Break`. Lines without messages, and malformed lines, are skipped.
///
/// # Errors
/// [`Error::Io`]; [`Error::Line`] for a line that is too long.
pub fn read_messages(
    path: &Path,
    take: &mut dyn FnMut(u64, Messages) -> ControlFlow<()>,
) -> Result<(), Error> {
    let mut lines = Lines::new(lines::open(path)?.source);
    while let Some(line) = lines.next(path)? {
        if let Ok(named) = serde_json::from_slice::<Messages>(line.bytes)
            && named != Messages::default()
            && take(line.number, named).is_break()
        {
            break;
        }
    }
    Ok(())
}
