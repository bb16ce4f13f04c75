//! Runs one seed of `whitewater exec`, and prints its output and its result.
//!
//! The output can be buffered, because seeds run in parallel. If it has state lines, in which Raft
//! nodes print their state, their invariants are checked too.

use std::collections::VecDeque;
use std::io::Write as _;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cluster::host::guardian::ExitStatus;
use judge::logs::{Collector, Excuses};
use results::{Overall, RunVerdict, exit_code};
use tracer::{Exit, Journal};

use crate::cli::output;
use crate::cli::text::plain;
use crate::cli::verdict_text::{self, plural};
use crate::exec::{End, Execution, Setup, Sink, Stall};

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
    states: Collector,
}

impl Printed {
    fn add(&mut self, is_live: bool, is_stderr: bool, bytes: &[u8]) {
        self.hash.update(bytes);
        self.states.write(is_stderr, bytes);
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
    /// The verdict on the state lines that it printed, if any.
    states: Option<RunVerdict>,
    stalls: Vec<Stall>,
    stalls_before_failure: Option<usize>,
    journal: Option<Journal>,
}

pub type Outcome = (Printed, anyhow::Result<Ran>);

fn run_once(
    setup: &Setup,
    known: &dyn Excuses,
    seed: u64,
    is_live: bool,
    is_cancelled: &dyn Fn() -> bool,
) -> Outcome {
    let printed = Arc::<Mutex<Printed>>::default();
    let lock = || printed.lock().unwrap_or_else(PoisonError::into_inner);
    lock().states.begin("output".as_ref());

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
            states: None,
            stalls,
            stalls_before_failure,
            journal,
        })
    });

    let mut printed = std::mem::take(&mut *lock());
    let states = std::mem::take(&mut printed.states)
        .judge(false, known, is_cancelled)
        .map(|(verdict, _)| verdict);
    (printed, ran.map(|ran| Ran { states, ..ran }))
}

/// Runs a seed `times` times, and compares the later runs with the first.
pub fn run(
    setup: &Setup,
    known: &dyn Excuses,
    (seed, times): (u64, u32),
    is_live: bool,
    is_cancelled: &dyn Fn() -> bool,
) -> Outcome {
    let (printed, ran) = run_once(setup, known, seed, is_live, is_cancelled);
    let ran = ran.and_then(|mut ran| {
        let journal = ran.journal.take();
        for _ in 1..times {
            let (text, again) = run_once(setup, known, seed, false, is_cancelled);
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
        let has_passed = matches!(self.end, End::Exited(Exit::Code(0)) | End::Frozen);
        self.states_are(Overall::Violation) || !has_passed && !self.is_undecided()
    }

    pub fn states_are(&self, verdict: Overall) -> bool {
        self.states.as_ref().is_some_and(|it| it.verdict == verdict)
    }

    /// Prints the verdict on its state lines to standard error, beside the other results.
    pub fn print_states(&self, verbose: bool) {
        if let Some(verdict) = &self.states {
            let mut page = output::results_page();
            verdict_text::write(&mut page, verdict, verbose);
            output::print_to_stderr(page);
        }
    }

    pub fn is_undecided(&self) -> bool {
        matches!(self.end, End::Cancelled | End::WallLimit)
    }

    /// The exit code, and its cause.
    pub fn status(&self) -> (u8, String) {
        match self.end {
            End::Exited(Exit::Code(0)) | End::WallLimit if self.states_are(Overall::Violation) => {
                (exit_code::VIOLATION, "a violation in its state lines; it ended".to_owned())
            }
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
            let place = file.map_or_default(|file| format!(" ({file}:{})", site.line));
            let (at, name) = (at.as_secs_f64(), &site.name);
            let line = format!("  stall at {at:.6}s for {lasts:.1?}: {name}{place}");
            output::print_command(&plain(&line));
        }
    }
}
