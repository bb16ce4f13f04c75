//! `whitewater exec --gdb`: runs one seed up to a stop point, and attaches gdb there.
//!
//! By default the seed has already run once, and the stop is at that run's exit, fatal signal or
//! hang. The two runs are compared, to confirm that gdb saw the same execution.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use nix::sys::signal::Signal;
use results::exit_code;
use search::run::symptom::EXIT_DELAY_NS;
use tracer::Exit;
use tracer::inspect::{Request, Stub};

use super::Arguments;
use super::seed::{self, Ran, pass_on};
use crate::cli::debug::gdb::{report_digest, report_stop};
use crate::cli::debug::seconds;
use crate::cli::output;
use crate::debug::foreground;
use crate::debug::session::{self, Scope};
use crate::exec::{End, Execution, HOSTNAME, Setup, Sink, Stop};

/// The stop point given by the flags, or else the end of the seed's earlier run.
fn moment(arguments: &Arguments, ran: Option<&Ran>) -> Stop {
    let mut request = Request::default();
    let near = |time: u64, text: String| (time.saturating_sub(EXIT_DELAY_NS), Some(text));
    let end = ran.filter(|_| !arguments.names_moment()).map(|it| (it.end, it.time));
    (request.at, request.before) = match end {
        None if arguments.site.is_some() => (u64::MAX, None),
        None => (arguments.at.unwrap_or(0), arguments.before.clone()),
        // Exit code 255 may come from `exit(-1)`, so match any argument.
        Some((End::Exited(Exit::Code(255)), time)) => near(time, "exit_group(".to_owned()),
        Some((End::Exited(Exit::Code(code)), time)) => near(time, format!("exit_group({code}")),
        Some((End::Exited(Exit::Signal(signal)), time)) => {
            near(time, Signal::try_from(signal).map_or("--- ".into(), |it| format!("--- {it} ---")))
        }
        Some((_, time)) => (time, None),
    };
    Stop { request, site: arguments.site.clone() }
}

/// Passes on the output of a replay, except the first `printed` bytes, which an earlier one printed.
fn print_once(printed: &Arc<AtomicUsize>) -> Sink {
    let (printed, seen) = (Arc::clone(printed), AtomicUsize::new(0));
    Arc::new(move |is_stderr, bytes| {
        let start = seen.fetch_add(bytes.len(), Relaxed);
        let skipped = printed.fetch_max(start + bytes.len(), Relaxed) - start;
        pass_on(is_stderr, bytes.get(skipped..).unwrap_or_default());
    })
}

fn why_no_stop(arguments: &Arguments, execution: &Execution) -> String {
    let at = seconds(execution.machine.now());
    match &arguments.site {
        _ if foreground::is_interrupted() => "the run was interrupted".to_owned(),
        Some(site) if execution.machine.coverage().all(|it| it.0.find(site).is_empty()) => {
            format!(
                "the command has no code location {site:?}: see `whitewater list sites --binary`"
            )
        }
        _ => format!("the run ended at {at}s without a stop: choose --at, --before or --site"),
    }
}

/// Compares a run under gdb with one without it, and returns the exit code.
fn compare(ran: &Ran, end: End, digests: &[u64]) -> u8 {
    let is_partial = end == End::Frozen || ran.is_undecided();
    let is_same_so_far = ran.digests.iter().zip(digests).all(|(one, other)| one == other);
    let is_same = ran.end == end && ran.digests == digests;
    report_digest((!is_partial || !is_same_so_far).then_some(is_same))
}

/// Runs gdb. `ran` is the seed's earlier run: if that run failed, returns its exit code, and
/// otherwise the exit code of gdb.
pub fn attach(
    arguments: &Arguments,
    setup: &Setup,
    seed: u64,
    ran: Option<&Ran>,
) -> anyhow::Result<u8> {
    output::print_step(&format!("running seed {seed} for gdb"));
    let is_silent = ran.is_some() || arguments.quiet;
    let printed = Arc::new(AtomicUsize::new(if is_silent { usize::MAX } else { 0 }));
    let Stop { request, mut site } = moment(arguments, ran);
    let (has_stopped, mut no_stop) = (AtomicBool::new(false), String::new());

    let mut replay = |stub: &Stub| {
        // The first run finds the site's address, and the stub stops there in the second.
        let mut stop = Stop { request: request.clone(), site: site.take() };
        stop.request.stub = Some(stub.clone());
        let patient = Setup { wall_limit: Duration::MAX, ..*setup };
        let mut execution = patient.start(seed, Some(stop), &print_once(&printed))?;
        let end = execution.run(|| false)?;
        no_stop = why_no_stop(arguments, &execution);
        if stub.wants_replay() || !has_stopped.load(Relaxed) {
            return Ok(exit_code::VALID);
        }

        execution.caveats().iter().filter(|_| ran.is_none()).for_each(|it| output::print_note(it));
        let digests = std::mem::take(&mut execution.digests);
        drop(execution);
        let plain = (ran.is_none() && end != End::Frozen).then(|| {
            let (_, ran) = seed::run(setup, &(), (seed, 1), false, &|| false);
            ran
        });
        let plain = plain.transpose()?;
        let Some(ran) = ran.or(plain.as_ref()) else { return Ok(exit_code::VALID) };

        let (code, (status, _)) = (compare(ran, end, &digests), ran.status());
        stub.finish(if code == exit_code::VALID { status } else { code });
        Ok(code)
    };

    let (nodes, note) = (vec![HOSTNAME.to_owned()], output::print_note);
    let scope = Scope { nodes, is_one_node: true, serving_since: 0, until: u64::MAX, note };
    let served = session::serve(scope, &mut replay, |attachment| {
        has_stopped.store(true, Relaxed);
        report_stop(&attachment.origin, HOSTNAME);
        Ok(foreground::run(attachment.gdb(&arguments.ex))?)
    })?;

    let Some(code) = served.client else {
        output::print_error(&no_stop);
        return Ok(exit_code::UNKNOWN);
    };
    let failure = ran.filter(|it| it.has_failed()).map(|it| it.status().0);
    Ok(failure.unwrap_or(if served.code == exit_code::VALID { code } else { served.code }))
}
