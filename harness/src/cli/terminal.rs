//! The terminal frontend of a search: diagnostics and build progress.
//!
//! The crate `search` reports through the trait `Frontend`, which this module implements.

use std::io::IsTerminal as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use results::exit_code;
use results::scenario::Settings;
use search::executor::frontend::Frontend;
use search::executor::interrupts::Signals;
use search::run::{Prepared, SetupError};
use tokio::runtime::Runtime;

use super::output;
use super::text::{self, plain, shortened};

/// The interval between progress lines without a terminal.
const LINE_EVERY: Duration = Duration::from_secs(10);

/// Prints the diagnostics of a search to standard error.
pub struct Terminal;

impl Frontend for Terminal {
    fn step(&self, text: &str) {
        output::print_step(text);
    }

    fn note(&self, text: &str) {
        output::print_note(text);
    }

    fn error(&self, text: &str) {
        output::print_error(&text);
    }

    fn set_up(&self, scenario: Settings) -> Result<Prepared, SetupError> {
        let original = cluster::system::originals::name_of(&scenario.system);
        let name = original.filter(|it| cluster::system::is_solution(it));
        output::print_step(&format!(
            "preparing system {}",
            name.as_ref().unwrap_or(&scenario.system)
        ));
        let mut progress = Progress::new();
        let prepared = Prepared::new_watched(scenario, &mut |line| progress.show(line))?;
        search::executor::launcher::require_privileges(&prepared)?;
        prepared.pack_note().iter().for_each(|it| output::print_note(it));
        Ok(prepared)
    }
}

/// Shows the last output line of a build command, and its elapsed time.
struct Progress {
    /// `None` without a terminal.
    bar: Option<ProgressBar>,
    began: Instant,
    last: Instant,
}

impl Progress {
    fn new() -> Progress {
        let bar = std::io::stderr()
            .is_terminal()
            .then(|| ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr()));
        if let Some(bar) = &bar {
            bar.set_style(ProgressStyle::with_template("{msg}").expect("a constant template"));
        }
        let now = Instant::now();
        Progress { bar, began: now, last: now }
    }

    fn show(&mut self, line: &str) {
        let line = format!("{:5.0} s  {}", self.began.elapsed().as_secs_f64(), plain(line));
        if let Some(bar) = &self.bar {
            let columns = text::columns_of_stderr().saturating_sub(1);
            bar.set_message(shortened(&line, columns).into_owned());
        } else if self.last.elapsed() >= LINE_EVERY {
            self.last = Instant::now();
            output::print_progress(&line);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

/// Returns a flag that the first Ctrl-C sets. A second Ctrl-C exits the process at once.
pub fn listen(runtime: &Runtime) -> Arc<AtomicBool> {
    let stop = Arc::new(AtomicBool::new(false));
    let _inside = runtime.enter();
    if let Some(mut signals) = Signals::listen() {
        let stop = Arc::clone(&stop);
        tokio::spawn(async move {
            loop {
                signals.next().await;
                if stop.swap(true, Ordering::Relaxed) {
                    std::process::exit(exit_code::HARNESS_FAILURE.into());
                }
                output::print_note("stopping with the results so far");
            }
        });
    }
    stop
}
