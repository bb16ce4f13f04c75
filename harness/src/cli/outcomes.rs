//! The output of `run`: the verdict of each run as it ends, and the summary of a series.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cluster::host::cpu_meter::{CPU_STAT, CpuMeter};
use cluster::host::shell::quoted;
use judge::causes::causes;
use judge::signature::Signature;
use judge::triage::statistics::Counts;
use judge::{Disruption, unchecked_in, unchecked_text};
use results::coverage::Coverage;
use results::{CheckVerdict, HarnessFailure, Overall, RunDir, RunVerdict, exit_code};
use search::executor::interrupts::Interrupts;
use search::executor::launcher::Failure;
use search::run::{Finished, Prepared, Repeated, RunResult, storage_problem};

use super::json_array::{ClosedAtEnd, JsonArray};
use super::output::{self, BOLD, GREEN, RED, YELLOW};
use super::report;
use super::text::{self, Page};
use super::verdict_text::{self, TEXT_AT, plural, shown, text_of};

/// The most failed runs that a summary lists.
const LISTED: usize = 20;
/// The number of digits of a digest that are shown. `run.json` has the full digest.
const DIGEST_DIGITS: usize = 16;

/// How results are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Style {
    pub json: bool,
    /// A series: one line per run, or a JSON array.
    pub several: bool,
    /// Show all checks.
    pub verbose: bool,
    /// Stop at the first violation.
    pub until_violation: bool,
}

/// Prints the results of a campaign.
pub struct Outcomes<'a> {
    style: Style,
    out: &'a Path,
    prepared: &'a Prepared,
    interrupts: &'a Interrupts,
    cpu: &'a CpuMeter,
    array: Option<ClosedAtEnd>,
    series: Series,
    /// The first run with a violation, which the `latest` link will point to. Shared with the
    /// handler of a second Ctrl-C.
    failing: Arc<Mutex<Option<RunDir>>>,
    /// The verdict of that run.
    first_violation: Option<Box<RunVerdict>>,
    newest: Option<RunDir>,
    /// Whether all repetitions of each seed were identical.
    all_alike: bool,
    /// The runs whose verdict counts in `code`.
    counted: u64,
    code: u8,
}

impl<'a> Outcomes<'a> {
    pub fn new(
        style: Style,
        out: &'a Path,
        prepared: &'a Prepared,
        interrupts: &'a Interrupts,
        cpu: &'a CpuMeter,
    ) -> Outcomes<'a> {
        let array = (style.json && style.several).then(|| JsonArray::new(std::io::stdout()));
        let failing: Arc<Mutex<Option<RunDir>>> = Arc::default();
        let (at_exit, found, place) = (array.clone(), Arc::clone(&failing), out.to_owned());
        interrupts.before_exit(move || {
            if let Some(array) = &at_exit {
                let _ = array.close();
            }
            if let Some(run) = &*found.lock().unwrap_or_else(PoisonError::into_inner) {
                let _ = run.make_latest(&place);
            }
        });
        Outcomes {
            style,
            out,
            prepared,
            interrupts,
            cpu,
            array: array.map(ClosedAtEnd),
            series: Series::default(),
            failing,
            first_violation: None,
            newest: None,
            all_alike: true,
            counted: 0,
            code: exit_code::VALID,
        }
    }

    /// Reports the runs of a seed, and returns whether to continue.
    pub fn take(&mut self, seed: u64, outcome: Result<Repeated, Failure>) -> bool {
        let storage_problem = storage_problem(outcome.as_ref().ok(), self.out);
        let repeated = match outcome {
            Ok(repeated) => repeated,
            Err(Failure::Usage(error)) if let Some(why) = &storage_problem => {
                output::print_error(&format!("{why} ({error})"));
                self.code = exit_code::worst(self.code, exit_code::HARNESS_FAILURE);
                return false;
            }
            Err(Failure::Usage(error)) => {
                self.code = exit_code::worst(self.code, super::usage_error(&error));
                return false;
            }
            Err(Failure::Panic(reason)) => {
                let failure = HarnessFailure { during: format!("running seed {seed}"), reason };
                let verdict = RunVerdict::new(&format!("seed {seed}"), Vec::new(), vec![failure]);
                self.judged(seed, None, Box::new(verdict));
                return false;
            }
        };

        self.all_alike &= repeated.is_alike;
        for finished in repeated.runs {
            let Finished { run_dir, result, .. } = finished;
            if self.newest.as_ref().is_none_or(|newest| newest.id() < run_dir.id()) {
                self.newest = Some(run_dir.clone());
            }
            match result {
                RunResult::NeverServed(why) | RunResult::Unsupported(why) => {
                    self.never_served(seed, &run_dir, &why)
                }
                RunResult::Judged(verdict) => self.judged(seed, Some(run_dir), verdict),
            }
        }

        if let Some(difference) = repeated.difference {
            output::print_error(&difference);
            self.code = exit_code::worst(self.code, exit_code::UNKNOWN);
        }
        self.interrupts.remember(self.code);

        if let Some(why) = storage_problem.filter(|_| self.style.several) {
            output::print_error(&format!("skipping the remaining seeds: {why}"));
            return false;
        }
        let is_found = self.style.until_violation && self.first_violation.is_some();
        // One seed's options may keep the cluster from ever serving. Give up after two such seeds.
        let ever_serves = self.series.counts.runs > 0 || self.series.never_served < 2;
        ever_serves && !is_found && output::lost().is_none()
    }

    fn never_served(&mut self, seed: u64, run: &RunDir, why: &str) {
        let text = format!("{why}\n(seed {seed}, recorded in {})", shown(run.path()));
        self.code = exit_code::worst(self.code, super::usage_error(&text));
        self.series.never_served += 1;
    }

    fn judged(&mut self, seed: u64, run: Option<RunDir>, mut verdict: Box<RunVerdict>) {
        // The run may have been cancelled because the reader closed standard output.
        if output::lost().is_some() && verdict.verdict != Overall::Violation {
            return;
        }

        self.code = exit_code::worst(self.code, verdict.exit_code());
        self.counted += 1;

        // The runs of a series share the process, so only their total CPU time is known.
        if let Some(run) = run.as_ref().filter(|_| !self.style.several) {
            set_cpu_time(&mut verdict, self.cpu.elapsed());
            // If this fails, the stored verdict only lacks the CPU time.
            let _ = verdict.write(&run.verdict());
        }

        // In a series, valid runs get no HTML report.
        if let Some(run) = &run
            && (!self.style.several || verdict.verdict != Overall::Valid)
        {
            report::keep(run, &verdict);
        }

        self.series.add(seed, run.as_ref(), &verdict);
        match &self.array {
            Some(array) => output::note_loss(array.0.push(&verdict)),
            None if self.style.json => output::print_json(&verdict),
            // The summary prints this verdict in full.
            None if self.is_wanted(&verdict) => {}
            None => {
                let mut page = output::results_page();
                match self.style.several {
                    true => line(&mut page, seed, &verdict),
                    false => verdict_text::write(&mut page, &verdict, self.style.verbose),
                }
                output::print(page);
            }
        }

        if verdict.verdict == Overall::Violation && self.first_violation.is_none() {
            if let Some(run) = &run {
                self.make_latest(run);
            }
            *self.failing.lock().unwrap_or_else(PoisonError::into_inner) = run;
            self.first_violation = Some(verdict);
        }
    }

    /// Whether this violation ends a series with `--until violation`.
    fn is_wanted(&self, verdict: &RunVerdict) -> bool {
        let is_violation = verdict.verdict == Overall::Violation;
        self.style.several && self.style.until_violation && is_violation
    }

    /// Prints the summary once all runs have ended, and returns the exit code. A series that ended
    /// before its `planned` runs, for a signal or a closed pipe, has not passed.
    pub fn end(self, planned: u64) -> u8 {
        let failing = self.failing.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(run) = self.latest(failing) {
            self.make_latest(&run);
        }
        if let Some(array) = &self.array {
            output::note_loss(array.0.close());
            print_total_cpu_time(self.cpu.elapsed());
        } else if self.style.several && !self.style.json && self.series.runs() > 0 {
            let mut page = output::results_page();
            self.conclude(&mut page);
            output::print(page);
        }

        if self.code == exit_code::VALID && self.counted < planned {
            output::print_note(&format!("stopped after {} of {planned} runs", self.counted));
            return exit_code::UNKNOWN;
        }
        self.code
    }

    /// The target of the `latest` link: the first failing run, or else the newest run. If no run
    /// failed and a concurrent command has changed the link, the link is left alone.
    fn latest(&self, failing: Option<RunDir>) -> Option<RunDir> {
        let is_ours = || {
            let link = std::fs::read_link(self.out.join("latest")).ok()?;
            Some(link.to_str()? == self.prepared.linked_run()?.as_str())
        };
        failing.or_else(|| self.newest.clone().filter(|_| is_ours() == Some(true)))
    }

    fn make_latest(&self, run: &RunDir) {
        if let Err(error) = run.make_latest(self.out) {
            output::print_note(&error.to_string());
        }
    }

    fn conclude(&self, page: &mut Page) {
        let is_only = self.series.runs() == 1;
        if !is_only {
            let alike = match self.all_alike && self.series.is_repeated {
                true => "; every seed was deterministic",
                false => "",
            };
            page.gap();
            page.paragraph(0, &format!("{}{alike}", self.series.words()));
        }

        match &self.first_violation {
            Some(verdict) if self.style.until_violation => {
                if !is_only {
                    page.gap();
                }
                let mut verdict = verdict.clone();
                set_cpu_time(&mut verdict, self.cpu.elapsed());
                verdict_text::write(page, &verdict, self.style.verbose);
            }
            _ => {
                if let Some(names) = self.series.unchecked.as_ref().and_then(unchecked_text) {
                    page.item(0, (YELLOW, "unchecked"), TEXT_AT, &format!("in every run: {names}"));
                }
                if self.series.counts.runs > 0 {
                    verdict_text::exercised(page, &self.series.coverage.report(), true);
                }
                verdict_text::disruption(page, self.series.disruption);
                verdict_text::cpu_time(page, self.cpu.elapsed());
                self.series.list(page, &shown(self.out));
            }
        }

        if let (true, None, Some(last)) =
            (self.style.until_violation, &self.first_violation, self.series.last_seed)
        {
            let next = last.saturating_add(1);
            let seeds = format!("--seed {next}..{}", next.saturating_add(SEEDS_NEXT));
            page.item(
                0,
                (BOLD, "next"),
                TEXT_AT,
                &format!("No violation yet; more seeds: {seeds}"),
            );
        }
    }
}

fn set_cpu_time(verdict: &mut RunVerdict, time: Duration) {
    verdict.stats.insert(CPU_STAT.to_owned(), (time.as_millis() as u64).into());
}

/// Prints the CPU time of a series to standard error, because a JSON array has no field for it.
pub fn print_total_cpu_time(time: Duration) {
    let mut page = Page::new(text::columns_of_stderr());
    verdict_text::cpu_time(&mut page, time);
    output::print_to_stderr(page);
}

/// The size of the seed range that is suggested after a search without a violation.
const SEEDS_NEXT: u64 = 1_000;

/// Writes the one-line verdict of a run in a series.
fn line(page: &mut Page, seed: u64, verdict: &RunVerdict) {
    let digest = verdict.stats.get("digest").map(text_of);
    let digest = digest.as_deref().and_then(|digest| digest.get(..DIGEST_DIGITS));
    let digest = digest.map_or(String::new(), |digest| format!(", digest {digest}"));
    let about = match verdict.verdict {
        Overall::Valid => format!("{}{digest}", verdict_text::summary(verdict)),
        _ => what_failed(verdict),
    };
    let label = (style_of(verdict.verdict), verdict.verdict.as_str());
    page.item(0, label, TEXT_AT, &format!("seed {seed}: {about}"));
    verdict_text::write_caveats(page, verdict);
}

/// The checks, or the harness failure, that determined a verdict.
fn what_failed(verdict: &RunVerdict) -> String {
    let wanted = match verdict.verdict {
        Overall::Violation => CheckVerdict::Violation,
        Overall::HarnessFailure => {
            let failure = verdict.harness_failures.first();
            return failure.map_or(String::new(), |it| format!("{}: {}", it.during, it.reason));
        }
        Overall::Unknown | Overall::Valid => CheckVerdict::Unknown,
    };
    let names = verdict.checks.iter().filter(|check| check.verdict == wanted);
    results::Check::labels_of(names.map(|check| &check.name))
}

fn style_of(verdict: Overall) -> clap::builder::styling::Style {
    match verdict {
        Overall::Valid => GREEN,
        Overall::Violation | Overall::HarnessFailure => RED,
        Overall::Unknown => YELLOW,
    }
}

/// The summary of a series.
#[derive(Debug, Default)]
struct Series {
    counts: Counts,
    never_served: u64,
    coverage: Coverage,
    disruption: Option<Disruption>,
    /// The protocol properties that no run checked.
    unchecked: Option<BTreeSet<String>>,
    failed: Vec<Failed>,
    /// For each signature, its number of runs and its first seed.
    signatures: BTreeMap<Signature, (u64, u64)>,
    last_seed: Option<u64>,
    is_repeated: bool,
}

/// A run that did not pass.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Failed {
    seed: u64,
    verdict: Overall,
    about: String,
    /// The run directory as displayed; empty if there is none.
    path: String,
}

impl Series {
    fn add(&mut self, seed: u64, run: Option<&RunDir>, verdict: &RunVerdict) {
        self.counts.add(verdict.verdict);
        Disruption::add(&mut self.disruption, Disruption::of(verdict));
        self.coverage.add(Coverage::of(verdict).unwrap_or_default());
        judge::keep_unchecked(&mut self.unchecked, unchecked_in(verdict));
        self.is_repeated |= self.last_seed == Some(seed);
        self.last_seed = Some(seed);
        for cause in causes(verdict) {
            self.signatures.entry(cause.signature).or_insert((0, seed)).0 += 1;
        }
        // List a seed only once, even if it ran several times.
        let is_listed = self.failed.last().is_some_and(|last| {
            last.seed == seed
                && Overall::worst([last.verdict, verdict.verdict]) == Some(last.verdict)
        });
        if verdict.verdict != Overall::Valid && !is_listed {
            let path = run.map_or(String::new(), |run| shown(run.path()));
            let about = what_failed(verdict);
            self.failed.push(Failed { seed, verdict: verdict.verdict, about, path });
        }
    }

    fn runs(&self) -> u64 {
        self.counts.runs + self.never_served
    }

    fn words(&self) -> String {
        let parts = self.counts.by_verdict().into_iter().filter(|(_, count)| *count > 0);
        let mut parts: Vec<String> =
            parts.map(|(kind, count)| format!("{count} {}", kind.as_str())).collect();
        if self.never_served > 0 {
            parts.push(format!("{} whose nodes never served", self.never_served));
        }
        format!("{}: {}", plural(self.runs(), "run"), parts.join(", "))
    }

    /// Lists the runs that did not pass, worst first, and the commands to investigate them.
    fn list(&self, page: &mut Page, out: &str) {
        let of = |kind: Overall| self.failed.iter().filter(move |run| run.verdict == kind);
        let worst = [Overall::Violation, Overall::HarnessFailure, Overall::Unknown];
        let sorted: Vec<&Failed> = worst.into_iter().flat_map(of).collect();
        if sorted.is_empty() {
            page.item(0, (BOLD, "runs"), TEXT_AT, out);
            return;
        }
        page.gap();
        for run in sorted.iter().take(LISTED) {
            let label = (style_of(run.verdict), run.verdict.as_str());
            page.item(0, label, TEXT_AT, &format!("seed {}: {}", run.seed, run.about));
            if !run.path.is_empty() {
                page.line(format!("{:TEXT_AT$}{}", "", text::plain(&run.path)));
            }
        }
        if sorted.len() > LISTED {
            page.paragraph(TEXT_AT, &format!("and {} more", sorted.len() - LISTED));
        }
        for (signature, (runs, seed)) in &self.signatures {
            let text = format!("{signature} ({}, first with seed {seed})", plural(*runs, "run"));
            page.item(0, (BOLD, "signature"), TEXT_AT, &text);
        }
        let Some(first) = sorted.iter().find(|run| !run.path.is_empty()) else { return };
        page.gap();
        page.item(0, (BOLD, "next"), TEXT_AT, "Inspect the first one:");
        page.line(format!("{:TEXT_AT$}  whitewater check {}", "", quoted(&first.path)));
        if first.verdict == Overall::Violation {
            page.paragraph(TEXT_AT, "Find the smallest scenario that still fails:");
            page.line(format!("{:TEXT_AT$}  whitewater shrink {}", "", quoted(&first.path)));
        }
    }
}
