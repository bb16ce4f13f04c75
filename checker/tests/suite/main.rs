//! Black-box tests of the checker: against a brute-force oracle, and on histories with known
//! verdicts.

mod agreement;
mod crowds;
mod histories;
mod streaming;
mod support;
mod tampering;
mod traps;
mod typed;
mod unordered;
mod values;
mod verifier;
mod witness;
