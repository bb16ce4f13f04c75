//! Reads a tar stream, plain or compressed, into a tree.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read};
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use sha2::{Digest, Sha256};
use tar::EntryType;

use super::tree::{Node, Tree};

/// Limits an entry's extended headers, which are held in memory.
const HEADER_BYTES_MAX: u64 = 4 << 20;

/// A reader that hashes its stream. The cell holds the remaining byte allowance; exceeding it is an
/// error.
pub(super) struct Hashed<'a, R>(pub R, pub &'a mut Sha256, pub &'a Cell<u64>);

impl<R: Read> Read for Hashed<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.1.update(&buffer[..count]);
        let left = self.2.get().checked_sub(count as u64);
        self.2.set(left.ok_or_else(|| io::Error::other("oversized header or trailer"))?);
        Ok(count)
    }
}

/// Undoes the compression of an archive, if it has any.
pub fn decompressed<'a>(source: impl Read + 'a) -> Result<Box<dyn Read + 'a>> {
    let mut source = BufReader::with_capacity(1 << 16, source);
    Ok(match source.fill_buf()? {
        [0x1f, 0x8b, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(source)),
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            Box::new(zstd::Decoder::with_buffer(source)?)
        }
        [0xfd, b'7', b'z', ..] | [b'B', b'Z', b'h', _, b'1', ..] => {
            bail!("xz and bzip2 are not supported: use gzip or zstd")
        }
        _ => Box::new(source),
    })
}

/// Unpacks an archive into `tree`. Returns the hash of the uncompressed stream.
pub fn apply(tree: &mut Tree, source: impl Read) -> Result<String> {
    let source = decompressed(source)?;
    tree.upper.clear();
    // Decompression errors have no errno, which distinguishes them from I/O errors.
    unpack(tree, source).map_err(|error| match error.downcast_ref().map(io::Error::raw_os_error) {
        Some(None) => error.context("damaged archive"),
        _ => error.context("cannot unpack into the cache"),
    })
}

fn unpack(tree: &mut Tree, source: impl Read) -> Result<String> {
    let (mut hasher, allowance) = (Sha256::new(), Cell::new(HEADER_BYTES_MAX));
    // Some versions of umoci omit the padding of the last entry.
    let padded = Hashed(source, &mut hasher, &allowance).chain(&[0; 1024][..]);
    let mut archive = tar::Archive::new(padded);
    for entry in archive.entries()? {
        let mut entry = entry?;
        tree.quota.charge(entry.size())?;
        allowance.set(entry.size());
        if entry.header().entry_type() != EntryType::XGlobalHeader {
            let name = entry.path()?.into_owned();
            add(tree, &mut entry, name.clone()).with_context(|| format!("{name:?}"))?;
        }
        allowance.set(HEADER_BYTES_MAX);
    }
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    Ok(super::hex(hasher))
}

fn add(tree: &mut Tree, entry: &mut tar::Entry<impl Read>, mut name: PathBuf) -> Result<()> {
    let (kind, mode, size) = (entry.header().entry_type(), entry.header().mode()?, entry.size());
    let (mut mtime, mut sparse_size) = (entry.header().mtime().unwrap_or(0).cast_signed(), None);
    for record in entry.pax_extensions()?.into_iter().flatten().flatten() {
        match record.key_bytes() {
            b"mtime" => mtime = record.value()?.split('.').next().unwrap_or("").parse()?,
            b"GNU.sparse.name" => name = record.value()?.into(),
            b"GNU.sparse.realsize" => sparse_size = Some(record.value()?.parse()?),
            b"GNU.sparse.size" => bail!("the PAX sparse formats before 1.0 are not supported"),
            _ => {}
        }
    }
    let target = entry.link_name()?.unwrap_or_default().into_owned();
    let mut data = BufReader::new(entry);
    let node = match (kind, sparse_size) {
        (EntryType::Directory, _) => Node::Directory,
        (EntryType::Regular, _) if name.to_string_lossy().ends_with('/') => Node::Directory,
        (EntryType::Symlink, _) => Node::Symlink(target),
        (EntryType::Link, _) => Node::HardLink(target),
        (EntryType::Fifo, _) => Node::Fifo,
        (EntryType::Char | EntryType::Block, _) => Node::Device,
        (_, None) => Node::File(&mut data, size, vec![(0, size)]),
        (_, Some(full)) => {
            tree.quota.charge(u64::saturating_sub(full, size))?;
            let extents = sparse_map(&mut data, full).context("damaged sparse map")?;
            Node::File(&mut data, full, extents)
        }
    };
    tree.add(&name, node, mode, mtime)
}

/// PAX sparse format 1.0: lines with a count, then offsets and lengths, padded to a block.
fn sparse_map(data: impl BufRead, size: u64) -> Result<Vec<(u64, u64)>> {
    let mut map = data.take(HEADER_BYTES_MAX);
    let mut lines = map.by_ref().lines();
    let mut number = || anyhow::Ok(lines.next().context("truncated")??.parse::<u64>()?);
    let extents = (0..number()?).map(|_| Ok((number()?, number()?))).collect::<Result<Vec<_>>>()?;
    ensure!(extents.iter().all(|it| it.0.saturating_add(it.1) <= size), "extent beyond the end");
    map.read_exact(&mut vec![0; map.limit() as usize % 512])?;
    Ok(extents)
}
