//! Where a soak's CPU time goes, and what to change if one part dominates.

use std::collections::BTreeMap;

use cluster::host::cpu_meter::NodeTime;
use serde::Serialize;

use crate::soak::store::log::Record;

/// A part dominates if it has more than this percentage.
const DOMINANT_PERCENT: u64 = 33;
/// Among fewer runs, any one of them may have that much.
const RUNS_MIN: u64 = 10;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Costs {
    /// Of the records that tell the nodes' time.
    cpu_ms: u64,
    nodes: NodeTime,
    runs: u64,
    /// The sum of [`Record::cost`].
    of_runs: u64,
    of_cases: BTreeMap<String, u64>,
}

/// The division of a soak's CPU time, in percent.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct CpuShares {
    /// With client programs. In real time, also with their starts.
    pub nodes: u64,
    /// Until each listens or answers; 0 in real time.
    pub starts: u64,
    /// The rest, with shrinking.
    pub whitewater: u64,
    pub advice: Vec<String>,
}

impl Costs {
    pub(super) fn add(&mut self, record: &Record) {
        if let Some((cpu_ms, nodes)) = record.cpu_ms.zip(record.node_cpu) {
            self.cpu_ms = self.cpu_ms.saturating_add(cpu_ms);
            self.nodes.all_ms = self.nodes.all_ms.saturating_add(nodes.all_ms);
            self.nodes.starts_ms = self.nodes.starts_ms.saturating_add(nodes.starts_ms);
        }

        let Some(cost) = record.cost() else { return };
        (self.runs, self.of_runs) = (self.runs + 1, self.of_runs.saturating_add(cost));
        if let Some(case) = record.origin.as_ref().and_then(|it| it.case.clone()) {
            let of_case = self.of_cases.entry(case).or_default();
            *of_case = of_case.saturating_add(cost);
        }
    }

    /// `None` if no record tells the nodes' time.
    pub fn shares(&self) -> Option<CpuShares> {
        let all = percent(self.nodes.all_ms, self.cpu_ms)?;
        let starts = percent(self.nodes.starts_ms, self.cpu_ms)?.min(all);

        let mut advice = Vec::new();
        if starts > DOMINANT_PERCENT {
            advice.push(
                "Starts dominate. If `command` has a launcher, such as `go run` or a wrapper \
                 script, name the program itself. Otherwise let it load less before it serves."
                    .to_owned(),
            );
        }
        if let Some((case, cost)) = self.of_cases.iter().max_by_key(|(_, cost)| **cost)
            && let Some(share) = percent(*cost, self.of_runs)
            && share > DOMINANT_PERCENT
            && self.runs >= RUNS_MIN
        {
            advice.push(format!(
                "The case {case} took {share}% of the runs' time. Look for retries or large \
                 messages in a run of `conform --raft --case {case}`. `--search random` omits \
                 all cases."
            ));
        }
        Some(CpuShares { nodes: all - starts, starts, whitewater: 100 - all, advice })
    }
}

fn percent(part: u64, whole: u64) -> Option<u64> {
    (whole > 0).then(|| (100.0 * part as f64 / whole as f64).round().min(100.0) as u64)
}

impl CpuShares {
    pub fn headline(&self) -> String {
        let CpuShares { nodes, starts, whitewater, .. } = self;
        let starts = if *starts > 0 { format!("their starts {starts}%, ") } else { String::new() };
        format!("nodes {nodes}%, {starts}whitewater {whitewater}%")
    }
}

#[cfg(test)]
mod tests {
    use judge::triage::origin::Origin;
    use results::Overall;

    use super::*;
    use crate::soak::testing::record;

    fn run(case: Option<&str>, cpu_ms: u64, [all_ms, starts_ms]: [u64; 2]) -> Record {
        Record {
            origin: Some(Origin { case: case.map(str::to_owned), ..Origin::fresh(1) }),
            wall_ms: Some(cpu_ms),
            cpu_ms: Some(cpu_ms),
            node_cpu: Some(NodeTime { all_ms, starts_ms }),
            ..record(0, Overall::Valid, &[])
        }
    }

    #[test]
    fn only_a_dominant_part_gets_advice() {
        let mut costs = Costs::default();
        costs.add(&Record { node_cpu: None, ..run(None, 100, [0, 0]) });
        assert_eq!(costs.shares(), None);

        costs.add(&run(Some("figure-8"), 200, [120, 20]));
        let shares = costs.shares().unwrap();
        assert_eq!(shares.headline(), "nodes 50%, their starts 10%, whitewater 40%");
        assert_eq!(shares.advice, [""; 0]);

        (0..8).for_each(|_| costs.add(&run(None, 25, [20, 20])));
        let [starts, case] = &costs.shares().unwrap().advice[..] else { panic!("{costs:?}") };
        assert!(starts.starts_with("Starts dominate"), "{starts}");
        assert!(case.starts_with("The case figure-8 took 40%"), "{case}");
    }
}
