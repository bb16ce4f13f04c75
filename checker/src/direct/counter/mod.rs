//! Counters: [`bounds`] proves violations, [`beam`] finds linearizations.

mod beam;
mod bounds;
mod surplus;

use super::{Decision, Problem, respects_real_time};
use crate::budget::{Exhausted, Meter};
use crate::model::Call;
use crate::models::CounterOp;
use crate::verdict::Method;

pub(super) fn decide(
    initial: i128,
    problem: &Problem<'_, CounterOp>,
    meter: &mut Meter<'_>,
) -> Result<Decision, Exhausted> {
    if let Some(finding) = bounds::first_violation(initial, problem, meter)? {
        return Ok(problem.violation(finding, Method::Search, "only observe"));
    }
    if problem.violations_only {
        return Ok(Decision::Undecided);
    }
    let order = match beam::order(initial, problem.calls, meter) {
        Ok(Some(order)) => order,
        // The general search may need less memory.
        Ok(None) | Err(Exhausted::Bytes) => return meter.hold(0).map(|()| Decision::Undecided),
        Err(exhausted) => return Err(exhausted),
    };
    assert!(respects_real_time(problem.calls, &order), "the beam search gave a wrong order");
    Ok(Decision::Valid(Method::Search, order))
}

/// The amount of an add, or the result of a read.
fn value(call: &Call<CounterOp>) -> i64 {
    let (CounterOp::Add(value) | CounterOp::Read(value)) = call.op;
    value
}

fn is_read(call: &Call<CounterOp>) -> bool {
    matches!(call.op, CounterOp::Read(_))
}
