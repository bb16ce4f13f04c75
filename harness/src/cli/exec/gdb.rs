//! Runs one seed up to a stop point, freezes the command there, and attaches gdb.

use std::sync::Arc;

use anyhow::Context as _;
use nix::sys::signal::Signal;
use results::exit_code;
use tracer::Exit;
use tracer::inspect::Request;

use super::Arguments;
use super::seed::{Ran, pass_on};
use crate::cli::debug::{EXIT_DELAY_NS, seconds};
use crate::cli::output;
use crate::debug::{foreground, tools};
use crate::driver::sim::freeze::Stopped;
use crate::exec::{End, Setup, Sink, Stop};
use crate::search::interrupts::Interrupts;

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

/// Attaches gdb. `ran` is the seed's earlier run: if that run failed, returns its exit code, and
/// otherwise the exit code of gdb.
pub fn attach(
    arguments: &Arguments,
    setup: &Setup,
    seed: u64,
    ran: Option<&Ran>,
    interrupts: &Interrupts,
) -> anyhow::Result<u8> {
    output::print_step(&format!("running seed {seed} for gdb"));
    let is_silent = ran.is_some() || arguments.quiet;
    let sink: Sink = if is_silent { Arc::new(|_, _| {}) } else { Arc::new(pass_on) };
    let mut execution = setup.start(seed, Some(moment(arguments, ran)), &sink)?;
    let end = execution.run(|| interrupts.was_signalled())?;

    execution.caveats().iter().filter(|_| ran.is_none()).for_each(|it| output::print_note(it));
    let has_diverged = ran.is_some_and(|it| !it.digests.starts_with(&execution.digests));
    if has_diverged {
        output::print_note("this run differs from the first; --repeat 2 names the cause");
    }

    let (at, machine) = (seconds(execution.machine.now()), &mut execution.machine);
    if end != End::Frozen {
        output::print_error(&match &arguments.site {
            _ if end == End::Cancelled => "the run was interrupted".to_owned(),
            Some(site) if machine.coverage().all(|it| it.0.find(site).is_empty()) => {
                format!("the command has no site {site:?}: see `whitewater list sites --binary`")
            }
            _ => format!("the run ended at {at}s without a stop: choose --at, --before or --site"),
        });
        return Ok(exit_code::UNKNOWN);
    }

    let (processes, hit) = machine.release()?;
    output::print_progress(&match &hit {
        Some(hit) => format!("frozen at {}s, before {}", seconds(hit.line.time), hit.line.text),
        None => format!("frozen at {at}s"),
    });

    let stopped = Stopped { processes, main: Vec::new(), hit };
    tools::wait_until_stopped(&stopped)?;
    let pid = tools::main_process(&stopped).context("the command has no process")?;
    let gdb = tools::gdb(execution.scratch.path(), &stopped, pid, &arguments.ex)?;
    foreground::catch_signals(true);
    let code = foreground::run(gdb)?;
    foreground::catch_signals(false);

    let failure = ran.filter(|it| it.has_failed()).map(|it| it.status().0);
    Ok(failure.unwrap_or(if has_diverged { exit_code::UNKNOWN } else { code }))
}
