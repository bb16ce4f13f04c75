//! A compact notation for small histories.

use super::oracle::{Step, Transaction};
use crate::history::EventKind;

/// Parses a history such as `wx1 wy1; rx1 ry | rx12`.
///
/// A step is `w` or `r`, a key from `u` to `z`, and one digit for each value. The transactions
/// between two `|` are concurrent, and the nth of them belongs to process n, which `-` leaves idle.
/// The words `fail` and `info` give a transaction's outcome.
pub(super) fn parse(text: &str) -> Vec<Transaction> {
    let mut history = Vec::new();
    for (phase, concurrent) in text.split('|').enumerate() {
        for (process, words) in concurrent.split(';').enumerate().filter(|(_, it)| it.trim() != "-")
        {
            let (mut kind, mut steps) = (EventKind::Ok, Vec::new());
            for word in words.split_whitespace() {
                match word {
                    "fail" => kind = EventKind::Fail,
                    "info" => kind = EventKind::Info,
                    _ => steps.push(step(word)),
                }
            }

            let began = 20 * phase + process;
            history.push(Transaction {
                process: process as i64,
                kind,
                steps,
                began,
                ended: began + 10,
            });
        }
    }
    history
}

/// The number of a key.
pub(super) fn key(letter: u8) -> usize {
    usize::from(letter - b'u')
}

fn step(word: &str) -> Step {
    let value = |digit: &u8| i64::from(digit - b'0');
    match word.as_bytes() {
        [b'w', letter, digit] => Step::Append(key(*letter), value(digit)),
        [b'r', letter, digits @ ..] => Step::Read(key(*letter), digits.iter().map(value).collect()),
        _ => panic!("{word} is not a step"),
    }
}
