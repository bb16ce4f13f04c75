//! Canonical text for numbers, so that equal numbers compare equal.
//!
//! JSON has one numeric type, so `1e20`, `100000000000000000000` and `1.0e20` are one value, at any
//! precision. EDN has integers, floats, exact decimals and ratios, and numbers of different types
//! are never equal.

use checker::value::Value;

/// A number that would need more padding zeros than this is written with an exponent.
const ZEROS_MAX: i64 = 40;

/// `digits * 10^exponent`, where `digits` has no leading or trailing zeros.
#[derive(Debug, PartialEq, Eq)]
struct Decimal {
    is_negative: bool,
    digits: String,
    exponent: i64,
}

impl Decimal {
    /// Parses a JSON or EDN decimal; `None` if it is malformed or its exponent overflows 64 bits.
    fn parse(text: &str) -> Option<Decimal> {
        let unsigned = text.trim_prefix(['-', '+']);
        let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => (mantissa, exponent.parse::<i64>().ok()?),
            None => (unsigned, 0),
        };
        let (integer, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        if integer.is_empty()
            || !integer.bytes().chain(fraction.bytes()).all(|b| b.is_ascii_digit())
        {
            return None;
        }
        let all = [integer, fraction].concat();
        let significant = all.trim_start_matches('0');
        let digits = significant.trim_end_matches('0');
        let zeros = (significant.len() - digits.len()) as i64;
        let exponent = exponent.checked_sub(fraction.len() as i64)?.checked_add(zeros)?;
        Some(match digits {
            "" => Decimal { is_negative: false, digits: "0".to_owned(), exponent: 0 },
            digits => {
                Decimal { is_negative: text.starts_with('-'), digits: digits.to_owned(), exponent }
            }
        })
    }

    fn text(&self) -> String {
        let Decimal { is_negative, digits, exponent } = self;
        let sign = if *is_negative { "-" } else { "" };
        let length = digits.len() as i64;
        if (0..=ZEROS_MAX).contains(exponent) {
            return format!("{sign}{digits}{}", "0".repeat(*exponent as usize));
        }
        if (-ZEROS_MAX..0).contains(exponent) {
            let below = -exponent as usize;
            let padded =
                format!("{}{digits}", "0".repeat((below + 1).saturating_sub(digits.len())));
            let (above, below) = padded.split_at(padded.len() - below);
            return format!("{sign}{above}.{below}");
        }
        let (first, rest) = digits.split_at(1);
        let point = if rest.is_empty() { "" } else { "." };
        format!("{sign}{first}{point}{rest}e{}", exponent.saturating_add(length - 1))
    }
}

/// The value of a JSON number literal.
pub(super) fn of_json(text: &str) -> Value {
    let canonical = Decimal::parse(text).map_or_else(|| text.to_lowercase(), |it| it.text());
    match canonical.parse::<i64>() {
        Ok(int) => Value::Int(int),
        Err(_) => Value::Other(canonical.into()),
    }
}

/// The value of an EDN number literal; `None` if it is malformed.
pub(super) fn of_edn(token: &str) -> Option<Value> {
    if let Some(exact) = token.strip_suffix('M') {
        return Some(Value::Other(format!("{}M", Decimal::parse(exact)?.text()).into()));
    }
    let (is_negative, unsigned) = match token.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, token.trim_prefix('+')),
    };
    let digits = unsigned.trim_suffix('N');
    let all_digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    if all_digits(digits) && (digits.len() == 1 || !digits.starts_with('0')) {
        let sign = if is_negative { "-" } else { "" };
        return Some(of_json(&format!("{sign}{digits}")));
    }
    if let Some((above, below)) = unsigned.split_once('/') {
        return (all_digits(above) && all_digits(below)).then(|| Value::Other(token.into()));
    }
    // Clojure also has hexadecimal, octal and radix literals (`2r101`).
    let based = digits
        .strip_prefix("0x")
        .or_else(|| digits.strip_prefix("0X"))
        .map(|digits| (16, digits))
        .or_else(|| {
            digits.split_once(['r', 'R']).and_then(|(base, it)| Some((base.parse().ok()?, it)))
        })
        .or_else(|| digits.strip_prefix('0').filter(|it| all_digits(it)).map(|digits| (8, digits)));
    if let Some((base, digits)) = based {
        let is_base = (2..=36).contains(&base) && !digits.starts_with(['-', '+']);
        let number = is_base.then(|| i128::from_str_radix(digits, base).ok()).flatten()?;
        return Some(of_json(&(if is_negative { -number } else { number }).to_string()));
    }
    Decimal::parse(unsigned)?;
    let float = token.parse::<f64>().ok()?;
    // -0.0 equals 0.0.
    Some(Value::Other(format!("{:?}", if float == 0.0 { 0.0 } else { float }).into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_numbers_compare_by_value() {
        for (one, other, is_equal) in [
            ("1e20", "100000000000000000000", true),
            ("1.0", "1", true),
            ("-0.0", "0", true),
            ("1.50e1", "15", true),
            ("0.1", "1e-1", true),
            ("0.10000000000000000001", "0.1", false),
            ("9223372036854775808", "9223372036854775809", false),
            ("1e400", "10e399", true),
            ("1e-400", "0", false),
            ("-1.5", "1.5", false),
            ("1e99999999999999999999", "1e99999999999999999998", false),
        ] {
            assert_eq!(of_json(one) == of_json(other), is_equal, "{one} and {other}");
        }
        let text = |number: &str| of_json(number).to_string();
        assert_eq!(text("1.5"), "1.5");
        assert_eq!(text("-0.05"), "-0.05");
        assert_eq!(text("1.25e-100"), "1.25e-100");
        assert_eq!(of_json("9223372036854775807"), Value::Int(i64::MAX));
    }

    #[test]
    fn edn_numbers_of_different_kinds_differ() {
        for (one, other, is_equal) in [
            ("5", "5N", true),
            ("5", "5.0", false),
            ("5", "5M", false),
            ("5.0", "5.0M", false),
            ("1.0M", "1.00M", true),
            ("0.1000000000000000000001M", "0.1000000000000000000002M", false),
            ("1.0E20", "1e20", true),
            ("-0.0", "0.0", true),
            ("0x1F", "31", true),
            ("017", "15", true),
            ("2r101", "5", true),
            ("99999999999999999999N", "99999999999999999999", true),
            ("1/2", "0.5", false),
            ("+7", "7", true),
        ] {
            let value = |token| of_edn(token).unwrap_or_else(|| panic!("{token}"));
            assert_eq!(value(one) == value(other), is_equal, "{one} and {other}");
        }
        for none in ["1x", "1/", "0x", "99r1", "1.2.3", "1e", "08", "", "-", "Infinity"] {
            assert_eq!(of_edn(none), None, "{none}");
        }
    }
}
