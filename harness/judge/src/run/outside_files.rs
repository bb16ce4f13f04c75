//! `outside-files`: state that traced nodes keep outside their directories.
//!
//! Power loss does not affect such files, and nodes share them with each other and with later runs.

use std::collections::BTreeMap;

use cluster::manifest::{Access, Manifest, OutsideFile};
use results::{Check, CheckVerdict};
use serde::Serialize;
use serde_json::json;

use crate::finding::Checked;

/// The check's name.
const NAME: &str = "outside-files";
/// The maximum number of files that one sentence names.
const LISTED_MAX: usize = 3;

/// The evidence of the check.
#[derive(Serialize)]
struct Details {
    reads: Vec<OutsideFile>,
}

/// Adds the check if a node read state from outside its directory, and returns caveats that name
/// the files.
///
/// If a node read data left by an earlier run, the run had an initial state that no check knows of,
/// so all violations become `unknown`. Otherwise they stand.
pub fn judge(manifest: &Manifest, checks: &mut Vec<Checked>) -> Vec<String> {
    let all = manifest.internal.outside_files.clone();
    let (writes, reads): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|it| it.access == Access::Write);
    let mut caveats = Vec::from_iter(describe(&writes));
    let Some(reason) = describe(&reads) else { return caveats };
    let is_violated = |check: &Checked| check.verdict == CheckVerdict::Violation;
    if reads.iter().any(|it| it.access == Access::ReadLeftover) {
        for check in checks.iter_mut().filter(|it| is_violated(it)) {
            let reason = format!("data from before the run may explain this: {}", check.reason);
            check.doubt(reason);
        }
    }
    // The report of a violation omits undecided checks such as this one, so repeat the reason as a
    // caveat.
    caveats.extend(checks.iter().any(is_violated).then(|| reason.clone()));
    let advice = "Keep each node's state in {data_dir}. If a file is no part of that state, or is \
                 shared on purpose, list it in `outside_paths` of the system file.";
    let check = Check::new(NAME, CheckVerdict::Unknown, reason);
    checks.push(check.with_evidence(json!(Details { reads })).with_advice(advice).into());
    caveats
}

/// One clause per kind of access and path, the most serious first.
fn describe(files: &[OutsideFile]) -> Option<String> {
    let mut groups: BTreeMap<(&Access, &str), Vec<&str>> = BTreeMap::new();
    for OutsideFile { node, path, access } in files {
        groups.entry((access, path)).or_default().push(node.as_str());
    }
    let more = (groups.len() > LISTED_MAX).then(|| "more in run.json".to_owned());
    let clauses = groups.into_iter().take(LISTED_MAX).map(|((access, path), mut nodes)| {
        nodes.sort_unstable();
        let nodes = nodes.join(", ");
        match access {
            Access::ReadLeftover => {
                format!("{nodes} read {path}, which the run changes and which held older data")
            }
            Access::ReadShared { writer } => format!("{nodes} read {path}, which {writer} wrote"),
            Access::ReadAfterPowerLoss => {
                format!("{nodes} read {path} after a power loss, which did not affect it")
            }
            Access::Write => format!("{nodes} wrote {path}"),
        }
    });
    let text = clauses.chain(more).collect::<Vec<_>>().join("; ");
    (!files.is_empty()).then(|| format!("outside the node's directory, {text}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_leftover_data_excuses_a_violation() {
        let judged = |access| {
            let mut manifest = cluster::testing::manifest();
            let file = OutsideFile { node: "n2".into(), path: "/srv/db".into(), access };
            manifest.internal.outside_files = vec![file];
            let mut checks =
                vec![Check::new("linearizable", CheckVerdict::Violation, "stale").into()];
            let caveats = judge(&manifest, &mut checks);
            (checks.iter().map(|it| it.verdict).collect::<Vec<_>>(), caveats.concat())
        };
        let [unknown, violation] = [CheckVerdict::Unknown, CheckVerdict::Violation];
        assert_eq!(judged(Access::ReadLeftover), (vec![unknown; 2], String::new()));
        let (verdicts, caveat) = judged(Access::ReadShared { writer: "n1".into() });
        assert_eq!(verdicts, [violation, unknown]);
        assert!(caveat.ends_with("n2 read /srv/db, which n1 wrote"), "{caveat}");
        assert_eq!(judged(Access::Write).0, [violation]);
    }
}
