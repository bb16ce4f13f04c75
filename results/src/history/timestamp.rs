//! Parses timestamps: numbers in any unit, and RFC 3339 dates.

use checker::value::Value;
use jiff::fmt::temporal::Pieces;
use serde_json::Value as Json;

use super::value::json_to_value;
use crate::date::EPOCH;

/// The fixed-point scale, which preserves nine decimals.
const UNIT: i128 = 1_000_000_000;

/// The fixed-point value of one nanosecond, for a file whose times are in nanoseconds.
pub(super) const NANOSECOND: i128 = UNIT;

/// `i64::MAX`, a common marker for an operation that never returned.
pub(super) const NEVER: i128 = i64::MAX as i128 * UNIT;

/// Parses a timestamp into a fixed-point number in the file's own unit.
pub(super) fn of(value: &Json) -> Option<i128> {
    match json_to_value(value) {
        Value::Int(number) => Some(i128::from(number) * UNIT),
        Value::Other(number) => fixed_point(&number),
        Value::Text(text) => fixed_point(&text).or_else(|| of_date(&text)),
        _ => None,
    }
}

/// Nanoseconds since 1970 of the first date in the prefix of a log line, such as Logback's
/// `2026-01-02 03:04:05,678`. The zone is ignored, since only differences matter.
pub(super) fn in_log(prefix: &[u8]) -> Option<u64> {
    memchr::memchr_iter(b'-', prefix).find_map(|dash| {
        let (minute, rest) =
            prefix[dash.checked_sub(4)?..].split_at_checked("2026-01-02 03:04:".len())?;
        let seconds = rest.iter().take_while(|it| it.is_ascii_digit() || b".,".contains(it));
        let date =
            minute.iter().chain(seconds).map(|it| if *it == b',' { '.' } else { char::from(*it) });
        u64::try_from(of_date(&String::from_iter(date))? / NANOSECOND).ok()
    })
}

/// Parses a decimal, truncated to nine places.
fn fixed_point(number: &str) -> Option<i128> {
    let (integer, fraction) = number.split_once('.').unwrap_or((number, ""));
    let is_number = !integer.is_empty() && fraction.bytes().all(|byte| byte.is_ascii_digit());
    let parts = format!("{:0<9.9}", fraction).parse::<i128>().ok().filter(|_| is_number)?;
    let integer = integer.parse::<i64>().ok()?;
    let sign = if number.starts_with('-') { -1 } else { 1 };
    Some(i128::from(integer) * UNIT + sign * parts)
}

/// Nanoseconds since 1970 of a timestamp such as `2026-01-02T03:04:05.678+01:00`; UTC by default.
fn of_date(text: &str) -> Option<i128> {
    // The seconds are parsed here, because jiff rejects more than nine decimals, and because it
    // clamps a leap second, which would reorder events.
    let (minute, rest) = text.split_at_checked("2026-01-02T03:04:".len())?;
    let zone = rest.trim_start_matches(|it: char| it.is_ascii_digit() || it == '.');
    let seconds = fixed_point(rest.strip_suffix(zone)?).filter(|it| *it < 61 * UNIT)?;
    let minute = format!("{}{zone}", minute.strip_suffix(':')?);
    let minute = Pieces::parse(&minute).ok()?;
    let local = minute.date().to_datetime(minute.time()?).duration_since(EPOCH);
    let offset = minute.to_numeric_offset().map_or(0, |offset| offset.seconds());
    Some((local.as_nanos() - i128::from(offset) * UNIT + seconds) * UNIT)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn timestamps_are_ordered_in_every_notation() {
        assert!(of(&json!(1.25)) < of(&json!("1.5")));
        assert_eq!(of(&json!(7)), of(&json!("7.0")));
        let zero = "1970-01-01T00:00:00Z";
        assert_eq!(of(&json!(zero)), Some(0));
        assert_eq!(of(&json!("2000-03-01T01:00:00.5+01:00")), Some(951_868_800_500_000_000 * UNIT));
        assert!(of(&json!("2026-01-02T03:04:05.9Z")) < of(&json!("2026-01-02T03:04:06Z")));
        assert!(of(&json!("2016-12-31T23:59:59.9Z")) < of(&json!("2016-12-31T23:59:60.1Z")));
        assert_eq!(of(&json!("1970-01-01 00:00:00.0000000019")), Some(UNIT));
        assert!(of(&json!("0001-01-01t00:00:00z")).is_some());
        assert!(of(&json!("9999-12-31T23:59:59Z")).is_some());
        for none in [json!(null), json!("soon"), json!([1]), json!(""), json!("2026-01-02")] {
            assert_eq!(of(&none), None, "{none}");
        }
    }
}
