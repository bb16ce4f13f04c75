//! Runs a range of seeds of `whitewater exec`, possibly in parallel, and reports them in order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Once;

use cluster::host::machine;
use results::{Overall, exit_code};
use search::executor::interrupts::Interrupts;
use search::executor::{self, Strategy};

use super::seed::{self, Outcome, Ran};
use super::{Arguments, gdb};
use crate::cli::known::KnownExcuses;
use crate::cli::terminal::Terminal;
use crate::cli::{failed, output, runtime};
use crate::exec::{Setup, inputs};

/// How many seeds per job may start while an earlier seed still runs. Their output is buffered in
/// memory.
const AHEAD_PER_JOB: u64 = 4;
/// Maximum number of distinct notes for passing seeds. Each seed may name a different file.
const NOTES_MAX: usize = 10;
/// How many of the last stalls before a failure are listed.
const LAST_STALLS: usize = 5;

struct Series<'a> {
    arguments: &'a Arguments,
    interrupts: &'a Interrupts,
    /// Seeds that have not started.
    seeds: Range<u64>,
    /// The next seed to report, and the reorder buffer for the results of later seeds.
    due: u64,
    early: BTreeMap<u64, Outcome>,
    notes: BTreeSet<String>,
    passed: u64,
    failed: u64,
    /// The first seed that failed, or the latest seed if none has failed.
    chosen: Option<(u64, Ran)>,
    /// The exit code of an error that ended the series.
    error: Option<u8>,
}

pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    let setup = Setup {
        command: &arguments.command,
        time_limit: arguments.time_limit.0,
        wall_limit: arguments.wall_limit.0,
        max_stall: arguments.max_stall.0,
        warn: |text| {
            static FIRST: Once = Once::new();
            FIRST.call_once(|| output::print_note(text));
        },
        begins_ns: arguments.date.map_or(tracer::EPOCH_NS, search::run::begins_ns),
        keeps_journal: arguments.repeat > 1,
    };

    let known = crate::cli::known::read(arguments.known.as_deref());
    let checked = |it| search::run::Vocabulary::default().check_known(&it).map(|()| it);
    let known = match known.and_then(checked) {
        Ok(known) => known,
        Err(why) => return Ok(crate::cli::usage_error(&why)),
    };
    let random = machine::fresh_seed();
    let seeds = arguments.seed.as_ref().map_or(random..random + 1, |it| it.0.clone());
    let (first, count, runtime) = (seeds.start, seeds.end - seeds.start, runtime()?);
    let interrupts = &Interrupts::listen(runtime.handle(), &Terminal);
    if count == 1 && arguments.repeat == 1 && arguments.names_moment() {
        return gdb::attach(arguments, &setup, first, None);
    }

    let (early, notes, passed, failed, chosen, error) = Default::default();
    let due = first;
    let mut series =
        Series { arguments, interrupts, seeds, due, early, notes, passed, failed, chosen, error };
    let is_live = !arguments.quiet && (count == 1 || arguments.jobs == 1);
    executor::execute(&mut series, arguments.jobs as usize, |seed| {
        let is_cancelled = || !is_wanted(interrupts, seed);
        (
            seed,
            seed::run(
                &setup,
                &KnownExcuses(&known),
                (seed, arguments.repeat),
                is_live,
                &is_cancelled,
            ),
        )
    });

    let Series { passed, failed, chosen, error, .. } = series;
    if count > 1 {
        let open = Some(count - passed - failed).filter(|it| *it > 0);
        let open = open.map_or(String::new(), |it| format!("; {it} without a result"));
        output::print_progress(&format!(
            "{passed} of {count} seeds passed, and {failed} failed{open}"
        ));
    }

    let debugs = arguments.uses_gdb() && !interrupts.was_signalled() && (failed > 0 || count == 1);
    match chosen {
        Some((seed, ran)) if debugs => gdb::attach(arguments, &setup, seed, Some(&ran)),
        Some((seed, ran)) if failed > 0 => {
            let has_stdin = matches!(inputs::STDIN.get(), Some(Ok(data)) if !data.is_empty());
            let stdin = if has_stdin { "stdin, " } else { "" };
            output::print_note(&format!(
                "the seed repeats only with the same {stdin}binaries, directory and environment"
            ));
            output::print_command(&format!("repeat: {}", arguments.line(seed, "")));
            output::print_command(&format!("debug:  {}", arguments.line(seed, " --gdb")));
            Ok(ran.status().0)
        }
        _ if passed == count => Ok(exit_code::VALID),
        _ => Ok(error.unwrap_or(exit_code::UNKNOWN)),
    }
}

fn is_wanted(interrupts: &Interrupts, seed: u64) -> bool {
    !interrupts.was_signalled() && interrupts.is_wanted(seed) && output::lost().is_none()
}

impl Strategy for Series<'_> {
    type Job = u64;
    type Output = (u64, Outcome);

    fn next(&mut self) -> Option<u64> {
        let is_near = self.seeds.start - self.due < u64::from(self.arguments.jobs) * AHEAD_PER_JOB;
        (is_near && is_wanted(self.interrupts, self.seeds.start)).then(|| self.seeds.next())?
    }

    fn observe(&mut self, (seed, outcome): Self::Output) {
        let stops = self.arguments.until.is_some() || self.arguments.uses_gdb();
        if outcome.1.as_ref().map_or(true, |ran| stops && ran.has_failed()) {
            self.interrupts.end_runs_from(seed + 1);
        }
        self.early.insert(seed, outcome);
        while self.interrupts.is_wanted(self.due)
            && let Some(outcome) = self.early.remove(&self.due)
        {
            self.report(self.due, outcome);
            self.due += 1;
        }
    }
}

impl Series<'_> {
    fn report(&mut self, seed: u64, (printed, ran): Outcome) {
        let has_failed = ran.as_ref().map_or(true, Ran::has_failed);
        if has_failed || !self.arguments.quiet {
            printed.print();
        }
        let ran = match ran {
            Ok(ran) => ran,
            Err(error) => {
                self.error = Some(failed(error.context(format!("seed {seed}"))));
                return;
            }
        };
        for note in &ran.notes {
            if (has_failed || self.notes.len() < NOTES_MAX) && self.notes.insert(note.clone()) {
                output::print_note(note);
            }
        }
        let shown = if has_failed { LAST_STALLS } else { 0 };
        ran.print(seed, if self.arguments.verbose { usize::MAX } else { shown });
        if self.passed == 0 || !ran.states_are(Overall::Valid) {
            ran.print_states(self.arguments.verbose);
        }

        let is_decided = !ran.is_undecided() && !ran.states_are(Overall::Unknown);
        match &ran.divergence {
            Some(why) => output::print_error(&format!("seed {seed} does not repeat: {why}")),
            None => self.passed += u64::from(!has_failed && is_decided),
        }
        if self.failed == 0 && (has_failed || !ran.is_undecided()) {
            self.chosen = Some((seed, ran));
        }
        self.failed += u64::from(has_failed);
    }
}
