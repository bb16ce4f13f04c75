//! Preserves the precision of JSON numbers.
//!
//! serde_json rounds floats and large integers to `f64`, so distinct values could become equal, and
//! a read of an unwritten value would pass. Before a line is parsed, such numbers are therefore
//! wrapped in strings with a marker prefix. They are unwrapped in the conversion to a value.

use std::borrow::Cow;

/// The marker prefix. In JSON text its NUL must be escaped, as in `MARK_ESCAPED`.
const MARK: &str = "\u{0}number ";
const MARK_ESCAPED: &str = "\\u0000number ";

/// Wraps every number that is not an `i64` in a marked string.
pub(super) fn marked(line: &[u8]) -> Cow<'_, [u8]> {
    let mut out = Vec::new();
    let mut copied = 0;
    let (mut at, mut in_string) = (0, false);
    while let Some(&byte) = line.get(at) {
        match byte {
            b'\\' if in_string => at += 1,
            b'"' => in_string = !in_string,
            b'-' | b'0'..=b'9' if !in_string => {
                let length = line[at..]
                    .iter()
                    .take_while(|byte| {
                        matches!(byte, b'-' | b'+' | b'.' | b'e' | b'E' | b'0'..=b'9')
                    })
                    .count();
                let number = &line[at..at + length];
                if needs_mark(number) {
                    out.extend_from_slice(&line[copied..at]);
                    out.push(b'"');
                    out.extend_from_slice(MARK_ESCAPED.as_bytes());
                    out.extend_from_slice(number);
                    out.push(b'"');
                    copied = at + length;
                }
                at += length;
                continue;
            }
            _ => {}
        }
        at += 1;
    }
    if copied == 0 {
        return Cow::Borrowed(line);
    }
    out.extend_from_slice(&line[copied..]);
    Cow::Owned(out)
}

/// Whether `number` is a valid JSON number, but not an `i64`.
fn needs_mark(number: &[u8]) -> bool {
    let is_number = || {
        let digits = |text: &[u8]| text.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let rest = number.trim_prefix(b"-");
        let integer_digits = digits(rest);
        if integer_digits == 0 || (integer_digits > 1 && rest[0] == b'0') {
            return false;
        }
        let mut rest = &rest[integer_digits..];
        if let Some(fraction) = rest.strip_prefix(b".") {
            let length = digits(fraction);
            if length == 0 {
                return false;
            }
            rest = &fraction[length..];
        }
        if let [b'e' | b'E', exponent @ ..] = rest {
            let exponent = match exponent {
                [b'+' | b'-', digits @ ..] => digits,
                digits => digits,
            };
            let length = digits(exponent);
            if length == 0 {
                return false;
            }
            rest = &exponent[length..];
        }
        rest.is_empty()
    };
    // serde_json parses `-0` as a float.
    let text = std::str::from_utf8(number).unwrap_or_default();
    (text == "-0" || text.parse::<i64>().is_err()) && is_number()
}

/// The number in a marked text.
pub(super) fn unmarked(text: &str) -> Option<&str> {
    text.strip_prefix(MARK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_numbers_beyond_64_bits_and_floats_are_marked() {
        for plain in [
            r#"{"a":9223372036854775807,"b":-9223372036854775808,"c":0}"#,
            r#"{"a":"99999999999999999999","b":"\"99999999999999999999"}"#,
            "99999999999999999999e",
            "1.e5 01.5 .5 1.5.5 1e5e5 +1 -",
            "\"\\",
        ] {
            std::assert_matches!(marked(plain.as_bytes()), Cow::Borrowed(_), "{plain}");
        }
        let line = br#"{"a":[18446744073709551616,-9223372036854775809,1.50,1E+2],"b":1}"#;
        let marked = marked(line);
        let json: serde_json::Value = serde_json::from_slice(&marked).unwrap();
        let number = |at: usize| unmarked(json["a"][at].as_str().unwrap()).unwrap();
        assert_eq!((number(0), number(1)), ("18446744073709551616", "-9223372036854775809"));
        assert_eq!((number(2), number(3)), ("1.50", "1E+2"));
        assert_eq!(json["b"], 1);
    }
}
