//! What the faults did to a product that reports nothing about itself, as its clients saw it.
//!
//! If the faults caused neither an outage nor a failover, the product's failure detector may never
//! have fired, and a valid verdict says little.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::time::Duration;

use results::fault_log::{FaultEvent, FaultOp};
use results::{RunDir, RunVerdict};
use serde::{Deserialize, Serialize};

use super::activity::may_write;
use crate::manifest::Manifest;

/// The name of the stat.
pub const STAT: &str = "disruption";

/// An outage is a gap between two successful writes of at least this length, and of at least
/// [`OUTAGE_GAPS`] times the median gap.
const OUTAGE_MIN_MS: u64 = 2_000;
const OUTAGE_GAPS: u64 = 10;
/// A node counts as the primary if it alone has acknowledged the first writes, this many of them.
const PRIMARY_WRITES: usize = 6;

/// The disruption in one run, or the greatest in several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Disruption {
    pub longest_fault_ms: u64,
    /// 0 if there was no outage.
    pub longest_outage_ms: u64,
    /// Whether one node took all writes at first. Only then can clients see a failover.
    pub has_primary: bool,
    /// Whether another node took some later.
    pub failover: bool,
}

#[derive(Deserialize)]
struct Line {
    r#type: String,
    f: String,
    time: u64,
    node: Option<String>,
}

impl Disruption {
    /// `None` for a system with a protocol family, or if no fault took effect.
    pub(super) fn measure(
        run: &RunDir,
        manifest: &Manifest,
        faults: &[FaultEvent],
    ) -> Option<Disruption> {
        if !manifest.status_is_a_hint || manifest.system_model.family != "none" || manifest.observed
        {
            return None;
        }
        let times = |op| {
            BTreeMap::from_iter(faults.iter().filter(|it| it.op == op).map(|it| (it.id, it.time)))
        };
        let (injected, healed) = (times(FaultOp::Inject), times(FaultOp::Heal));
        let length = |it: &FaultEvent| healed.get(&it.id)?.checked_sub(*injected.get(&it.id)?);
        let longest_ns = faults.iter().filter(|it| it.shows_effect()).filter_map(length).max()?;
        let lines = BufReader::new(File::open(run.history()).ok()?).lines().map_while(Result::ok);
        let has_commands = manifest.internal.commands.is_some();
        let writes = lines.filter_map(|it| serde_json::from_str::<Line>(&it).ok()).filter(|it| {
            it.r#type == "ok" && if has_commands { it.f == "during" } else { may_write(&it.f) }
        });
        let writes = writes.map(|it| (it.time / 1_000_000, it.node.filter(|_| !has_commands)));
        let healed_ms = manifest.times.healed_at.unwrap_or(0) / 1_000_000;
        Some(Disruption {
            longest_fault_ms: longest_ns / 1_000_000,
            ..of_writes(&Vec::from_iter(writes), healed_ms)
        })
    }

    pub fn of(verdict: &RunVerdict) -> Option<Disruption> {
        Disruption::deserialize(verdict.stats.get(STAT)?).ok()
    }

    /// Merges the disruption of another run into `all`.
    pub fn add(all: &mut Option<Disruption>, run: Option<Disruption>) {
        let Some(run) = run else { return };
        let all = all.get_or_insert_default();
        all.longest_fault_ms = all.longest_fault_ms.max(run.longest_fault_ms);
        all.longest_outage_ms = all.longest_outage_ms.max(run.longest_outage_ms);
        all.has_primary |= run.has_primary;
        all.failover |= run.failover;
    }

    pub fn summary(&self) -> String {
        let span = |ms: u64| format!("{:.1} s", Duration::from_millis(ms).as_secs_f64());
        let too_short = "so the faults may be too short for this system: raise --fault-duration, or declare `timing`";
        let seen = match (self.failover, self.has_primary, self.longest_outage_ms) {
            (true, _, 0) => "a failover".to_owned(),
            (true, _, ms) => format!("a failover, and an outage of {}", span(ms)),
            (false, true, 0) => format!("no failover and no outage, {too_short}"),
            (false, true, ms) => format!("an outage of {}, but no failover", span(ms)),
            (false, false, 0) => format!("no outage, {too_short}"),
            (false, false, ms) => format!("an outage of {}", span(ms)),
        };
        format!("the longest fault lasted {}; clients saw {seen}", span(self.longest_fault_ms))
    }
}

/// Finds outages and failovers in the completion times and nodes of the successful writes.
fn of_writes(writes: &[(u64, Option<String>)], healed_ms: u64) -> Disruption {
    // After the last heal, the clients pause their writes for a while.
    let mut times = Vec::from_iter(writes.iter().map(|it| it.0).filter(|it| *it < healed_ms));
    times.push(healed_ms);
    let mut gaps = Vec::from_iter(times.windows(2).map(|it| it[1].saturating_sub(it[0])));
    gaps.sort_unstable();
    let threshold = gaps.get(gaps.len() / 2).map_or(0, |it| it * OUTAGE_GAPS).max(OUTAGE_MIN_MS);
    let at_first_node = writes.iter().take_while(|it| it.1 == writes[0].1).count();
    Disruption {
        longest_outage_ms: gaps.pop().filter(|it| *it >= threshold).unwrap_or(0),
        has_primary: at_first_node >= PRIMARY_WRITES && writes[0].1.is_some(),
        failover: (PRIMARY_WRITES..writes.len()).contains(&at_first_node),
        ..Disruption::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outages_and_failovers_are_told_from_slow_clients_and_several_writers() {
        // Each character is a period of `step_ms`, with the node that acknowledged a write in it.
        for (periods, step_ms, outage_ms, failover) in [
            ("1111111111", 5_000, 0, false),
            ("1213212312", 100, 0, false),
            ("111111.....1", 100, 0, false),
            ("111111..........1", 200, 2_200, false),
            ("111111..........", 200, 2_200, false),
            ("111111..........22", 200, 2_200, true),
            ("1111111212", 200, 0, true),
            ("....", 1_000, 0, false),
        ] {
            let writes = (0..).zip(periods.chars()).filter(|it| it.1 != '.');
            let writes =
                Vec::from_iter(writes.map(|(at, node)| (at * step_ms, Some(node.to_string()))));
            let seen = of_writes(&writes, periods.len() as u64 * step_ms);
            assert_eq!((seen.longest_outage_ms, seen.failover), (outage_ms, failover), "{periods}");
        }
    }
}
