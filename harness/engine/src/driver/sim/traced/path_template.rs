//! The name that the files of one kind share, such as `snap/#.snap`.

const TEMPLATE_CHARS_MAX: usize = 160;

/// The constant part of a path. Words that contain a digit or look like an identifier
/// are variable, and each sequence of such words is replaced by one `#`.
pub(super) fn template(text: &str) -> String {
    let is_variable = |word: &str| {
        let changes_case = word
            .as_bytes()
            .windows(2)
            .filter(|pair| pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase());
        let is_hex = word.len() >= 8 && word.bytes().all(|it| it.is_ascii_hexdigit());
        word.bytes().any(|it| it.is_ascii_digit())
            || is_hex
            || changes_case.count() * 4 > word.len()
    };
    let mut out = String::new();
    // The offset in `out` just after the last `#`, if only punctuation has followed it.
    let mut variable_end = None;
    for piece in text.trim().split_inclusive(|it: char| !it.is_alphanumeric()) {
        let word = piece.trim_end_matches(|it: char| !it.is_alphanumeric());
        if is_variable(word) {
            match variable_end {
                Some(end) => out.truncate(end),
                None => out.push('#'),
            }
            variable_end = Some(out.len());
        } else if !word.is_empty() {
            out += word;
            variable_end = None;
        }
        out += &piece[word.len()..];
        if out.len() > 4 * TEMPLATE_CHARS_MAX {
            break;
        }
    }
    out.chars().take(TEMPLATE_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_hides_numbers_identifiers_and_the_length_of_their_lists() {
        for (text, expected) in [
            ("voters=(8e9e05c52164694d, deadbeef, 3) ok", "voters=(#) ok"),
            ("voters=(7) ok", "voters=(#) ok"),
            ("cast MsgVote for aXbYcZdW", "cast MsgVote for #"),
            ("member/snap/0000000000000002-000000000000001f.snap", "member/snap/#.snap"),
            ("größe 5 ✓", "größe # ✓"),
        ] {
            assert_eq!(template(text), expected);
        }
        assert_eq!(template(&"ä ".repeat(10_000)).chars().count(), TEMPLATE_CHARS_MAX);
    }
}
