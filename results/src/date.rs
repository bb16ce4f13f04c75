//! Calendar dates, written as `2026-01-31`.

use std::fmt;
use std::str::FromStr;

use jiff::{SignedDuration, civil};
use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::Error;

/// The last supported year. Nanoseconds since the Unix epoch overflow an `i64` in 2262.
const YEAR_MAX: i16 = 2_199;

/// The Unix epoch, in UTC.
pub(crate) const EPOCH: civil::DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);

/// A day of the Gregorian calendar, from 1970 to 2199.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(schema_with = "date_schema", inline))]
pub struct Date {
    /// Since 1970-01-01.
    days: u32,
}

impl Date {
    /// The date `days` days after 1970-01-01.
    pub(crate) const fn from_days(days: u32) -> Date {
        Date { days }
    }

    /// The number of days since 1970-01-01.
    pub const fn days(self) -> u32 {
        self.days
    }
}

impl FromStr for Date {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let read = || {
            let day = text.trim().parse::<civil::Date>().ok().filter(|it| it.year() <= YEAR_MAX)?;
            let days = day.duration_since(EPOCH.date()).as_hours() / 24;
            let date = Date { days: u32::try_from(days).ok()? };
            // Rejects the other ISO 8601 forms, such as a date with a time.
            (date.to_string() == text.trim()).then_some(date)
        };
        read().ok_or_else(|| Error::setting(text, "a day from 1970 to 2199, such as `2026-01-31`"))
    }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        EPOCH.saturating_add(SignedDuration::from_hours(24 * i64::from(self.days))).date().fmt(f)
    }
}

impl Serialize for Date {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A TOML date, or a string.
#[cfg(feature = "schema")]
fn date_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    let pattern = r"^\s*\d{4}-\d{2}-\d{2}\s*$";
    schemars::json_schema!({ "anyOf": [
        { "type": "string", "pattern": pattern, "format": "date" },
        { "type": "string", "pattern": pattern },
    ] })
}

impl<'de> Deserialize<'de> for Date {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(DateVisitor)
    }
}

/// Accepts a string, or an unquoted TOML date, which the `toml` crate presents as a one-entry map.
struct DateVisitor;

impl<'de> Visitor<'de> for DateVisitor {
    type Value = Date;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a day such as `2026-01-31`")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Date, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Date, A::Error> {
        let text = map.next_entry::<String, String>()?.map(|(_, text)| text);
        self.visit_str(&text.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_follow_the_calendar() {
        for (text, days) in [("1970-01-01", 0), ("2000-02-29", 11_016), ("2023-11-14", 19_675)] {
            assert_eq!(text.parse::<Date>().unwrap(), Date { days });
            assert_eq!(Date { days }.to_string(), text);
        }
        for wrong in
            ["2023-02-29", "2023-13-01", "2023-1-1", "1969-12-31", "today", "", "2200-01-01"]
        {
            assert!(wrong.parse::<Date>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_scenario_may_leave_out_the_quotation_marks() {
        #[derive(Deserialize)]
        struct One {
            date: Date,
        }
        for text in ["date = 2026-01-31", "date = \"2026-01-31\""] {
            assert_eq!(toml::from_str::<One>(text).unwrap().date.to_string(), "2026-01-31");
        }
        let error = toml::from_str::<One>("date = 2026-01-31T01:02:03Z").err().unwrap();
        assert!(error.message().contains("is not a day"), "{error}");
    }
}
