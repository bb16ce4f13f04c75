//! Column encoding for the page's script, which decodes a million values before it can draw them.
//!
//! A column has a fixed width and is stored in byte planes, least significant first. Decoding is
//! then branch-free, and planes that rarely change compress well.

use std::io::Write;

use base64::Engine;
use flate2::Compression;
use flate2::write::GzEncoder;

/// Writes columns into one gzip stream.
pub(crate) struct Packer(GzEncoder<Vec<u8>>);

impl Default for Packer {
    fn default() -> Self {
        Packer(GzEncoder::new(Vec::new(), Compression::fast()))
    }
}

impl Packer {
    /// Adds a column: its width in bytes, then its byte planes.
    pub fn column(&mut self, numbers: &[u64]) {
        let all = numbers.iter().fold(0, |all, number| all | number);
        let width = (u64::BITS - all.leading_zeros()).div_ceil(8);
        self.bytes(&[width as u8]);
        for place in 0..width {
            let plane: Vec<u8> =
                numbers.iter().map(|number| (number >> (8 * place)) as u8).collect();
            self.bytes(&plane);
        }
    }

    /// Adds raw bytes.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).expect("memory can be written");
    }

    /// The stream, in base64.
    pub fn finish(self) -> String {
        let bytes = self.0.finish().expect("memory can be written");
        base64::engine::general_purpose::STANDARD.encode(bytes)
    }
}

/// ZigZag encoding: 0, -1, 1, -2, … become 0, 1, 2, 3, …
pub fn zigzag(number: i64) -> u64 {
    (number.wrapping_shl(1) ^ (number >> 63)) as u64
}
