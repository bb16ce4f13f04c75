//! The client program of a run with test commands. It starts and kills them on request, and checks
//! the readiness of nodes. The coordinator decides when they run.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, BufRead as _, BufReader, PipeReader, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, poll};
use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use protocol::error_code;
use results::assertions::sdk_files;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use workloads::generator::{Generator, ModelRef};
use workloads::{Operation, Outcome, ReplyOutcome};

use super::history_tally;
use super::request_loop::{error_reply, serve_lines};
use crate::host::guardian::ExitStatus;
use crate::host::supervisor::container::{HEALTH_LOG, READY};
use crate::host::{antithesis, supervisor};
use crate::manifest::Outcomes;
use crate::system::test_commands::WORKLOAD;
use crate::time::nanos;

/// The hidden subcommand. Its argument is the path of the [`Spec`].
pub const SUBCOMMAND: &str = "__commands";
/// The commands' working directory, relative to the run directory.
pub const DIRECTORY: &str = "commands";
/// The file or directory to which commands may write a history, relative to their working
/// directory.
pub const HISTORY: &str = "history";
/// The file that holds the [`Spec`] as JSON, relative to the commands' working directory.
pub const SPEC: &str = ".runner.json";

/// The name of the main command of the tests' image.
pub const ENTRYPOINT: &str = "entrypoint";
/// The environment variable that numbers the invocations.
const INVOCATION: &str = "WHITEWATER_INVOCATION";
/// The environment variable that marks health-check processes. They do not get [`INVOCATION`],
/// because a program that is both a health check and a driver may use that variable to detect its
/// role.
const HEALTH_CHECK: &str = "WHITEWATER_HEALTH_CHECK";

/// Longer lines of output are split.
const LINE_BYTES_MAX: usize = 16 << 10;
/// Limits on the output that is quoted for a failed command.
const TAIL_LINES: usize = 20;
const TAIL_LINE_CHARS: usize = 300;
/// The poll interval for a command's exit, in case a background process keeps its output open.
const EXIT_POLL_MS: u16 = 250;
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// `commands.ready` is killed after this many polls without output.
const READY_POLLS: usize = 40;
/// The timeout for an optional sign of readiness: an exposed port, or `setup_complete`.
const GRACE: Duration = Duration::from_secs(20);

const SUCCESS: ExitStatus = ExitStatus::Code { code: 0 };

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Spec {
    /// The argv of each command, by name.
    pub commands: BTreeMap<String, Vec<String>>,
    pub env: BTreeMap<String, String>,
    pub cwd: PathBuf,
    /// The main command of the tests' image. It runs concurrently with the tests, as invocation 0.
    pub entrypoint: Vec<String>,
    /// The parent of the Antithesis SDK's output directory.
    pub records: PathBuf,
    pub nodes: BTreeMap<String, Readiness>,
    /// The argv of the system's own client program, and the request types that are not forwarded to
    /// it.
    pub client: Option<(Vec<String>, Vec<String>)>,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Readiness {
    /// The node accepts a connection on one of these ports, or the list is empty.
    Ports(Vec<u16>),
    Command(Vec<String>),
    /// The node's supervisor has signalled readiness, and one of these ports is open or `GRACE` has
    /// passed.
    Container(Vec<u16>),
}

/// The requests that the runner serves.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Request {
    /// Answered with [`Exited`].
    RunCommand {
        name: String,
        invocation: u32,
    },
    KillCommands {
        invocations: Vec<u32>,
    },
    /// Answered with [`Survey`].
    Survey,
    Ping,
    AfterStart {
        incarnation: u32,
    },
}

impl Request {
    pub const OWN_TYPES: [&str; 4] = ["run_command", "kill_commands", "survey", "ping"];
}

impl From<Request> for AnyRequest {
    fn from(request: Request) -> AnyRequest {
        let mut fields = json!(request);
        let kind = fields.as_object_mut().and_then(|it| it.remove("type")).unwrap_or_default();
        AnyRequest::new(kind.as_str().unwrap_or_default(), fields)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Exited {
    pub status: ExitStatus,
    /// The last lines of the command's output.
    pub tail: Vec<String>,
    /// The length of the history file when the command started.
    pub history_bytes: u64,
}

/// The state of the nodes' ports, the tests' entrypoint and the history.
#[derive(Debug, Serialize, Deserialize)]
pub struct Survey {
    /// The nodes whose readiness depends on ports, and that listen on one of them.
    pub listening: Vec<NodeId>,
    /// When and how the entrypoint failed, if it did.
    pub entrypoint_failure: Option<(u64, Exited)>,
    /// The outcomes in the history so far, by kind of operation.
    pub history: BTreeMap<String, Outcomes>,
}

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
    let runner: &Runner = Box::leak(Box::new(Runner { spec, state: Mutex::default() }));
    if !runner.spec.entrypoint.is_empty() {
        let began = Instant::now();
        std::thread::spawn(move || {
            let exit = runner.run(ENTRYPOINT, &runner.spec.entrypoint, 0);
            let exit = exit.map(|it| (nanos(began.elapsed()), it)).map_err(|it| it.to_string());
            runner.state().entrypoint = Some(exit);
        });
    }
    let lines = io::stdin().lines().map_while(Result::ok).filter(is_own);
    serve_lines(lines, move |node, message| match runner.answer(node, &message["body"]) {
        Ok(reply) => reply,
        Err(error) => error_reply(error_code::TEMPORARILY_UNAVAILABLE, &error.to_string()),
    });
    Ok(())
}

struct Runner {
    spec: Spec,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The process groups of running invocations.
    groups: BTreeMap<u32, Pid>,
    /// The invocations to kill. They are remembered because a kill can arrive before the start.
    killed: BTreeSet<u32>,
    waits: BTreeMap<String, Instant>,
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
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn answer(&self, node: &str, body: &Json) -> io::Result<Json> {
        match Request::deserialize(body)? {
            Request::RunCommand { name, invocation } => {
                let exited = self.run(&name, &self.spec.commands[&name], invocation)?;
                return Ok(json!({ "type": "ok", "exited": exited }));
            }
            Request::Survey => return Ok(json!({ "type": "ok", "survey": self.survey() })),
            Request::KillCommands { invocations } => {
                let mut state = self.state();
                state.killed.extend(invocations);
                state.kill();
            }
            Request::AfterStart { incarnation: 0 } => {
                self.check(node, 0).and_then(|()| self.check_entrypoint())?
            }
            Request::AfterStart { incarnation } => self.check(node, incarnation)?,
            Request::Ping => {}
        }
        Ok(json!({ "type": "ok" }))
    }

    fn survey(&self) -> Survey {
        let listening = self.spec.nodes.iter().filter(|(node, readiness)| match readiness {
            Readiness::Ports(ports) | Readiness::Container(ports) => listens(node, ports),
            Readiness::Command(_) => false,
        });
        let listening = listening.map(|(node, _)| NodeId::new(node)).collect();
        let exit = self.state().entrypoint.clone().and_then(Result::ok);
        let entrypoint_failure = exit.filter(|(_, it)| it.status != SUCCESS);
        let history = history_tally::of(&self.spec.records.join(DIRECTORY).join(HISTORY));
        Survey { listening, entrypoint_failure, history }
    }

    /// Whether [`GRACE`] has passed since the first call with this key.
    fn has_waited(&self, key: &str) -> bool {
        self.state().waits.entry(key.to_owned()).or_insert_with(Instant::now).elapsed() > GRACE
    }

    /// Fails while the entrypoint is still setting up the test, or if it has failed.
    fn check_entrypoint(&self) -> io::Result<()> {
        let has_signal =
            |path| std::fs::read_to_string(path).is_ok_and(|it| it.contains("antithesis_setup"));
        let exit = self.state().entrypoint.clone();
        if self.spec.entrypoint.is_empty()
            || sdk_files(&self.spec.records, 0).into_iter().any(has_signal)
        {
            return Ok(());
        }
        let failed = |why| Err(io::Error::other(format!("the tests' entrypoint failed: {why}")));
        match exit {
            Some(Ok((_, Exited { status: SUCCESS, .. }))) => Ok(()),
            Some(Ok((_, Exited { status, .. }))) => failed(format!("{status}; see client.log")),
            Some(Err(why)) => failed(why),
            None if self.has_waited("entrypoint") => Ok(()),
            None => Err(io::Error::other("the tests' entrypoint has not signalled setup_complete")),
        }
    }

    /// Fails unless this incarnation of the node is ready.
    fn check(&self, node: &str, incarnation: u32) -> io::Result<()> {
        let closed = |ports: &[u16]| {
            (!listens(node, ports) && !ports.is_empty())
                .then(|| format!("nothing listens on {ports:?}"))
        };
        let marker = format!("{node}.{incarnation}");
        let problem = match &self.spec.nodes[node] {
            Readiness::Ports(ports) => closed(ports),
            Readiness::Container(_) if !self.spec.records.join(READY).join(&marker).exists() => {
                Some(
                    match std::fs::read_to_string(
                        self.spec.records.join(READY).join(format!("{node}{HEALTH_LOG}")),
                    ) {
                        Ok(log) => format!(
                            "its health check fails: {}",
                            log.lines().last().unwrap_or_default()
                        ),
                        Err(_) => {
                            "it waits for `depends_on`, or its job has not completed".to_owned()
                        }
                    },
                )
            }
            Readiness::Container(ports) => closed(ports).filter(|_| !self.has_waited(&marker)),
            Readiness::Command(argv) => {
                let env = BTreeMap::from([(HEALTH_CHECK.into(), "1".into())]);
                let (child, output) = self.start(argv, &env)?;
                let Exited { status, tail, .. } =
                    follow(child, Output::new(output, None), READY_POLLS)?;
                let last_line = tail.last().map_or("", String::as_str);
                (status != SUCCESS).then(|| format!("`ready`: {status}: {last_line}"))
            }
        };
        problem.map_or(Ok(()), |why| Err(io::Error::other(why)))
    }

    fn start(
        &self,
        argv: &[String],
        env: &BTreeMap<String, String>,
    ) -> io::Result<(Child, PipeReader)> {
        let (output, writer) = io::pipe()?;
        let mut command = Command::new(&argv[0]);
        command.args(&argv[1..]).envs(&self.spec.env).envs(env).current_dir(&self.spec.cwd);
        command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).process_group(0);
        Ok((spawn(&mut command)?, output))
    }

    fn run(&self, name: &str, argv: &[String], invocation: u32) -> io::Result<Exited> {
        // The Antithesis SDKs truncate their output file, so each invocation gets its own file.
        let mut env = BTreeMap::from([(INVOCATION.into(), invocation.to_string())]);
        let records = &self.spec.records;
        antithesis::prepare(records, records, invocation, &mut env).map_err(io::Error::other)?;
        let history = records.join(DIRECTORY).join(HISTORY).metadata();
        let history_bytes = history.ok().filter(|it| it.is_file()).map_or(0, |it| it.len());
        let (child, output) = self.start(argv, &env)?;
        self.state().groups.insert(invocation, Pid::from_child(&child));
        self.state().kill();
        let output = Output::new(output, Some(format!("{name}#{invocation}")));
        let exited = follow(child, output, usize::MAX);
        self.state().groups.remove(&invocation);
        Ok(Exited { history_bytes, ..exited? })
    }
}

/// Whether the node accepts a connection on one of these ports.
fn listens(node: &str, ports: &[u16]) -> bool {
    let mut addresses = ports.iter().flat_map(|it| (node, *it).to_socket_addrs()).flatten();
    addresses.any(|it| TcpStream::connect_timeout(&it, CONNECT_TIMEOUT).is_ok())
}

#[expect(clippy::disallowed_methods, reason = "the runner process has no traced runs")]
fn spawn(command: &mut Command) -> io::Result<Child> {
    command.spawn().map_err(|error| {
        let program = Path::new(command.get_program());
        let hint = if program.is_file() { "; check its `#!` line and line endings" } else { "" };
        io::Error::other(format!("cannot execute {}: {error}{hint}", program.display()))
    })
}

/// Logs a child's output until the child exits. Kills the child after `idle_max` polls without
/// output.
fn follow(mut child: Child, mut output: Output, idle_max: usize) -> io::Result<Exited> {
    let mut idle = 0;
    while output.is_open && child.try_wait()?.is_none() {
        idle += usize::from(!output.read(EXIT_POLL_MS));
        if idle == idle_max {
            let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
        }
    }
    let status = supervisor::exit_status(child.wait()?);
    // The first read drains the pipe, and the second sees EOF.
    let _ = output.read(0) && output.read(0);
    let tail = std::mem::take(&mut output.tail).into();
    if output.is_open {
        std::thread::spawn(move || {
            while output.is_open {
                output.read(u16::MAX);
            }
        });
    }
    Ok(Exited { status, tail, history_bytes: 0 })
}

/// The stdout and stderr of a command.
struct Output {
    pipe: PipeReader,
    is_open: bool,
    /// The prefix of its lines in the log. `None` disables logging.
    label: Option<String>,
    partial: Vec<u8>,
    tail: VecDeque<String>,
}

impl Output {
    fn new(pipe: PipeReader, label: Option<String>) -> Output {
        Output { pipe, is_open: true, label, partial: Vec::new(), tail: VecDeque::new() }
    }

    /// Returns whether there was data.
    fn read(&mut self, timeout_ms: u16) -> bool {
        let mut fds = [PollFd::new(self.pipe.as_fd(), PollFlags::POLLIN)];
        if !self.is_open || poll(&mut fds, timeout_ms) != Ok(1) {
            return false;
        }
        let mut buffer = vec![0; 64 << 10];
        let length = self.pipe.read(&mut buffer).unwrap_or(0);
        self.is_open = length > 0;
        self.partial.extend(&buffer[..length]);
        let end = match self.is_open && self.partial.len() < LINE_BYTES_MAX + length {
            true => memchr::memrchr(b'\n', &self.partial).map_or(0, |at| at + 1),
            false => self.partial.len(),
        };
        let mut log = String::new();
        for line in String::from_utf8_lossy(self.partial.drain(..end).as_slice()).lines() {
            log.extend(self.label.as_ref().map(|label| format!("{label}: {line}\n")));
            self.tail.push_back(line.chars().take(TAIL_LINE_CHARS).collect());
        }
        self.tail.drain(..self.tail.len().saturating_sub(TAIL_LINES));
        // The harness detects a full disk when its own writes fail.
        let _ = io::stderr().write_all(log.as_bytes());
        self.is_open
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
