//! Formats paths, counts and long values for messages to the user.

pub mod markdown;
mod numbers;

use std::path::Path;

pub use numbers::without_numbers;

/// The path relative to the working directory if it lies below it, else unchanged.
pub fn shown(path: impl AsRef<Path>) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    let path = path.as_ref();
    path.strip_prefix(&here).unwrap_or(path).display().to_string()
}

/// The first `chars_max` characters of a text, followed by `…` if it has more.
pub fn truncate(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// `1 key`, `2 keys`, `2 kinds of fault`.
pub fn plural(count: u64, one: &str) -> String {
    let (noun, rest) = one.split_at(one.find(" of ").unwrap_or(one.len()));
    format!("{count} {noun}{}{rest}", if count == 1 { "" } else { "s" })
}

/// `90 ok (40 under faults)`; the second count is absent if no fault took effect.
pub fn successes(ok: u64, under_faults: Option<u64>) -> String {
    match under_faults {
        Some(under_faults) => format!("{ok} ok ({under_faults} under faults)"),
        None => format!("{ok} ok"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_plural_is_that_of_the_noun() {
        assert_eq!(super::plural(2, "state line"), "2 state lines");
        assert_eq!(super::plural(2, "kind of fault"), "2 kinds of fault");
    }
}
