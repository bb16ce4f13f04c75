//! Rechecks the checker's verdict with the independent verifier.
//!
//! The checker's search may have bugs of its own. The verifier replays a linearization, or confirms
//! that a counterexample has none. A disagreement is reported as a harness failure.

use checker::budget::Budget;
use checker::history::History;
use checker::model::ModelSpec;
use checker::verdict::{Method, Unknown, Verdict};
use checker::verify::{Verification, verify_linearization, verify_violation};
use results::{Check, CheckVerdict, HarnessFailure};

/// Returns the verdict, and the check `verified` or a harness failure if the verifier disagrees.
pub fn check_and_verify(
    history: &History,
    spec: &ModelSpec,
    budget: &Budget<'_>,
) -> Result<(Verdict, Option<Result<Check, HarnessFailure>>), checker::model::ModelError> {
    let mut orders = Vec::new();
    let verdict =
        checker::linearize(history, spec, &Method::ALL, budget, &mut |order| orders.push(order))?;
    let opinion = match &verdict {
        Verdict::Valid(_) => verify_linearization(history, spec, &orders).map(|()| {
            let reason = match orders.len() {
                1 => "the linearization was replayed".to_owned(),
                keys => format!("the linearizations of {keys} keys were replayed"),
            };
            (CheckVerdict::Valid, reason)
        }),
        Verdict::Violation(violation) => {
            verify_violation(history, spec, violation).map(|opinion| match opinion {
                Verification::Confirmed => {
                    (CheckVerdict::Valid, "the counterexample has no linearization".to_owned())
                }
                Verification::TooWide => (
                    CheckVerdict::Skipped,
                    "the counterexample has too many orders to be re-checked".to_owned(),
                ),
            })
        }
        Verdict::Unknown(Unknown { .. }) => {
            Ok((CheckVerdict::Skipped, "nothing was decided".to_owned()))
        }
    };
    let verified = opinion
        .map(|(verdict, reason)| Check::new("verified", verdict, reason))
        .map_err(|error| HarnessFailure {
            during: "verifying the checker's answer".to_owned(),
            reason: error.to_string(),
        });
    Ok((verdict, Some(verified)))
}
