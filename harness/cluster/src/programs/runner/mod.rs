//! The runner: the client program of a run with test commands, or with command lines in its system
//! file.
//!
//! It is the harness's own binary with a hidden subcommand. It starts and kills the commands on
//! request, and checks the readiness of nodes. The coordinator decides when they run.

mod actions;
mod agent;
mod lines;
mod process;
mod protocol;
mod readiness;
mod send;
mod session;
mod sql;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead as _, BufReader, PipeReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ::protocol::any::{AnyReply, AnyRequest};
use ::protocol::{NodeId, error_code};
use rustix::process::{Pid, Signal, kill_process_group};
use serde::Deserialize as _;
use serde_json::{Value as Json, json};
use workloads::generator::{Generator, ModelRef};
use workloads::{Operation, Outcome, ReplyOutcome};

pub use self::protocol::{
    ActionStep, ActionSteps, Answer, ContainerState, Described, Exited, Lines, Lost, Readiness,
    Request, Spec, SqlTool, SqlTurn, Survey, Target, shows_fence,
};
use super::request_loop::{error_reply, serve_lines};
use super::{history_tally, http_client};
use crate::host::antithesis;
use crate::host::guardian::ExitStatus;
use crate::host::supervisor::container::POLL;
use crate::system::test_commands::{ENTRYPOINT, WORKLOAD};
use crate::time::nanos;
use process::{Output, Printed, capture, follow, spawn};
use readiness::listens;

/// The hidden subcommand. Its argument is the path of the [`Spec`].
pub const SUBCOMMAND: &str = "__commands";
/// The commands' working directory, relative to the run directory.
pub const DIRECTORY: &str = "commands";
/// The file or directory to which commands may write a history, relative to their working
/// directory.
pub const HISTORY: &str = "history";
/// The file that holds the [`Spec`] as JSON, relative to the commands' working directory.
pub const SPEC: &str = ".runner.json";

/// The environment variable that numbers the invocations.
const INVOCATION: &str = "WHITEWATER_INVOCATION";
/// The environment variable that marks health-check processes. They do not get [`INVOCATION`],
/// because a program that is both a health check and a driver may use that variable to detect its
/// role.
const HEALTH_CHECK: &str = "WHITEWATER_HEALTH_CHECK";

const SUCCESS: ExitStatus = ExitStatus::Code { code: 0 };

/// The invocation or health check to which a process on the commands' host belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    Invocation(u32),
    HealthCheck,
    Unknown,
}

impl Owner {
    /// Determines the owner from the contents of `/proc/PID/environ`.
    pub fn of(environ: &[u8]) -> Owner {
        let value = |name: &str| {
            let mut variables = environ.split(|byte| *byte == 0).flat_map(str::from_utf8);
            variables.find_map(|it| it.strip_prefix(name)?.strip_prefix('='))
        };
        match value(INVOCATION).and_then(|it| it.parse().ok()) {
            Some(number) => Owner::Invocation(number),
            None if value(HEALTH_CHECK).is_some() => Owner::HealthCheck,
            None => Owner::Unknown,
        }
    }
}

/// Runs the runner if `argv[1]` selects it.
pub fn run_if_asked() -> Option<ExitCode> {
    let mut args = std::env::args_os().skip(1);
    if args.next()? != SUBCOMMAND {
        return None;
    }
    let served = serve(args.next()?.as_ref()).inspect_err(|error| eprintln!("whitewater: {error}"));
    Some(served.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}

fn serve(path: &Path) -> io::Result<()> {
    let mut spec: Spec = serde_json::from_slice(&std::fs::read(path)?)?;
    let mut client = None;
    if let Some((argv, own)) = spec.client.take() {
        let mut command = Command::new(&argv[0]);
        command.env(HEALTH_CHECK, "1");
        let mut child =
            spawn(command.args(&argv[1..]).stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        client = child.stdin.take().map(|input| (input, own));
        std::thread::spawn(move || {
            let replies = BufReader::new(child.stdout.take().expect("it is piped")).lines();
            let _ = replies.map_while(Result::ok).try_for_each(|it| writeln!(io::stdout(), "{it}"));
            std::process::exit(child.wait().ok().and_then(|it| it.code()).unwrap_or(1));
        });
    }

    let is_own = |line: &String| {
        let Some((input, own)) = &mut client else { return true };
        let message: Json = serde_json::from_str(line).unwrap_or_default();
        own.iter().any(|it| message["body"]["type"] == **it) || writeln!(input, "{line}").is_err()
    };

    let runner = Runner {
        spec,
        began: Instant::now(),
        state: Mutex::default(),
        trials: Default::default(),
        connections: Default::default(),
        sql: Default::default(),
    };
    let runner: &Runner = Box::leak(Box::new(runner));
    if let Some(node) = &runner.spec.node {
        return runner.serve_as_agent(node);
    }

    if !runner.spec.entrypoint.is_empty() {
        std::thread::spawn(move || {
            while runner.unmet(&runner.spec.awaits).is_some() {
                std::thread::sleep(POLL);
            }
            let exit = runner.run(ENTRYPOINT, &runner.spec.entrypoint, 0);
            let exit = exit.map(|it| (nanos(runner.began.elapsed()), it));
            runner.state().entrypoint = Some(exit.map_err(|it| it.to_string()));
        });
    }

    let lines = io::stdin().lines().map_while(Result::ok).filter(is_own);
    serve_lines(
        lines,
        runner.spec.described.is_some() || runner.spec.sql.is_some(),
        move |node, message| match runner
            .spec
            .sql
            .as_ref()
            .filter(|_| is_for_tool(&message["body"]))
        {
            Some(tool) => runner.serve_sql(tool, node, message),
            None => runner.reply(node, &message["body"]),
        },
    );
    Ok(())
}

/// Whether the request is one that `[client.command]` or `[client.sql]` serves.
fn is_for_tool(request: &Json) -> bool {
    !Request::DESCRIBED_TYPES.iter().chain(&["after_start"]).any(|it| request["type"] == *it)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Runner {
    spec: Spec,
    began: Instant,
    state: Mutex<State>,
    trials: lines::Trials,
    connections: send::Connections,
    sql: sql::SqlState,
}

#[derive(Default)]
struct State {
    /// The process groups of running invocations.
    groups: BTreeMap<u32, Pid>,
    /// The invocations to kill. They are remembered because a kill can arrive before the start.
    killed: BTreeSet<u32>,
    /// When the ports of each incarnation were first tried.
    waits: BTreeMap<String, Instant>,
    /// The nodes that have opened an exposed port, with the time that they first needed.
    opened: BTreeMap<String, Duration>,
    /// The signs of readiness that were given up, by node.
    notes: BTreeMap<String, String>,
    /// The entrypoint's running time and exit, or its spawn error.
    entrypoint: Option<Result<(u64, Exited), String>>,
}

impl State {
    fn kill(&self) {
        for group in self.killed.iter().filter_map(|it| self.groups.get(it)) {
            let _ = kill_process_group(*group, Signal::KILL);
        }
    }
}

impl Runner {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn reply(&self, node: &str, body: &Json) -> Json {
        let kind = body["type"].as_str().unwrap_or_default();
        let is_clients = !Request::DESCRIBED_TYPES.contains(&kind);
        if let Some(lines) = self.spec.lines.as_ref().filter(|_| is_for_tool(body)) {
            return self.serve_line(lines, node, body);
        }
        if let Some(Described { http: Some(http), port, .. }) =
            self.spec.described.as_ref().filter(|_| is_clients)
        {
            return http_client::answer(
                self.connections.http(),
                &format!("http://{node}:{port}"),
                http,
                body,
            );
        }

        let failed =
            |error: io::Error| error_reply(error_code::TEMPORARILY_UNAVAILABLE, &error.to_string());
        self.answer(node, body).unwrap_or_else(failed)
    }

    fn answer(&self, node: &str, body: &Json) -> io::Result<Json> {
        let (request, mut reply) = (Request::deserialize(body)?, json!({ "type": "ok" }));
        let described = || self.spec.described.as_ref().ok_or(io::ErrorKind::Unsupported);
        match &request {
            Request::Send { .. }
                if described()?.nodes[node].tool.inside && self.spec.node.is_none() =>
            {
                reply = self.forward(node, &request);
            }
            Request::Send { commands, fence } => {
                reply = self
                    .send((described()?, node), commands, *fence)
                    .unwrap_or_else(|it| it.reply());
            }
            Request::ActionStep(step) => reply = self.act((described()?, node), step),

            Request::RunCommand { name, invocation } => {
                let exited = match self.spec.homes.get(name).filter(|_| self.spec.node.is_none()) {
                    Some(nodes) => {
                        let node = &nodes[*invocation as usize % nodes.len()];
                        self.run_in(node, &request)
                    }
                    None if self.spec.commands[name].is_empty() => {
                        self.await_entrypoint(*invocation)
                    }
                    None => self.run(name, &self.spec.commands[name], *invocation),
                };
                reply["exited"] = json!(exited?);
            }
            Request::KillCommands { invocations } => {
                let mut state = self.state();
                state.killed.extend(invocations);
                state.kill();
                drop(state);
                // An agent remembers a kill that overtakes the start of its command.
                let nodes = BTreeSet::from_iter(self.spec.homes.values().flatten());
                for node in nodes.into_iter().filter(|_| self.spec.node.is_none()) {
                    let _ = self.ask_agent(node, &request);
                }
            }
            Request::AwaitSetup => self.await_setup()?,
            Request::Survey => reply["survey"] = json!(self.survey()),
            Request::AfterStart { incarnation } => {
                self.connections.sessions().remove(node);
                self.check(node, *incarnation)?;
            }
            Request::Ping => {}
        }
        if matches!(request, Request::AwaitSetup | Request::Survey) {
            reply["notes"] = self.state().notes.values().cloned().collect();
        }
        Ok(reply)
    }

    fn survey(&self) -> Survey {
        let listening = self.spec.nodes.iter().filter(|(node, readiness)| match readiness {
            Readiness::Ports(ports) => listens(node, ports),
            // A passing health check says more than a port.
            Readiness::Container(it) => !it.has_check && !it.is_job && listens(node, &it.ports),
            Readiness::Command(_) => false,
        });
        let listening = listening.map(|(node, _)| NodeId::new(node)).collect();
        let exit = self.state().entrypoint.clone().and_then(Result::ok);
        let is_driver = self.spec.commands.values().any(Vec::is_empty);
        let entrypoint_failure = exit.filter(|(_, it)| it.status != SUCCESS && !is_driver);
        let history = history_tally::of(&self.spec.records.join(DIRECTORY).join(HISTORY));
        Survey { listening, entrypoint_failure, history }
    }

    /// Treats the running entrypoint as this invocation.
    fn await_entrypoint(&self, invocation: u32) -> io::Result<Exited> {
        loop {
            let mut state = self.state();
            if let Some(exit) = state.entrypoint.clone() {
                return exit.map(|it| it.1).map_err(io::Error::other);
            }
            if state.killed.contains(&invocation) {
                state.killed.insert(0);
                state.kill();
            }
            drop(state);
            std::thread::sleep(POLL);
        }
    }

    fn history_bytes(&self) -> u64 {
        let history = self.spec.records.join(DIRECTORY).join(HISTORY).metadata();
        history.ok().filter(|it| it.is_file()).map_or(0, |it| it.len())
    }

    /// A command in a new process group.
    fn command(&self, argv: &[String]) -> Command {
        let mut command = Command::new(&argv[0]);
        command.args(&argv[1..]).envs(&self.spec.env).current_dir(&self.spec.cwd).process_group(0);
        command
    }

    /// Fails only if the command cannot be started.
    fn run_once(&self, argv: &[String], stdin: &str, timeout: Duration) -> io::Result<Printed> {
        let mut command = self.command(argv);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = spawn(&mut command)?;

        // The command need not read its input.
        let _ = child.stdin.take().map(|mut it| it.write_all(stdin.as_bytes()));
        Ok(capture(child, timeout))
    }

    fn start(
        &self,
        argv: &[String],
        env: &BTreeMap<String, String>,
    ) -> io::Result<(Child, PipeReader)> {
        let (output, writer) = io::pipe()?;
        let mut command = self.command(argv);
        command.envs(env).stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
        Ok((spawn(&mut command)?, output))
    }

    fn run(&self, name: &str, argv: &[String], invocation: u32) -> io::Result<Exited> {
        // The Antithesis SDKs truncate their output file, so each invocation gets its own file.
        let mut env = BTreeMap::from([(INVOCATION.into(), invocation.to_string())]);
        let records = &self.spec.records;
        antithesis::prepare(records, records, invocation, &mut env).map_err(io::Error::other)?;
        let history_bytes = self.history_bytes();
        let (child, output) = self.start(argv, &env)?;
        self.state().groups.insert(invocation, Pid::from_child(&child));
        self.state().kill();
        let output = Output::new(output, Some(format!("{name}#{invocation}")));
        let exited = follow(child, output, usize::MAX);
        self.state().groups.remove(&invocation);
        Ok(Exited { history_bytes, ..exited? })
    }
}

/// The generator of a run with test commands. Its clients stay idle, so the probe is the only
/// request that is sent.
pub struct NoOperations;

impl Generator for NoOperations {
    fn judged_by(&self) -> ModelRef {
        ModelRef::model(WORKLOAD)
    }

    fn probe(&self) -> AnyRequest {
        Request::Ping.into()
    }

    fn next(&mut self, _: usize) -> Operation {
        Operation { f: "ping", key: None, value: Json::Null }
    }

    fn request(&self, _: usize, _: &Operation) -> AnyRequest {
        self.probe()
    }

    fn interpret(&self, _: usize, _: &Operation, _: &AnyReply) -> ReplyOutcome {
        ReplyOutcome::Done(Outcome::Ok(Json::Null))
    }

    fn completed(&mut self, _: usize, _: &Operation, _: &Outcome) {}

    fn last(&mut self, _: usize) -> Option<Operation> {
        None
    }

    fn look(&self, _: &Operation) -> Option<Operation> {
        None
    }
}
