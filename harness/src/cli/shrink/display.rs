//! The progress of shrinking on standard error: a spinner on a terminal, periodic lines elsewhere.

use std::io::IsTerminal;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use cluster::words::plural;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use results::Span;
use search::shrink::Progress;
use search::shrink::job::Stopwatch;

use super::super::output;
use super::super::text::{self, shortened};

/// The interval between progress lines without a terminal.
const LINE_EVERY: Duration = Duration::from_secs(5);
/// The spinner's tick interval. The spinner keeps turning so that a long run does not look like a
/// hang.
const TICK: Duration = Duration::from_millis(200);

/// Shows progress until it is dropped.
pub struct Display {
    bar: Option<ProgressBar>,
    began: Stopwatch,
    budget: Duration,
    last: Mutex<Option<Instant>>,
    /// The width of the spinner and the check's name.
    label_columns: usize,
}

impl Display {
    pub fn new(check: &str, began: Stopwatch, budget: Duration) -> Display {
        let bar = std::io::stderr().is_terminal().then(|| {
            let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
            let style = ProgressStyle::with_template("{spinner} {prefix}: {msg}");
            bar.set_style(style.expect("a constant template"));
            bar.set_prefix(check.to_owned());
            bar.enable_steady_tick(TICK);
            bar
        });
        Display { bar, began, budget, last: Mutex::new(None), label_columns: check.len() + 4 }
    }

    pub fn show(&self, progress: &Progress) {
        let text = describe(progress, self.began.elapsed(), self.budget);
        if let Some(bar) = &self.bar {
            // Keep the line within the terminal's width, because a wrapped line cannot be redrawn.
            let columns = text::columns_of_stderr().saturating_sub(self.label_columns);
            bar.set_message(shortened(&text, columns).into_owned());
            return;
        }
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.is_none_or(|last| last.elapsed() >= LINE_EVERY) {
            *last = Some(Instant::now());
            output::print_progress(&text);
        }
    }
}

impl Drop for Display {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

fn describe(progress: &Progress, elapsed: Duration, budget: Duration) -> String {
    let Progress { pass, rate, faults, operations, nodes } = progress;
    let faults = faults.map_or("random faults".to_owned(), |it| plural(it as u64, "fault"));
    let operations = (*operations > 0).then(|| plural(*operations as u64, "operation"));
    let counts = [Some(faults), operations, Some(plural((*nodes).into(), "node"))];
    let size = Vec::from_iter(counts.into_iter().flatten()).join(", ");
    let elapsed = Span(Duration::from_secs(elapsed.as_secs()));
    format!(
        "{elapsed} of {}: {pass}; {size}; {} of {} runs failed",
        Span(budget),
        rate.failed,
        rate.runs
    )
}

#[cfg(test)]
mod tests {
    use judge::triage::statistics::Rate;

    use super::*;

    #[test]
    fn a_line_shows_the_pass_the_size_and_the_budget() {
        let progress = Progress {
            pass: "removing fault events",
            rate: Rate { runs: 21, failed: 9 },
            faults: Some(14),
            operations: 0,
            nodes: 5,
        };
        let line = |progress: &Progress| {
            describe(progress, Duration::from_millis(65_300), Duration::from_mins(10))
        };
        assert_eq!(
            line(&progress),
            "65s of 10m: removing fault events; 14 faults, 5 nodes; \
             9 of 21 runs failed"
        );
        let scripted = Progress { operations: 40, ..progress };
        assert!(line(&scripted).contains("14 faults, 40 operations, 5 nodes"));
    }
}
