//! Measures progress before and after each global stabilisation time (GST), the heal of an
//! `adversary` fault. The results are statistics, and affect no verdict.

use std::collections::BTreeMap;

use cluster::nemesis::kinds::adversary::KIND;
use results::fault_log::{FaultEvidence, LinkEffect};
use results::gst::{Period, STAT};
use results::ops::Op;
use results::{FaultEvent, FaultOp, RunDir};
use serde_json::{Value as Json, json};

use super::progress::availability::is_served;

/// The entry for `stats`, if the adversary held any message.
pub fn stats(run: &RunDir, faults: &[FaultEvent]) -> Option<(String, Json)> {
    let mut periods = Some(periods(faults)).filter(|it| !it.is_empty())?;
    measure(&mut periods, Op::as_clients_saw(run));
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

fn measure(periods: &mut [Period], history: impl Iterator<Item = Op>) {
    let mut next = 0;
    for op in history.filter(is_served) {
        while let Some(period) = periods.get_mut(next).filter(|it| it.gst_ns <= op.end()) {
            period.delay_ns = Some(op.end() - period.gst_ns);
            next += 1;
        }
        let Some(period) = periods.get_mut(next) else { return };
        period.operations_before += u64::from(op.invoked >= period.from_ns);
    }
}

#[cfg(test)]
mod tests {
    use results::ops::Outcome;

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
        let ok = || Outcome::Ok(Json::Null);
        let history = [
            (9, 11, ok()),
            (12, 25, ok()),
            (26, 27, Outcome::default()),
            (28, 32, Outcome::Failed(String::new())),
            (33, 37, ok()),
        ];
        let op = |(invoked, end, outcome)| Op {
            invoked,
            completed: Some(end),
            outcome,
            ..Op::default()
        };
        measure(&mut periods, history.into_iter().map(op));
        let found =
            periods.iter().map(|it| (it.from_ns, it.gst_ns, it.operations_before, it.delay_ns));
        assert_eq!(Vec::from_iter(found), [(10, 30, 1, Some(7)), (50, 60, 0, None)]);
    }
}
