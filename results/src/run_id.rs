//! Run ids: the start time and random bits, such as `20261122T142501.123Z-9f3a2c41`.
//!
//! Ids sort lexicographically by start time (UTC, to the millisecond). The caller supplies the time
//! and the random bits.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::Error;
use crate::date::EPOCH;

/// A run's id, and its directory's name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RunId(String);

/// The pattern of an id: `0` is a digit, `x` is a hex digit, and the rest is literal.
const SHAPE: &[u8] = b"00000000T000000.000Z-xxxxxxxx";

impl RunId {
    /// The id of a run that started `unix_ms` milliseconds after the Unix epoch. Times after the
    /// year 9999 saturate.
    pub fn new(unix_ms: u64, random: u32) -> RunId {
        let time = EPOCH.saturating_add(Duration::from_millis(unix_ms));
        RunId(format!("{}Z-{random:08x}", time.strftime("%Y%m%dT%H%M%S%.3f")))
    }

    /// The id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for RunId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let fits = text.len() == SHAPE.len()
            && text.bytes().zip(SHAPE).all(|(byte, &shape)| match shape {
                b'0' => byte.is_ascii_digit(),
                b'x' => byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte),
                fixed => byte == fixed,
            });
        if fits {
            Ok(RunId(text.to_string()))
        } else {
            Err(Error::setting(text, "a run id such as `20261122T142501.123Z-9f3a2c41`"))
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn golden_ids() {
        for (unix_ms, expected) in [
            (0, "19700101T000000.000Z-0000002a"),
            (951_782_400_000, "20000229T000000.000Z-0000002a"),
            (1_795_357_501_123, "20261122T142501.123Z-0000002a"),
            (4_107_542_400_000, "21000301T000000.000Z-0000002a"),
            (u64::MAX, "99991231T235959.999Z-0000002a"),
        ] {
            assert_eq!(RunId::new(unix_ms, 42).as_str(), expected);
        }
    }

    proptest! {
        #[test]
        fn ids_sort_by_time_and_read_back(a in 0..253_402_300_800_000u64, step in 1..1_000_000_000u64,
            bits in any::<[u32; 2]>()) {
            let (first, second) = (RunId::new(a, bits[0]), RunId::new(a + step, bits[1]));
            prop_assert!(first < second || a + step >= 253_402_300_800_000);
            prop_assert_eq!(first.as_str().parse::<RunId>().unwrap(), first);
        }

        #[test]
        fn other_text_is_refused(text in "\\PC{0,40}") {
            prop_assert!(text.parse::<RunId>().is_err());
        }
    }
}
