//! Output: results go to standard output, diagnostics to standard error.
//!
//! EPIPE is not an error and never panics. Any other write error, such as a full disk, is a harness
//! failure: see [`lost`].

use std::fmt::Display;
use std::io::{ErrorKind, Write};
use std::os::fd::AsFd;
use std::sync::{Mutex, PoisonError};

use clap::builder::styling::{AnsiColor, Effects, Style};
use cluster::secrets::seen;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use results::is_control;
use serde::Serialize;

use super::text::{self, Page};

pub const PLAIN: Style = Style::new();
pub const BOLD: Style = Style::new().effects(Effects::BOLD);
pub const DIM: Style = Style::new().effects(Effects::DIMMED);
pub const RED: Style = AnsiColor::Red.on_default().effects(Effects::BOLD);
pub const GREEN: Style = AnsiColor::Green.on_default().effects(Effects::BOLD);
pub const YELLOW: Style = AnsiColor::Yellow.on_default().effects(Effects::BOLD);

/// The first write error on standard output.
static LOST: Mutex<Option<Lost>> = Mutex::new(None);

/// Why standard output can no longer be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lost {
    /// The reader closed the pipe.
    Reader,
    /// Any other write error.
    Failed(String),
}

impl Lost {
    fn from(error: &std::io::Error) -> Lost {
        match error.kind() {
            ErrorKind::BrokenPipe => Lost::Reader,
            _ => Lost::Failed(error.to_string()),
        }
    }
}

/// The first write error on standard output, if any.
pub fn lost() -> Option<Lost> {
    LOST.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Records the result of a write. Only the first error is kept.
pub fn note_loss(written: std::io::Result<()>) {
    if let Err(error) = written {
        LOST.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(Lost::from(&error));
    }
}

/// Calls `then` once the reader of standard output closes its pipe; never for a file or a terminal.
pub fn when_reader_leaves(then: impl FnOnce() + Send + 'static) {
    std::thread::spawn(move || {
        let stdout = std::io::stdout();
        // With no requested events, poll(2) reports only errors and hangups.
        let mut end = [PollFd::new(stdout.as_fd(), PollFlags::empty())];
        while poll(&mut end, PollTimeout::NONE).is_err() {}
        if end[0].revents().is_some_and(|found| found.contains(PollFlags::POLLERR)) {
            note_loss(Err(ErrorKind::BrokenPipe.into()));
            then();
        }
    });
}

/// Prints human-readable results.
pub fn print(page: Page) {
    let mut out = anstream::stdout().lock();
    let text = finished(page);
    note_loss(out.write_all(text.as_bytes()).and_then(|()| out.flush()));
}

/// A CI job publishes what it prints, so the terminal gets no secrets either.
fn finished(page: Page) -> String {
    without_commands(seen::masked(&page.into_text()))
}

/// Prints bytes unchanged.
pub fn print_bytes(bytes: &[u8]) {
    let mut out = std::io::stdout().lock();
    note_loss(out.write_all(bytes).and_then(|()| out.flush()));
}

/// Prints a line of results.
pub fn print_line(line: impl Display) {
    let mut page = results_page();
    page.line(line);
    print(page);
}

/// An empty page for standard output.
pub fn results_page() -> Page {
    Page::new(text::columns_of_stdout())
}

/// Prints a page to standard error.
pub fn print_to_stderr(page: Page) {
    // A write error on standard error cannot be reported.
    let text = finished(page);
    let _ = anstream::stderr().lock().write_all(text.as_bytes());
}

/// Prints a GitHub Actions workflow command, unescaped.
pub fn print_command(line: &str) {
    let _ = writeln!(std::io::stderr().lock(), "{}", seen::masked(line));
}

/// Whether this process runs in GitHub Actions.
pub fn is_on_github() -> bool {
    std::env::var("GITHUB_ACTIONS").is_ok_and(|value| value == "true")
}

/// Defuses GitHub Actions workflow commands in text that nodes and users partly control. A command
/// is a line that begins with `::`, or `##[` anywhere:
/// <https://github.com/actions/runner/blob/main/src/Runner.Common/ActionCommand.cs>
fn without_commands(text: String) -> String {
    match is_on_github() {
        true => broken_up(&text),
        false => text,
    }
}

fn broken_up(text: &str) -> String {
    let line = |line: &str| {
        let rest = line.trim_start();
        match rest.strip_prefix("::") {
            Some(command) => format!("{}: :{command}", &line[..line.len() - rest.len()]),
            None => line.to_owned(),
        }
    };
    let lines: Vec<String> = text.split('\n').map(line).collect();
    // In JSON, `\u0023` is the escape for `#`, so this replacement keeps JSON output equivalent.
    lines.join("\n").replace("##[", "#\\u0023[")
}

fn print_labelled(label: (Style, &str), text: &str) {
    let mut page = Page::new(text::columns_of_stderr());
    page.item(0, label, text::width(label.1) + 1, text);
    print_to_stderr(page);
}

/// Prints an error to standard error.
pub fn print_error(error: &dyn Display) {
    print_labelled((RED, "error:"), &error.to_string());
}

/// Prints clap's help or error. Only the first line of an error is prose.
pub fn print_usage(text: &str) {
    let mut lines = text.lines().peekable();
    if let Some(error) = lines.next_if(|it| it.starts_with("error: ")) {
        print_error(&error.trim_start_matches("error: "));
    }

    let mut page = Page::new(text::columns_of_stderr());
    lines.for_each(|line| page.line(text::plain(line)));
    print_to_stderr(page);
}

/// Announces a slow step on standard error.
pub fn print_step(step: &str) {
    let mut page = Page::new(text::columns_of_stderr());
    page.paragraph(0, &format!("{step} …"));
    print_to_stderr(page);
}

/// Prints a progress line to standard error.
pub fn print_progress(text: &str) {
    let mut page = Page::new(text::columns_of_stderr());
    page.hanging(0, 4, text);
    print_to_stderr(page);
}

/// Prints a note to standard error.
pub fn print_note(note: &str) {
    print_labelled((YELLOW, "note:"), note);
}

/// Prints JSON.
pub fn print_json(value: &impl Serialize) {
    print_bytes(without_commands(seen::mask().json(&json_text(value)) + "\n").as_bytes());
}

fn json_text(value: &impl Serialize) -> String {
    escape_json(serde_json::to_string_pretty(value).expect("results are JSON"))
}

/// Escapes the control characters that JSON allows unescaped.
pub fn escape_json(text: String) -> String {
    let is_odd = |char: char| char != '\n' && is_control(char);
    if !text.contains(is_odd) {
        return text;
    }
    let mut out = String::with_capacity(text.len() + 8);
    for char in text.chars() {
        match is_odd(char) {
            true => out += &format!("\\u{:04x}", u32::from(char)),
            false => out.push(char),
        }
    }
    out
}

/// Prints rows as a table. The last column wraps, and moves to its own line if it would be too
/// narrow.
pub fn print_rows(rows: &[(Vec<String>, String)]) {
    let mut page = results_page();
    add_rows(&mut page, rows);
    print(page);
}

/// The minimum width of a wrapped last column.
const NARROWEST: usize = 32;

fn add_rows(page: &mut Page, rows: &[(Vec<String>, String)]) {
    let columns = rows.iter().map(|(cells, _)| cells.len()).max().unwrap_or(0);
    let cells = |at: usize| rows.iter().filter_map(move |(cells, _)| cells.get(at));
    let widths: Vec<usize> = (0..columns)
        .map(|at| cells(at).map(|cell| text::width(&text::plain(cell))).max().unwrap_or(0))
        .collect();
    let taken: usize = widths.iter().map(|width| width + 2).sum();
    for (cells, about) in rows {
        let cells = cells.iter().zip(&widths).map(|(cell, width)| {
            let cell = text::plain(cell);
            let gap = " ".repeat(width.saturating_sub(text::width(&cell)));
            format!("{cell}{gap}")
        });
        let cells = cells.collect::<Vec<_>>().join("  ");
        if taken + NARROWEST <= page.columns() {
            page.item(0, (PLAIN, cells.trim_end()), taken, about);
        } else {
            page.line(cells.trim_end());
            if !about.is_empty() {
                page.paragraph(4, about);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(columns: usize) -> String {
        let row = |name: &str, word: &str, about: &str| {
            (vec![name.to_owned(), word.to_owned()], about.to_owned())
        };
        let mut page = Page::new(columns);
        let about = "a text that is longer than one line can be";
        add_rows(&mut page, &[row("kill", "-", about), row("pause-all", "yes", "")]);
        page.into_text()
    }

    #[test]
    fn the_last_column_wraps_beside_the_others_or_below_them() {
        let beside = "kill       -    a text that is longer than one\n                line can be\n\
                      pause-all  yes\n";
        assert_eq!(rows(48), beside);
        let below = "kill       -\n    a text that is longer than one line can\n    be\n\
                     pause-all  yes\n";
        assert_eq!(rows(44), below);
    }

    #[test]
    fn json_has_no_control_characters_and_says_the_same() {
        let odd = "a\u{1b}[1m\n\u{9b}\u{202e}b";
        let text = json_text(&[odd]);
        assert_eq!(text, "[\n  \"a\\u001b[1m\\n\\u009b\\u202eb\"\n]");
        assert_eq!(serde_json::from_str::<Vec<String>>(&text).unwrap(), [odd]);
    }

    #[test]
    fn text_of_others_gives_no_commands_to_github() {
        let text = "a ::b::\n  ::stop-commands::x\n##[group]";
        assert_eq!(broken_up(text), "a ::b::\n  : :stop-commands::x\n#\\u0023[group]");
    }

    #[test]
    fn only_a_reader_that_left_is_no_failure() {
        let lost = |kind: ErrorKind| Lost::from(&kind.into());
        assert_eq!(lost(ErrorKind::BrokenPipe), Lost::Reader);
        std::assert_matches!(lost(ErrorKind::StorageFull), Lost::Failed(_));
    }
}
