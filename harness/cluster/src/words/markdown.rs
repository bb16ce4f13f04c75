//! Puts untrusted text into Markdown.
//!
//! Bug reports and summaries quote the output of the system under test. Its backticks, HTML or
//! control characters must not break the page around it.

/// A code span for one line. CommonMark has no escapes there: the delimiter must be longer than
/// every run of backticks inside.
pub fn code(text: &str) -> String {
    let (text, longest) = (plain(text), longest_backticks(text));
    let (delimiter, pad) = ("`".repeat(longest + 1), if longest > 0 { " " } else { "" });
    format!("{delimiter}{pad}{text}{pad}{delimiter}")
}

/// Escapes Markdown and HTML syntax, and control characters.
pub fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for char in text.chars() {
        match char {
            '&' => out += "&amp;",
            '<' => out += "&lt;",
            '\n' | '\r' | '\t' => out.push(' '),
            control if results::is_control(control) => out.extend(control.escape_default()),
            '\\' | '`' | '*' | '_' | '[' | ']' | '|' | '~' | '#' | '!' | '$' => {
                out.extend(['\\', char]);
            }
            other => out.push(other),
        }
    }
    out
}

/// A fenced code block.
pub fn block(language: &str, lines: &[String]) -> String {
    let text = Vec::from_iter(lines.iter().flat_map(|it| it.lines()).map(plain)).join("\n");
    let fence = "`".repeat(longest_backticks(&text).max(2) + 1);
    format!("{fence}{language}\n{text}\n{fence}\n")
}

fn longest_backticks(text: &str) -> usize {
    text.split(|char| char != '`').map(str::len).max().unwrap_or(0)
}

/// Escapes control characters, newlines included.
fn plain(text: &str) -> String {
    let shown = |char: char| match results::is_control(char) || char == '\n' {
        true if char != '\t' => char.escape_default().to_string(),
        _ => char.to_string(),
    };
    text.chars().map(shown).collect()
}
