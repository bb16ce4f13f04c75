//! Access to saved runs: the web server, the SQL index, diffs and exports.

pub(crate) mod compare;
pub(crate) mod export;
pub(crate) mod index;
pub mod serve;
