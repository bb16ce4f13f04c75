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

/// A scenario's `system`. The lab's is a generated file in the cache, which means nothing to a reader.
pub fn system_name(system: &str) -> &str {
    let folder = system.strip_suffix("/system.toml").and_then(|it| it.rsplit_once("/lab-"));
    let is_digest = |it: &str| it.len() == 12 && it.bytes().all(|it| it.is_ascii_hexdigit());
    if folder.is_some_and(|(_, it)| is_digest(it)) { "the lab's solution" } else { system }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_labs_generated_system_gets_a_name() {
        assert_eq!(system_name("/cache/lab-1f3ea04e07e9/system.toml"), "the lab's solution");
        assert_eq!(system_name("my/lab-two/system.toml"), "my/lab-two/system.toml");
    }

    #[test]
    fn control_characters_are_escaped() {
        let path = Path::new("a/\u{1b}[31m\n\u{202e}b ä.edn");
        assert_eq!(shown(path), r"a/\u{1b}[31m\n\u{202e}b ä.edn");
    }
}
