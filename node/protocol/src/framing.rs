//! Splits a byte stream into messages, without I/O.
//!
//! Client and admin messages are one JSON object per line. Peer streams are system-specific, but a
//! system file may declare their framing so that proxies can drop whole messages.

use serde::{Deserialize, Serialize};

/// The frame size limit, which bounds allocation for a faulty sender.
pub const FRAME_BYTES_MAX: usize = 64 << 20;

/// The framing of a peer byte stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Framing {
    /// Unknown framing: faults can only delay, block or reset whole connections.
    #[default]
    Opaque,
    /// Each message ends with a newline.
    Lines,
    /// Each message has a big-endian `u32` length prefix, which excludes itself.
    LengthPrefix,
}

/// A frame was longer than [`FRAME_BYTES_MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a frame of more than {FRAME_BYTES_MAX} bytes")]
pub struct FrameTooLong;

/// Buffers a stream and yields whole frames, including their delimiter or prefix.
#[derive(Debug)]
pub struct FrameDecoder {
    framing: Framing,
    buffer: Vec<u8>,
    /// Bytes of `buffer` already handed out.
    start: usize,
    /// Bytes after `start` already searched for a newline.
    scanned: usize,
}

impl FrameDecoder {
    /// A decoder at the beginning of a stream.
    pub fn new(framing: Framing) -> Self {
        FrameDecoder { framing, buffer: Vec::new(), start: 0, scanned: 0 }
    }

    /// Appends received bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        if self.start > 0 {
            self.buffer.drain(..self.start);
            self.start = 0;
        }
        self.buffer.extend_from_slice(bytes);
    }

    /// The next whole frame, or `None` if more bytes are needed. With [`Framing::Opaque`], all
    /// buffered bytes form one frame.
    ///
    /// # Errors
    /// [`FrameTooLong`], after which the stream cannot be decoded.
    pub fn next_frame(&mut self) -> Result<Option<&[u8]>, FrameTooLong> {
        let pending = &self.buffer[self.start..];
        let len = match self.framing {
            Framing::Opaque => pending.len(),
            Framing::Lines => {
                match pending[self.scanned..].iter().position(|&byte| byte == b'\n') {
                    Some(at) => self.scanned + at + 1,
                    None => {
                        self.scanned = pending.len();
                        if pending.len() > FRAME_BYTES_MAX {
                            return Err(FrameTooLong);
                        }
                        0
                    }
                }
            }
            Framing::LengthPrefix => match pending.first_chunk::<4>() {
                Some(prefix) => {
                    let body = u32::from_be_bytes(*prefix) as usize;
                    if body > FRAME_BYTES_MAX {
                        return Err(FrameTooLong);
                    }
                    if pending.len() >= 4 + body { 4 + body } else { 0 }
                }
                None => 0,
            },
        };
        if len == 0 {
            return Ok(None);
        }
        let from = self.start;
        self.start += len;
        self.scanned = 0;
        Ok(Some(&self.buffer[from..from + len]))
    }

    /// The number of buffered bytes not yet returned in a frame.
    pub fn pending_bytes(&self) -> usize {
        self.buffer.len() - self.start
    }

    /// The buffered bytes not yet returned in a frame. At EOF, this is a truncated frame.
    pub fn rest(&self) -> &[u8] {
        &self.buffer[self.start..]
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn frames(framing: Framing, chunks: &[&[u8]]) -> Vec<Vec<u8>> {
        let mut decoder = FrameDecoder::new(framing);
        let mut out = Vec::new();
        for chunk in chunks {
            decoder.push(chunk);
            while let Some(frame) = decoder.next_frame().unwrap() {
                out.push(frame.to_vec());
            }
        }
        out
    }

    #[test]
    fn a_length_beyond_the_limit_is_refused_before_it_is_allocated() {
        let mut decoder = FrameDecoder::new(Framing::LengthPrefix);
        decoder.push(&u32::MAX.to_be_bytes());
        assert_eq!(decoder.next_frame(), Err(FrameTooLong));
    }

    proptest! {
        #[test]
        fn frames_do_not_depend_on_chunk_boundaries(
            bodies in prop::collection::vec(prop::collection::vec(0u8..=9, 0..20), 0..8),
            cuts in prop::collection::vec(0usize..200, 0..10),
        ) {
            for framing in [Framing::Lines, Framing::LengthPrefix] {
                let whole: Vec<Vec<u8>> = bodies.iter().map(|body| match framing {
                    Framing::Lines => [body.as_slice(), b"\n"].concat(),
                    _ => [&(body.len() as u32).to_be_bytes(), body.as_slice()].concat(),
                }).collect();
                let stream = whole.concat();
                let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut % (stream.len() + 1)).collect();
                cuts.extend([0, stream.len()]);
                cuts.sort_unstable();
                let chunks: Vec<&[u8]> = cuts.windows(2).map(|w| &stream[w[0]..w[1]]).collect();
                prop_assert_eq!(frames(framing, &chunks), whole.clone());
            }
        }
    }
}
