//! `assertions`: the `always` and `unreachable` assertions of nodes, observers and the client
//! program.
//!
//! They are reported as `assert` events or through the Antithesis SDK. The check is violated if an
//! `always` is false or an `unreachable` is reached.

use cluster::manifest::{Declaration, Manifest};
use cluster::words::plural;
use results::assertions::{CLIENT_PROGRAM, Failure, Kind};
use results::coverage::Scanned;
use results::{Check, CheckVerdict};
use serde::Serialize;
use serde_json::json;

use super::integrity::FileDamage;
use crate::finding::{Checked, Examined, Finding, Findings};
use crate::signature::{Signature, text};

/// The check's name.
pub const ASSERTIONS: &str = "assertions";

/// The maximum number of unreached assertions that are named. `--verbose` lists the rest.
const NAMED_MAX: usize = 3;

/// The evidence of a violation.
#[derive(Serialize)]
struct Details<'a> {
    failures: &'a [Failure],
}

/// Adds the catalogue of each service whose Python SDK has shown that its output reaches the run.
pub fn declare(run: &results::RunDir, manifest: &Manifest, scanned: &mut Scanned) {
    let is_version = |line: &[u8]| {
        [&b"\"antithesis_sdk\""[..], b"\"Python\""]
            .iter()
            .all(|it| memchr::memmem::find(line, it).is_some())
    };
    let has_version = |path: &std::path::PathBuf| {
        results::history::HistorySource::path(&results::compressed::find(path))
            .any_line(&crate::inputs::until_interrupted(), is_version)
    };
    let Scanned { assertions, coverage, files, .. } = scanned;
    let is_live = |host: &protocol::NodeId| {
        let home = if host.as_str() == CLIENT_PROGRAM {
            run.path().to_owned()
        } else {
            run.node_dir(host)
        }
        .join(results::assertions::SDK_DIR);
        files.iter().filter(|it| it.starts_with(&home)).any(has_version)
    };

    let live = manifest.internal.catalogues.iter().filter(|(host, _)| is_live(host));
    for (message, declaration) in live.flat_map(|(_, catalogue)| catalogue) {
        assertions.known.insert(message.clone());
        match declaration {
            Declaration::Always => _ = assertions.always.entry(message.clone()).or_default(),
            Declaration::Sometimes => _ = assertions.sometimes.entry(message.clone()).or_default(),
            Declaration::Optional => {}
        }
    }
    coverage.always.clone_from(&assertions.always);
    coverage.sometimes.clone_from(&assertions.sometimes);
}

/// `None` if the run has no source of assertions.
pub fn check(scanned: &Scanned, damage: &FileDamage) -> Option<Checked> {
    if !scanned.has_assertions {
        return None;
    }
    let check = |verdict, reason: &str| Check::new(ASSERTIONS, verdict, reason).into();
    let lost = || scanned.files.iter().find_map(|path| damage.of_file(path));
    let gap = scanned.gap.as_deref().or_else(lost);
    if let Some(violated) = findings(scanned, gap).violated() {
        return Some(violated);
    }

    let unreached = scanned.assertions.always.values().filter(|is_reached| !**is_reached).count();
    Some(match (gap, scanned.assertions.known.len() - unreached) {
        (Some(gap), _) => check(CheckVerdict::Unknown, gap),
        (None, 0) => check(
            CheckVerdict::Skipped,
            "no node reported an assertion: none was reached, or the build has them disabled",
        ),
        (None, known) => check(CheckVerdict::Valid, &plural(known as u64, "assertion")),
    })
}

/// The earliest failure of each assertion. Every reason describes them all.
fn findings(scanned: &Scanned, gap: Option<&str>) -> Findings {
    let mut failures = scanned.assertions.failures.clone();
    failures.sort_by_key(|it| it.time.unwrap_or(u64::MAX));
    let reason = failures.iter().map(describe).collect::<Vec<_>>().join("; ");

    let mut all = Vec::new();
    for (at, failure) in failures.iter().enumerate() {
        let failures = if at == 0 { &failures[..] } else { std::slice::from_ref(failure) };
        let signature = Signature::new(ASSERTIONS, text::of(&failure.assertion.message));
        let finding =
            Finding::of_record(ASSERTIONS, signature, reason.clone(), json!(Details { failures }))
                .at(Some(&failure.node), failure.time);
        all.push(finding.with_headline(&headline(failure)));
    }

    let examined = match gap {
        Some(gap) => Examined::Partial { rest: format!("some assertions, because {gap}") },
        None if scanned.assertions.is_full() => {
            Examined::Partial { rest: format!("the assertions after {} failed ones", all.len()) }
        }
        None => Examined::EachKind,
    };
    Findings { all, examined }
}

fn headline(Failure { node, observer, assertion, .. }: &Failure) -> String {
    let (owner, remark) = match observer {
        _ if node.as_str() == CLIENT_PROGRAM => ("the client program".to_owned(), ""),
        Some(observer) => {
            (format!("the {observer} about {node}"), " It is not one of the node's own.")
        }
        None => (node.to_string(), ""),
    };
    let name = &assertion.message;
    format!("Assertion failure: the assertion \"{name}\" of {owner} failed.{remark}")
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

#[cfg(test)]
mod tests {
    use results::assertions::Assertion;

    use super::*;

    #[test]
    fn every_headline_names_the_assertion() {
        let event = json!({ "kind": "always", "name": "safe", "holds": false });
        for (node, observer, owner) in [
            ("n1", None, "n1"),
            ("n1", Some("log pattern"), "the log pattern about n1"),
            (CLIENT_PROGRAM, None, "the client program"),
        ] {
            let (node, assertion) = (node.into(), Assertion::of_event(&event).unwrap());
            let failure =
                Failure { node, observer, incarnation: 0, group: None, time: None, assertion };
            let headline = headline(&failure);
            assert!(headline.contains(&format!("\"safe\" of {owner} failed.")), "{headline}");
        }
    }
}
