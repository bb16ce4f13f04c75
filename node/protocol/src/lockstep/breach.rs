//! Protocol violations by a node.

use super::ANSWER_BYTES_MAX;
use crate::NodeId;

/// Error messages truncate quoted lines to this length.
const QUOTED_CHARS_MAX: usize = 200;

/// A violation of the stdio or lockstep protocol.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Breach {
    /// The node did not answer a step within the real-time limit.
    #[error(
        "{node} did not answer step {step} within {limit_ms} ms of real time; it carried {carried}"
    )]
    NoAnswer {
        /// The node.
        node: NodeId,
        /// The step.
        step: u64,
        /// How long the harness waited.
        limit_ms: u64,
        /// A description of the step's deliveries.
        carried: String,
    },
    /// The node closed stdout or exited unexpectedly.
    #[error("the output of {node} ended in the middle of step {step}")]
    EndOfOutput {
        /// The node.
        node: NodeId,
        /// The step.
        step: u64,
    },
    /// A line is not a valid envelope, effect or `idle`.
    #[error(
        "it printed {line} to stdout, which carries the protocol: log to stderr. Each line must be a JSON \
         object with src, dest and body, or with one of trace, write, fsync, apply, idle"
    )]
    NotALine {
        /// The truncated line.
        line: String,
    },
    /// A line exceeds [`crate::framing::FRAME_BYTES_MAX`].
    #[error("a line of more than {} bytes", crate::framing::FRAME_BYTES_MAX)]
    LineTooLong,
    /// An answer exceeds [`ANSWER_BYTES_MAX`].
    #[error("an answer of more than {ANSWER_BYTES_MAX} bytes to step {step}")]
    AnswerTooLong {
        /// The step.
        step: u64,
    },
    /// Output followed `idle`.
    #[error("output after the idle of step {step}, before the next step: {line}")]
    AfterIdle {
        /// The step that had ended.
        step: u64,
        /// The truncated line.
        line: String,
    },
    /// An effect followed the one that `halt_after` names.
    #[error("step {step} was to halt after effect {effects}, but went on: {line}")]
    AfterHalt {
        /// The step.
        step: u64,
        /// `halt_after`.
        effects: u64,
        /// The truncated line.
        line: String,
    },
    /// `idle` names another step.
    #[error("step {asked} was answered with the idle of step {answered}")]
    WrongStep {
        /// The step sent.
        asked: u64,
        /// The step in `idle`.
        answered: u64,
    },
    /// `wake_ns` is not after `now_ns`.
    #[error("step {step} at {now_ns} ns asks to be woken at {wake_ns} ns, which is not later")]
    WakesInThePast {
        /// The step.
        step: u64,
        /// The requested wake-up time.
        wake_ns: u64,
        /// The time of the step.
        now_ns: u64,
    },
    /// A message's `src` is not the sending node.
    #[error("{node} sent a message as {src}")]
    ForgedSource {
        /// The node.
        node: NodeId,
        /// The `src` it wrote.
        src: String,
    },
    /// A message to a node that does not exist.
    #[error("{node} sent a message to {dest}, which is neither a node nor a client")]
    UnknownDestination {
        /// The node.
        node: NodeId,
        /// The `dest` it wrote.
        dest: String,
    },
    /// A reply to a request that was never delivered, or was already answered.
    #[error("{node} answered {client} a request that it did not have: {line}")]
    AnswersNothing {
        /// The node.
        node: NodeId,
        /// The client.
        client: String,
        /// The truncated reply.
        line: String,
    },
    /// `init` was not answered with `init_ok`.
    #[error("{node} answered init with {line}; expected init_ok")]
    NoInitOk {
        /// The node.
        node: NodeId,
        /// The actual reply.
        line: String,
    },
    /// A repeated run produced different output for the same steps.
    #[error(
        "{node} is not deterministic: line {nth} of its answer to step {step} was {first}, and \
         {again} when the same run was repeated"
    )]
    Differs {
        /// The node.
        node: NodeId,
        /// The step.
        step: u64,
        /// The line within the answer, from 1.
        nth: u64,
        /// The line in the first run; empty if there was none.
        first: String,
        /// The line in the repetition; empty if there was none.
        again: String,
    },
}

/// Trims and truncates a line for an error message.
pub fn quoted(line: &[u8]) -> String {
    let text = String::from_utf8_lossy(line.trim_ascii());
    match text.char_indices().nth(QUOTED_CHARS_MAX) {
        Some((cut, _)) => format!("{}…", &text[..cut]),
        None => text.into_owned(),
    }
}
