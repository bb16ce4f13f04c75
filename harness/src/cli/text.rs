//! Terminal text layout: word wrapping, hanging indents, and escaping of control characters.

use std::borrow::Cow;
use std::fmt::Display;
use std::ops::RangeInclusive;

use clap::builder::styling::Style;
use results::is_control;
use terminal_size::{Width, terminal_size_of};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

/// The width if the output is not a terminal.
pub const COLUMNS_DEFAULT: usize = 80;
/// The range to which the terminal's width is clamped, for readability.
const COLUMNS: RangeInclusive<usize> = 30..=100;

/// Columns for standard output.
pub fn columns_of_stdout() -> usize {
    columns_of(std::io::stdout())
}

/// Columns for standard error.
pub fn columns_of_stderr() -> usize {
    columns_of(std::io::stderr())
}

/// POSIX lets `COLUMNS` override the terminal's width.
fn columns_of(stream: impl std::os::fd::AsFd) -> usize {
    let chosen = std::env::var("COLUMNS")
        .ok()
        .and_then(|it| it.parse().ok())
        .filter(|it| *it > 0)
        .map(Width);
    usable(chosen.or_else(|| terminal_size_of(stream).map(|(width, _)| width)))
}

fn usable(width: Option<Width>) -> usize {
    width.map_or(COLUMNS_DEFAULT, |Width(columns)| {
        usize::from(columns).clamp(*COLUMNS.start(), *COLUMNS.end())
    })
}

/// Columns that a text takes on a terminal.
pub fn width(text: &str) -> usize {
    text.width()
}

/// Escapes control characters, so that text from a node or a user cannot move the cursor, or change
/// colours or the text direction.
pub fn plain(text: &str) -> Cow<'_, str> {
    if !text.contains(is_control) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 8);
    for char in text.chars() {
        match char {
            '\t' => out.push(' '),
            control if is_control(control) => out.extend(control.escape_default()),
            other => out.push(other),
        }
    }
    Cow::Owned(out)
}

/// Text laid out for a given width. It contains ANSI styles, which are stripped on output if
/// necessary.
pub struct Page {
    columns: usize,
    text: String,
}

impl Page {
    /// An empty page.
    pub fn new(columns: usize) -> Page {
        Page { columns, text: String::new() }
    }

    /// The width.
    pub fn columns(&self) -> usize {
        self.columns
    }

    /// The text so far.
    pub fn into_text(self) -> String {
        self.text
    }

    /// An unwrapped line, for commands and paths that users copy.
    pub fn line(&mut self, line: impl Display) {
        self.text += &format!("{line}\n");
    }

    /// Lines of left-aligned cells, which are never wrapped. Returns the width of the first column.
    pub fn table(&mut self, lines: &[Vec<String>]) -> usize {
        let column = |at: usize| lines.iter().filter_map(|it| it.get(at)).map(|it| width(it)).max();
        let widths: Vec<usize> = (0..).map_while(column).collect();
        for line in lines {
            let padded = line
                .iter()
                .zip(&widths)
                .map(|(cell, most)| format!("{cell}{}  ", " ".repeat(most - width(cell))));
            self.line(padded.collect::<String>().trim_end());
        }
        widths.first().copied().unwrap_or(0)
    }

    /// An empty line.
    pub fn gap(&mut self) {
        self.text.push('\n');
    }

    /// Wrapped text with a uniform indent.
    pub fn paragraph(&mut self, indent: usize, text: &str) {
        self.hanging(indent, indent, text);
    }

    /// Wrapped text whose first line is indented by `indent` and the others by `hang`.
    pub fn hanging(&mut self, indent: usize, hang: usize, text: &str) {
        self.text += &" ".repeat(indent);
        self.flow(indent, hang, text);
    }

    /// A label at `indent` and wrapped text beside it, from `column` on.
    pub fn item(&mut self, indent: usize, label: (Style, &str), column: usize, text: &str) {
        self.hanging_item(indent, label, column, column, text);
    }

    /// Like [`Page::item`] without an indent. A text of more than `lines` lines ends in an ellipsis.
    pub fn clipped_item(&mut self, label: (Style, &str), column: usize, lines: usize, text: &str) {
        let written = |text: &str| {
            let mut page = Page::new(self.columns);
            page.item(0, label, column, text);
            page.text
        };
        let fits = |text: &str| written(text).lines().count() <= lines;

        let cut = |end: usize| format!("{}…", &text[..end]);
        let ends = Vec::from_iter(text.char_indices().map(|(at, _)| at).take(lines * self.columns));
        let end = ends[..ends.partition_point(|end| fits(&cut(*end)))].last().copied().unwrap_or(0);
        let clipped = cut(text[..end].rfind(' ').unwrap_or(end));
        self.text += &written(if fits(text) { text } else { &clipped });
    }

    /// Like [`Page::item`]; continuation lines begin at `hang`.
    pub fn hanging_item(
        &mut self,
        indent: usize,
        label: (Style, &str),
        column: usize,
        hang: usize,
        text: &str,
    ) {
        let (style, label) = label;
        let label = plain(label);
        let end = indent + width(&label);
        // An overlong label shifts only the first line.
        let begin = if label.is_empty() { column } else { column.max(end + 1) };
        let gap = if text.is_empty() { 0 } else { begin - end };
        self.text += &format!("{}{style}{label}{style:#}{}", " ".repeat(indent), " ".repeat(gap));
        self.flow(begin, hang, text);
    }

    /// Writes wrapped text and ends the line. The cursor is at `at`; further lines begin at `hang`.
    /// An indented line is a command or a quotation, and is never wrapped.
    fn flow(&mut self, at: usize, hang: usize, text: &str) {
        // A line break within a secret would hide it from the mask of the whole page.
        let text = cluster::secrets::seen::masked(text);

        let mut at = at;
        for (number, paragraph) in text.trim_end().split('\n').enumerate() {
            if number > 0 {
                self.break_line(if paragraph.is_empty() { 0 } else { hang });
                at = hang;
            }
            if number > 0 && paragraph.starts_with([' ', '\t']) {
                self.text += &plain(&paragraph.replace('\t', "    "));
                continue;
            }

            let mut is_first = true;
            for mut word in words(&plain(paragraph)) {
                if !is_first && at + 1 + width(word) <= self.columns {
                    self.text.push(' ');
                    at += 1;
                } else if !is_first || (at > hang && at + width(word) > self.columns) {
                    self.break_line(hang);
                    at = hang;
                }
                // Overlong words are split, except paths, flags and commands, which users copy.
                let is_copied = word.contains(['/', ' ']) || word.starts_with("--");
                loop {
                    let columns = self.columns.saturating_sub(at).max(1);
                    let cut = fitting(word, if is_copied { usize::MAX } else { columns });
                    if cut == word.len() {
                        break;
                    }
                    // A list breaks between its elements, so that numbers stay whole.
                    let cut = word[..cut].rfind(',').map_or(cut, |comma| comma + 1);
                    self.text += &word[..cut];
                    word = &word[cut..];
                    self.break_line(hang);
                    at = hang;
                }
                self.text += word;
                at += width(word);
                is_first = false;
            }
        }
        self.text.push('\n');
    }

    fn break_line(&mut self, indent: usize) {
        self.text.push('\n');
        self.text += &" ".repeat(indent);
    }
}

/// The words of a line. A command in backticks is one word.
fn words(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        rest = rest.trim_start_matches(' ');
        let quoted =
            rest.trim_start_matches('(').strip_prefix('`').and_then(|it| it.split_once('`'));
        let command =
            quoted.filter(|(inner, _)| inner.starts_with("whitewater ") || inner.contains(" -"));
        let from = command.map_or(0, |(_, after)| rest.len() - after.len());

        let word;
        (word, rest) = rest.split_at(rest[from..].find(' ').map_or(rest.len(), |at| from + at));
        Some(word).filter(|it| !it.is_empty())
    })
}

/// The byte length of the longest prefix that fits into `columns`; at least one character.
fn fitting(text: &str, columns: usize) -> usize {
    let mut taken = 0;
    for (at, char) in text.char_indices() {
        taken += char.width().unwrap_or(0);
        if taken > columns && at > 0 {
            return at;
        }
    }
    text.len()
}

/// The text, truncated to `columns` with an ellipsis.
pub fn shortened(text: &str, columns: usize) -> Cow<'_, str> {
    let text = plain(text);
    if width(&text) <= columns {
        return text;
    }
    let cut = fitting(&text, columns.saturating_sub(1));
    Cow::Owned(format!("{}…", &text[..cut]))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ESCAPE: char = '\u{1b}';

    fn paragraph(columns: usize, indent: usize, text: &str) -> String {
        let mut page = Page::new(columns);
        page.paragraph(indent, text);
        page.into_text()
    }

    #[test]
    fn lines_break_between_words_and_hang() {
        assert_eq!(paragraph(12, 2, "one two three four"), "  one two\n  three four\n");
        let mut page = Page::new(14);
        page.item(0, (Style::new(), "note"), 6, "a bcd efg hij");
        page.item(0, (Style::new(), "longer label"), 6, "a bcd");
        page.item(0, (Style::new(), "alone"), 9, "");
        assert_eq!(
            page.into_text(),
            "note  a bcd\n      efg hij\nlonger label a\n      bcd\nalone\n"
        );
    }

    #[test]
    fn paths_are_kept_whole_and_other_long_words_are_cut() {
        assert_eq!(paragraph(8, 0, "in /a/long/path it"), "in\n/a/long/path\nit\n");
        assert_eq!(paragraph(4, 1, "abcdefgh"), " abc\n def\n gh\n");
        assert_eq!(paragraph(10, 0, "[100,101,102,103]"), "[100,101,\n102,103]\n");
    }

    #[test]
    fn commands_and_indented_lines_are_never_wrapped() {
        assert_eq!(
            paragraph(9, 0, "run `whitewater list bugs`, or not"),
            "run\n`whitewater list bugs`,\nor not\n"
        );
        assert_eq!(
            paragraph(6, 1, "log:\n  a  =  1O\n\n        ^"),
            " log:\n   a  =  1O\n\n         ^\n"
        );
    }

    #[test]
    fn wide_characters_take_two_columns() {
        assert_eq!(paragraph(6, 0, "日本 語 x"), "日本\n語 x\n");
        assert_eq!(shortened("日本語", 5), "日本…");
        assert_eq!(shortened("abc", 3), "abc");
    }

    #[test]
    fn control_characters_are_written_out() {
        assert_eq!(plain("a\u{1b}[31mb\u{7}\tc\u{202e}"), r"a\u{1b}[31mb\u{7} c\u{202e}");
        std::assert_matches!(plain("plain, ä 日"), Cow::Borrowed(_));
    }

    #[test]
    fn the_width_of_a_terminal_is_used_within_limits() {
        let columns = |width: Option<u16>| usable(width.map(Width));
        assert_eq!([None, Some(20), Some(72), Some(300)].map(columns), [80, 30, 72, 100]);
    }

    proptest! {
            #[test]
            fn no_line_is_too_long_and_no_word_is_lost(
                text in "[a-c日\u{1b} \n]{0,200}", columns in 10usize..40, indent in 0usize..5,
            ) {
                let text = Vec::from_iter(text.lines().map(str::trim_start)).join("\n");
    let laid_out = paragraph(columns, indent, &text);
                for line in laid_out.lines() {
                    prop_assert!(width(line) <= columns, "{line:?} of {columns}");
                    prop_assert!(!line.contains(ESCAPE), "{line:?}");
                }
                let letters = |text: &str| -> String {
                    plain(&text.replace('\n', " ")).chars().filter(|char| *char != ' ').collect()
                };
                prop_assert_eq!(letters(&laid_out), letters(&text));
            }
        }
}
