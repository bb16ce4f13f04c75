//! Where text goes: results to standard output, everything else to standard error.
//!
//! A reader that closes its pipe has seen enough, which is no error and never a panic. Output that
//! is lost for another reason (a full disk) is a failure of the harness: see [`lost`].

use std::fmt::Display;
use std::io::{ErrorKind, Write};
use std::os::fd::AsFd;
use std::sync::{Mutex, PoisonError};

use clap::builder::styling::{AnsiColor, Effects, Style};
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

/// Why results could not be written, if they could not.
static LOST: Mutex<Option<Lost>> = Mutex::new(None);

/// Why results no longer reach anybody.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lost {
    /// The reader closed the pipe.
    Reader,
    /// They cannot be written.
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

/// Why results can no longer be written, if so.
pub fn lost() -> Option<Lost> {
    LOST.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Remembers what became of writing results: the first loss counts.
pub fn note_loss(written: std::io::Result<()>) {
    if let Err(error) = written {
        LOST.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(Lost::from(&error));
    }
}

/// Calls `then` once the reader of standard output closes its pipe; never for a file or a terminal.
pub fn when_reader_leaves(then: impl FnOnce() + Send + 'static) {
    std::thread::spawn(move || {
        let stdout = std::io::stdout();
        // Nothing is asked for: only an error or the other end's closing is reported.
        let mut end = [PollFd::new(stdout.as_fd(), PollFlags::empty())];
        while poll(&mut end, PollTimeout::NONE).is_err() {}
        if end[0].revents().is_some_and(|found| found.contains(PollFlags::POLLERR)) {
            note_loss(Err(ErrorKind::BrokenPipe.into()));
            then();
        }
    });
}

/// Prints results for people.
pub fn print(page: Page) {
    let mut out = anstream::stdout().lock();
    let text = without_commands(page.into_text());
    note_loss(out.write_all(text.as_bytes()).and_then(|()| out.flush()));
}

/// Prints what another program reads, as it is.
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

/// Prints what is no result.
pub fn tell(page: Page) {
    // Without standard error there is no place for a message.
    let text = without_commands(page.into_text());
    let _ = anstream::stderr().lock().write_all(text.as_bytes());
}

/// Prints a line as it is that the continuous integration acts on.
pub fn print_command(line: &str) {
    let _ = writeln!(std::io::stderr().lock(), "{line}");
}

/// Whether GitHub Actions reads what is printed.
pub fn is_on_github() -> bool {
    std::env::var("GITHUB_ACTIONS").is_ok_and(|value| value == "true")
}

/// Text in which GitHub Actions finds no command of its own: nodes and users write parts of it. A command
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
    // In JSON `\u0023` is the same character.
    lines.join("\n").replace("##[", "#\\u0023[")
}

fn tell_item(label: (Style, &str), text: &str) {
    let mut page = Page::new(text::columns_of_stderr());
    page.item(0, label, text::width(label.1) + 1, text);
    tell(page);
}

/// Prints an error the way all of them are printed.
pub fn print_error(error: &dyn Display) {
    tell_item((RED, "error:"), &error.to_string());
}

/// Tells what takes a while, on standard error.
pub fn print_step(step: &str) {
    let mut page = Page::new(text::columns_of_stderr());
    page.paragraph(0, &format!("{step} …"));
    tell(page);
}

/// Tells how far something is, on standard error.
pub fn print_progress(text: &str) {
    let mut page = Page::new(text::columns_of_stderr());
    page.hanging(0, 4, text);
    tell(page);
}

/// Tells what the user should know, on standard error.
pub fn print_note(note: &str) {
    tell_item((YELLOW, "note:"), note);
}

/// Prints JSON.
pub fn print_json(value: &impl Serialize) {
    print_line(json_text(value));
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

/// Prints rows as columns. The last one is a text that wraps, in a line of its own where the others
/// leave little room.
pub fn print_rows(rows: &[(Vec<String>, String)]) {
    let mut page = results_page();
    add_rows(&mut page, rows);
    print(page);
}

/// Fewest columns beside others that text is wrapped in.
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
        assert!(matches!(lost(ErrorKind::StorageFull), Lost::Failed(_)));
    }
}
