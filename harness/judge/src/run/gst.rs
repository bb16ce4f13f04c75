//! Measures progress before and after each global stabilisation time (GST), the heal of an
//! `adversary` fault. The results are statistics, and affect no verdict.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{BufRead as _, BufReader};

use cluster::nemesis::kinds::adversary::KIND;
use results::fault_log::{FaultEvidence, LinkEffect};
use results::gst::{Period, STAT};
use results::{FaultEvent, FaultOp, RunDir};
use serde_json::{Value as Json, json};

use super::progress::availability::Line;

/// The entry for `stats`, if the adversary held any message.
pub fn stats(run: &RunDir, faults: &[FaultEvent]) -> Option<(String, Json)> {
    let mut periods = Some(periods(faults)).filter(|it| !it.is_empty())?;
    let lines = BufReader::new(File::open(run.history()).ok()?).split(b'\n').map_while(Result::ok);
    measure(&mut periods, lines.filter_map(|line| serde_json::from_slice(&line).ok()));
    Some((STAT.to_owned(), json!(periods)))
}

/// The periods in which messages were held, and that reached their GST. Overlapping faults form one
/// period.
fn periods(faults: &[FaultEvent]) -> Vec<Period> {
    let mut periods: Vec<Period> = Vec::new();
    let (mut period_of, mut active) = (BTreeMap::new(), 0_usize);
    for event in faults.iter().filter(|event| event.fault == KIND.name) {
        if event.op == FaultOp::Inject {
            if active == 0 {
                let mut period = Period::default();
                (period.from_ns, period.aimed) = (event.time, true);
                periods.push(period);
            }
            period_of.insert(event.id, periods.len() - 1);
            active += 1;
        }
        let Some(period) = period_of.get(&event.id).map(|at| &mut periods[*at]) else { continue };
        match event.op {
            FaultOp::Inject => {
                let everything = LinkEffect::Withhold { types: Vec::new() };
                period.aimed &= event.link_params().effect != Some(everything);
            }
            FaultOp::Heal if event.healing().ended.is_none() => {
                active = active.saturating_sub(1);
                period.gst_ns = if active == 0 { event.time } else { 0 };
            }
            FaultOp::Evidence => {
                let FaultEvidence::Traffic(counters) = event.observed() else { continue };
                period.messages_held = period.messages_held.saturating_add(counters.messages_held);
            }
            FaultOp::Heal | FaultOp::Skip => {}
        }
    }
    periods.retain(|period| period.gst_ns > 0 && period.messages_held > 0);
    periods
}

fn measure(periods: &mut [Period], history: impl Iterator<Item = Line>) {
    let (mut pending, mut next) = (HashMap::new(), 0);
    for line in history {
        if line.r#type == "invoke" {
            pending.insert(line.process, line.time);
        } else if let Some(invoked) = pending.remove(&line.process).filter(|_| line.is_served()) {
            while let Some(period) = periods.get_mut(next).filter(|it| it.gst_ns <= line.time) {
                period.delay_ns = Some(line.time - period.gst_ns);
                next += 1;
            }
            let Some(period) = periods.get_mut(next) else { return };
            period.operations_before += u64::from(invoked >= period.from_ns);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_faults_share_a_gst_and_only_results_count() {
        use FaultOp::{Evidence, Heal, Inject};
        let events = [
            (0, 10, Inject),
            (1, 15, Inject),
            (0, 20, Heal),
            (1, 30, Heal),
            (1, 31, Evidence),
            // This fault holds no message.
            (2, 40, Inject),
            (2, 45, Heal),
            (3, 50, Inject),
            (3, 60, Heal),
            (3, 60, Evidence),
        ];
        let mut periods = periods(&events.map(|(id, time, op)| FaultEvent {
            evidence: json!({ "messages_held": 2 }),
            ..FaultEvent::new(id, time, op, KIND.name)
        }));
        let history =
            [(9, 11, "ok"), (12, 25, "ok"), (26, 27, "info"), (28, 32, "fail"), (33, 37, "ok")]
                .into_iter()
                .flat_map(|(invoked, completed, end)| [(invoked, "invoke"), (completed, end)])
                .map(
                    |(time, kind)| json!({ "time": time, "process": 0, "type": kind, "f": "read" }),
                );
        measure(&mut periods, history.map(|line| serde_json::from_value(line).unwrap()));
        let found =
            periods.iter().map(|it| (it.from_ns, it.gst_ns, it.operations_before, it.delay_ns));
        assert_eq!(Vec::from_iter(found), [(10, 30, 1, Some(7)), (50, 60, 0, None)]);
    }
}
