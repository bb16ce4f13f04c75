//! The threads and goroutines that may be part of a hang.

use serde::{Deserialize, Serialize};

/// What keeps a thread from going on, in the order of how much that says about a hang.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Obstacle {
    /// It has computed for so long without a syscall that the machine cannot go on.
    EndlessLoop,
    Spin,
    Lock,
    /// A goroutine waits to send on a channel.
    Send,
}

/// A call of one of the product's functions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Frame {
    pub function: String,
    /// Empty without debug information.
    pub file: String,
    pub line: u32,
}

#[derive(Clone, Debug)]
pub struct Task {
    /// It identifies the thread or goroutine while that exists.
    pub id: u64,
    pub is_goroutine: bool,
    pub obstacle: Obstacle,
    /// The address of the lock for which it waits.
    pub lock: Option<u64>,
    /// The call in which it took a lock that others wait for, if their waits end at this task or
    /// form a cycle with it. Only a JVM tells that.
    pub holder: Option<Frame>,
    /// The innermost first. Empty for stripped, interpreted or generated code.
    pub frames: Vec<Frame>,
}
