//! `whitewater debug`: replays a lockstep run up to a chosen time, and inspects a node there with a
//! shell, gdb or a core dump.
//!
//! This file has the flags and the output. The mechanisms are in `crate::debug`.

pub(super) mod gdb;

use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, mpsc};

use anyhow::Context as _;
use clap::Args;
use engine::driver::sim::freeze::Frozen;
use protocol::NodeId;
use results::{Span, exit_code};
use search::executor::frontend::usage;
use search::replay::{Difference, Replay};
use search::run::UsageError;
use search::run::symptom::Moment;
use serde_json::{Value as Json, json};
use tracer::inspect::{Line, Request, Sink};

use super::scenario_flags::OverrideFlags;
use super::terminal::Terminal;
use super::{Format, help, output, runtime};
use crate::debug::recording::divergence;
use crate::debug::{Outcome, foreground, freeze, tools};

/// Flags of `debug`.
#[derive(Args)]
#[command(after_long_help = help::debug())]
pub struct Arguments {
    /// The directory of a lockstep run, such as `results/runs/latest`.
    run: PathBuf,
    /// Time since the start of the run [default: just before the first finding].
    #[arg(long, value_name = "TIME", value_parser = time)]
    at: Option<u64>,
    /// Run on from --at (default 0) to the node's first syscall or signal that contains TEXT.
    #[arg(long, value_name = "TEXT")]
    before: Option<String>,
    /// The node to inspect [default: all under gdb; else that of the finding, or the first].
    #[arg(long)]
    node: Option<String>,
    /// Run a command in the node's directory, instead of a shell.
    #[arg(long, value_name = "COMMAND", group = "tool")]
    exec: Option<String>,
    /// Start gdb. With unmodified binaries it can continue, forwards and backwards.
    #[arg(long, group = "tool")]
    gdb: bool,
    /// Run this gdb command and exit; repeatable. Implies --gdb.
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["exec", "pid", "listen"])]
    ex: Vec<String>,
    /// Wait for an editor's gdb, which connects with `source FILE` [default: whitewater.gdb].
    #[arg(long, value_name = "FILE")]
    #[arg(group = "tool", conflicts_with = "core")]
    listen: Option<Option<PathBuf>>,
    /// Print the node's process id for another debugger, and wait for Ctrl-C.
    #[arg(long, group = "tool")]
    pid: bool,
    /// Write a core dump of the node; needs gdb [default: core, or core.N if that exists].
    #[arg(long, value_name = "FILE")]
    core: Option<Option<PathBuf>>,
    /// Print the node's syscalls in this interval. --at defaults to its end.
    #[arg(long, value_name = "FROM..TO", value_parser = interval)]
    syscalls: Option<Range<u64>>,
    /// Override the recorded system, for example if its file has moved.
    #[arg(long)]
    #[arg(alias = "compose")]
    system: Option<String>,
    #[command(flatten)]
    overrides: OverrideFlags,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

impl Arguments {
    /// Nothing in a core dump shows who wrote it, so the default name replaces none.
    fn core_file(&self) -> Option<PathBuf> {
        let default = || results::derived::free_name("core".as_ref(), |_| false);
        self.core.clone().map(|named| named.unwrap_or_else(default))
    }

    /// A killed session leaves its script behind, which the next one replaces.
    fn listen_file(&self) -> Option<PathBuf> {
        let is_ours = results::derived::marked(crate::debug::session::CONNECTS);
        let default = || results::derived::free_name("whitewater.gdb".as_ref(), is_ours);
        self.listen.clone().map(|named| named.unwrap_or_else(default))
    }

    fn uses_gdb(&self) -> bool {
        self.gdb || !self.ex.is_empty()
    }

    fn needs_process(&self) -> bool {
        self.uses_gdb() || self.listen.is_some() || self.pid || self.core.is_some()
    }

    fn only_logs(&self) -> bool {
        self.syscalls.is_some()
            && !self.needs_process()
            && self.exec.is_none()
            && self.before.is_none()
    }
}

/// Parses a duration into nanoseconds. A number without a unit is in seconds, and is parsed exactly
/// to the nanosecond.
pub(super) fn time(text: &str) -> Result<u64, String> {
    match text.trim_suffix('s').parse::<f64>() {
        Ok(seconds) if seconds >= 0.0 => Ok((seconds * 1e9).round() as u64),
        _ => {
            let span = text.parse::<Span>().map_err(|error| error.to_string())?;
            Ok(span.0.as_nanos().try_into().unwrap_or(u64::MAX))
        }
    }
}

fn interval(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text.split_once("..").ok_or("expected FROM..TO, such as 1.5s..2s")?;
    Some(time(from)?..time(to)?)
        .filter(|it| !it.is_empty())
        .ok_or_else(|| "FROM must be before TO".to_owned())
}

pub(super) fn seconds(ns: u64) -> String {
    format!("{}.{:09}", ns / 1_000_000_000, ns % 1_000_000_000)
}

/// Replays the run to the stop point, and inspects it there. Returns the exit code.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    check(arguments)?;
    let replay = Replay::open(
        &arguments.run,
        arguments.system.as_deref(),
        &arguments.overrides.get(),
        &Terminal,
    )?;
    if !replay.prepared.backend().is_deterministic() {
        return Err(
            usage("only lockstep runs replay exactly: record one with --mode lockstep").into()
        );
    }

    if arguments.listen.is_some() {
        require_stub(&replay, "--listen")?;
    }

    let findings = replay.verdict().map_or_default(|it| Moment::all(&replay.recorded, &it));
    let finding = findings.iter().find(|it| Some(it.at) == arguments.at).or(findings.first());
    let index = node_index(arguments, &replay.manifest, finding)?;
    let node = &replay.manifest.nodes[index];
    let at = moment(arguments, replay.manifest.times.end, finding)?;

    let (sender, syscalls) = mpsc::channel();
    let format = arguments.format;
    let sink: Sink = Arc::new(move |Line { time, thread, text, .. }| match format {
        Format::Json => drop(sender.send(json!({ "time": time, "thread": thread, "text": text }))),
        Format::Text if output::lost().is_some() => foreground::interrupt(),
        Format::Text => output::print_line(format!("[pid {thread:5}] {} {text}", seconds(time))),
    });

    let mut request = Request { at, before: arguments.before.clone(), ..Request::default() };
    if (arguments.at, &arguments.before, &arguments.syscalls) == (None, &None, &None) {
        let own = finding.filter(|it| it.node.as_ref() == Some(node));
        request.before = own.and_then(|it| it.exit.clone());
    }
    request.log = arguments.syscalls.clone().map(|times| (times, sink));

    let report = |difference: Option<Difference>| {
        json!({
            "run": replay.recorded.id(), "node": node, "frozen": false, "same": difference.is_none(),
            "difference": difference.map(report_difference),
            "syscalls": arguments.syscalls.as_ref().map(|_| syscalls.try_iter().collect::<Json>()),
        })
    };

    output::print_step(&format!("replaying to {}s", seconds(at)));
    let wants_stub =
        (arguments.uses_gdb() || arguments.listen.is_some()) && arguments.core.is_none();
    if wants_stub
        && arguments.listen.is_none()
        && replay.prepared.backend().is_traced()
        && let Some(why) = crate::debug::tools::gdb_problem(false)
    {
        return Err(usage(why).into());
    }
    let code = match wants_stub && replay.prepared.backend().is_traced() {
        true => serve_gdb(arguments, &replay, index, request, &report)?,
        false => freeze_node(arguments, &replay, index, request, &report)?,
    };
    if let Some(code) = code.or(output::lost().map(|_| exit_code::VALID)) {
        return Ok(code);
    }

    output::print_error(&match &arguments.before {
        _ if foreground::is_interrupted() => "the replay was interrupted".to_owned(),
        Some(text) => format!("no syscall of {node} from {}s on contains {text:?}", seconds(at)),
        None if wants_stub => format!("{node} runs no server from {}s on", seconds(at)),
        None => format!("the replay ended before {}s", seconds(at)),
    });
    Ok(exit_code::UNKNOWN)
}

/// Makes the JSON report of the replay so far.
type Reporter<'a> = &'a dyn Fn(Option<Difference>) -> Json;

/// Returns the exit code, if the stop point was reached.
fn serve_gdb(
    arguments: &Arguments,
    replay: &Replay,
    node: usize,
    request: Request,
    reporter: Reporter,
) -> anyhow::Result<Option<u8>> {
    let window = gdb::Window {
        node,
        is_one_node: arguments.node.is_some(),
        request,
        until: u64::MAX,
        is_quiet: false,
    };
    let (nodes, mut report) = (&replay.manifest.nodes, reporter(None));
    let debugged = gdb::serve(replay, &window, |attachment| {
        gdb::attach(arguments, attachment, nodes[attachment.origin.host].as_str(), &mut report)
    })?;

    if arguments.format == Format::Json {
        report["same"] = json!(debugged.is_same);
        report["difference"] = json!(debugged.difference);
        report["syscalls"] = reporter(None)["syscalls"].take();
        output::print_json(&report);
    }
    Ok(debugged.client.map(|code| if debugged.is_same { code } else { exit_code::UNKNOWN }))
}

/// Returns the exit code, if the stop point was reached or is not needed.
fn freeze_node(
    arguments: &Arguments,
    replay: &Replay,
    node: usize,
    request: Request,
    reporter: Reporter,
) -> anyhow::Result<Option<u8>> {
    let at = request.at;
    let outcome = freeze(replay, node, request, &runtime()?, &|_| {}, &mut |frozen| {
        let difference =
            divergence(&replay.recorded, &frozen.run_dir, frozen.recorded_until).map_err(usage)?;
        let is_same = difference.is_none();
        if is_same {
            gdb::report_digest(None);
        } else {
            replay.accept_divergence()?;
        }
        let code =
            inspect(arguments, frozen, &replay.manifest.nodes[node], at, reporter(difference))?;
        Ok(if is_same { code } else { exit_code::UNKNOWN })
    })?;

    Ok(match outcome {
        Outcome::Inspected(code) => Some(code),
        Outcome::Cancelled => None,
        Outcome::Ended { difference, digest_holds } => {
            let is_same =
                difference.is_none() && gdb::report_digest(digest_holds) == exit_code::VALID;
            let mut report = reporter(difference);
            report["same"] = json!(is_same);
            if arguments.format == Format::Json {
                output::print_json(&report);
            }
            (is_same && arguments.only_logs()).then_some(exit_code::VALID)
        }
    })
}

/// Fails unless the tracer can serve gdb for this run, as `flag` requires.
pub(super) fn require_stub(replay: &Replay, flag: &str) -> Result<(), UsageError> {
    replay.require_lockstep(flag)?;
    match replay.prepared.backend().is_traced() {
        true => Ok(()),
        false => Err(usage(format!(
            "{flag} needs a run under ptrace. Without it, add a log line and replay: that does not move the schedule"
        ))),
    }
}

/// Rejects invalid arguments early, before the replay runs.
fn check(arguments: &Arguments) -> Result<(), UsageError> {
    if arguments.format == Format::Json && arguments.gdb && arguments.ex.is_empty() {
        return Err(usage("an interactive gdb has no JSON output: pass its commands with --ex"));
    }
    if arguments.syscalls.is_some() || arguments.before.is_some() {
        tracer::check_architecture().map_err(usage)?;
    }
    for (flag, file) in [("--core", &arguments.core_file()), ("--listen", &arguments.listen_file())]
    {
        let Some(file) = file else { continue };
        let file = std::path::absolute(file).map_err(usage)?;
        if (file.exists() && !file.is_file()) || !file.parent().is_some_and(|it| it.is_dir()) {
            return Err(usage(format!("{flag} must name a regular file in an existing directory")));
        }
    }
    if (arguments.uses_gdb() || arguments.core.is_some()) && which::which("gdb").is_err() {
        return Err(usage("gdb is not in PATH: install it, or use --pid with another debugger"));
    }
    Ok(())
}

fn node_index(
    arguments: &Arguments,
    manifest: &cluster::manifest::Manifest,
    finding: Option<&Moment>,
) -> Result<usize, UsageError> {
    let nodes = &manifest.nodes;
    let names: Vec<&str> = nodes.iter().map(NodeId::as_str).collect();
    // Node names become the names of directories that are created and removed.
    if let Some(name) = names.iter().find(|it| it.contains('/') || it.starts_with('.')) {
        return Err(usage(format!("run.json has an invalid node name: {name:?}")));
    }
    let found = finding.and_then(|it| it.node.as_ref()).filter(|it| nodes.contains(it));
    let name = arguments
        .node
        .as_deref()
        .or(found.or(nodes.first()).map(NodeId::as_str))
        .unwrap_or_default();
    let index = names.iter().position(|it| *it == manifest.node_named(name));
    index.ok_or_else(|| usage(format!("the run has no node {name:?}, only {}", names.join(", "))))
}

fn moment(
    arguments: &Arguments,
    end: Option<u64>,
    finding: Option<&Moment>,
) -> Result<u64, UsageError> {
    let Arguments { at, before, syscalls, .. } = arguments;
    let from = syscalls.as_ref().map(|times| times.start);
    if let Some(end) = end.filter(|end| from.max(*at) > Some(*end)) {
        return Err(usage(format!("the run ends at {}s", seconds(end))));
    }
    match (*at, syscalls, finding) {
        _ if before.is_some() => Ok(at.or(from).unwrap_or(0)),
        (Some(at), Some(times), _) if at < times.end => {
            Err(usage("--syscalls must not end after --at"))
        }
        (Some(at), ..) => Ok(at),
        (_, Some(times), _) => Ok(times.end),
        (.., Some(Moment { check, onset, at, .. })) => {
            output::print_progress(&format!("first finding: {check}, at {}s", seconds(*onset)));
            Ok(*at)
        }
        _ => Err(usage("the run has no finding: pass --at")),
    }
}

fn report_difference(Difference { of, file, line, time, recorded, now }: Difference) -> Json {
    let at = time.map_or_default(|time| format!(" at {}s", seconds(time)));
    output::print_note(&format!(
        "the replay diverged{at}, so this is not the recorded state. The first difference is in \
         {of}: {}:{line}",
        file.display()
    ));
    json!({ "of": of, "file": file.to_string_lossy(), "line": line, "time": time, "recorded": recorded, "now": now })
}

/// Runs the requested tools, and returns their exit code.
fn inspect(
    arguments: &Arguments,
    frozen: &Frozen,
    node: &NodeId,
    at: u64,
    mut report: Json,
) -> anyhow::Result<u8> {
    let (pid, is_json) = (tools::main_process(&frozen.node), arguments.format == Format::Json);
    let hit = frozen.node.hit.as_ref().map(|hit| &hit.line);
    let at = hit.map_or(at, |line| line.time);
    let state = pid.map_or("down".to_owned(), |pid| format!("process {pid}"));
    output::print_progress(&format!("frozen at {}s; {node} is {state}", seconds(at)));
    if let Some(line) = hit {
        output::print_command(&format!("before {}", line.text));
    }

    if pid.is_none() && arguments.needs_process() {
        return Err(usage(format!(
            "{node} is down: inspect its files with --exec, or pass an earlier --at"
        ))
        .into());
    }

    report["frozen"] = json!(true);
    report["at"] = json!(at);
    report["before"] = json!(hit.map(|line| &line.text));
    report["pid"] = json!(pid);
    report["pids"] = json!(frozen.node.processes);

    if let (Some(pid), Some(path)) = (pid, &arguments.core_file()) {
        tools::core(frozen, pid, path)
            .with_context(|| format!("cannot write {}", path.display()))?;
        let executable = tools::executable(pid);
        output::print_progress(&format!(
            "wrote {}, a core dump of {}",
            path.display(),
            executable.display()
        ));
        report["core"] = json!(path.to_string_lossy());
        report["executable"] = json!(executable.to_string_lossy());
    }

    let command = match (pid, arguments.exec.as_deref()) {
        (Some(pid), _) if arguments.uses_gdb() => Some(tools::attach(frozen, pid, &arguments.ex)?),
        (_, Some(line)) => Some(tools::shell(frozen, node, Some(line))?),
        _ if is_json || arguments.needs_process() || arguments.syscalls.is_some() => None,
        _ => {
            output::print_progress(&format!("starting a shell in a copy of {node}'s directory"));
            Some(tools::shell(frozen, node, None)?)
        }
    };

    let code = match command {
        Some(command) => run_tool(command, arguments.format, &mut report)?,
        None => exit_code::VALID,
    };

    if is_json {
        output::print_json(&report);
    }
    if let Some(pid) = pid.filter(|_| arguments.pid) {
        if !is_json {
            output::print_line(pid);
        }
        output::print_progress(
            "attach a debugger, but do not continue: a frozen node would crash. Ctrl-C ends the cluster",
        );
        foreground::wait_for_interrupt_or(|| false);
    }
    Ok(code)
}

/// Runs a command, and returns its exit code. In JSON, its output goes to the report.
fn run_tool(command: Command, format: Format, report: &mut Json) -> anyhow::Result<u8> {
    if format == Format::Text {
        return Ok(foreground::run(command)?);
    }
    let (code, output) = foreground::capture(command)?;
    report["command"] = json!({ "exit_code": code, "output": output });
    Ok(code)
}
