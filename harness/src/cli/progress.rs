//! The progress of a run: a bar on a terminal, plain lines elsewhere.

use std::io::IsTerminal;
use std::time::Duration;

use engine::coordinator::Snapshot;
use engine::driver::Watcher;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use search::executor::launcher::Unwatched;

use super::output;
use super::text::{self, Page, shortened};
use super::verdict_text::plural;

/// The width of the bar, including the trailing space.
const BAR_COLUMNS: usize = 13;

/// The interval between plain lines. A change of phase also prints one.
const LINE_EVERY: Duration = Duration::from_secs(5);

/// The progress display that suits standard error. `quiet` shows nothing.
pub fn watcher(quiet: bool) -> Box<dyn Watcher> {
    if quiet {
        Box::new(Unwatched)
    } else if std::io::stderr().is_terminal() {
        Box::new(Bar::new())
    } else {
        Box::new(Lines::default())
    }
}

/// Operations per second since the previous sample.
#[derive(Default)]
struct Rate {
    at: Duration,
    count: u64,
    per_second: f64,
}

impl Rate {
    fn update(&mut self, now: Duration, count: u64) -> f64 {
        if now < self.at || count < self.count {
            // Reset the rate, because another run has begun.
            *self = Rate::default();
        }
        let passed = now.saturating_sub(self.at).as_secs_f64();
        if passed > 0.2 {
            self.per_second = (count - self.count) as f64 / passed;
            (self.at, self.count) = (now, count);
        }
        self.per_second
    }
}

struct Bar {
    bar: ProgressBar,
    rate: Rate,
    warnings: Warnings,
}

/// Shows the first breach of the node contract and the first busy loop once, as soon as they are
/// known.
#[derive(Default)]
struct Warnings {
    are_shown: [bool; 2],
}

impl Warnings {
    fn take(&mut self, snapshot: &Snapshot) -> Option<String> {
        let breach =
            snapshot.breach.as_ref().map(|it| format!("a node breaks the node contract: {it}"));
        let mut all = [breach, snapshot.busy_loop.clone()].into_iter().zip(&mut self.are_shown);
        all.find_map(|(text, is_shown)| text.filter(|_| !std::mem::replace(is_shown, true)))
    }
}

impl Bar {
    fn new() -> Self {
        let target = ProgressDrawTarget::stderr();
        let bar = ProgressBar::with_draw_target(None, target);
        let style = ProgressStyle::with_template("{bar:12} {msg}").expect("a constant template");
        bar.set_style(style);
        Bar { bar, rate: Rate::default(), warnings: Warnings::default() }
    }
}

impl Watcher for Bar {
    fn show(&mut self, elapsed: Duration, snapshot: &Snapshot) {
        if let Some(warning) = self.warnings.take(snapshot) {
            self.bar.suspend(|| output::print_note(&warning));
        }
        let per_second = self.rate.update(elapsed, snapshot.totals.all());
        self.bar.set_length(snapshot.time_limit.as_millis() as u64);
        self.bar.set_position(elapsed.as_millis() as u64);
        // Keep the line within the terminal's width, because a wrapped line cannot be redrawn.
        let columns = text::columns_of_stderr() - BAR_COLUMNS;
        let text = describe(elapsed, snapshot, per_second, columns);
        self.bar.set_message(shortened(&text, columns).into_owned());
    }
}

impl Drop for Bar {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

#[derive(Default)]
struct Lines {
    rate: Rate,
    next: Duration,
    phase: &'static str,
    warnings: Warnings,
}

impl Watcher for Lines {
    fn show(&mut self, elapsed: Duration, snapshot: &Snapshot) {
        if let Some(warning) = self.warnings.take(snapshot) {
            output::print_note(&warning);
        }
        // A deadline this far ahead was set by the previous run.
        let is_new_run = self.next > elapsed + LINE_EVERY;
        if elapsed < self.next && !is_new_run && snapshot.phase == self.phase {
            return;
        }
        self.next = elapsed + LINE_EVERY;
        self.phase = snapshot.phase;
        let per_second = self.rate.update(elapsed, snapshot.totals.all());
        let columns = text::columns_of_stderr();
        let mut page = Page::new(columns);
        let text = describe(elapsed, snapshot, per_second, columns);
        match text::width(&text) <= columns {
            true => page.line(text::plain(&text)),
            false => page.hanging(0, CAUSE_AT, &text),
        }
        output::print_to_stderr(page);
    }
}

/// The display names the nodes that are still not ready after this long.
const START_USUAL: Duration = Duration::from_secs(3);
/// The indent of the lines that explain why nodes are not ready.
const CAUSE_AT: usize = 9;

/// The most columns reserved for the active faults.
const FAULTS_COLUMNS: usize = 30;

/// The status line. It fits into `columns` unless it names nodes that are not ready.
fn describe(elapsed: Duration, snapshot: &Snapshot, per_second: f64, columns: usize) -> String {
    let beginning = format!("{:5.1} s  {}", elapsed.as_secs_f64(), snapshot.phase);
    if !snapshot.waits_for.is_empty() && elapsed >= START_USUAL {
        return format!("{beginning}: {}", snapshot.waits_for);
    }
    let totals = snapshot.totals;
    let mut line = format!("{beginning:19}{per_second:6.0} ops/s");
    let room = |line: &str| columns.saturating_sub(text::width(line) + 2);
    let counts = format!("  {} ok {} fail {} info", totals.ok, totals.fail, totals.info);
    let leader = match &snapshot.leader {
        Some(leader) => format!("  {leader}"),
        None if snapshot.has_status => "  no leader".to_owned(),
        None => String::new(),
    };
    let awake = format!("  {} up", snapshot.nodes_awake);
    // Active faults take priority over the counts, because the verdict shows the counts anyway.
    let wanted = text::width(&snapshot.faults.join(" + ")).clamp(1, FAULTS_COLUMNS);
    let mut left = room(&line).saturating_sub(wanted);
    let mut fits = |part: &str| {
        let width = text::width(part);
        let fits = width <= left;
        left -= if fits { width } else { 0 };
        fits
    };
    let (has_leader, has_awake) = (fits(&leader), fits(&awake));
    for (part, fits) in [(&counts, fits(&counts)), (&leader, has_leader), (&awake, has_awake)] {
        if fits {
            line += part;
        }
    }
    let faults = faults_within(&snapshot.faults, room(&line));
    format!("{line}  {faults}").trim_end().to_owned()
}

/// As many active faults as fit into `room`, and the number of the others.
fn faults_within(faults: &[String], room: usize) -> String {
    if faults.is_empty() {
        return shortened("no faults", room).into_owned();
    }
    let listed = |shown: usize| match faults.len() - shown {
        0 => faults.join(" + "),
        all if shown == 0 => plural(all as u64, "fault"),
        more => format!("{} + {more} more", faults[..shown].join(" + ")),
    };
    let fits = |shown: &usize| text::width(&listed(*shown)) <= room;
    (0..=faults.len()).rev().find(fits).map_or(String::new(), listed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_of_another_run_begins_anew() {
        let mut rate = Rate::default();
        assert_eq!(rate.update(Duration::from_secs(10), 100), 10.0);
        assert_eq!(rate.update(Duration::ZERO, 0), 0.0);
        assert_eq!(rate.update(Duration::from_secs(2), 40), 20.0);
        assert_eq!(rate.update(Duration::from_secs(12), 30), 2.5, "shorter than the one before");
    }

    #[test]
    fn a_breach_is_shown_once() {
        let mut shown = Warnings::default();
        assert_eq!(shown.take(&Snapshot::default()), None);
        let snapshot = Snapshot { breach: Some("n1 sent {}".into()), ..Snapshot::default() };
        assert!(shown.take(&snapshot).unwrap().ends_with("n1 sent {}"));
        assert_eq!(shown.take(&snapshot), None);
    }

    #[test]
    fn a_start_that_takes_long_says_who_is_waited_for() {
        let snapshot = Snapshot {
            phase: "starting",
            waits_for: "no answer from n1: n1 has not answered yet".to_owned(),
            ..Snapshot::default()
        };
        assert!(!describe(Duration::from_secs(1), &snapshot, 0.0, 80).contains("n1"));
        assert_eq!(
            describe(Duration::from_secs(5), &snapshot, 0.0, 80),
            "  5.0 s  starting: no answer from n1: n1 has not answered yet"
        );
    }

    #[test]
    fn faults_that_have_no_room_are_counted() {
        let faults = ["pause-minority n1,n2", "kill-one n3"].map(str::to_owned);
        assert_eq!(faults_within(&faults, 34), "pause-minority n1,n2 + kill-one n3");
        assert_eq!(faults_within(&faults, 33), "pause-minority n1,n2 + 1 more");
        assert_eq!(faults_within(&faults, 20), "2 faults");
        assert_eq!(faults_within(&faults, 3), "");
        assert_eq!(faults_within(&[], 9), "no faults");
    }

    #[test]
    fn eighty_columns_show_the_faults_in_force() {
        let faults = vec!["partition-leader n3".to_owned()];
        let mut snapshot = Snapshot { phase: "running", faults, ..Snapshot::default() };
        (snapshot.totals.ok, snapshot.totals.fail) = (18_482, 1_696);
        for (columns, has_counts) in [(66, false), (80, false), (120, true)] {
            let line = describe(Duration::from_secs(31), &snapshot, 503.0, columns);
            assert!(line.ends_with("partition-leader n3"), "{line}");
            assert_eq!(line.contains("18482 ok"), has_counts, "{line}");
        }
    }

    #[test]
    fn a_long_run_still_fits_into_a_line() {
        let faults = vec!["partition-majorities-ring n1,n2,n3,n4,n5".to_owned()];
        let mut snapshot = Snapshot { phase: "recovering", faults, ..Snapshot::default() };
        (snapshot.totals.ok, snapshot.totals.fail) = (12_345_678, 2_345_678);
        for columns in [60, 80, 100] {
            let line = describe(Duration::from_hours(8), &snapshot, 12_345.0, columns);
            assert!(text::width(&line) <= columns && line.contains("ops/s"), "{line}");
        }
    }
}
