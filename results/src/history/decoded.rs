//! Text normalisation: transcodes UTF-16 to UTF-8, converts CR line endings to LF, and drops a
//! byte-order mark and trailing NUL padding.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use super::format::Source;
use super::probe;
use crate::lines::Opened;

const BUFFER_BYTES: usize = 1 << 16;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Wraps a source so that it yields normalised UTF-8.
///
/// # Errors
/// Its first bytes cannot be read.
pub(super) fn decoded(opened: Opened) -> io::Result<Opened> {
    let Opened { mut source, cut } = opened;
    let mut start = Vec::new();
    source.by_ref().take(4).read_to_end(&mut start)?;
    let order = byte_order(&start);
    let rewound = Cursor::new(start).chain(source);
    let mut source: Source = match order {
        Some(is_big_endian) => {
            let source = BufReader::with_capacity(BUFFER_BYTES, rewound);
            let text = Utf16 { source, is_big_endian, high: None, out: Vec::new(), consumed: 0 };
            Box::new(BufReader::with_capacity(BUFFER_BYTES, WithoutPadding::new(text)))
        }
        None => Box::new(BufReader::with_capacity(BUFFER_BYTES, WithoutPadding::new(rewound))),
    };
    let mut start = Vec::new();
    source.by_ref().take(BYTE_ORDER_MARK.len() as u64).read_to_end(&mut start)?;
    if start != BYTE_ORDER_MARK {
        source = Box::new(Cursor::new(start).chain(source));
    }
    let (start, source) = probe::peek(source)?;
    let source: Source = match has_cr_line_endings(&start) {
        true => Box::new(BufReader::with_capacity(BUFFER_BYTES, CrToLf(source))),
        false => source,
    };
    Ok(Opened { source, cut })
}

/// Whether the text appears to use bare CR line endings.
fn has_cr_line_endings(start: &[u8]) -> bool {
    memchr::memchr(b'\r', start).is_some() && memchr::memchr(b'\n', start).is_none()
}

/// Replaces each CR by LF.
struct CrToLf(Source);

impl Read for CrToLf {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        let returns = buffer[..length].iter_mut().filter(|byte| **byte == b'\r');
        returns.for_each(|byte| *byte = b'\n');
        Ok(length)
    }
}

/// For UTF-16, whether it is big-endian. Without a byte-order mark, the positions of the zero bytes
/// show the byte order, because every history starts with ASCII.
fn byte_order(start: &[u8]) -> Option<bool> {
    match start {
        [0xff, 0xfe, ..] => Some(false),
        [0xfe, 0xff, ..] => Some(true),
        [0, low, 0, next, ..] if *low != 0 && *next != 0 => Some(true),
        [low, 0, next, 0, ..] if *low != 0 && *next != 0 => Some(false),
        _ => None,
    }
}

struct Utf16<R> {
    source: R,
    is_big_endian: bool,
    /// A high surrogate whose low surrogate has not been read yet.
    high: Option<u16>,
    out: Vec<u8>,
    consumed: usize,
}

impl<R: BufRead> Utf16<R> {
    /// Decodes the next block into `out`, which stays empty at end of file.
    fn refill(&mut self) -> io::Result<()> {
        self.out.clear();
        self.consumed = 0;
        let mut units = Vec::from_iter(self.high.take());
        while units.len() < BUFFER_BYTES / 4 {
            let mut unit = [0; 2];
            let mut length = 0;
            while length < 2 {
                match self.source.read(&mut unit[length..]) {
                    Ok(0) => break,
                    Ok(more) => length += more,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
            if length < 2 {
                break;
            }
            units.push(match self.is_big_endian {
                true => u16::from_be_bytes(unit),
                false => u16::from_le_bytes(unit),
            });
        }
        let is_full = units.len() == BUFFER_BYTES / 4;
        if is_full && units.last().is_some_and(|unit| (0xd800..0xdc00).contains(unit)) {
            self.high = units.pop();
        }
        for decoded in char::decode_utf16(units) {
            let c = decoded.unwrap_or(char::REPLACEMENT_CHARACTER);
            self.out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
        }
        Ok(())
    }
}

impl<R: BufRead> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.consumed == self.out.len() {
            self.refill()?;
        }
        let length = buffer.len().min(self.out.len() - self.consumed);
        buffer[..length].copy_from_slice(&self.out[self.consumed..self.consumed + length]);
        self.consumed += length;
        Ok(length)
    }
}

/// Drops trailing zeros, which come from preallocation or tape-block padding. A run of zeros is
/// held back until other data follows it.
struct WithoutPadding<R> {
    inner: R,
    /// Zeros read but not yet returned.
    held_zeros: u64,
    /// The data after the held zeros, and how much of it has been returned.
    pending: Vec<u8>,
    consumed: usize,
    /// Zeros read after that data.
    next_zeros: u64,
}

impl<R: Read> WithoutPadding<R> {
    fn new(inner: R) -> WithoutPadding<R> {
        WithoutPadding { inner, held_zeros: 0, pending: Vec::new(), consumed: 0, next_zeros: 0 }
    }
}

impl<R: Read> Read for WithoutPadding<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            // Data follows the held zeros, so they are not padding.
            if self.consumed < self.pending.len() {
                if self.held_zeros > 0 {
                    let length =
                        buffer.len().min(usize::try_from(self.held_zeros).unwrap_or(usize::MAX));
                    buffer[..length].fill(0);
                    self.held_zeros -= length as u64;
                    return Ok(length);
                }

                let length = buffer.len().min(self.pending.len() - self.consumed);
                buffer[..length]
                    .copy_from_slice(&self.pending[self.consumed..self.consumed + length]);
                self.consumed += length;
                if self.consumed == self.pending.len() {
                    self.held_zeros = std::mem::take(&mut self.next_zeros);
                }
                return Ok(length);
            }

            let length = self.inner.read(buffer)?;
            let kept = buffer[..length].iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1);
            let zeros = (length - kept) as u64;
            if length == 0 || buffer.is_empty() {
                return Ok(0);
            }

            if self.held_zeros == 0 {
                self.held_zeros = zeros;
                if kept > 0 {
                    return Ok(kept);
                }
            } else if kept == 0 {
                self.held_zeros += zeros;
            } else {
                self.pending.clear();
                self.pending.extend_from_slice(&buffer[..kept]);
                (self.consumed, self.next_zeros) = (0, zeros);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(bytes: Vec<u8>) -> Vec<u8> {
        let opened = Opened { source: Box::new(Cursor::new(bytes)), cut: Default::default() };
        let mut out = Vec::new();
        decoded(opened).unwrap().source.read_to_end(&mut out).unwrap();
        out
    }

    #[test]
    fn utf_16_is_read_with_a_mark_and_without() {
        let text = format!("{{\"a\":\"é😀\"}}{}", "😀x".repeat(BUFFER_BYTES));
        let units: Vec<u16> = text.encode_utf16().collect();
        let little: Vec<u8> = units.iter().flat_map(|unit| unit.to_le_bytes()).collect();
        let big: Vec<u8> = units.iter().flat_map(|unit| unit.to_be_bytes()).collect();
        let marked = format!("\u{feff}{text}").into_bytes();
        for (bytes, expected) in [
            (little.clone(), &text),
            (big.clone(), &text),
            ([vec![0xff, 0xfe], little].concat(), &text),
            ([vec![0xfe, 0xff], big].concat(), &text),
            (text.clone().into_bytes(), &text),
            (marked, &text),
        ] {
            assert!(read(bytes) == expected.as_bytes());
        }
    }

    proptest! {
        #[test]
        fn only_zeros_at_the_end_are_dropped(
            runs in prop::collection::vec((1_usize..9, 0_usize..9), 0..9),
            piece in 1_usize..7,
        ) {
            let mut bytes: Vec<u8> = b"ab".to_vec();
            for (text, zeros) in runs {
                bytes.extend(vec![b'x'; text]);
                bytes.extend(vec![0; zeros]);
            }
            let mut padded = WithoutPadding::new(&bytes[..]);
            let (mut out, mut buffer) = (Vec::new(), vec![0; piece]);
            while let length @ 1.. = padded.read(&mut buffer).unwrap() {
                out.extend_from_slice(&buffer[..length]);
            }
            let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1);
            prop_assert_eq!(&out[..], &bytes[..end]);
        }
    }
}
