//! Durations, sizes and budgets as text: `60s`, `4GiB`, `60s,4GiB`.
//!
//! Formatting and parsing round-trip. A number without a unit is rejected, because `500` could mean
//! seconds or milliseconds.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use jiff::fmt::friendly::SpanParser;
use parse_size::ByteSuffix;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::Error;

const DURATION_UNITS: [(&str, u64); 6] = [
    ("ns", 1),
    ("us", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
];

const SIZE_UNITS: [(&str, u64); 4] =
    [("B", 1), ("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30)];

const DURATION_WANTED: &str =
    "a duration: a number and one of ns, us, ms, s, m, h, such as `500ms`, `60s` or `1h30m`";
const SIZE_WANTED: &str =
    "a size: a number and one of B, KiB, MiB, GiB, KB, MB, GB, such as `512MiB` or `4GiB`";

/// Reads a duration such as `60s`, `1.5s` or `1h30m`.
///
/// # Errors
/// [`Error::Setting`] if it is malformed, or longer than about 292 years.
pub fn parse_duration(text: &str) -> Result<Duration, Error> {
    // jiff takes a comma for a decimal point, so it would read `1,500ms` as 1.5 ms.
    let parsed = SpanParser::new().parse_duration(text.trim()).ok().filter(|_| !text.contains(','));
    parsed
        .and_then(|it| u64::try_from(i64::try_from(it.as_nanos()).ok()?).ok())
        .map(Duration::from_nanos)
        .ok_or_else(|| Error::setting(text, DURATION_WANTED))
}

/// Reads a size in bytes such as `4GiB`.
///
/// # Errors
/// [`Error::Setting`] if it is malformed.
pub fn parse_size(text: &str) -> Result<u64, Error> {
    let config = parse_size::Config::new().with_byte_suffix(ByteSuffix::Require);
    config.parse_size(text.trim()).map_err(|_| Error::setting(text, SIZE_WANTED))
}

/// A duration in the largest unit that gives a whole number.
pub fn format_duration(duration: Duration) -> String {
    let ns = i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX).cast_unsigned();
    let largest =
        DURATION_UNITS.iter().rev().find(|(_, factor)| ns > 0 && ns.is_multiple_of(*factor));
    let &(unit, factor) = largest.unwrap_or(&("s", 1_000_000_000));
    format!("{}{unit}", ns / factor)
}

/// A size in the largest binary unit that gives a whole number.
pub(crate) fn format_size(bytes: u64) -> String {
    let largest =
        SIZE_UNITS.iter().rev().find(|(_, factor)| bytes > 0 && bytes.is_multiple_of(*factor));
    let &(unit, factor) = largest.unwrap_or(&("B", 1));
    format!("{}{unit}", bytes / factor)
}

/// A duration that is written as text, such as `500ms`, `60s` or `1h30m`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(schema_with = "span_schema"))]
pub struct Span(pub Duration);

/// The resource limits of checking, such as `60s,4GiB`. An omitted part keeps its default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(with = "String"))]
pub struct BudgetLimits {
    /// The total time for the checks of one run.
    pub time: Duration,
    /// Their memory limit, in bytes.
    pub bytes: u64,
}

impl Default for BudgetLimits {
    fn default() -> Self {
        BudgetLimits { time: Duration::from_mins(1), bytes: 4 << 30 }
    }
}

impl FromStr for Span {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self, Error> {
        parse_duration(text).map(Span)
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format_duration(self.0))
    }
}

impl FromStr for BudgetLimits {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self, Error> {
        let mut budget = BudgetLimits::default();
        let (mut has_time, mut has_bytes) = (false, false);
        for part in text.split(',') {
            if let (Ok(time), false) = (parse_duration(part), has_time) {
                (budget.time, has_time) = (time, true);
            } else if let (Ok(bytes), false) = (parse_size(part), has_bytes) {
                (budget.bytes, has_bytes) = (bytes, true);
            } else {
                return Err(Error::setting(
                    text,
                    "a budget: a duration and a size such as `60s,4GiB`, or one of the two",
                ));
            }
        }
        Ok(budget)
    }
}

impl fmt::Display for BudgetLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{}", format_duration(self.time), format_size(self.bytes))
    }
}

#[cfg(feature = "schema")]
fn span_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    let units = DURATION_UNITS.map(|(unit, _)| unit).join("|");
    let pattern = format!(r"^\s*(\d+(\.\d+)?({units}))+\s*$");
    schemars::json_schema!({ "type": "string", "pattern": pattern })
}

macro_rules! serde_as_text {
    ($($ty:ty),*) => {$(
        impl Serialize for $ty {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }
        impl<'de> Deserialize<'de> for $ty {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
            }
        }
    )*};
}
serde_as_text!(Span, BudgetLimits);

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn durations_and_sizes_parse() {
        let ms = |n| Some(Duration::from_millis(n));
        for (text, expected) in [
            ("60s", ms(60_000)),
            ("1.5s", ms(1500)),
            ("1h30m", ms(5_400_000)),
            (" 250ms ", ms(250)),
            ("0s", ms(0)),
            ("60", None),
            ("", None),
            ("s", None),
            ("-1s", None),
            ("1 s", ms(1000)),
            ("1,500ms", None),
            ("1.5h30m", None),
            (".5s", None),
            ("1.s", None),
            ("1..5s", None),
            ("0.5ns", None),
            ("99999999999h", None),
            ("1day", None),
        ] {
            assert_eq!(parse_duration(text).ok(), expected, "{text:?}");
        }
        assert_eq!(parse_size("4GiB").unwrap(), 4 << 30);
        assert_eq!(parse_size("1.5KiB").unwrap(), 1536);
        assert_eq!(parse_size("2KB").unwrap(), 2000);
        assert!(parse_size("4G").is_err() && parse_size("4").is_err());
        let error = parse_duration("60").unwrap_err().to_string();
        assert!(error.starts_with("`60` is not a duration"), "{error}");
    }

    #[test]
    fn either_part_of_a_budget_may_be_omitted() {
        let default = BudgetLimits::default();
        for (text, expected) in [
            ("10s,1GiB", Some((10, 1 << 30))),
            ("1GiB,10s", Some((10, 1 << 30))),
            ("10s", Some((10, default.bytes))),
            ("1MiB", Some((60, 1 << 20))),
            ("10s,20s", None),
            ("10s,", None),
            ("512M", None),
            ("", None),
        ] {
            let parsed = text.parse::<BudgetLimits>().ok();
            assert_eq!(parsed.map(|b| (b.time.as_secs(), b.bytes)), expected, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn formatting_round_trips(ns in 0..=i64::MAX.cast_unsigned(), bytes in any::<u64>()) {
            let budget = BudgetLimits { time: Duration::from_nanos(ns), bytes };
            prop_assert_eq!(budget.to_string().parse::<BudgetLimits>().unwrap(), budget);
        }

        #[test]
        fn arbitrary_text_does_not_panic(text in "\\PC{0,20}") {
            let _ = parse_duration(&text);
            let _ = parse_size(&text);
            let _ = text.parse::<BudgetLimits>();
        }
    }
}
