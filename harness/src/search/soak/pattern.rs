//! Normalises the reasons of findings, so that reasons differing only in values compare equal.

/// The maximum length of a pattern. The start of a reason suffices to distinguish failures.
const CHARS_MAX: usize = 240;

/// The reason with its numbers and quoted strings replaced by placeholders.
pub fn of(reason: &str) -> String {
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
    fn long_reasons_and_unclosed_quotes_are_truncated() {
        let long = of(&"é ".repeat(4000));
        assert_eq!(long.chars().count(), CHARS_MAX + 1);
        assert_eq!(of("one \"quote"), "one \"…\"");
    }
}
