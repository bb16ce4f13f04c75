//! A line reader with a length limit and transparent decompression.
//!
//! A file whose writer was killed ends within a line or, if compressed, within a frame. Neither is
//! an error here: the caller learns that the last line has no newline, and decides what that means.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::Error;

/// The maximum line length in bytes. A longer line is an error, and is not buffered in full.
pub const LINE_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compression {
    Zstd,
    Gzip,
}

impl Compression {
    /// The compression that the file extension implies.
    fn named(path: &Path) -> Option<Compression> {
        match path.extension()?.to_str()? {
            "zst" => Some(Compression::Zstd),
            "gz" => Some(Compression::Gzip),
            _ => None,
        }
    }

    fn magic(self) -> &'static [u8] {
        match self {
            Compression::Zstd => &[0x28, 0xb5, 0x2f, 0xfd],
            Compression::Gzip => &[0x1f, 0x8b],
        }
    }

    /// Detects compression by magic number. If the file ends within a magic number, the compression
    /// that its extension implies (`named`) is used.
    fn of(start: &[u8], named: Option<Compression>) -> Option<Compression> {
        // A zstd stream may start with a skippable frame.
        if let [0x50..=0x5f, 0x2a, 0x4d, 0x18] = start {
            return Some(Compression::Zstd);
        }
        let begun = [Compression::Zstd, Compression::Gzip];
        let found = begun.into_iter().find(|compression| start.starts_with(compression.magic()));
        found.or(named.filter(|compression| compression.magic().starts_with(start)))
    }
}

const MAGIC_BYTES: u64 = 4;

/// An open, decompressed source.
pub(crate) struct Opened {
    pub source: Box<dyn BufRead + Send>,
    /// Set once the source turns out to end within a compressed frame.
    pub cut: Arc<AtomicBool>,
}

/// Polled while a file is read. Returning `true` cancels the read.
pub type ShouldStop = Arc<dyn Fn() -> bool + Send + Sync>;

/// The payload of the I/O error for a cancelled read.
#[derive(Debug, thiserror::Error)]
#[error("cancelled")]
struct Stopped;

/// Fails every read once `should_stop` returns true.
pub(crate) struct Stoppable<R> {
    pub inner: R,
    pub should_stop: ShouldStop,
}

impl<R: Read> Read for Stoppable<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if (self.should_stop)() {
            return Err(io::Error::other(Stopped));
        }
        self.inner.read(buffer)
    }
}

impl Opened {
    /// Makes the source cancellable. [`is_stopped`] recognises the resulting error.
    pub fn until(self, should_stop: ShouldStop) -> Opened {
        let source = Stoppable { inner: self.source, should_stop };
        Opened { source: Box::new(BufReader::with_capacity(1 << 16, source)), cut: self.cut }
    }
}

pub(crate) fn is_stopped(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<Stopped>())
}

/// Opens a file, and decompresses it if it has a known magic number.
pub(crate) fn open(path: &Path) -> Result<Opened, Error> {
    let file = open_raw(path)?;
    decompressed(file, Compression::named(path)).map_err(Error::io("read", path))
}

/// Like [`open`], but limited to the first `bytes` decompressed bytes.
pub(crate) fn open_start(path: &Path, bytes: u64) -> Result<Opened, Error> {
    let Opened { source, cut } = open(path)?;
    Ok(Opened { source: Box::new(source.take(bytes)), cut })
}

/// Opens a file without decompressing it.
pub(crate) fn open_raw(path: &Path) -> Result<File, Error> {
    let file = File::open(path).map_err(Error::io("open", path))?;
    if file.metadata().is_ok_and(|meta| meta.is_dir()) {
        return Err(Error::io("read", path)(io::Error::from(io::ErrorKind::IsADirectory)));
    }
    Ok(file)
}

/// Decompresses `source` if necessary. `named` is the compression that the file extension implies.
/// It is used only if `source` ends within the magic number.
pub(crate) fn decompressed(
    mut source: impl Read + Send + 'static,
    named: Option<Compression>,
) -> io::Result<Opened> {
    let mut start = Vec::new();
    source.by_ref().take(MAGIC_BYTES).read_to_end(&mut start)?;
    let compression = Compression::of(&start, named);
    let rewound = io::Cursor::new(start).chain(source);
    let inner: Box<dyn Read + Send> = match compression {
        Some(Compression::Zstd) => Box::new(zstd::stream::read::Decoder::new(rewound)?),
        Some(Compression::Gzip) => {
            Box::new(GzipMembers::new(BufReader::with_capacity(1 << 16, rewound)))
        }
        None => {
            let source = BufReader::with_capacity(1 << 16, rewound);
            return Ok(Opened { source: Box::new(source), cut: Arc::default() });
        }
    };
    let cut = Arc::<AtomicBool>::default();
    let source = TruncationTolerant { inner, cut: Arc::clone(&cut) };
    Ok(Opened { source: Box::new(BufReader::with_capacity(1 << 16, source)), cut })
}

/// Concatenates the members of a gzip file. Like gzip, it ignores trailing zeros. Other trailing
/// data counts as truncation.
struct GzipMembers<R: BufRead> {
    member: Option<flate2::bufread::GzDecoder<R>>,
}

impl<R: BufRead> GzipMembers<R> {
    fn new(source: R) -> GzipMembers<R> {
        GzipMembers { member: Some(flate2::bufread::GzDecoder::new(source)) }
    }
}

impl<R: BufRead> Read for GzipMembers<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let Some(member) = &mut self.member else { return Ok(0) };
            let length = member.read(buffer)?;
            if length > 0 || buffer.is_empty() {
                return Ok(length);
            }
            let Some(member) = self.member.take() else { return Ok(0) };
            let mut source = member.into_inner();
            let next = loop {
                let available = source.fill_buf()?;
                let zeros = available.iter().take_while(|byte| **byte == 0).count();
                let next = available.get(zeros).copied();
                let is_over = available.is_empty();
                source.consume(zeros);
                if next.is_some() || is_over {
                    break next;
                }
            };
            match next {
                None => return Ok(0),
                Some(byte) if byte == Compression::Gzip.magic()[0] => {
                    self.member = Some(flate2::bufread::GzDecoder::new(source));
                }
                Some(_) => return Err(io::ErrorKind::UnexpectedEof.into()),
            }
        }
    }
}

/// Turns the end of a truncated frame into a normal end of file, and sets `cut`.
struct TruncationTolerant<R> {
    inner: R,
    cut: Arc<AtomicBool>,
}

impl<R: Read> Read for TruncationTolerant<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.inner.read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                self.cut.store(true, Ordering::Relaxed);
                Ok(0)
            }
            other => other,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Line<'a> {
    /// The line number, from 1.
    pub number: u64,
    /// The line's content, without the newline.
    pub bytes: &'a [u8],
    /// Whether it ends with a newline. If not, it is the last line and may be torn.
    pub is_complete: bool,
}

pub(crate) struct Lines<R> {
    source: R,
    buffer: Vec<u8>,
    number: u64,
    bytes_max: usize,
}

impl<R: BufRead> Lines<R> {
    pub fn new(source: R) -> Self {
        Lines { source, buffer: Vec::new(), number: 0, bytes_max: LINE_BYTES_MAX }
    }

    pub(crate) fn with_limit(source: R, bytes_max: usize) -> Self {
        Lines { bytes_max, ..Lines::new(source) }
    }

    /// The next line; `None` at end of file. `path` is used in errors.
    pub fn next(&mut self, path: &Path) -> Result<Option<Line<'_>>, Error> {
        self.buffer.clear();
        let limit = self.bytes_max as u64 + 1;
        let read = self.source.by_ref().take(limit).read_until(b'\n', &mut self.buffer);
        if read.map_err(Error::io("read", path))? == 0 {
            return Ok(None);
        }
        self.number += 1;
        let is_complete = self.buffer.last() == Some(&b'\n');
        if is_complete {
            self.buffer.pop();
        } else if self.buffer.len() > self.bytes_max {
            let problem = format!("a line of more than {} bytes", self.bytes_max);
            return Err(Error::line(path, self.number, problem));
        }
        if self.buffer.last() == Some(&b'\r') {
            self.buffer.pop();
        }
        Ok(Some(Line { number: self.number, bytes: &self.buffer, is_complete }))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn all(text: &[u8], limit: usize) -> Result<Vec<(u64, Vec<u8>, bool)>, Error> {
        let mut lines = Lines::with_limit(text, limit);
        let mut out = Vec::new();
        while let Some(line) = lines.next(Path::new("f"))? {
            out.push((line.number, line.bytes.to_vec(), line.is_complete));
        }
        Ok(out)
    }

    #[test]
    fn an_overlong_line_is_reported_with_its_number() {
        assert_eq!(all(b"abc\nabc", 3).unwrap().len(), 2);
        let error = all(b"abc\nabcd", 3).unwrap_err().to_string();
        assert_eq!(error, "f:2: a line of more than 3 bytes");
    }

    #[test]
    fn a_missing_final_newline_is_reported() {
        let lines = all(b"a\r\n\nb", 9).unwrap();
        let expected = [(1, b"a".to_vec(), true), (2, Vec::new(), true), (3, b"b".to_vec(), false)];
        assert_eq!(lines, expected);
    }

    #[test]
    fn multiple_members_padding_and_skippable_frames_are_read() {
        let gzip = |text: &[u8]| {
            let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            gzip.write_all(text).unwrap();
            gzip.finish().unwrap()
        };
        let members = [gzip(b"one\n"), gzip(b"two\n")].concat();
        let skipped = [&[0x5a, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, 1, 2, 3][..]].concat();
        let zstd = zstd::encode_all(&b"one\ntwo\n"[..], 1).unwrap();
        for (packed, is_cut) in [
            (members.clone(), false),
            ([members.clone(), vec![0; 100_000]].concat(), false),
            ([gzip(b"one\n"), vec![0; 7], gzip(b"two\n")].concat(), false),
            ([members, b"junk".to_vec()].concat(), true),
            ([skipped.clone(), zstd.clone()].concat(), false),
            ([zstd, skipped].concat(), false),
        ] {
            let mut opened = decompressed(io::Cursor::new(packed), None).unwrap();
            let mut out = String::new();
            opened.source.read_to_string(&mut out).unwrap();
            assert_eq!((&*out, opened.cut.load(Ordering::Relaxed)), ("one\ntwo\n", is_cut));
        }
    }

    #[test]
    fn a_truncated_compressed_file_yields_a_prefix() {
        let text: Vec<u8> = (0..2000u32).flat_map(|i| format!("{i}\n").into_bytes()).collect();
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(&text).unwrap();
        for (compression, packed) in [
            (Compression::Zstd, zstd::encode_all(text.as_slice(), 1).unwrap()),
            (Compression::Gzip, gzip.finish().unwrap()),
        ] {
            for cut in 0..=packed.len() {
                let source = io::Cursor::new(packed[..cut].to_vec());
                let mut opened = decompressed(source, Some(compression)).unwrap();
                let mut out = Vec::new();
                opened.source.read_to_end(&mut out).unwrap();
                assert!(text.starts_with(&out), "{compression:?} cut at {cut}");
                let is_complete = cut == packed.len();
                assert_eq!((out == text && !opened.cut.load(Ordering::Relaxed)), is_complete);
            }
        }
    }
}
