//! Writes a copy of a jar in which some entries have other contents.
//!
//! Programs depend on the metadata of their jars: Clojure, for one, compares the times of entries. A
//! zip library would decode and encode names, times and extra fields, so the original headers are
//! copied instead. The formats are those of PKWARE's APPNOTE.TXT, section 4.3.

use std::io::{self, Cursor};

use zip::ZipArchive;

use super::class_path::{Files, path_of};

const END_SIGNATURE: &[u8] = b"PK\x05\x06";
const ZIP64_END_SIGNATURE: &[u8] = b"PK\x06\x06";
const ZIP64_LOCATOR_SIGNATURE: &[u8] = b"PK\x06\x07";
/// The length of the ZIP64 end record, after the field that states it.
const ZIP64_END_BYTES: u64 = 44;
const ZIP64_VERSION: u16 = 45;
const ZIP64_EXTRA_ID: u16 = 1;

/// The positions of the fields that both kinds of header have, from `Layout::shared` on.
const VERSION: usize = 0;
const FLAGS: usize = 2;
const METHOD: usize = 4;
const DATE: usize = 8;
const CRC: usize = 10;
const COMPRESSED_SIZE: usize = 14;
const SIZE: usize = 18;
const NAME_LENGTH: usize = 22;
const EXTRA_LENGTH: usize = 24;
/// The positions of those that only a central header has, from its start.
const COMMENT_LENGTH: usize = 32;
const LOCAL_OFFSET: usize = 42;

const HAS_DATA_DESCRIPTOR: u16 = 1 << 3;
const IS_UTF8: u16 = 1 << 11;
const STORED: u16 = 0;
const STORED_VERSION: u16 = 10;
/// 1 January 1980, in the format of MS-DOS.
const EARLIEST_DATE: u16 = 1 << 5 | 1;

/// A kind of header.
struct Layout {
    signature: &'static [u8],
    /// The position of the shared fields.
    shared: usize,
    /// The length before the name.
    fixed: usize,
}

const LOCAL: Layout = Layout { signature: b"PK\x03\x04", shared: 4, fixed: 30 };
const CENTRAL: Layout = Layout { signature: b"PK\x01\x02", shared: 6, fixed: 46 };

struct Header {
    layout: &'static Layout,
    bytes: Vec<u8>,
}

/// The data of an entry, as it is in the archive.
struct Data<'a> {
    bytes: &'a [u8],
    method: u16,
    crc: u32,
    size: u64,
}

#[derive(Default)]
struct Writer {
    archive: Vec<u8>,
    directory: Vec<u8>,
    entries: u64,
}

/// Copies the entries whose paths `keeps` accepts. `changed` replaces their contents, or adds entries.
pub(super) fn repack(
    original: &[u8],
    mut changed: Files,
    keeps: impl Fn(&str) -> bool,
) -> io::Result<Vec<u8>> {
    let mut jar = ZipArchive::new(Cursor::new(original))?;
    let mut starts =
        (0..jar.len()).map(|index| jar.by_index_raw(index).map(|it| it.header_start()));
    let first = starts.try_fold(u64::MAX, |first, start| start.map(|it| first.min(it)))?;
    // An executable jar begins with a script.
    let prefix = original.get(..first as usize).unwrap_or_default();
    let mut writer = Writer { archive: prefix.to_vec(), ..Writer::default() };

    for index in 0..jar.len() {
        let entry = jar.by_index_raw(index)?;
        let path = path_of(&entry);
        if !keeps(&path) {
            continue;
        }

        let (local, rest) = Header::read(&LOCAL, original, entry.header_start())?;
        let (central, _) = Header::read(&CENTRAL, original, entry.central_header_start())?;
        let replacement = changed.remove(&path);
        let data = match &replacement {
            Some(bytes) => Data::stored(bytes),
            None => Data {
                bytes: rest.get(..entry.compressed_size() as usize).ok_or_else(truncated)?,
                method: central.get(METHOD),
                crc: entry.crc32(),
                size: entry.size(),
            },
        };
        writer.add(local, central, &data)?;
    }

    for (path, bytes) in &changed {
        let [local, central] = [&LOCAL, &CENTRAL].map(|layout| Header::new(layout, path));
        writer.add(local?, central?, &Data::stored(bytes))?;
    }
    writer.finish(jar.comment())
}

impl<'a> Data<'a> {
    /// New contents are not compressed: that loads faster, and Spring Boot requires it of nested jars.
    fn stored(bytes: &'a [u8]) -> Data<'a> {
        let mut crc = flate2::Crc::new();
        crc.update(bytes);
        Data { bytes, method: STORED, crc: crc.sum(), size: bytes.len() as u64 }
    }
}

impl Header {
    fn new(layout: &'static Layout, path: &str) -> io::Result<Header> {
        let mut header = Header { layout, bytes: layout.signature.to_vec() };
        header.bytes.resize(layout.fixed, 0);
        header.bytes.extend(path.as_bytes());

        let length = u16::try_from(path.len()).map_err(io::Error::other)?;
        for (field, value) in [
            (VERSION, STORED_VERSION),
            (FLAGS, IS_UTF8),
            (DATE, EARLIEST_DATE),
            (NAME_LENGTH, length),
        ] {
            header.set(field, &value.to_le_bytes());
        }
        Ok(header)
    }

    /// The header at an offset without its ZIP64 field, which the copy has no need for, and the bytes
    /// after it.
    fn read<'a>(
        layout: &'static Layout,
        archive: &'a [u8],
        at: u64,
    ) -> io::Result<(Header, &'a [u8])> {
        let mut rest = archive.get(at as usize..).ok_or_else(truncated)?;
        let mut take = |length: usize| rest.split_off(..length).ok_or_else(truncated);
        let mut header = Header { layout, bytes: take(layout.fixed)?.to_vec() };
        let name = take(header.get(NAME_LENGTH).into())?;
        let extra = without_zip64(take(header.get(EXTRA_LENGTH).into())?);
        let comment = take(u16_at(&header.bytes, COMMENT_LENGTH).unwrap_or(0).into())?;

        header.set(EXTRA_LENGTH, &(extra.len() as u16).to_le_bytes());
        header.bytes.extend([name, &extra, comment].concat());
        Ok((header, rest))
    }

    fn get(&self, field: usize) -> u16 {
        u16_at(&self.bytes, self.layout.shared + field).expect("a header has its fixed fields")
    }

    fn set(&mut self, field: usize, value: &[u8]) {
        self.bytes[self.layout.shared + field..][..value.len()].copy_from_slice(value);
    }

    fn describe(&mut self, data: &Data<'_>) -> io::Result<()> {
        self.set(FLAGS, &(self.get(FLAGS) & !HAS_DATA_DESCRIPTOR).to_le_bytes());
        self.set(METHOD, &data.method.to_le_bytes());
        self.set(CRC, &data.crc.to_le_bytes());
        self.set(COMPRESSED_SIZE, &size_field(data.bytes.len() as u64)?);
        self.set(SIZE, &size_field(data.size)?);
        Ok(())
    }
}

impl Writer {
    fn add(&mut self, mut local: Header, mut central: Header, data: &Data<'_>) -> io::Result<()> {
        local.describe(data)?;
        central.describe(data)?;
        central.bytes[LOCAL_OFFSET..CENTRAL.fixed]
            .copy_from_slice(&size_field(self.archive.len() as u64)?);

        self.archive.extend(local.bytes);
        self.archive.extend(data.bytes);
        self.directory.extend(central.bytes);
        self.entries += 1;
        Ok(())
    }

    fn finish(self, comment: &[u8]) -> io::Result<Vec<u8>> {
        let Writer { mut archive, directory, entries } = self;
        let (start, length) = (archive.len() as u64, directory.len() as u64);
        archive.extend(directory);

        // The zeros are the numbers of disks.
        let count = u16::try_from(entries).unwrap_or(u16::MAX);
        if count == u16::MAX {
            archive.extend(ZIP64_END_SIGNATURE);
            archive.extend(ZIP64_END_BYTES.to_le_bytes());
            archive.extend([ZIP64_VERSION; 2].iter().flat_map(|it| it.to_le_bytes()));
            archive.extend(
                [0, entries, entries, length, start].iter().flat_map(|it| it.to_le_bytes()),
            );

            archive.extend(ZIP64_LOCATOR_SIGNATURE);
            archive.extend(0_u32.to_le_bytes());
            archive.extend((start + length).to_le_bytes());
            archive.extend(1_u32.to_le_bytes());
        }

        archive.extend(END_SIGNATURE);
        archive.extend([0, 0, count, count].iter().flat_map(|it| it.to_le_bytes()));
        archive.extend([size_field(length)?, size_field(start)?].concat());
        archive.extend((comment.len() as u16).to_le_bytes());
        archive.extend(comment);
        Ok(archive)
    }
}

/// Extra fields are an id, a length and that many bytes each. Padding may follow them.
fn without_zip64(mut extra: &[u8]) -> Vec<u8> {
    let mut kept = Vec::new();
    while let Some(length) = u16_at(extra, 2)
        && let Some(field) = extra.split_off(..4 + usize::from(length))
    {
        if u16_at(field, 0) != Some(ZIP64_EXTRA_ID) {
            kept.extend(field);
        }
    }
    kept.extend(extra);
    kept
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    bytes.get(at..)?.first_chunk().copied().map(u16::from_le_bytes)
}

/// The largest value would refer to a ZIP64 field.
fn size_field(bytes: u64) -> io::Result<[u8; 4]> {
    let size = u32::try_from(bytes).ok().filter(|it| *it < u32::MAX);
    size.map(u32::to_le_bytes).ok_or_else(|| io::Error::other("it holds 4 GiB or more"))
}

fn truncated() -> io::Error {
    io::Error::other("an entry is truncated")
}
