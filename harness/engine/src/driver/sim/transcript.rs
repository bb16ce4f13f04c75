//! Transcripts of node output, for detecting nondeterminism in repeated runs.
//!
//! The first run records each answer of a node, or the tracer's journal of syscalls, and a
//! repetition is compared with that. A differing digest shows only that the runs diverged, whereas
//! a transcript shows the first line or syscall that differs.

use protocol::NodeId;
use protocol::lockstep::{Breach, quoted};
use tracer::Journal;

use super::limits;
use crate::coordinator::event::Nanos;

/// The step outputs of a run, in commit order.
#[derive(Debug, Default)]
pub struct Transcript {
    entries: Vec<Entry>,
    bytes: usize,
    /// Entries compared so far; `None` while recording.
    compared: Option<usize>,
    /// The tracer's syscall journal.
    journal: Option<Journal>,
    /// The first divergence of the syscall journal in a repetition.
    divergence: Option<String>,
}

#[derive(Debug)]
struct Entry {
    node: usize,
    incarnation: u32,
    step: u64,
    at: Nanos,
    answer: Box<[u8]>,
}

/// A divergence from the first run.
#[derive(Debug)]
pub(super) enum Difference {
    /// A node produced different output for identical steps.
    Answer(Breach),
    /// The steps differ although all earlier output was equal. This is a harness failure.
    Steps(String),
}

impl Transcript {
    /// Switches from recording to comparing.
    #[must_use]
    pub fn rewound(self) -> Transcript {
        Transcript { compared: Some(0), ..self }
    }

    /// Records or compares the syscall journal.
    pub fn take_journal(&mut self, journal: Journal) {
        match (self.compared, &self.journal) {
            (Some(_), Some(first)) => self.divergence = first.first_difference(&journal),
            _ => self.journal = Some(journal),
        }
    }

    /// The first divergence of the syscall journal in the latest repetition.
    pub fn divergence(&self) -> Option<&str> {
        self.divergence.as_deref()
    }

    /// Records or compares a step's output.
    pub(super) fn take(
        &mut self,
        index: usize,
        node: &NodeId,
        incarnation: u32,
        step: u64,
        at: Nanos,
        answer: &[u8],
    ) -> Result<(), Difference> {
        let Some(compared) = &mut self.compared else {
            if self.bytes < limits::TRANSCRIPT_BYTES_MAX {
                self.bytes += answer.len();
                let answer = answer.into();
                self.entries.push(Entry { node: index, incarnation, step, at, answer });
            }
            return Ok(());
        };

        let Some(entry) = self.entries.get(*compared) else { return Ok(()) };
        *compared += 1;
        let then = (entry.node, entry.incarnation, entry.step, entry.at);
        let now = (index, incarnation, step, at);
        if then != now {
            return Err(Difference::Steps(format!(
                "(node, incarnation, step, time) was {then:?} and is {now:?} when the run was \
                 repeated, though all answers before were the same"
            )));
        }
        if *entry.answer == *answer {
            return Ok(());
        }

        let lines = |bytes: &[u8]| -> Vec<String> {
            bytes.split(|&byte| byte == b'\n').map(quoted).collect()
        };
        let (first, again) = (lines(&entry.answer), lines(answer));
        let same = first.iter().zip(&again).take_while(|(one, other)| one == other).count();
        let line = |lines: &[String]| lines.get(same).cloned().unwrap_or_default();
        Err(Difference::Answer(Breach::Differs {
            node: node.clone(),
            step,
            nth: same as u64 + 1,
            first: line(&first),
            again: line(&again),
        }))
    }
}
