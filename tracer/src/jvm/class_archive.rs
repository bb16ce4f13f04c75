//! Recognises the archives of class data sharing, and the AOT caches that have their format.
//!
//! Options such as `-XX:SharedArchiveFile` and `-XX:AOTCache` take files of any name.

use std::io::Read;

/// `CDS_ARCHIVE_MAGIC` and `CDS_DYNAMIC_ARCHIVE_MAGIC` of HotSpot.
const STATIC_MAGIC: u32 = 0xf00b_aba2;
const DYNAMIC_MAGIC: u32 = 0xf00b_aba8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layer {
    /// A static archive.
    Base,
    /// A dynamic archive, which adds classes to a static one.
    Top,
}

impl Layer {
    /// `None` if the file is no class archive.
    pub(crate) fn of(mut file: impl Read) -> Option<Layer> {
        let mut magic = [0; 4];
        file.read_exact(&mut magic).ok()?;
        match u32::from_le_bytes(magic) {
            STATIC_MAGIC => Some(Layer::Base),
            DYNAMIC_MAGIC => Some(Layer::Top),
            _ => None,
        }
    }
}
