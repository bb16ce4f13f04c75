//! `unexpected-exit`: nodes exit only when a fault stops them.

use results::manifest::UnexpectedExit;
use results::{Check, CheckVerdict};
use serde_json::json;

use super::run_checks::UNEXPECTED_EXIT;
use crate::host::crash_log;
use crate::judge::signature::Signature;
use crate::manifest::Manifest;

pub fn check(manifest: &Manifest) -> Check {
    let exits: Vec<_> = manifest.exits.iter().filter(|exit| exit.excuse.is_none()).collect();
    let Some(first) = exits.first() else {
        return Check::new(UNEXPECTED_EXIT, CheckVerdict::Valid, "");
    };

    let traced = |exit: &UnexpectedExit| {
        let mut crashes = manifest.internal.crashes.iter();
        let crash =
            crashes.find(|it| (&it.node, it.incarnation) == (&exit.node, exit.incarnation))?;
        Signature::of_crash(crash, &exit.log_tail)
    };
    let mut evidence = json!(exits);
    for (at, exit) in exits.iter().enumerate() {
        traced(exit).inspect(|it| evidence[at]["signature"] = json!(it));
    }

    let UnexpectedExit { node, incarnation, status, .. } = first;
    let origin = traced(first).map(|it| format!(", after {}", it.cause())).unwrap_or_default();
    let said =
        crash_log::cause(&first.log_tail).map(|line| format!(": {line}")).unwrap_or_default();
    let seconds = first.time as f64 / 1e9;
    let reason = format!(
        "node {node} (incarnation {incarnation}) exited unexpectedly {seconds:.3} s into the run{origin}: {status}{said}"
    );
    Check::new(UNEXPECTED_EXIT, CheckVerdict::Violation, reason).with_evidence(evidence)
}
