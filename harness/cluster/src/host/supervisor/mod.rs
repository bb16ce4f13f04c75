//! The supervisor: the first process of a node that has `image`, `user`, `init` or `processes`.
//!
//! It is the harness's own binary, single-threaded, and runs inside the node's namespaces; in
//! lockstep it is traced like the product. It switches the user, runs `init`, and execs the main
//! command. It stays alive as a parent only for a node with an image or several processes.

pub mod container;
mod processes;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};

use nix::sched::{CloneFlags, unshare};
use nix::unistd::{getegid, geteuid};
use serde::{Deserialize, Serialize};

use super::guardian::ExitStatus;
use super::shell::quoted;
pub use processes::{Operation, Report, Request};

/// The hidden subcommand.
pub const SUBCOMMAND: &str = "__supervise";

/// The subdirectory of the node's directory that holds the files below. Power loss does not affect
/// it.
pub const DIRECTORY: &str = "supervisor";
/// The [`Spec`], as JSON.
pub const SPEC: &str = "spec.json";
/// A marker file that is non-empty once the node is initialised.
pub const INITIALIZED: &str = "initialized";
/// The output of the latest `init`. It is kept out of the node's log, which observers and `alarms`
/// match.
pub const INIT_LOG: &str = "init.log";
/// The [`ExitCause`] of the latest incarnation as JSON, or empty.
pub const EXIT_CAUSE: &str = "exit-cause.json";

/// The supervisor's configuration.
#[derive(Debug, Serialize, Deserialize)]
pub struct Spec {
    /// The uid and gid to switch to.
    pub user: Option<(u32, u32)>,
    /// The `init` commands; empty if the node is already initialised.
    pub init: Vec<Vec<String>>,
    /// The main process comes first.
    pub processes: Vec<Process>,
    /// Whether a fault on one process stays unconfirmed if a daemon may have escaped it, and a kill
    /// reaches children before their parents.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub checks_daemons: bool,
    /// Whether the node runs under the tracer.
    pub is_traced: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<container::Lifecycle>,
    /// The program that runs commands inside a node without an image.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub agent: Vec<String>,
    #[serde(default)]
    pub stop_signal: super::stop_signal::StopSignal,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Process {
    pub name: String,
    pub command: Vec<String>,
    /// Added to the supervisor's environment.
    pub env: BTreeMap<String, String>,
}

/// Why the supervisor exited.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExitCause {
    /// The supervisor could not switch the user or execute a program.
    Launch(String),
    /// A command of `init` failed.
    Init { command: String, status: ExitStatus },
    /// A process exited unexpectedly.
    Process { name: String, status: ExitStatus },
    /// The main process's status after the stop signal, once all processes have exited. Also the
    /// status of a container's command that was killed, or of a failed job.
    Terminated(ExitStatus),
    /// A container's command signalled `setup_complete`, and exited with 0.
    Completed,
}

/// Runs the supervisor if `argv[1]` selects it. Call this before starting any thread.
pub fn run_if_asked() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    let subcommand = arguments.next()?;
    if subcommand == container::SUBCOMMAND {
        let Err(why) = container::enter(arguments.map(|it| it.to_string_lossy().into_owned()));
        eprintln!("whitewater: {why}");
        return Some(ExitCode::from(126));
    }
    if subcommand != SUBCOMMAND {
        return None;
    }
    let directory = PathBuf::from(arguments.next()?);
    let Err(cause) = run(&directory);
    if let ExitCause::Launch(why) = &cause {
        eprintln!("whitewater: {why}");
    }
    record(&directory, &cause);
    Some(ExitCode::FAILURE)
}

fn record(directory: &Path, cause: &ExitCause) {
    let text = serde_json::to_vec(cause).expect("a cause is JSON");
    if let Err(error) = fs::write(directory.join(EXIT_CAUSE), text) {
        eprintln!("whitewater: cannot record {cause:?}: {error}");
    }
}

fn cannot<E: std::fmt::Display>(what: &str) -> impl FnOnce(E) -> ExitCause {
    move |error| ExitCause::Launch(format!("cannot {what}: {error}"))
}

fn run(directory: &Path) -> Result<std::convert::Infallible, ExitCause> {
    let spec = fs::read(directory.join(SPEC)).and_then(|text| Ok(serde_json::from_slice(&text)?));
    let spec: Spec = spec.map_err(cannot("read the supervisor's spec"))?;
    if let Some((uid, gid)) = spec.user {
        switch_user(uid, gid).map_err(cannot("create a user namespace for `user`"))?;
    }
    spec.container.iter().try_for_each(|it| it.prepare(&spec, directory))?;
    if !spec.init.is_empty() {
        initialize(&spec, directory)?;
    }
    container::start_agent(&spec.agent)?;
    spec.container.iter().try_for_each(|it| it.begin(&spec))?;
    let [main] = &spec.processes[..] else { return processes::supervise(&spec) };
    let error = command(&main.command).envs(&main.env).exec();
    Err(cannot(&format!("execute {}", main.command[0]))(error))
}

/// Creates a user namespace that maps the caller's ids to `uid` and `gid`, which needs no
/// privileges. The node's files then appear to belong to that user.
fn switch_user(uid: u32, gid: u32) -> io::Result<()> {
    let (own_uid, own_gid) = (geteuid(), getegid());
    unshare(CloneFlags::CLONE_NEWUSER)?;
    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", format!("{uid} {own_uid} 1"))?;
    fs::write("/proc/self/gid_map", format!("{gid} {own_gid} 1"))
}

fn initialize(spec: &Spec, directory: &Path) -> Result<(), ExitCause> {
    let log = File::options().append(true).open(directory.join(INIT_LOG));
    let log = log.map_err(cannot("open the log of `init`"))?;
    let output = || log.try_clone().map_err(cannot("duplicate a descriptor"));
    for argv in &spec.init {
        let mut child = spawn(
            command(argv)
                .envs(&spec.processes[0].env)
                .stdin(Stdio::null())
                .stdout(output()?)
                .stderr(output()?),
        )?;
        let status = child.wait().map_err(cannot("wait for `init`"))?;
        if !status.success() {
            let command = argv.iter().map(|it| quoted(it)).collect::<Vec<_>>().join(" ");
            return Err(ExitCause::Init { command, status: status.into() });
        }
    }
    // Make the files of `init` survive a simulated power loss. Only the tracer simulates power
    // loss, and it emulates sync(2). Without the tracer, the call would needlessly flush all the
    // host's file systems.
    if spec.is_traced {
        nix::unistd::sync();
    }
    fs::write(directory.join(INITIALIZED), "\n").map_err(cannot("record the end of `init`"))
}

fn command(argv: &[String]) -> Command {
    let mut command = Command::new(&argv[0]);
    command.args(&argv[1..]);
    command
}

#[expect(clippy::disallowed_methods, reason = "the supervisor process has no traced runs")]
fn spawn(command: &mut Command) -> Result<Child, ExitCause> {
    let spawned = command.spawn();
    spawned.map_err(cannot(&format!("execute {}", command.get_program().display())))
}
