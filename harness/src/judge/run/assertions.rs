//! `assertions`: the `always` and `unreachable` assertions of nodes, observers and the client
//! program.

use results::assertions::{CLIENT_PROGRAM, Failure, Kind};
use results::coverage::Scanned;
use results::evidence::Omitted;
use results::{Check, CheckVerdict};
use serde::Serialize;
use serde_json::json;

use super::integrity::FileDamage;
use crate::words::plural;

/// The check's name.
pub const ASSERTIONS: &str = "assertions";

/// The maximum number of unreached assertions that are named. `--verbose` lists the rest.
const NAMED_MAX: usize = 3;

/// The evidence of a violation.
#[derive(Serialize)]
struct Details<'a> {
    failures: &'a [Failure],
}

/// `None` if the run has no source of assertions.
pub fn check(scanned: &Scanned, damage: &FileDamage) -> Option<Check> {
    if !scanned.has_assertions {
        return None;
    }
    let check = |verdict, reason: &str| Check::new(ASSERTIONS, verdict, reason);
    let failures = &scanned.assertions.failures;
    let lost = || scanned.files.iter().find_map(|path| damage.of_file(path));
    let unreached = scanned.assertions.always.values().filter(|is_reached| !**is_reached).count();
    Some(match (scanned.gap.as_deref().or_else(lost), scanned.assertions.known.len() - unreached) {
        _ if !failures.is_empty() => {
            let reason = failures.iter().map(describe).collect::<Vec<_>>().join("; ");
            let evidence = json!(Details { failures });
            let mut check = check(CheckVerdict::Violation, &reason).with_evidence(evidence);
            let omitted = scanned.assertions.is_full().then_some(Omitted::Findings);
            check.add_evidence(|it| it.omitted = omitted);

            if failures[0].node.as_str() == CLIENT_PROGRAM {
                let headline = "Assertion failure: an assertion of the client program failed.";
                return Some(check.with_headline(headline));
            }
            let Failure { node, observer: Some(observer), .. } = &failures[0] else {
                return Some(check);
            };
            check.with_headline(&format!(
                "Assertion failure: an assertion of the {observer} about {node} failed. It is not \
                 one of the node's own."
            ))
        }
        (Some(gap), _) => check(CheckVerdict::Unknown, gap),
        (None, 0) => check(
            CheckVerdict::Skipped,
            "no node reported an assertion: none was reached, or the build has them disabled",
        ),
        (None, known) => check(CheckVerdict::Valid, &plural(known as u64, "assertion")),
    })
}

/// Names the `always` assertions that were declared and never evaluated.
pub fn not_covered(scanned: &Scanned) -> Option<String> {
    let missed = scanned.assertions.always.iter().filter(|(_, is_reached)| !**is_reached);
    let mut names = missed.map(|(name, _)| format!("\"{name}\""));
    let shown = Vec::from_iter(names.by_ref().take(NAMED_MAX)).join(", ");
    let others = Some(names.count()).filter(|it| *it > 0).map(|it| format!(" and {it} more"));
    (!shown.is_empty())
        .then(|| format!("always {shown}{}, never reached", others.unwrap_or_default()))
}

fn describe(Failure { node, observer, group, assertion, .. }: &Failure) -> String {
    let what = if assertion.kind == Kind::Always { "failed always" } else { "reached unreachable" };
    let group = group.as_ref().map_or(String::new(), |group| format!(" in group {group}"));
    let place = assertion.location.as_ref().map_or(String::new(), |place| format!(" at {place}"));
    let by = observer.map_or(String::new(), |observer| format!(" (asserted by the {observer})"));
    format!("{node} {what} \"{}\"{group}{place}{by}", assertion.message)
}
