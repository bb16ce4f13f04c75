//! Renders untrusted text: escaped, without control characters, and of bounded length.

use std::borrow::Cow;

use maud::{Html, ToHtml, html};
use results::is_control;

/// The bytes that are kept from the start and the end of a long text.
const KEPT_BYTES: [usize; 2] = [2_000, 1_000];

/// Renders a text as [`plain`] returns it.
#[derive(Clone, Copy, Debug)]
pub struct Shown<'a>(pub &'a str);

impl ToHtml for Shown<'_> {
    fn append_html_to(&self, output: &mut maud::Output) {
        plain(self.0).as_ref().append_html_to(output);
    }
}

/// Renders a sentence as [`Shown`] does, with code for the parts between backticks.
#[derive(Clone, Copy, Debug)]
pub struct Prose<'a>(pub &'a str);

impl ToHtml for Prose<'_> {
    fn append_html_to(&self, output: &mut maud::Output) {
        let text = plain(self.0);
        if text.matches('`').count() % 2 == 1 || text.contains("``") {
            return text.as_ref().append_html_to(output);
        }
        output.push(html! {
            @for (at, part) in text.split('`').enumerate() {
                @if at % 2 == 1 { code { (part) } } @else { (part) }
            }
        });
    }
}

/// Renders the first lines of a text, each as [`Shown`].
#[derive(Clone, Copy, Debug)]
pub struct Lines<'a>(pub &'a str);

const LINES_MAX: usize = 2_000;

impl ToHtml for Lines<'_> {
    fn append_html_to(&self, output: &mut maud::Output) {
        for line in self.0.lines().take(LINES_MAX) {
            Shown(&line.replace('\t', "    ")).append_html_to(output);
            output.push('\n');
        }
        let omitted = self.0.lines().skip(LINES_MAX).count();
        if omitted > 0 {
            output.push(format_args!("… {omitted} lines are left out …"));
        }
    }
}

/// A section that shows only its title, until the reader opens it.
pub fn folded(title: &str, content: &Html) -> Html {
    html! { details .section { summary { h2 { (title) } } (content) } }
}

/// Elides the middle of a long text, and escapes control characters.
pub fn plain(text: &str) -> Cow<'_, str> {
    let [begin, end] = KEPT_BYTES;
    if text.len() <= begin + end {
        return escape_control(text);
    }
    let (begin, end) = (text.floor_char_boundary(begin), text.ceil_char_boundary(text.len() - end));
    let omitted = end - begin;
    let cut = format!("{} … ({omitted} bytes are left out) … {}", &text[..begin], &text[end..]);
    escape_control(&cut).into_owned().into()
}

fn escape_control(text: &str) -> Cow<'_, str> {
    let needs_escape = |char: char| is_control(char) && char != '\n';
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 16);
    for char in text.chars() {
        match needs_escape(char) {
            true => out.extend(char.escape_default()),
            false => out.push(char),
        }
    }
    Cow::Owned(out)
}

/// The first `count` characters of a text, followed by `…` if it has more.
pub fn truncate(text: &str, count: usize) -> Cow<'_, str> {
    let text = escape_control(text);
    match text.char_indices().nth(count) {
        None => text,
        Some((at, _)) => format!("{}…", &text[..at]).into(),
    }
}

/// JSON for a `script` element. `<` is escaped as `\u003c`, so that no value can close the element.
pub fn json(value: &impl serde::Serialize) -> Html {
    let text = serde_json::to_string(value).expect("the page's data has string keys");
    Html::from_already_escaped(text.replace('<', r"\u003c"))
}

/// Formats nanoseconds as seconds.
pub fn seconds(ns: u64) -> String {
    format!("{}.{:04} s", ns / 1_000_000_000, ns % 1_000_000_000 / 100_000)
}

#[cfg(test)]
mod tests {
    use maud::html;

    use super::*;

    #[test]
    fn untrusted_text_is_escaped() {
        let hostile = "</script><b>\u{1b}[31m\u{202e}&\0";
        let page = html! { p title=(Shown(hostile)) { (Shown(hostile)) } }.into_string();
        assert_eq!(page.matches('<').count(), 2, "{page}");
        assert!(!page.contains(['\u{1b}', '\u{202e}', '\0']), "{page}");
        assert!(!json(&hostile).into_string().contains('<'));
        assert_eq!(serde_json::from_str::<String>(&json(&hostile).into_string()).unwrap(), hostile);
    }

    #[test]
    fn long_text_keeps_its_ends() {
        let long = "ä".repeat(5_000_000);
        let page = html! { (Shown(&long)) }.into_string();
        assert!(page.len() < 4_000 && page.contains("bytes are left out"), "{}", page.len());
        assert_eq!(truncate("äöü", 2), "äö…");
        assert_eq!(truncate("äöü", 3), "äöü");
    }
}
