//! Parses events into a compact record of transactions.

pub(super) mod codes;
pub(super) mod completion;
pub(super) mod initial;
pub(super) mod plain;
pub(super) mod record;
