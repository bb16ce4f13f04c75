//! Histories with known verdicts, and small random histories checked against brute force.

mod closure;
mod levels;
mod lists;
mod monotonicity;
mod oracle;
mod registers;
mod search;
mod snapshots;
mod tampering;
mod views;
mod waivers;
