//! The replicas that lag, or cannot be read, in the final comparison.
//!
//! After the last heal, each node's own copy of the data is read and compared. Copies that differ
//! are judged in `run::replicas` and `run::states`. A copy that is late or unreadable may show a
//! lack of progress, which a crash may explain, so it is listed here as a symptom.

use cluster::manifest::{FinalState, Manifest, StateResults};
use cluster::words::plural;
use protocol::NodeId;
use results::RunDir;
use results::evidence::{Evidence, Omitted};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::wait::{is_settled, later_wait, why_undecided};
use super::{Crashes, Report, Scope, Symptom};
use crate::finding::{Examined, Finding};
use crate::run::replicas::{self, REPLICAS, names, omitted};
use crate::run::states;
use crate::signature::{Signature, UNANSWERED};

/// A key that a node did not serve, as the coordinator records it.
#[derive(Deserialize)]
struct Unserved {
    node: Option<NodeId>,
    key: Json,
    problem: String,
    /// The time of the last attempt, if the client program said that the node is unavailable.
    unavailable_at: Option<u64>,
}

impl Unserved {
    /// Without a list of keys, a problem concerns the comparison as a whole.
    fn all(comparison: &Json) -> Vec<Unserved> {
        let first = comparison["problem"].as_str().map(|problem| Unserved {
            node: None,
            key: comparison["unserved"].clone(),
            problem: problem.to_owned(),
            unavailable_at: comparison["unavailable_at"].as_u64(),
        });
        Vec::deserialize(&comparison["all_unserved"]).unwrap_or_else(|_| Vec::from_iter(first))
    }

    fn finding(&self) -> Finding {
        let Unserved { node, key, problem, .. } = self;
        let reason = format!("{key} is still unavailable after the recovery limit: {problem}");
        let evidence = json!({ UNANSWERED: true, "unserved": key });
        let found =
            Finding::of_record(REPLICAS, Signature::new(REPLICAS, UNANSWERED), reason, evidence);
        Finding { keys: names(key), nodes: node.iter().cloned().collect(), ..found }.with_headline(
            "Unavailable replica: a node could not read its copy after the last heal.",
        )
    }
}

/// `None` if the replicas were not compared.
pub fn report(run: &RunDir, manifest: &Manifest) -> Option<Report> {
    if let Some(results) = &manifest.internal.states {
        let otherwise = states::check(manifest, results);
        return Some(Report { otherwise, symptoms: of_states(manifest, results) });
    }

    let comparison = manifest.replicas.as_ref()?;
    let after_heal = manifest.times.healed_at.unwrap_or(0)..=u64::MAX;
    let is_lost =
        manifest.internal.quorum.is_some() && Crashes::of(run, manifest).took_quorum(&after_heal);
    let otherwise = replicas::check(comparison, is_settled(manifest), !is_lost);

    let (mut symptoms, examined) = (Vec::new(), examined(comparison));
    for unserved in Unserved::all(comparison) {
        let scope = unserved.node.clone().map_or(Scope::Unknown, Scope::Node);
        let mut symptom =
            match is_settled(manifest) && is_overdue(manifest, unserved.unavailable_at) {
                true => Symptom::new(manifest, scope, unserved.finding()),
                false => Symptom::unproven(manifest, scope, REPLICAS, unserved.problem),
            };
        (symptom.found.keys, symptom.examined) = (names(&unserved.key), examined.clone());
        symptoms.push(symptom);
    }
    Some(Report { otherwise, symptoms })
}

/// Whether a replica was still unavailable after a wait that would decide `liveness`. Without a
/// fault, a misconfigured client is the likelier cause.
fn is_overdue(manifest: &Manifest, unavailable_at: Option<u64>) -> bool {
    let (Some(at), Some(healed), Some(recovery)) =
        (unavailable_at, manifest.times.healed_at, &manifest.recovery)
    else {
        return false;
    };

    let wait = later_wait(manifest, recovery, at.saturating_sub(healed));
    manifest.times.first_fault.is_some()
        && manifest.outside_model.is_empty()
        && wait.waited_ns >= recovery.limit_ns
        && why_undecided(manifest, &wait).is_none()
}

fn examined(comparison: &Json) -> Examined {
    let unserved = Unserved::all(comparison);
    let keys = plural(unserved.len() as u64, "unavailable key");
    if omitted(comparison) == Some(Omitted::Findings) {
        return Examined::Partial { rest: format!("the keys after {keys}") };
    }

    match unserved.first() {
        None => Examined::Whole,
        // Any other error than a refusal ends the comparison with that node.
        Some(Unserved { unavailable_at: None, problem, .. }) => {
            Examined::UpTo { unexamined: 0, rest: format!("the remaining keys, after {problem}") }
        }
        Some(_) => Examined::UpTo { unexamined: 0, rest: format!("the copies of {keys}") },
    }
}

/// The nodes of the workload `api` that never showed the last fence.
fn of_states(manifest: &Manifest, results: &StateResults) -> Vec<Symptom> {
    let mut ends =
        Vec::from_iter(results.unread.iter().map(|(node, end)| (Scope::Node(node.clone()), end)));
    if ends.is_empty() {
        ends.extend(results.end.iter().map(|end| (Scope::Unknown, end)));
    }

    let mut symptoms = Vec::new();
    for (scope, end) in ends {
        match end {
            FinalState::Lagging { node, waited_ns, reply } => {
                symptoms.push(lagging(manifest, node, *waited_ns, reply));
            }
            FinalState::Unread(why) => {
                symptoms.push(Symptom::unproven(manifest, scope, REPLICAS, why.clone()));
            }
            FinalState::Compared | FinalState::NotLocal(_) => {}
        }
    }
    symptoms
}

/// It takes the wait that would decide `liveness`.
fn lagging(manifest: &Manifest, node: &NodeId, waited_ns: u64, reply: &str) -> Symptom {
    let scope = Scope::Node(node.clone());
    let reason = format!(
        "{node} does not show a write {:.0} s after another node of the healed cluster did: it gives `{reply}`",
        waited_ns as f64 / 1e9
    );
    let wait = manifest.recovery.as_ref().map(|it| later_wait(manifest, it, waited_ns));
    if let Some(why) = wait.and_then(|it| why_undecided(manifest, &it)) {
        return Symptom::unproven(manifest, scope, REPLICAS, format!("{reason}; but {why}"));
    }

    let (anomaly, nodes) = (Some("lagging".to_owned()), vec![node.clone()]);
    let evidence = Evidence { anomaly, nodes, ..Evidence::default() };
    let found = Finding::of_anomaly(REPLICAS, reason, evidence)
        .with_headline("Lagging replica: a node no longer applies writes.");

    // That write followed the recovery, so an outage until then does not explain the lag.
    let recovered_at = manifest.times.healed_at.unwrap_or(0)
        + manifest.recovery.as_ref().map_or(0, |it| it.waited_ns);
    Symptom {
        period: recovered_at.saturating_add(1)..=u64::MAX,
        examined: Examined::UpTo { unexamined: 0, rest: format!("the last state of {node}") },
        ..Symptom::new(manifest, scope, found)
    }
}

#[cfg(test)]
mod tests {
    use results::CheckVerdict;

    use super::super::{judge, liveness};
    use super::*;
    use crate::finding::Checked;

    fn check(manifest: &Manifest, earlier: &[Checked]) -> Checked {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let liveness = liveness::report(manifest, &Default::default(), &Default::default());
        judge(&run, manifest, vec![liveness, report(&run, manifest).unwrap()], earlier).remove(1)
    }

    const SECOND: u64 = 1_000_000_000;

    fn recovered(first_fault: Option<u64>) -> Manifest {
        let mut manifest = cluster::testing::manifest();
        manifest.outcome = results::manifest::RunOutcome::Completed;
        manifest.scenario.mode = results::scenario::Mode::Lockstep;
        (manifest.times.first_fault, manifest.times.healed_at) = (first_fault, Some(0));
        let recovery = json!({ "waited_ns": 1, "limit_ns": 90 * SECOND, "unmet": [], "probes": 0, "late_probes": 0 });
        manifest.recovery = serde_json::from_value(recovery).unwrap();
        manifest
    }

    #[test]
    fn an_unavailable_object_explains_only_its_own_replica() {
        let unserved = ["a", "b", "c"].map(|it| {
            json!({ "node": "n2", "key": { "stream": it }, "problem": "down", "unavailable_at": 90 * SECOND })
        });
        let mut manifest = recovered(Some(0));
        manifest.replicas = Some(json!({ "problem": "down", "all_unserved": unserved }));
        let evidence =
            json!({ "anomaly": "unavailable-stream", "calls": [{ "f": "scan", "key": "\"a\"" }] });
        let outage = Finding::of_anomaly("stream", "", evidence.into()).alone(Examined::Whole);

        let check = check(&manifest, &[outage]);
        let keys = check
            .findings()
            .iter()
            .filter(|it| !it.evidence.implied)
            .filter_map(|it| it.keys.first());
        assert_eq!(Vec::from_iter(keys), ["\"b\"", "\"c\""]);
    }

    #[test]
    fn a_replica_that_stays_unavailable_after_a_fault_is_a_finding() {
        let judged = |seconds: Option<u64>, first_fault, unmet: &[&str]| {
            let mut manifest = recovered(first_fault);
            manifest.replicas = Some(
                json!({ "problem": "no leader", "unavailable_at": seconds.map(|it| it * SECOND) }),
            );
            let recovery = manifest.recovery.as_mut().unwrap();
            (recovery.unmet, recovery.waited_ns) =
                (unmet.iter().map(|it| (*it).into()).collect(), 90 * SECOND);

            let check = check(&manifest, &[]).store();
            (check.verdict, check.is_implied())
        };

        assert_eq!(judged(Some(90), Some(0), &[]), (CheckVerdict::Violation, false));
        assert_eq!(judged(Some(90), Some(0), &["no leader"]), (CheckVerdict::Violation, true));
        for (seconds, first_fault) in [(Some(89), Some(0)), (None, Some(0)), (Some(90), None)] {
            assert_eq!(judged(seconds, first_fault, &[]), (CheckVerdict::Unknown, false));
        }
    }
}
