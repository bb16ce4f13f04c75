//! Helpers for the unit tests of this crate and of those above it.

use std::path::Path;

use cluster::testing::steps;

use crate::triage::finding::StoredFinding;
use crate::triage::known::Known;

/// Parses the text of a `--known` file.
pub fn known(text: &str) -> Result<Known, String> {
    Known::parse(text, Path::new("known.toml"))
}

/// Entries with these keys.
pub fn entries(keys: &[&str]) -> Known {
    let entry = |keys: &&str| format!("[[failure]]\n{keys}\nreason = 'r'\nuntil = 2999-01-31\n");
    known(&String::from_iter(keys.iter().map(entry))).unwrap()
}

pub fn finding(signature: &str, before: &str) -> StoredFinding {
    StoredFinding {
        signature: signature.into(),
        reason: signature.to_owned(),
        steps: steps(before),
        ..StoredFinding::default()
    }
}
