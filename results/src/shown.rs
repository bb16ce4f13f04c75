//! Escapes paths for display.

use std::path::Path;

/// Whether a character can disturb a terminal: a control character, a line separator, or a
/// bidirectional formatting mark.
pub fn is_control(char: char) -> bool {
    char.is_control()
        || matches!(char, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// A path for messages, with control characters escaped, including newlines.
pub fn shown(path: &Path) -> String {
    let mut out = String::new();
    for char in path.to_string_lossy().chars() {
        match is_control(char) {
            true => out.extend(char.escape_default()),
            false => out.push(char),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let path = Path::new("a/\u{1b}[31m\n\u{202e}b ä.edn");
        assert_eq!(shown(path), r"a/\u{1b}[31m\n\u{202e}b ä.edn");
    }
}
