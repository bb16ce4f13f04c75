//! File formats that several searches share.

pub mod junit;
pub mod masked_copy;
pub(crate) mod stored;
