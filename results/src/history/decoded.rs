//! Decodes UTF-8, or UTF-16 with a byte-order mark, and drops trailing NUL padding.

use std::io::{self, BufReader, Chain, Cursor, Read, Repeat, Take};

use encoding_rs_io::DecodeReaderBytesBuilder;

use super::probe;
use crate::lines::Opened;

const BUFFER_BYTES: usize = 1 << 16;

/// Wraps a source so that it yields UTF-8 without a byte-order mark.
///
/// # Errors
/// Its first bytes cannot be read, or show an unsupported encoding or line ending.
pub(super) fn decoded(opened: Opened) -> io::Result<Opened> {
    let Opened { source, cut } = opened;
    let text = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(source);
    let text = BufReader::with_capacity(BUFFER_BYTES, WithoutPadding::new(text));

    let (start, source) = probe::peek(Box::new(text))?;
    check(&start).map_err(io::Error::other)?;
    Ok(Opened { source, cut })
}

/// Text that the readers would take for a binary file, or for a single line.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unsupported {
    #[error("it is UTF-16 without a byte-order mark: save it as UTF-8")]
    UnmarkedUtf16,
    #[error("its lines end with CR alone: save it with LF or CRLF")]
    BareCr,
}

fn check(start: &[u8]) -> Result<(), Unsupported> {
    let is_ascii = |unit: &[u8]| matches!(unit, [1..0x80, 0] | [0, 1..0x80]);
    if start.get(..16).is_some_and(|it| it.chunks(2).all(is_ascii)) {
        return Err(Unsupported::UnmarkedUtf16);
    }

    let has_only_cr = memchr::memchr2(b'\n', 0, start).is_none()
        && memchr::memchr(b'\r', start.trim_ascii_end()).is_some();
    // The start may end within a character.
    let is_text = str::from_utf8(start).err().is_none_or(|it| it.error_len().is_none());
    if has_only_cr && is_text { Err(Unsupported::BareCr) } else { Ok(()) }
}

/// Drops trailing zeros, which come from preallocation or tape-block padding. A run of zeros is
/// held back until other data follows it.
struct WithoutPadding<R> {
    inner: R,
    /// Zeros read but not yet returned.
    held_zeros: u64,
    /// Zeros that were no padding, and the data after them.
    pending: Chain<Take<Repeat>, Cursor<Vec<u8>>>,
}

impl<R: Read> WithoutPadding<R> {
    fn new(inner: R) -> WithoutPadding<R> {
        let pending = io::repeat(0).take(0).chain(Cursor::default());
        WithoutPadding { inner, held_zeros: 0, pending }
    }
}

impl<R: Read> Read for WithoutPadding<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            if let length @ 1.. = self.pending.read(buffer)? {
                return Ok(length);
            }

            let length @ 1.. = self.inner.read(buffer)? else { return Ok(0) };
            let Some(last) = buffer[..length].iter().rposition(|byte| *byte != 0) else {
                self.held_zeros += length as u64;
                continue;
            };

            let data = &buffer[..=last];
            match std::mem::replace(&mut self.held_zeros, (length - data.len()) as u64) {
                0 => return Ok(data.len()),
                zeros => self.pending = io::repeat(0).take(zeros).chain(Cursor::new(data.to_vec())),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(bytes: Vec<u8>) -> io::Result<String> {
        let opened = Opened { source: Box::new(Cursor::new(bytes)), cut: Default::default() };
        io::read_to_string(decoded(opened)?.source)
    }

    fn utf_16(text: &str) -> [Vec<u8>; 2] {
        [u16::to_le_bytes, u16::to_be_bytes].map(|it| text.encode_utf16().flat_map(it).collect())
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        let text = format!("{{\"a\":\"é😀\"}}{}", "😀x".repeat(BUFFER_BYTES));
        let marked = format!("\u{feff}{text}");
        for bytes in utf_16(&marked).into_iter().chain([marked.into(), text.clone().into()]) {
            assert!(read(bytes).unwrap() == text);
        }
    }

    #[test]
    fn a_refusal_names_the_encoding_or_the_line_ending() {
        for bytes in utf_16("{:process 0}\n") {
            assert!(read(bytes).unwrap_err().to_string().contains("UTF-16 without"));
        }
        assert!(read(b"a\rb\r".into()).unwrap_err().to_string().contains("CR alone"));

        // A torn CRLF, a progress bar and binary data are left to the readers.
        for text in ["a\r", "1%\r2%\nb\n", "\0\ra"] {
            assert_eq!(read(text.into()).unwrap(), text);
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
