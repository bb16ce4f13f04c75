//! What `run` says: of each run as soon as it has ended, and of all of them after the last.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use results::coverage::Coverage;
use results::{CheckVerdict, HarnessFailure, Overall, RunDir, RunVerdict, exit_code};

use super::json_array::{ClosedAtEnd, JsonArray};
use super::output::{self, BOLD, GREEN, RED, YELLOW};
use super::report;
use super::text::{self, Page};
use super::verdict_text::{self, TEXT_AT, plural, shown, text_of};
use crate::host::shell::quoted;
use crate::judge::{self, unchecked_in, unchecked_text};
use crate::run::{Finished, Prepared, Repeated, RunResult, storage_problem};
use crate::search::interrupts::Interrupts;
use crate::search::launcher::Failure;

/// Most runs that the end of a range lists, the worst first.
const LISTED: usize = 20;
/// Digits of a digest that tell runs apart; `run.json` has the whole.
const DIGEST_DIGITS: usize = 16;

/// How results are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Style {
    /// As JSON.
    pub json: bool,
    /// Several runs: a line each, or an array.
    pub several: bool,
    /// Every check.
    pub verbose: bool,
    /// The first violation ends it.
    pub until_violation: bool,
}

/// Reports what runs came to.
pub struct Outcomes<'a> {
    style: Style,
    out: &'a Path,
    prepared: &'a Prepared,
    interrupts: &'a Interrupts,
    array: Option<ClosedAtEnd>,
    tally: Tally,
    /// The first run that violated something, for `latest`. Shared with what a second Ctrl-C does.
    failing: Arc<Mutex<Option<RunDir>>>,
    /// Its verdict.
    first_violation: Option<Box<RunVerdict>>,
    newest: Option<RunDir>,
    /// Whether every seed that was repeated did the same again.
    all_alike: bool,
    code: u8,
}

impl<'a> Outcomes<'a> {
    /// Of runs that are recorded under `out`.
    pub fn new(
        style: Style,
        out: &'a Path,
        prepared: &'a Prepared,
        interrupts: &'a Interrupts,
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
            array: array.map(ClosedAtEnd),
            tally: Tally::default(),
            failing,
            first_violation: None,
            newest: None,
            all_alike: true,
            code: exit_code::VALID,
        }
    }

    /// Reports what came of a seed, and says whether to go on.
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
        // Options that a seed draws may keep nodes from serving; where they never do, it is enough to
        // see it twice.
        let ever_serves = self.tally.judged() > 0 || self.tally.never_served < 2;
        ever_serves && !is_found && output::lost().is_none()
    }

    fn never_served(&mut self, seed: u64, run: &RunDir, why: &str) {
        let text = format!("{why}\n(seed {seed}, recorded in {})", shown(run.path()));
        self.code = exit_code::worst(self.code, super::usage_error(&text));
        self.tally.never_served += 1;
    }

    fn judged(&mut self, seed: u64, run: Option<RunDir>, verdict: Box<RunVerdict>) {
        // A run that was ended because its output is not read any more says nothing.
        if output::lost().is_some() && verdict.verdict != Overall::Violation {
            return;
        }
        self.code = exit_code::worst(self.code, verdict.exit_code());
        // Of many runs those are looked at that did not pass.
        if let Some(run) = &run
            && (!self.style.several || verdict.verdict != Overall::Valid)
        {
            report::keep(run, &verdict);
        }
        self.tally.add(seed, run.as_ref(), &verdict);
        match &self.array {
            Some(array) => output::note_loss(array.0.push(&verdict)),
            None if self.style.json => output::print_json(&verdict),
            // The end tells all of it.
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

    /// Whether this is the violation that the runs are made for.
    fn is_wanted(&self, verdict: &RunVerdict) -> bool {
        let is_violation = verdict.verdict == Overall::Violation;
        self.style.several && self.style.until_violation && is_violation
    }

    /// Reports all of them together and gives the exit code. No run is under way any more.
    pub fn end(self) -> u8 {
        let failing = self.failing.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(run) = self.latest(failing) {
            self.make_latest(&run);
        }
        if let Some(array) = &self.array {
            output::note_loss(array.0.close());
        } else if self.style.several && !self.style.json && self.tally.runs() > 0 {
            let mut page = output::results_page();
            self.conclude(&mut page);
            output::print(page);
        }
        self.code
    }

    /// The run that `latest` is to link to: the first that failed, else the newest. Another range that
    /// ended meanwhile keeps the link to what it has found, unless this one has found something.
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
        let is_only = self.tally.runs() == 1;
        if !is_only {
            let alike = match self.all_alike && self.tally.is_repeated {
                true => "; every seed was deterministic",
                false => "",
            };
            page.gap();
            page.paragraph(0, &format!("{}{alike}", self.tally.words()));
        }
        match &self.first_violation {
            Some(verdict) if self.style.until_violation => {
                if !is_only {
                    page.gap();
                }
                verdict_text::write(page, verdict, self.style.verbose);
            }
            _ => {
                if let Some(names) = self.tally.unchecked.as_ref().and_then(unchecked_text) {
                    page.item(0, (YELLOW, "unchecked"), TEXT_AT, &format!("in every run: {names}"));
                }
                if self.tally.judged() > 0 {
                    verdict_text::exercised(page, &self.tally.coverage.report(), true);
                }
                self.tally.list(page, &shown(self.out));
            }
        }
        if let (true, None, Some(last)) =
            (self.style.until_violation, &self.first_violation, self.tally.last_seed)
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

/// Seeds that are suggested when a search has found nothing.
const SEEDS_NEXT: u64 = 1_000;

/// A run among several, in a line.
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

/// The checks, or the failure of the harness, that a verdict rests on.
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
    names.map(|check| check.name.as_str()).collect::<Vec<_>>().join(", ")
}

fn style_of(verdict: Overall) -> clap::builder::styling::Style {
    match verdict {
        Overall::Valid => GREEN,
        Overall::Violation | Overall::HarnessFailure => RED,
        Overall::Unknown => YELLOW,
    }
}

/// How many runs came to what, and which of them did not pass.
#[derive(Debug, Default)]
struct Tally {
    /// Valid, violation, unknown, harness failure.
    counts: [u64; 4],
    never_served: u64,
    coverage: Coverage,
    /// The protocol properties that no run checked.
    unchecked: Option<BTreeSet<String>>,
    failed: Vec<Failed>,
    last_seed: Option<u64>,
    is_repeated: bool,
}

/// A run that did not pass.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Failed {
    seed: u64,
    verdict: Overall,
    about: String,
    /// Its directory as it is typed; empty if there is none.
    path: String,
}

const KINDS: [Overall; 4] =
    [Overall::Valid, Overall::Violation, Overall::Unknown, Overall::HarnessFailure];

impl Tally {
    fn add(&mut self, seed: u64, run: Option<&RunDir>, verdict: &RunVerdict) {
        let kind = KINDS.iter().position(|kind| *kind == verdict.verdict).unwrap_or_default();
        self.counts[kind] += 1;
        self.coverage.add(Coverage::of(verdict).unwrap_or_default());
        judge::keep_unchecked(&mut self.unchecked, unchecked_in(verdict));
        self.is_repeated |= self.last_seed == Some(seed);
        self.last_seed = Some(seed);
        // A seed that was repeated is listed once.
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

    fn judged(&self) -> u64 {
        self.counts.iter().sum()
    }

    fn runs(&self) -> u64 {
        self.judged() + self.never_served
    }

    fn words(&self) -> String {
        let parts = KINDS.iter().zip(self.counts).filter(|(_, count)| *count > 0);
        let mut parts: Vec<String> =
            parts.map(|(kind, count)| format!("{count} {}", kind.as_str())).collect();
        if self.never_served > 0 {
            parts.push(format!("{} whose nodes never served", self.never_served));
        }
        format!("{}: {}", plural(self.runs(), "run"), parts.join(", "))
    }

    /// Lists what did not pass, the worst first, and says what to type next.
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
