//! The `options` of `node.json`.

use std::collections::BTreeMap;

use protocol::describe::NodeOption;
use serde_json::{Value as Json, json};

use crate::core::Compaction;

/// The parsed options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    pub compaction: Compaction,
    /// Enables lease reads, with this bound on clock drift.
    pub lease_drift_permille: Option<u32>,
    /// Whether the election timeout is drawn once per term instead of at every reset.
    pub has_steady_timeouts: bool,
}

const SNAPSHOT_ENTRIES: &str = "snapshot_entries";
const SNAPSHOT_GROWTH: &str = "snapshot_growth";
const SNAPSHOT_KEEP: &str = "snapshot_keep";
const SNAPSHOT_CHUNK_BYTES: &str = "snapshot_chunk_bytes";
const LEASE_DRIFT_PERMILLE: &str = "lease_drift_permille";
const STEADY_TIMEOUTS: &str = "steady_timeouts";

/// The minimum snapshot chunk size. With smaller chunks, a snapshot would take longer to send than
/// the log that it replaces.
const CHUNK_BYTES_MIN: u64 = 64;

impl Options {
    /// The options as `describe` lists them. `draw` holds the values from which the harness picks
    /// at random. It includes small values, so that even short runs take snapshots.
    pub fn described() -> BTreeMap<String, NodeOption> {
        let default = Compaction::default();
        let plain = |summary: &str, default: Json, draw: Json| NodeOption {
            summary: summary.to_owned(),
            default,
            draw: draw.as_array().cloned().unwrap_or_default(),
            trusts_clocks: false,
        };

        let options = [
            (
                SNAPSHOT_ENTRIES,
                plain(
                    "a snapshot is taken once so many entries have been applied since the last",
                    json!(default.entries),
                    json!([10, 10, 40, 1000]),
                ),
            ),
            (
                SNAPSHOT_GROWTH,
                plain(
                    "and once their payload is so many times the last snapshot's size",
                    json!(default.growth),
                    json!([0, 0, 0, 2]),
                ),
            ),
            (
                SNAPSHOT_KEEP,
                plain(
                    "so many entries before a snapshot's end stay in the log",
                    json!(default.keep),
                    json!([0, 0, 5, 200]),
                ),
            ),
            (
                SNAPSHOT_CHUNK_BYTES,
                plain(
                    "longest part of a snapshot in one message, in bytes",
                    json!(default.chunk_bytes_max),
                    json!([1024, 8192, 65536]),
                ),
            ),
            (
                LEASE_DRIFT_PERMILLE,
                NodeOption {
                    trusts_clocks: true,
                    ..plain(
                        "reads are served by lease, and clocks drift by so many thousandths at most; \
                         0: no leases",
                        json!(0),
                        json!([0, 0, 0, 10]),
                    )
                },
            ),
            (
                STEADY_TIMEOUTS,
                plain(
                    "1: a node draws its election timeout once a term; 0: whenever it hears from the leader",
                    json!(0),
                    json!([]),
                ),
            ),
        ];
        options.map(|(name, option)| (name.to_owned(), option)).into()
    }

    /// Parses the given options. The others keep their defaults.
    ///
    /// # Errors
    /// Names the unknown option or invalid value, and the valid ones.
    pub fn read(given: &BTreeMap<String, Json>) -> Result<Options, String> {
        let mut compaction = Compaction::default();
        let mut lease_drift_permille = None;
        let mut has_steady_timeouts = false;

        for (name, value) in given {
            let number = value
                .as_u64()
                .ok_or_else(|| format!("option `{name}` must be a whole number, not {value}"))?;
            let size = usize::try_from(number).unwrap_or(usize::MAX);
            let at_least = |least: u64| match number >= least {
                true => Ok(()),
                false => Err(format!("option `{name}` must be {least} or more, not {number}")),
            };

            match name.as_str() {
                SNAPSHOT_ENTRIES => {
                    at_least(1)?;
                    compaction.entries = number;
                }
                SNAPSHOT_GROWTH => compaction.growth = size,
                SNAPSHOT_KEEP => compaction.keep = number,
                SNAPSHOT_CHUNK_BYTES => {
                    at_least(CHUNK_BYTES_MIN)?;
                    compaction.chunk_bytes_max = size;
                }
                LEASE_DRIFT_PERMILLE => {
                    let permille = u32::try_from(number).ok().filter(|permille| *permille < 1000);
                    let permille = permille.ok_or_else(|| {
                        format!("option `{name}` must be below 1000, not {number}")
                    })?;
                    lease_drift_permille = Some(permille).filter(|permille| *permille > 0);
                }
                STEADY_TIMEOUTS => has_steady_timeouts = number > 0,
                _ => {
                    let known: Vec<String> = Options::described().into_keys().collect();
                    return Err(format!("no option `{name}`: there are {}", known.join(", ")));
                }
            }
        }

        Ok(Options { compaction, lease_drift_permille, has_steady_timeouts })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_described_can_be_set_and_defaults_change_nothing() {
        let described = Options::described();
        let defaults =
            described.iter().map(|(name, option)| (name.clone(), option.default.clone()));
        assert_eq!(Options::read(&defaults.collect()), Options::read(&BTreeMap::new()));
        for (name, option) in &described {
            // A user can also set values that are not in `draw`.
            let drawn = option.draw.iter().cloned().chain([json!(64), option.default.clone()]);
            let values =
                drawn.map(|value| Options::read(&BTreeMap::from([(name.clone(), value)])).unwrap());
            let mut seen: Vec<Options> = values.collect();
            seen.dedup();
            assert!(seen.len() > 1, "{name} makes no difference");
        }
    }

    #[test]
    fn errors_name_the_valid_values() {
        for (name, value, expected) in [
            (SNAPSHOT_ENTRIES, json!(0), "1 or more"),
            (SNAPSHOT_ENTRIES, json!("x"), "a whole number"),
            (SNAPSHOT_CHUNK_BYTES, json!(3), "64 or more"),
            (LEASE_DRIFT_PERMILLE, json!(1000), "below 1000"),
            ("snapshots", json!(1), "there are lease_drift_permille, snapshot_chunk_bytes"),
        ] {
            let error = Options::read(&BTreeMap::from([(name.to_owned(), value)])).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
