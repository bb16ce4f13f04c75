//! Known failures: the `--known` file, and the findings that its entries are matched against.

pub mod file;
pub mod findings;
pub(crate) mod update;
