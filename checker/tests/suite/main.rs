//! The checker judged from outside: against an oracle, and on histories with known verdicts.

mod agreement;
mod crowds;
mod histories;
mod streaming;
mod support;
mod tampering;
mod traps;
mod typed;
mod unordered;
mod witness;
