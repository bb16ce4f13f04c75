//! The paths that a system's programs see, on this host or in a pack.

pub mod originals;
pub(super) mod placeholder;
pub(super) mod portable;
pub(super) mod relocation;
pub(super) mod unpacked;
