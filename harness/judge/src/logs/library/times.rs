//! Reads the timestamps of log lines.
//!
//! A Raft library's lines have no sequence numbers, and logs are often reversed or concatenated.
//! Timestamps show whether the lines of one member are in order. They are not compared across
//! members.

use std::sync::LazyLock;

use jiff::civil::DateTime;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use regex_lite::Regex;

/// syslog's dates have no year, so a longer interval may be a step back.
const INTERVAL_MAX: SignedDuration = SignedDuration::from_hours(180 * 24);

static TIME: LazyLock<Regex> = LazyLock::new(|| {
    let date = r"(?<date>\d{4}[-/]\d\d[-/]\d\d)[T ]|(?<day>[A-Z][a-z]{2} +\d\d?) |\b[IWE](?:\d\d)?(?<digits>\d{4}) ";
    let time = r"(?<time>\d\d:\d\d:\d\d(?:[.,]\d{1,9})?) ?(?<offset>[-+]\d\d:?\d\d)?";
    Regex::new(&format!(r#"(?:{date}){time}|"ts":(?<seconds>\d{{10}}(?:\.\d{{1,9}})?)"#))
        .expect("it is valid")
});

/// The first timestamp in the form of RFC 3339, syslog, glog or zap.
pub fn find(text: &str) -> Option<Timestamp> {
    let found = TIME.captures(text)?;
    let part = |name| found.name(name).map(|it| it.as_str());
    if let Some(seconds) = part("seconds") {
        return Timestamp::from_duration(format!("{seconds}s").parse().ok()?).ok();
    }

    let time = part("time")?.replace(',', ".");
    if let Some(date) = part("date") {
        return format!("{}T{time}{}", date.replace('/', "-"), part("offset").unwrap_or("Z"))
            .parse()
            .ok();
    }
    let (form, day) =
        part("day").map(|it| ("%b %e", it)).or(part("digits").map(|it| ("%m%d", it)))?;
    Offset::UTC
        .to_timestamp(
            DateTime::strptime(format!("%Y {form} %T%.f"), format!("2000 {day} {time}")).ok()?,
        )
        .ok()
}

pub fn is_before(one: Timestamp, other: Timestamp) -> bool {
    one < other && other.duration_since(one) < INTERVAL_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_is_ordered() {
        for pair in [
            ["2024-10-27T02:40:00.5+0200 a", "[2024/10/27 02:10:00.000 +01:00] b"],
            ["Sep 30 23:59:59 host", "Oct  1 00:00:00.1 host"],
            ["I240930 10:00:00.000001 1", "W1001 10:00:00.000000 1"],
            [r#"{"ts":1531181998.75}"#, r#"{"ts":1531181998.8}"#],
        ] {
            let [one, other] = pair.map(|it| find(it).expect(it));
            assert!(is_before(one, other) && !is_before(other, one), "{pair:?}");
        }
    }
}
