//! The execution digest.

use crate::kernel::journal::{Journal, Step};

/// A running hash of the execution, and optionally the journal of its steps.
pub(crate) struct Digest {
    hash: u64,
    journal: Option<Journal>,
}

impl Digest {
    pub(crate) fn new() -> Digest {
        Digest { hash: 0xcbf2_9ce4_8422_2325, journal: None }
    }

    pub(crate) fn value(&self) -> u64 {
        self.hash
    }

    pub(crate) fn journal(&mut self) -> &mut Option<Journal> {
        &mut self.journal
    }

    /// Records a step in the journal only.
    pub(crate) fn note(&mut self, thread: u32, step: Step, value: u64) {
        if let Some(journal) = &mut self.journal {
            journal.step(thread, step, value);
        }
    }

    pub(crate) fn mix_syscall(&mut self, thread: u32, call: u64, position: u64) {
        self.mix(u64::from(thread) << 16 | call);
        self.mix(position);
    }

    pub(crate) fn mix_signal(&mut self, thread: u32, signal: i32) {
        self.note(thread, Step::Signal, signal as u64);
        self.mix(signal as u64);
    }

    pub(crate) fn mix(&mut self, value: u64) {
        self.hash = (self.hash.rotate_left(5) ^ value).wrapping_mul(0x517c_c1b7_2722_0a95);
    }

    pub(crate) fn mix_bytes(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.mix(u64::from_le_bytes(word));
        }
    }
}

/// A hash for comparing data between runs.
pub(crate) fn hash(bytes: &[u8]) -> u64 {
    let mut digest = Digest::new();
    digest.mix(bytes.len() as u64);
    digest.mix_bytes(bytes);
    digest.value()
}
