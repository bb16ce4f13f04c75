//! Attaches gdb to the replays of a run under ptrace, for `debug` and `logs --print`.
//!
//! What gdb shows is evidence only if the replay matches the recorded run, so the two are compared,
//! and a divergence is reported.

use std::sync::{Mutex, PoisonError};

use results::exit_code;
use search::executor::frontend::usage;
use search::replay::Replay;
use serde_json::{Value as Json, json};
use tracer::inspect::{Origin, Request, Stub};

use super::{Arguments, report_difference, seconds};
use crate::cli::{output, runtime};
use crate::debug::recording::divergence;
use crate::debug::session::{self, Attachment, Scope};
use crate::debug::{Outcome, freeze};

/// Where a session begins and ends.
pub struct Window {
    /// The index of the node whose executable is the inferior.
    pub node: usize,
    pub is_one_node: bool,
    pub request: Request,
    pub until: u64,
    /// The session only looks around, and reports nothing.
    pub is_quiet: bool,
}

pub struct Debugged<T> {
    /// The client's result; `None` if the first stop was not reached.
    pub client: Option<T>,
    /// Whether the last replay matched the recording, as far as it went.
    pub is_same: bool,
    pub difference: Option<Json>,
}

/// Serves a client, and says whether it saw the recorded run.
pub fn serve<T: Send>(
    replay: &Replay,
    window: &Window,
    client: impl FnOnce(&Attachment) -> anyhow::Result<T> + Send,
) -> anyhow::Result<Debugged<T>> {
    let (Replay { recorded, manifest, .. }, runtime) = (replay, runtime()?);
    let scope = Scope {
        nodes: manifest.nodes.iter().map(ToString::to_string).collect(),
        is_one_node: window.is_one_node,
        serving_since: manifest.times.ready.unwrap_or(0),
        until: window.until,
        note: if window.is_quiet { |_| {} } else { output::print_note },
    };

    let (current, mut difference) = (Mutex::new(None), None);
    let current_run = || current.lock().unwrap_or_else(PoisonError::into_inner);
    let mut run = |stub: &Stub| {
        let mut request = window.request.clone();
        request.stub = Some(stub.clone());
        let begin = &|run: &_| *current_run() = Some(Clone::clone(run));
        let outcome = freeze(replay, window.node, request, &runtime, begin, &mut |frozen| {
            let compare = || divergence(recorded, &frozen.run_dir, frozen.recorded_until);
            Ok(if stub.wants_replay() { None } else { compare().map_err(usage)? })
        })?;

        let (found, digest_holds) = match outcome {
            _ if stub.wants_replay() => return Ok(exit_code::VALID),
            _ if window.is_quiet => return Ok(exit_code::VALID),
            Outcome::Inspected(difference) => (difference, None),
            Outcome::Ended { difference, digest_holds } => (difference, digest_holds),
            Outcome::Cancelled => return Ok(exit_code::UNKNOWN),
        };
        if found.is_some() || digest_holds == Some(false) {
            replay.accept_divergence()?;
        }
        difference = found.map(report_difference);
        Ok(if difference.is_some() { exit_code::UNKNOWN } else { report_digest(digest_holds) })
    };

    let served = session::serve(scope, &mut run, |attachment| {
        // The latest records are still buffered, so only a difference is conclusive.
        let early = current_run().as_ref().and_then(|it| divergence(recorded, it, 0).ok()?);
        if let Some(difference) = early.filter(|_| !window.is_quiet) {
            replay.accept_divergence()?;
            report_difference(difference);
        }
        client(attachment)
    })?;
    Ok(Debugged { client: served.client, is_same: served.code == exit_code::VALID, difference })
}

/// Prints the result of comparing the digests, if the replay has one. Returns the exit code.
pub fn report_digest(holds: Option<bool>) -> u8 {
    match holds {
        None => output::print_progress("the replay matches the recording so far"),
        Some(true) => output::print_progress("the replay is identical: the digests match"),
        Some(false) => output::print_note("the replay diverged: the digests differ"),
    }
    if holds == Some(false) { exit_code::UNKNOWN } else { exit_code::VALID }
}

pub fn report_stop(origin: &Origin, node: &str) {
    output::print_progress(&format!("stopped at {}s, on {node}", seconds(origin.time)));
    if let Some(text) = &origin.before {
        output::print_command(&format!("before {text}"));
    }
}

/// Runs gdb, or waits for the user's. Adds to the JSON report, and returns the exit code.
pub(super) fn attach(
    arguments: &Arguments,
    attachment: &Attachment,
    node: &str,
    report: &mut Json,
) -> anyhow::Result<u8> {
    let origin = &attachment.origin;
    report_stop(origin, node);
    report["frozen"] = json!(true);
    report["node"] = json!(node);
    report["at"] = json!(arguments.at.filter(|_| origin.before.is_none()).unwrap_or(origin.time));
    report["before"] = json!(origin.before);
    report["pid"] = json!(origin.pid);
    report["pids"] = json!(origin.pids);

    let Some(file) = &arguments.listen_file() else {
        return super::run_tool(attachment.gdb(&arguments.ex), arguments.format, report);
    };
    let announce = || {
        let file = file.display();
        let (setup, socket) = (attachment.setup_script(), attachment.socket());
        output::print_progress(&format!("in gdb, run `source {file}`; Ctrl-C ends the cluster"));
        output::print_progress(&format!(
            "for an editor with DAP:\n adapter: gdb -i dap -x {setup}\n target of its attach request: {socket}"
        ));
    };
    attachment.listen(file, announce).map(|()| exit_code::VALID)
}
