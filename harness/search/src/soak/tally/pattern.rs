//! Normalises the reasons of findings, so that reasons differing only in values compare equal.
//!
//! One signature can cover different messages. A soak uses these patterns to count the varieties
//! within a group of failures, and to keep runs that show different ones.

/// The maximum length of a pattern. The start of a reason suffices to distinguish failures.
const CHARS_MAX: usize = 240;
/// A shorter word with digits and letters is rather a number with its unit.
const ID_CHARS_MIN: usize = 8;

/// Replaces each word in which letters follow a digit, such as a hash or a random name.
fn without_ids(reason: &str) -> String {
    let is_gap = |it: char| !it.is_ascii_alphanumeric() && it != '-';
    let parts = reason.split_inclusive(is_gap).flat_map(|part| {
        let (word, gap) = part.split_at(part.trim_end_matches(is_gap).len());
        let mut rest = word.bytes().skip_while(|it| !it.is_ascii_digit());
        let is_id = word.len() >= ID_CHARS_MIN && rest.any(|it| it.is_ascii_alphabetic());
        [if is_id { "#" } else { word }, gap]
    });
    parts.collect()
}

/// The reason with its numbers, ids and quoted strings replaced by placeholders.
pub fn of(reason: &str) -> String {
    let reason = without_ids(reason);
    let mut pattern = String::with_capacity(reason.len().min(CHARS_MAX));
    let mut chars = reason.chars().peekable();
    let mut written = 0;
    while let Some(char) = chars.next() {
        if written == CHARS_MAX {
            pattern.push('…');
            break;
        }
        written += 1;
        match char {
            digit if digit.is_ascii_digit() => {
                while chars.next_if(|next| next.is_ascii_digit()).is_some() {}
                pattern.push('#');
            }
            '"' => {
                let mut is_escaped = false;
                for next in chars.by_ref() {
                    if next == '"' && !is_escaped {
                        break;
                    }
                    is_escaped = next == '\\' && !is_escaped;
                }
                pattern.push_str("\"…\"");
            }
            '\n' => pattern.push(' '),
            other => pattern.push(other),
        }
    }
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_that_differ_in_numbers_and_values_have_one_pattern() {
        let pattern = "n# and n# lead in term #; key \"…\"";
        for reason in [
            "n1 and n3 lead in term 12; key \"k1\"",
            "n2 and n1 lead in term 3; key \"a \\\"b\\\" c\"",
        ] {
            assert_eq!(of(reason), pattern);
        }
        assert_ne!(of("n1 leads"), of("n1 follows"));
    }

    #[test]
    fn random_names_and_hashes_are_masked_whole() {
        for id in ["C-R3F-UmYjjdsA", "S-R5F-4oaRR7EF", "8e9e05c52164694d", "fd422379fda50e48"] {
            assert_eq!(of(&format!("group {id}: n1 waits 20ms")), "group #: n# waits #ms");
        }
    }

    #[test]
    fn long_reasons_and_unclosed_quotes_are_truncated() {
        let long = of(&"é ".repeat(4000));
        assert_eq!(long.chars().count(), CHARS_MAX + 1);
        assert_eq!(of("one \"quote"), "one \"…\"");
    }
}
