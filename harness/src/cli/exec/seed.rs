//! Runs one seed, and prints its output and its result.

use std::collections::VecDeque;
use std::io::Write as _;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use results::exit_code;
use tracer::{Exit, Journal};

use crate::cli::output;
use crate::cli::text::plain;
use crate::cli::verdict_text::plural;
use crate::exec::{End, Execution, Setup, Sink, Stall};
use crate::host::guardian::ExitStatus;

/// The exit code of timeout(1).
const HUNG: u8 = 124;
/// The limit of a seed's buffered output. The oldest bytes are dropped first.
const HELD_BYTES_MAX: usize = 32 << 20;

pub fn pass_on(is_stderr: bool, bytes: &[u8]) {
    match is_stderr {
        // Ignore a write error on standard error: there is nowhere to report it.
        true => drop(std::io::stderr().write_all(bytes)),
        false => output::print_bytes(bytes),
    }
}

/// The hash of a run's output, and the part that has not been printed.
#[derive(Default)]
pub struct Printed {
    hash: blake3::Hasher,
    held: VecDeque<(bool, Vec<u8>)>,
    bytes: usize,
    dropped: usize,
    is_mid_line: bool,
}

impl Printed {
    fn add(&mut self, is_live: bool, is_stderr: bool, bytes: &[u8]) {
        self.hash.update(bytes);
        self.is_mid_line = !bytes.ends_with(b"\n");
        if is_live {
            return pass_on(is_stderr, bytes);
        }
        self.held.push_back((is_stderr, bytes.to_vec()));
        self.bytes += bytes.len();
        while self.bytes - self.dropped > HELD_BYTES_MAX {
            self.dropped += self.held.pop_front().map_or(0, |it| it.1.len());
        }
    }

    pub fn print(&self) {
        if self.dropped > 0 {
            output::print_note(&format!("the first {} bytes of output are omitted", self.dropped));
        }
        self.held.iter().for_each(|(is_stderr, bytes)| pass_on(*is_stderr, bytes));
        if self.is_mid_line {
            pass_on(true, b"\n");
        }
    }
}

/// A run that has ended.
pub struct Ran {
    pub end: End,
    pub time: u64,
    pub digests: Vec<u64>,
    pub notes: Vec<String>,
    /// The first difference between this run and a repetition of its seed.
    pub divergence: Option<String>,
    stalls: Vec<Stall>,
    stalls_before_failure: Option<usize>,
    journal: Option<Journal>,
}

pub type Outcome = (Printed, anyhow::Result<Ran>);

fn run_once(setup: &Setup, seed: u64, is_live: bool, is_cancelled: &dyn Fn() -> bool) -> Outcome {
    let printed = Arc::<Mutex<Printed>>::default();
    let shared = Arc::clone(&printed);
    let sink: Sink = Arc::new(move |is_stderr, bytes| {
        shared.lock().unwrap_or_else(PoisonError::into_inner).add(is_live, is_stderr, bytes);
    });
    let ran = setup.start(seed, None, &sink).and_then(|mut it| {
        let (end, mut notes) = (it.run(is_cancelled)?, it.caveats());
        let why = it.why_no_sites().filter(|_| !setup.max_stall.is_zero() && end != End::Cancelled);
        notes.extend(why.map(|why| format!("no stalls: {why}")));
        let (time, journal) = (it.machine.now(), it.machine.take_journal());
        let Execution { digests, stalls, stalls_before_failure, .. } = it;
        Ok(Ran {
            end,
            time,
            digests,
            notes,
            divergence: None,
            stalls,
            stalls_before_failure,
            journal,
        })
    });
    (std::mem::take(&mut printed.lock().unwrap_or_else(PoisonError::into_inner)), ran)
}

/// Runs a seed `times` times, and compares the later runs with the first.
pub fn run(
    setup: &Setup,
    (seed, times): (u64, u32),
    is_live: bool,
    is_cancelled: &dyn Fn() -> bool,
) -> Outcome {
    let (printed, ran) = run_once(setup, seed, is_live, is_cancelled);
    let ran = ran.and_then(|mut ran| {
        let journal = ran.journal.take();
        for _ in 1..times {
            let (text, again) = run_once(setup, seed, false, is_cancelled);
            let again = again?;
            if again.is_undecided() || ran.is_undecided() {
                return Ok(if ran.has_failed() || ran.is_undecided() { ran } else { again });
            }
            let is_same = (ran.end, &ran.digests) == (again.end, &again.digests);
            if !is_same || text.hash.finalize() != printed.hash.finalize() {
                let why = || journal.as_ref()?.first_difference(again.journal.as_ref()?);
                ran.divergence = why().or(Some("its output or exit status differs".to_owned()));
                break;
            }
        }
        Ok(ran)
    });
    (printed, ran)
}

impl Ran {
    pub fn has_failed(&self) -> bool {
        !matches!(self.end, End::Exited(Exit::Code(0)) | End::Frozen) && !self.is_undecided()
    }

    pub fn is_undecided(&self) -> bool {
        matches!(self.end, End::Cancelled | End::WallLimit)
    }

    /// The exit code, and its cause.
    pub fn status(&self) -> (u8, String) {
        match self.end {
            End::Exited(Exit::Code(code)) => (code as u8, ExitStatus::Code { code }.to_string()),
            End::Exited(Exit::Signal(signal)) => {
                (128 + signal as u8, ExitStatus::Signal { signal, core: false }.to_string())
            }
            End::Deadlock => (HUNG, "deadlock (all threads wait without a timeout)".to_owned()),
            End::TimeLimit => (HUNG, "hung (killed by --time-limit)".to_owned()),
            End::WallLimit => (exit_code::UNKNOWN, "stopped by --wall-limit".to_owned()),
            End::Frozen | End::Cancelled => (exit_code::UNKNOWN, "interrupted".to_owned()),
        }
    }

    /// Prints the result, and the last `shown` stalls before the first failed test.
    pub fn print(&self, seed: u64, shown: usize) {
        let (what, time) = (self.status().1, Duration::from_nanos(self.time).as_secs_f64());
        let stalls = plural(self.stalls.len() as u64, "stall");
        output::print_command(&format!("seed {seed}: {what} at {time:.3}s, after {stalls}"));
        let is_partial = |end: &usize| (1..usize::MAX).contains(&shown) && *end < self.stalls.len();
        let end = self.stalls_before_failure.filter(is_partial);
        if let Some(end) = end {
            output::print_command(&format!("  {end} of them preceded the first failed test"));
        }
        let end = end.unwrap_or(self.stalls.len());
        for Stall { at, lasts, site } in &self.stalls[end.saturating_sub(shown)..end] {
            let file = site.file.rsplit('/').next().filter(|it| !it.is_empty());
            let place = file.map(|file| format!(" ({file}:{})", site.line)).unwrap_or_default();
            let (at, name) = (at.as_secs_f64(), &site.name);
            let line = format!("  stall at {at:.6}s for {lasts:.1?}: {name}{place}");
            output::print_command(&plain(&line));
        }
    }
}
