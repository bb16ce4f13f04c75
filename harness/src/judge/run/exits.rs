//! `unexpected-exit`: nodes exit only when a fault stops them, and their children do not crash.

use results::manifest::UnexpectedExit;
use results::{Check, CheckVerdict};
use serde::Serialize;
use serde_json::json;

use super::run_checks::UNEXPECTED_EXIT;
use crate::host::crash_log;
use crate::judge::signature::Signature;
use crate::manifest::{ChildCrash, Manifest};

/// A record of the check's evidence.
#[derive(Serialize)]
struct Exit {
    #[serde(flatten)]
    exit: UnexpectedExit,
    /// The signature of the crash that the tracer saw.
    #[serde(skip_serializing_if = "Option::is_none")]
    signature: Option<Signature>,
    #[serde(skip)]
    is_of_child: bool,
}

impl Exit {
    fn of_node(manifest: &Manifest, exit: &UnexpectedExit) -> Exit {
        let mut crashes = manifest.internal.crashes.iter();
        let crash = crashes.find(|it| (&it.node, it.incarnation) == (&exit.node, exit.incarnation));
        let signature = crash.and_then(|it| Signature::of_crash(it, &exit.log_tail));
        Exit { exit: exit.clone(), signature, is_of_child: false }
    }

    fn of_child(child: &ChildCrash) -> Exit {
        let ChildCrash { time, executable, crash, excuse, log_tail } = child.clone();
        let signature = Signature::of_crash(&crash, &log_tail);
        let status = format!("{} in process `{executable}`", crash.signal);
        let (node, incarnation) = (crash.node, crash.incarnation);
        let exit = UnexpectedExit { time, node, incarnation, status, excuse, log_tail };
        Exit { exit, signature, is_of_child: true }
    }
}

pub fn check(manifest: &Manifest) -> Check {
    let of_nodes = manifest.exits.iter().map(|exit| Exit::of_node(manifest, exit));
    let of_children = manifest.internal.child_crashes.iter().map(Exit::of_child);
    let exits = Vec::from_iter(of_nodes.chain(of_children).filter(|it| it.exit.excuse.is_none()));
    let Some(Exit { exit: first, signature, is_of_child }) = exits.first() else {
        return Check::new(UNEXPECTED_EXIT, CheckVerdict::Valid, "");
    };

    let UnexpectedExit { node, incarnation, status, .. } = first;
    let subject = if *is_of_child { "a child process of node" } else { "node" };
    let origin = signature.as_ref().map(|it| format!(", after {}", it.cause())).unwrap_or_default();
    let said =
        crash_log::cause(&first.log_tail).map(|line| format!(": {line}")).unwrap_or_default();
    let seconds = first.time as f64 / 1e9;
    let reason = format!(
        "{subject} {node} (incarnation {incarnation}) exited unexpectedly {seconds:.3} s into the run{origin}: {status}{said}"
    );
    Check::new(UNEXPECTED_EXIT, CheckVerdict::Violation, reason).with_evidence(json!(exits))
}

/// A sentence for each crash of a child process that is no finding.
pub fn notes(manifest: &Manifest) -> impl Iterator<Item = String> {
    manifest.internal.child_crashes.iter().filter_map(|child| {
        let ChildCrash { executable, crash, excuse, .. } = child;
        let (node, signal) = (&crash.node, &crash.signal);
        Some(format!(
            "the process `{executable}` of {node} died of {signal}, which is no finding: {}",
            excuse.as_ref()?
        ))
    })
}
