//! Removes what varies between two occurrences of a message, such as numbers, ids and directories.
//!
//! The result is used in a failure's signature, so that the same failure in different runs is
//! grouped under one name.

use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

/// Numbers, identifiers and lists of them become `#`, and absolute paths their last component.
pub fn without_numbers(text: &str) -> String {
    static STEPS: LazyLock<[Regex; 4]> = LazyLock::new(|| {
        [
            r#"(^|[\s"'=(\[])/[^\s"']*/"#,
            r"\b[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}\b",
            r"[0-9A-Za-z]+",
            r"(?:\B-)?#(?:(?:[-+.,:/ ]*| and )#)*",
        ]
        .map(|it| Regex::new(it).expect("a constant pattern"))
    });
    let [directory, uuid, word, run] = &*STEPS;
    let words = text.split(|it: char| it.is_whitespace() || results::is_control(it));
    let text = words.filter(|it| !it.is_empty()).collect::<Vec<_>>().join(" ");
    let text = directory.replace_all(&text, "$1");
    let text = uuid.replace_all(&text, "#");
    let text = word.replace_all(&text, |found: &Captures<'_>| of_word(&found[0]));
    // Lists of values become `[]`, so that they equal empty lists.
    run.replace_all(&text, "#").replace("[#]", "[]")
}

/// Replaces a value, such as `0x1f`, `12ms`, `n3` or `Xk3fQ9aa`, by `#`. A word that ends in a
/// number keeps its stem: `sha256` becomes `sha#`.
fn of_word(word: &str) -> String {
    const DATES: &str =
        "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec Mon Tue Wed Thu Fri Sat Sun";
    const ID_CHARS_MIN: usize = 8;
    let is_hex = word.chars().all(|it| it.is_ascii_hexdigit());
    let stem = word.trim_end_matches(|it: char| it.is_ascii_digit());
    let has_digit = word.contains(|it: char| it.is_ascii_digit());
    let is_value = match has_digit {
        false => (is_hex && word.len() >= ID_CHARS_MIN) || DATES.split(' ').any(|it| it == word),
        true => {
            let is_mixed = stem.chars().skip(1).any(char::is_uppercase)
                && stem.chars().any(char::is_lowercase);
            is_hex || stem.len() <= 1 || is_mixed || stem.contains(|it: char| it.is_ascii_digit())
        }
    };
    match (is_value, has_digit) {
        (true, _) => "#".to_owned(),
        (false, true) => format!("{stem}#"),
        (false, false) => word.to_owned(),
    }
}
