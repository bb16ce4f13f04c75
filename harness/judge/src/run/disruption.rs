//! What the faults did to a product that reports nothing about itself, as its clients saw it.
//!
//! If the faults caused neither an outage nor a failover, the product's failure detector may never
//! have fired, and a valid verdict says little.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use cluster::manifest::{Manifest, STOPPED, is_observation};
use protocol::NodeId;
use results::coverage::Coverage;
use results::fault_log::{FaultEvent, FaultOp};
use results::ops::{Effect, Op};
use results::{Overall, RunDir, RunVerdict};
use serde::{Deserialize, Serialize};

/// The name of the stat.
pub const STAT: &str = "disruption";

/// An outage lasts at least this long. In a total one no write succeeds, and either an operation
/// fails or [`OUTAGE_GAPS`] times the median gap passes.
const OUTAGE_MIN_MS: u64 = 2_000;
const OUTAGE_GAPS: u64 = 10;
/// Every failure detector is taken to fire within this time.
const LONG_FAULT_MS: u64 = 60_000;
/// A node counts as the primary if it alone has acknowledged the first writes, this many of them.
const PRIMARY_WRITES: usize = 6;

/// The disruption in one run, or the greatest in several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Disruption {
    pub longest_fault_ms: u64,
    /// 0 if there was no outage.
    pub longest_outage_ms: u64,
    /// The longest time for which some operations kept failing after a fault.
    pub longest_partial_ms: u64,
    /// Whether a violation or an election shows that the faults had an effect.
    pub has_other_effect: bool,
    /// Whether one node took all writes at first. Only then can clients see a failover.
    pub has_primary: bool,
    /// Whether another node took some later.
    pub failover: bool,
}

/// The completion of an operation.
struct End {
    ms: u64,
    is_ok: bool,
    is_write: bool,
    node: Option<NodeId>,
}

impl Disruption {
    /// `None` for a system with traces or without a client program, or if no fault took effect.
    pub(super) fn measure(
        run: &RunDir,
        manifest: &Manifest,
        faults: &[FaultEvent],
        verdict: &RunVerdict,
    ) -> Option<Disruption> {
        // The pauses of the workload `api` would look like outages.
        if manifest.traces || manifest.internal.states.is_some() || !run.client_log().exists() {
            return None;
        }
        let times = |op| {
            BTreeMap::from_iter(faults.iter().filter(|it| it.op == op).map(|it| (it.id, it.time)))
        };
        let (injected, healed) = (times(FaultOp::Inject), times(FaultOp::Heal));
        let length = |it: &FaultEvent| healed.get(&it.id)?.checked_sub(*injected.get(&it.id)?);
        let longest_ns = faults.iter().filter(|it| it.shows_effect()).filter_map(length).max()?;
        let ends = completions(run, manifest);

        let span = manifest.times.ready? / 1_000_000..manifest.times.healed_at? / 1_000_000;
        let elections = Coverage::of(verdict).and_then(|it| it.counts.get("elections").copied());
        Some(Disruption {
            longest_fault_ms: longest_ns / 1_000_000,
            longest_partial_ms: partial_outage(
                &ends,
                &injected.values().map(|it| it / 1_000_000).collect(),
            ),
            has_other_effect: verdict.verdict == Overall::Violation || elections > Some(1),
            ..of_writes(&ends, span)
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
        all.longest_partial_ms = all.longest_partial_ms.max(run.longest_partial_ms);
        all.has_other_effect |= run.has_other_effect;
    }

    pub fn summary(&self) -> String {
        let span = |ms: u64| format!("{:.1} s", Duration::from_millis(ms).as_secs_f64());
        let outage = match (self.longest_outage_ms, self.longest_partial_ms) {
            (0, 0) => None,
            (0, ms) => Some(format!("a partial outage of {}", span(ms))),
            (ms, _) => Some(format!("an outage of {}", span(ms))),
        };
        let hint = match self.has_other_effect || self.longest_fault_ms >= LONG_FAULT_MS {
            true => "",
            false => {
                ", so the faults may be too short for this system: raise --fault-duration, or declare `timing`"
            }
        };

        let seen = match (self.failover, self.has_primary, outage) {
            (true, _, None) => "a failover".to_owned(),
            (true, _, Some(outage)) => format!("a failover, and {outage}"),
            (false, true, None) => format!("no failover and no outage{hint}"),
            (false, true, Some(outage)) => format!("{outage}, but no failover"),
            (false, false, None) => format!("no outage{hint}"),
            (false, false, Some(outage)) => outage,
        };
        format!(
            "the longest effective fault lasted {}; clients saw {seen}",
            span(self.longest_fault_ms)
        )
    }
}

/// The completions that show whether the system served its clients.
fn completions(run: &RunDir, manifest: &Manifest) -> Vec<End> {
    let has_commands = manifest.internal.commands.is_some();
    let counts = |op: &Op| {
        (!has_commands || op.f == "during") && !is_observation(op.error()) && op.error() != STOPPED
    };
    let end = |op: Op| {
        Some(End {
            ms: op.completed? / 1_000_000,
            is_ok: op.is_ok(),
            is_write: op.writes && manifest.reads.effect(&op.f, &op.argument) == Effect::Write,
            node: op.node.filter(|_| !has_commands),
        })
    };
    Op::as_clients_saw(run).filter(counts).filter_map(end).collect()
}

/// Finds total outages and failovers. `span` is the time from the start of the workload to the last heal.
fn of_writes(ends: &[End], span: Range<u64>) -> Disruption {
    let writes = Vec::from_iter(ends.iter().filter(|it| it.is_ok && it.is_write));
    let failures = BTreeSet::from_iter(ends.iter().filter(|it| !it.is_ok).map(|it| it.ms));

    // After the last heal the clients pause their writes, so only failures prolong an outage.
    let resumed = writes.iter().map(|it| it.ms).find(|it| *it >= span.end).unwrap_or(u64::MAX);
    let end = failures.range(span.end..resumed).next_back().copied().unwrap_or(span.end);
    let times = writes.iter().map(|it| it.ms).filter(|it| span.contains(it));
    let times = Vec::from_iter(BTreeSet::from_iter(times.chain([span.start, end])));
    let mut gaps = Vec::from_iter(
        times.windows(2).map(|it| (it[1] - it[0], failures.range(it[0]..=it[1]).next().is_some())),
    );
    gaps.sort_unstable();
    let unusual = gaps.get(gaps.len() / 2).map_or(0, |it| it.0 * OUTAGE_GAPS);
    let outage = gaps
        .iter()
        .rfind(|(ms, has_failure)| *ms >= OUTAGE_MIN_MS && (*has_failure || *ms >= unusual));

    let at_first_node = writes.iter().take_while(|it| it.node == writes[0].node).count();
    Disruption {
        longest_outage_ms: outage.map_or(0, |it| it.0),
        has_primary: at_first_node >= PRIMARY_WRITES && writes[0].node.is_some(),
        failover: (PRIMARY_WRITES..writes.len()).contains(&at_first_node),
        ..Disruption::default()
    }
}

/// The longest time from the first to the last failure between two faults. A node that never serves
/// such operations, as a backup, does not count.
fn partial_outage(ends: &[End], faults_ms: &BTreeSet<u64>) -> u64 {
    let served =
        BTreeSet::from_iter(ends.iter().filter(|it| it.is_ok).map(|it| (&it.node, it.is_write)));
    let failures = ends.iter().filter(|it| !it.is_ok && served.contains(&(&it.node, it.is_write)));
    let failures = Vec::from_iter(
        failures.filter_map(|it| Some((faults_ms.range(..=it.ms).next_back()?, it.ms))),
    );
    let spans = failures
        .chunk_by(|one, next| one.0 == next.0)
        .map(|it| it[it.len() - 1].1.saturating_sub(it[0].1));
    spans.filter(|it| *it >= OUTAGE_MIN_MS).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outages_and_failovers_are_told_from_slow_clients_and_several_writers() {
        for (periods, step_ms, outage_ms, failover) in [
            ("1111111111", 5_000, 0, false),
            ("1213212312", 100, 0, false),
            ("111111.....1", 100, 0, false),
            ("111111..........1", 200, 2_200, false),
            ("111111..........", 200, 2_200, false),
            ("111111..........22", 200, 2_200, true),
            ("1111111212", 200, 0, true),
            ("....", 1_000, 0, false),
            ("xxxx", 1_000, 4_000, false),
            ("xxx11", 1_000, 3_000, false),
            ("1xxxxx1", 1_000, 6_000, false),
        ] {
            let seen = of_writes(&ends(periods, step_ms), 0..periods.len() as u64 * step_ms);
            assert_eq!((seen.longest_outage_ms, seen.failover), (outage_ms, failover), "{periods}");
        }
    }

    #[test]
    fn neither_a_fault_nor_a_late_reply_is_a_completion() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let events =
            [("0", "invoke"), (r#""nemesis""#, "info"), ("0", "info"), (r#""late-0""#, "ok")];
        let events = events.map(|(process, kind)| {
            format!(r#"{{"time":1,"process":{process},"type":"{kind}","f":"write"}}"#) + "\n"
        });
        std::fs::write(run.history(), events.concat()).unwrap();

        let ends = completions(&run, &cluster::testing::manifest());
        assert_eq!(Vec::from_iter(ends.iter().map(|it| it.is_ok)), [false]);
    }

    /// Each character is a period, with the node that acknowledged a write. `x` is a failure at node 1.
    fn ends(periods: &str, step_ms: u64) -> Vec<End> {
        let all = (0..).zip(periods.chars()).filter(|it| it.1 != '.');
        all.map(|(at, it)| End {
            ms: at * step_ms,
            is_ok: it != 'x',
            is_write: true,
            node: Some(NodeId::new(it.to_string().replace('x', "1"))),
        })
        .collect()
    }

    #[test]
    fn failures_beside_successes_are_a_partial_outage_unless_a_backup_refuses() {
        for (periods, expected) in [("12x2x2x21", 4_000), ("22x2x2x22", 0), ("12x2222", 0)] {
            let longest_partial_ms = partial_outage(&ends(periods, 1_000), &[1_500].into());
            let summary = Disruption { longest_partial_ms, ..Disruption::default() }.summary();
            assert_eq!(
                (longest_partial_ms, summary.contains("too short")),
                (expected, expected == 0)
            );
        }
    }
}
