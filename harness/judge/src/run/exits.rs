//! `unexpected-exit`: nodes exit only when a fault stops them, and their children do not crash.

use checker::invariants::with_restart;
use cluster::host::crash_log;
use cluster::manifest::{ChildCrash, Crash, Manifest};
use results::evidence::Wording;
use results::fault_log::FaultEvent;
use results::manifest::UnexpectedExit;
use results::{Check, CheckVerdict};
use serde::Serialize;
use serde_json::json;

use super::run_checks::UNEXPECTED_EXIT;
use super::shutdowns;
use crate::finding::{Checked, Examined, Finding, Findings};
use crate::signature::Signature;

/// A record of the check's evidence.
#[derive(Serialize)]
struct Exit {
    #[serde(flatten)]
    exit: UnexpectedExit,
    /// The signature of the crash that the tracer saw.
    #[serde(skip_serializing_if = "Option::is_none")]
    signature: Option<Signature>,
    #[serde(skip)]
    crash: Option<Crash>,
    #[serde(skip)]
    is_of_child: bool,
}

impl Exit {
    fn of_node(manifest: &Manifest, exit: &UnexpectedExit) -> Exit {
        let mut crashes = manifest.internal.crashes.iter();
        let crash = crashes.find(|it| (&it.node, it.incarnation) == (&exit.node, exit.incarnation));
        let signature = crash.and_then(|it| Signature::of_crash(it, &exit.log_tail));
        Exit { exit: exit.clone(), signature, crash: crash.cloned(), is_of_child: false }
    }

    fn of_child(child: &ChildCrash) -> Exit {
        let ChildCrash { time, executable, crash, excuse, log_tail, .. } = child.clone();
        let signature = Signature::of_crash(&crash, &log_tail);
        let status = format!("{} in process `{executable}`", crash.signal);
        let (node, incarnation) = (crash.node.clone(), crash.incarnation);
        let exit = UnexpectedExit { time, node, incarnation, status, excuse, log_tail };
        Exit { exit, signature, crash: Some(crash), is_of_child: true }
    }

    fn may_be_deliberate(&self) -> bool {
        let code = self.exit.status.strip_circumfix("exit code ", " after the stop signal");
        code.and_then(|it| it.parse().ok())
            .is_some_and(|code| crash_log::may_be_handled(&self.exit.log_tail, code))
    }

    fn undecided(&self) -> Check {
        let error = crash_log::cause(&self.exit.log_tail).unwrap_or_default();
        let reason = format!(
            "{} exited after the stop signal with an error that it may have caught: {error}",
            self.exit.node
        );
        Check::new(UNEXPECTED_EXIT, CheckVerdict::Unknown, reason).with_advice(
            "If the exit is deliberate, let the server end it with code 0, or without a traceback.",
        )
    }

    fn finding(&self) -> Finding {
        let UnexpectedExit { node, incarnation, status, time, log_tail, .. } = &self.exit;
        let subject = if self.is_of_child { "a child process of node" } else { "node" };
        let origin = self.signature.as_ref().map_or_default(|it| format!(", after {}", it.cause()));
        let said = crash_log::cause(log_tail).map_or_default(|line| format!(": {line}"));
        let (who, seconds) = (with_restart(node, *incarnation), *time as f64 / 1e9);
        let reason = format!(
            "{subject} {who} exited unexpectedly {seconds:.3} s into the run{origin}: {status}{said}"
        );

        let subject = if self.is_of_child { "A child process of " } else { "" };
        let wording = Some(Wording {
            quotation: crash_log::innermost_frames(log_tail),
            ..Wording::new(format!("{subject}{who} exited unexpectedly{origin} ({status}){said}"))
        });

        let by_log = Signature::of_exit(status, log_tail);
        let (signature, mut aliases) = match (&self.signature, &self.crash) {
            (Some(traced), _) => (traced.clone(), vec![by_log]),
            (None, Some(crash)) => (by_log.or_at(crash), Vec::new()),
            (None, None) => (by_log, Vec::new()),
        };
        aliases.extend(Signature::of_last_words(status, log_tail));
        let found = Finding::of_record(UNEXPECTED_EXIT, signature, reason, json!([self]));
        Finding { aliases, wording, ..found.at(Some(node), Some(*time)) }
    }
}

pub fn check(manifest: &Manifest, faults: &[FaultEvent]) -> Checked {
    let of_nodes = manifest.exits.iter().map(|exit| Exit::of_node(manifest, exit));
    let of_children = manifest.internal.child_crashes.iter().map(Exit::of_child);
    let mut exits =
        Vec::from_iter(of_nodes.chain(of_children).filter(|it| it.exit.excuse.is_none()));
    exits.sort_by_key(|it| it.exit.time);

    let (unclear, exits): (Vec<_>, Vec<_>) = exits.into_iter().partition(Exit::may_be_deliberate);
    let all = exits.iter().map(Exit::finding).collect();
    let undecided = unclear.first().map(Exit::undecided).or_else(|| undecided_crash(manifest));
    let undecided = undecided.or_else(|| shutdowns::undecided(manifest, faults));
    Findings { all, examined: Examined::Whole }.conclude(UNEXPECTED_EXIT, undecided)
}

/// The first crash of a child that has no excuse, but is not known to be the server's fault.
fn undecided_crash(manifest: &Manifest) -> Option<Check> {
    let mut crashes = manifest.internal.child_crashes.iter();
    let ChildCrash { executable, crash, excuse, .. } =
        crashes.find(|it| it.is_undecided && !is_allowed(manifest, it))?;
    let reason = format!(
        "the process `{executable}` of {} died of {}, but {}",
        crash.node,
        crash.signal,
        excuse.as_ref()?
    );
    let advice = format!("If that is harmless, set `allow_uncaught = [{executable:?}]`.");
    Some(Check::new(UNEXPECTED_EXIT, CheckVerdict::Unknown, reason).with_advice(&advice))
}

fn is_allowed(manifest: &Manifest, child: &ChildCrash) -> bool {
    manifest.internal.allow_uncaught.contains(&child.executable)
}

/// A sentence for each crash of a child process that is no finding.
pub fn notes(manifest: &Manifest) -> impl Iterator<Item = String> {
    let crashes = manifest.internal.child_crashes.iter();
    crashes.filter(|it| !it.is_undecided || is_allowed(manifest, it)).filter_map(|child| {
        let ChildCrash { executable, crash, excuse, .. } = child;
        let (node, signal) = (&crash.node, &crash.signal);
        Some(format!(
            "the process `{executable}` of {node} died of {signal}, which is no finding: {}",
            excuse.as_ref()?
        ))
    })
}
