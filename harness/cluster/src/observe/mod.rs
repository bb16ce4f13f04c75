//! Observers: turn the logs, streams and file writes of unmodified products into trace events.
//!
//! A driver feeds an [`Observer`] in event order. Input is batched, and [`Observer::sync`]
//! processes it. The results depend only on the input, not on when it is processed, which keeps
//! lockstep runs deterministic.

// File observers need the tracer, which exists only on x86-64.
#![cfg_attr(not(target_arch = "x86_64"), allow(dead_code, unused_imports))]

pub mod files;
pub mod library;
mod limits;
mod log_tail;
mod observer;
mod patterns;
mod record;
pub mod state_text;
#[cfg(test)]
mod tests;
mod traces;

pub use observer::{Decoded, DecodedMessage, Observer, Settings};
pub use record::{Base64, CLIENT, Direction, Record};
