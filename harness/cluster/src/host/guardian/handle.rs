//! The harness's handle to the guardian: spawns it, sends commands, receives events, and detects
//! its death.

use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream as StdUnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Interest};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;

use super::fds;
use super::message::{GuardianCommand, GuardianEvent, Mode, StartNode};
use super::process::Process;
use super::sweep::{SweepReport, become_subreaper, register, sweep, unregister};
use super::{MODE_VARIABLE, SUBCOMMAND};

/// The capacity of the command queue.
const COMMANDS_MAX: usize = 1024;

/// The capacity of the event queue. When it is full, the guardian blocks.
const EVENTS_MAX: usize = 1024;

/// The startup timeout, long enough for a heavily loaded host.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// How to start a guardian.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Forces a mode. `None`: use [`MODE_VARIABLE`], or else a namespace if permitted.
    pub mode: Option<Mode>,
    /// The `whitewater` binary to execute. `None`: the current executable. Tests and other programs
    /// that only link this library must set it.
    pub program: Option<PathBuf>,
}

/// A failure to start or reach the guardian.
#[derive(Debug, thiserror::Error)]
pub enum GuardianError {
    /// [`MODE_VARIABLE`] names an unknown mode.
    #[error("read the environment variable {MODE_VARIABLE}: {0}")]
    Mode(String),
    /// Becoming a subreaper, or creating a socket or pipe, failed.
    #[error("prepare for a guardian: {0}")]
    Prepare(#[source] io::Error),
    /// The guardian's binary could not be executed.
    #[error("start the guardian {program}: {source}")]
    Spawn { program: PathBuf, source: io::Error },
    /// The guardian exited, timed out or violated the protocol before it was ready.
    #[error("start the guardian {program}: {why}")]
    NotReady { program: PathBuf, why: String },
    /// The kernel denied an operation that the requested mode needs.
    #[error("start the guardian in {mode} mode: {why}")]
    Refused { mode: Mode, why: String },
    /// The guardian has exited. Its last event gives the cause.
    #[error("reach the guardian: it has exited")]
    Gone,
    /// The command queue is full, which means that the guardian is not being scheduled.
    #[error("reach the guardian: {COMMANDS_MAX} commands are queued")]
    Overrun,
    /// A command holds a path that is not UTF-8.
    #[error("write to the guardian: {0}")]
    Encode(String),
}

/// The harness's ends of a node's pipes.
#[derive(Debug)]
pub struct NodePipes {
    /// The node's stdin.
    pub input: std::io::PipeWriter,
    /// The node's stdout.
    pub output: std::io::PipeReader,
}

/// An encoded command and its attached descriptors.
#[derive(Debug)]
struct QueuedCommand {
    line: Vec<u8>,
    descriptors: Vec<OwnedFd>,
}

/// A running guardian. Dropping it terminates the guardian and all its descendants.
#[derive(Debug)]
pub struct Guardian {
    commands: mpsc::Sender<QueuedCommand>,
    mode: Mode,
    /// The spawned child. In namespace mode, the guardian itself is a fork of that child.
    child_pid: i32,
    host_pid: i32,
    note: String,
    run_tag: String,
    since_ticks: u64,
}

impl Guardian {
    /// Starts a guardian and waits until it is ready. Needs a tokio runtime with I/O and time.
    ///
    /// Events arrive in order: `Ready` first, `Finished` or `Died` last. The channel closes after
    /// the guardian has been reaped.
    ///
    /// # Errors
    /// No guardian could be started in any allowed mode.
    pub async fn spawn(
        options: Options,
    ) -> Result<(Guardian, mpsc::Receiver<GuardianEvent>), GuardianError> {
        become_subreaper().map_err(GuardianError::Prepare)?;
        let forced = match options.mode {
            Some(mode) => Some(mode),
            None => forced_by_environment()?,
        };
        let program = options.program.unwrap_or_else(|| PathBuf::from("/proc/self/exe"));
        if let Some(mode) = forced {
            return launch(&program, mode, String::new()).await;
        }
        match launch(&program, Mode::Namespace, String::new()).await {
            Err(GuardianError::Refused { why, .. }) => launch(&program, Mode::Subreaper, why).await,
            other => other,
        }
    }

    /// Queues a command. The guardian executes commands in order.
    ///
    /// # Errors
    /// [`GuardianError::Gone`], [`GuardianError::Overrun`], [`GuardianError::Encode`].
    pub fn send(&self, command: GuardianCommand) -> Result<(), GuardianError> {
        self.enqueue(command, Vec::new())
    }

    /// Starts a node with pipes as stdin and stdout, and returns their other ends. The node reads
    /// EOF when `input` is dropped; `output` reaches EOF when the node and all processes that
    /// inherited the pipe have exited.
    ///
    /// # Errors
    /// As [`Guardian::send`], and [`GuardianError::Prepare`] if a pipe cannot be created.
    pub fn start_piped(&self, mut start: StartNode) -> Result<NodePipes, GuardianError> {
        start.is_piped = true;
        let (node_input, input) = std::io::pipe().map_err(GuardianError::Prepare)?;
        let (output, node_output) = std::io::pipe().map_err(GuardianError::Prepare)?;
        let descriptors = vec![OwnedFd::from(node_input), OwnedFd::from(node_output)];
        self.enqueue(GuardianCommand::Start(start), descriptors)?;
        Ok(NodePipes { input, output })
    }

    /// Starts a node with the descriptors that `start` announces: stdin and stdout if it is piped,
    /// then its network namespace if it has one.
    ///
    /// # Errors
    /// As [`Guardian::send`].
    pub fn start_with(
        &self,
        start: StartNode,
        descriptors: Vec<OwnedFd>,
    ) -> Result<(), GuardianError> {
        self.enqueue(GuardianCommand::Start(start), descriptors)
    }

    fn enqueue(
        &self,
        command: GuardianCommand,
        descriptors: Vec<OwnedFd>,
    ) -> Result<(), GuardianError> {
        let mut line = serde_json::to_vec(&command)
            .map_err(|error| GuardianError::Encode(error.to_string()))?;
        line.push(b'\n');
        self.commands.try_send(QueuedCommand { line, descriptors }).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => GuardianError::Overrun,
            mpsc::error::TrySendError::Closed(_) => GuardianError::Gone,
        })
    }

    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// The guardian's pid in the harness's pid namespace.
    pub fn host_pid(&self) -> i32 {
        self.host_pid
    }

    /// Why the guardian fell back to subreaper mode, or empty.
    pub fn note(&self) -> &str {
        &self.note
    }

    /// Sends SIGKILL to a guardian that is stopped or stuck. Call this only while the event channel
    /// is open: afterwards the process has been reaped, and its pid may be reused.
    pub fn kill(&self) {
        // In namespace mode, the forked guardian then gets its parent-death signal.
        let pid = nix::unistd::Pid::from_raw(self.child_pid);
        let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL);
    }

    /// Kills the processes that a dead guardian left behind, and blocks until they have exited. A
    /// sweep already precedes `Died`. It is safe to repeat, also while the guardian lives.
    pub fn sweep(&self) -> SweepReport {
        sweep(&self.run_tag, self.since_ticks)
    }
}

fn forced_by_environment() -> Result<Option<Mode>, GuardianError> {
    match std::env::var_os(MODE_VARIABLE) {
        None => Ok(None),
        Some(value) => value.to_string_lossy().parse().map(Some).map_err(GuardianError::Mode),
    }
}

/// A tag that is unique among all guardians of this host, dead or alive: the pid and start time
/// identify this process, and the counter identifies the guardian.
fn new_run_tag() -> String {
    static COUNTER: AtomicU64 = AtomicU64::new(0);
    let pid = std::process::id();
    let start_ticks = Process::read(pid.cast_signed()).map_or(0, |own| own.start_ticks);
    format!("{pid}.{start_ticks}.{}", COUNTER.fetch_add(1, Ordering::Relaxed))
}

async fn launch(
    program: &PathBuf,
    mode: Mode,
    note: String,
) -> Result<(Guardian, mpsc::Receiver<GuardianEvent>), GuardianError> {
    let run_tag = new_run_tag();
    let (ours, theirs) = StdUnixStream::pair().map_err(GuardianError::Prepare)?;
    ours.set_nonblocking(true).map_err(GuardianError::Prepare)?;
    let child = register(|| {
        tracer::spawn(
            Command::new(program)
                .arg0("whitewater")
                .args([SUBCOMMAND, &mode.to_string(), &run_tag])
                .stdin(Stdio::from(OwnedFd::from(theirs)))
                .stdout(Stdio::null()),
        )
    });
    let child =
        child.map_err(|source| GuardianError::Spawn { program: program.clone(), source })?;
    let child_pid = child.id().cast_signed();
    let reaper = Reaper::new(child, run_tag.clone());
    let since_ticks = reaper.since_ticks;
    let (read, write) = UnixStream::from_std(ours).map_err(GuardianError::Prepare)?.into_split();
    let mut lines = BufReader::new(read);

    let first = tokio::time::timeout(READY_TIMEOUT, next_event(&mut lines)).await;
    let not_ready = |why: String| GuardianError::NotReady { program: program.clone(), why };
    let host_pid = match first {
        Ok(Ok(Some(GuardianEvent::Ready { host_pid, .. }))) => host_pid,
        Ok(Ok(Some(GuardianEvent::Refused { why }))) => {
            reaper.wait().await;
            return Err(GuardianError::Refused { mode, why });
        }
        Ok(Ok(Some(other))) => {
            return Err(not_ready(format!("unexpected first message {other:?}")));
        }
        Ok(Ok(None)) => {
            let exit = reaper.wait().await;
            return Err(not_ready(format!("it exited before it was ready ({exit})")));
        }
        Ok(Err(error)) => {
            return Err(not_ready(format!("protocol error: {error}")));
        }
        Err(_) => {
            return Err(not_ready(format!(
                "it was not ready within {} s",
                READY_TIMEOUT.as_secs()
            )));
        }
    };

    let (commands, commands_rx) = mpsc::channel(COMMANDS_MAX);
    let (events_tx, events) = mpsc::channel(EVENTS_MAX);
    let ready = GuardianEvent::Ready { mode, host_pid, note: note.clone() };
    // The channel is still empty, so the send cannot fail for lack of capacity.
    let _ = events_tx.try_send(ready);
    tokio::spawn(write_commands(write, commands_rx));
    tokio::spawn(read_events(lines, events_tx, reaper));
    Ok((Guardian { commands, mode, child_pid, host_pid, note, run_tag, since_ticks }, events))
}

/// Writes commands until the handle is dropped or the guardian exits. Returning shuts down the
/// socket's write half, and that EOF makes the guardian kill all nodes and exit.
async fn write_commands(mut socket: OwnedWriteHalf, mut commands: mpsc::Receiver<QueuedCommand>) {
    while let Some(QueuedCommand { line, descriptors }) = commands.recv().await {
        let sent = match descriptors.is_empty() {
            true => Ok(0),
            false => send_descriptors(&socket, &line, &descriptors).await,
        };
        let Ok(sent) = sent else { return };
        if socket.write_all(&line[sent..]).await.is_err() {
            return;
        }
    }
}

/// Sends the descriptors with a prefix of `line`, and returns the length of that prefix.
async fn send_descriptors(
    socket: &OwnedWriteHalf,
    line: &[u8],
    descriptors: &[OwnedFd],
) -> io::Result<usize> {
    let socket = socket.as_ref();
    loop {
        socket.writable().await?;
        let sent =
            socket.try_io(Interest::WRITABLE, || fds::send(socket.as_fd(), line, descriptors));
        match sent {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            sent => return sent,
        }
    }
}

/// Forwards events until the guardian exits, then reaps it. Sweeps unless it sent `Finished`.
async fn read_events(
    mut lines: BufReader<OwnedReadHalf>,
    events: mpsc::Sender<GuardianEvent>,
    reaper: Reaper,
) {
    let mut finished = None;
    let mut protocol_error = None;
    // Continue even if the receiver was dropped, because the guardian must still be reaped.
    loop {
        match next_event(&mut lines).await {
            Ok(Some(event @ GuardianEvent::Finished { cpu_ms, .. })) => {
                crate::host::cpu_meter::add_nodes_ms(cpu_ms);
                finished = Some(event);
            }
            Ok(Some(event)) => drop(events.send(event).await),
            Ok(None) => break,
            Err(error) => {
                protocol_error = Some(error.to_string());
                break;
            }
        }
    }
    // Close the socket, or a guardian that is still writing would block forever.
    drop(lines);
    let (run_tag, since_ticks) = (reaper.run_tag.clone(), reaper.since_ticks);
    let exit = reaper.wait().await;
    let last = match finished {
        Some(finished) => finished,
        None => {
            let swept = tokio::task::spawn_blocking(move || sweep(&run_tag, since_ticks)).await;
            let swept = swept.unwrap_or_default();
            let why = match protocol_error {
                Some(protocol_error) => format!("{protocol_error}; {exit}"),
                None => exit,
            };
            GuardianEvent::Died { why, swept: swept.killed, lingering: swept.lingering }
        }
    };
    drop(events.send(last).await);
}

/// The next event, or `None` at EOF. ECONNRESET means that the guardian died with unread commands.
async fn next_event(lines: &mut BufReader<OwnedReadHalf>) -> io::Result<Option<GuardianEvent>> {
    let mut line = Vec::new();
    match lines.read_until(b'\n', &mut line).await {
        Ok(_) if line.ends_with(b"\n") => Ok(Some(serde_json::from_slice(&line)?)),
        // EOF, possibly after a partial line.
        Ok(_) => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::ConnectionReset => Ok(None),
        Err(error) => Err(error),
    }
}

/// Owns the guardian's child process until it is reaped.
struct Reaper {
    child: Child,
    run_tag: String,
    /// When the guardian was started, in clock ticks since boot.
    since_ticks: u64,
}

impl Reaper {
    fn new(child: Child, run_tag: String) -> Self {
        let since_ticks =
            Process::read(child.id().cast_signed()).map_or(u64::MAX, |process| process.start_ticks);
        Reaper { child, run_tag, since_ticks }
    }

    /// Reaps the guardian, and returns its exit status as text.
    async fn wait(mut self) -> String {
        let pid = self.child.id().cast_signed();
        let waited = tokio::task::spawn_blocking(move || {
            let status = self.child.wait();
            unregister(pid);
            status
        });
        match waited.await {
            Ok(Ok(status)) => status.to_string(),
            Ok(Err(error)) => format!("cannot get its exit status: {error}"),
            Err(_) => "cannot get its exit status".to_owned(),
        }
    }
}
