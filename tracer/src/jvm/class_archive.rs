//! Recognises the archives of class data sharing, and the AOT caches that have their format.
//!
//! Options such as `-XX:SharedArchiveFile` and `-XX:AOTCache` take files of any name.

use std::io::Read;

/// `CDS_ARCHIVE_MAGIC` and `CDS_DYNAMIC_ARCHIVE_MAGIC` of HotSpot.
const STATIC_MAGIC: u32 = 0xf00b_aba2;
const DYNAMIC_MAGIC: u32 = 0xf00b_aba8;
/// The settings in HotSpot's `FileMapHeader` lie within this many bytes.
const HEADER_BYTES: u64 = 1_024;

/// A setting for which a JDK has further archives. A JVM refuses an archive with the other value.
struct Variant {
    suffix: &'static str,
    /// The setting's flag and a neighbouring flag, in the default archive and in the variant.
    default: [u8; 2],
    flags: [u8; 2],
}

/// In the order of their suffixes.
const VARIANTS: [Variant; 2] = [
    // `_compressed_oops` and `_compressed_class_ptrs`.
    Variant { suffix: "_nocoops", default: [1, 1], flags: [0, 1] },
    // `_compact_strings` and `_compact_headers`.
    Variant { suffix: "_coh", default: [1, 0], flags: [1, 1] },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layer {
    /// A static archive.
    Base,
    /// A dynamic archive, which adds classes to a static one.
    Top,
}

pub(crate) struct Header {
    pub(crate) layer: Layer,
    bytes: Vec<u8>,
}

impl Header {
    /// `None` if the file is no class archive.
    pub(crate) fn read(mut file: impl Read) -> Option<Header> {
        let mut magic = [0; 4];
        file.read_exact(&mut magic).ok()?;
        let layer = match u32::from_le_bytes(magic) {
            STATIC_MAGIC => Layer::Base,
            DYNAMIC_MAGIC => Layer::Top,
            _ => return None,
        };

        let mut bytes = Vec::new();
        file.take(HEADER_BYTES).read_to_end(&mut bytes).ok()?;
        Some(Header { layer, bytes })
    }

    /// Finds the JDK's archive with the same settings. `read` takes the file name of such an archive.
    ///
    /// The offsets of the settings change with most releases, so each is found by comparing two of
    /// the JDK's own archives.
    pub(crate) fn jdk_archive(&self, read: impl Fn(&str) -> Option<Header>) -> Option<Choice> {
        let name = |suffix: &str| format!("classes{suffix}.jsa");
        let default = read(&name(""))?;

        let (mut suffixes, mut inputs) = (String::new(), vec![name("")]);
        for variant in &VARIANTS {
            let Some(sample) = read(&name(variant.suffix)) else { continue };
            let is_setting =
                |(default, sample)| default == variant.default && sample == variant.flags;
            let offset = default.bytes.windows(2).zip(sample.bytes.windows(2)).position(is_setting);
            if offset.and_then(|it| self.bytes.get(it..it + 2)) == Some(&variant.flags) {
                suffixes += variant.suffix;
                inputs.push(name(variant.suffix));
            }
        }

        let name = name(&suffixes);
        read(&name).map(|_| Choice { name, inputs })
    }
}

/// One of the JDK's archives, by its file name.
pub(crate) struct Choice {
    pub(crate) name: String,
    /// The archives without which the choice would be another.
    pub(crate) inputs: Vec<String>,
}
