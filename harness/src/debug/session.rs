//! Runs replays under the tracer's gdb stub, beside the gdb that drives them.
//!
//! The tracer already holds the nodes with ptrace, so gdb connects through its remote protocol. A
//! session may take several replays, because `reverse-continue` runs again from the start.

use std::fs::{DirBuilder, File};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::mpsc::{self, RecvTimeoutError};

use anyhow::Context as _;
use cluster::host::scratch::Scratch;
use cluster::host::shell::quoted;
use nix::sched::{sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use results::exit_code;
use tracer::inspect::{Origin, Stub, StubOptions, THREAD_IDS_PER_NODE, debug_file_of};

use super::{foreground, tools};

/// The stub relies on the first two: a watchpoint stays with the node on which it was inserted, and
/// gdb cannot copy an instruction elsewhere.
const SETTINGS: &str = "\
set breakpoint always-inserted on
set displaced-stepping off
set trust-readonly-sections on
set print thread-events off
set remotetimeout 600
";
const REVERSE_STEPS: &str = "reverse-step reverse-stepi reverse-next reverse-nexti reverse-finish";
const NO_NATIVE_RUN: &str = "That would run the program outside the tracer. Use reverse-continue, or start whitewater again.";
const NO_REVERSE_STEPS: &str =
    "There is no reverse stepping: set a breakpoint, and use reverse-continue.";

/// The part of a run that gdb sees. See [`StubOptions`].
pub struct Scope {
    pub nodes: Vec<String>,
    pub is_one_node: bool,
    pub serving_since: u64,
    pub until: u64,
    pub note: fn(&str),
}

/// A stub that waits for gdb at its first stop.
pub struct Attachment<'a> {
    pub origin: Origin,
    /// A private directory. Its name needs no quoting, and is short enough for a socket's address.
    dir: &'a str,
    is_over: &'a AtomicBool,
}

impl Attachment<'_> {
    /// Writes a file for gdb, and returns its path.
    pub(super) fn write(&self, name: &str, text: &str) -> anyhow::Result<String> {
        let path = format!("{}/{name}", self.dir);
        std::fs::write(&path, text).context("cannot write a temporary file for gdb")?;
        Ok(path)
    }

    /// The executable, under a name that outlives its process and needs no quoting.
    fn executable(&self) -> anyhow::Result<String> {
        let path = tools::executable(self.origin.pid);
        let is_usable = |it: &&str| !it.starts_with("/proc/") && quoted(it) == **it;
        if let Some(path) = path.to_str().filter(is_usable) {
            return Ok(path.to_owned());
        }

        let copy = format!("{}/executable", self.dir);
        let made = match path.starts_with("/proc") {
            true => std::fs::copy(path, &copy).map(drop),
            false => std::os::unix::fs::symlink(path, &copy),
        };
        made.context("cannot make a temporary copy of the executable").map(|()| copy)
    }

    /// The commands that load a copy of the debug file in an image or a pack, where gdb cannot look.
    fn debug_file(&self) -> Option<String> {
        let root = tools::image_root(self.origin.pid)?;
        let path = std::fs::read_link(format!("/proc/{}/exe", self.origin.pid)).ok()?;
        let found = debug_file_of(format!("{root}{}", path.display()).as_ref())?;

        let copy = format!("{}/symbols", self.dir);
        std::fs::copy(found, &copy).ok()?;
        Some(tools::with_python(&format!(
            "python gdb.objfiles()[0].add_separate_debug_file({copy:?})"
        )))
    }

    pub fn socket(&self) -> String {
        format!("{}/socket", self.dir)
    }

    /// A script that prepares gdb, for an editor that connects by itself.
    pub fn setup_script(&self) -> String {
        format!("{}/setup.gdb", self.dir)
    }

    fn write_script(&self, nodes: &[String]) -> anyhow::Result<()> {
        let (dir, executable) = (self.dir, self.executable()?);
        let sysroot =
            tools::image_root(self.origin.pid).map_or("/".into(), |_| format!("{dir}/root"));
        let nodes = serde_json::to_string(nodes)?;
        let names = format!("follow_replay({nodes}, {THREAD_IDS_PER_NODE})");

        let script = [
            SETTINGS,
            &tools::refusals(REVERSE_STEPS, NO_REVERSE_STEPS, false),
            &tools::refusals("run start starti", NO_NATIVE_RUN, false),
            &tools::extensions(dir.as_ref(), &names)?,
            &format!("set sysroot {sysroot}\nfile {executable}\n"),
            &self.debug_file().unwrap_or_default(),
        ];
        let setup = self.write("setup.gdb", &script.concat())?;
        self.write("connect.gdb", &format!("source {setup}\ntarget remote {}\n", self.socket()))
            .map(drop)
    }

    /// gdb, which connects and then runs `commands` in batch mode, if there are any.
    pub fn gdb(&self, commands: &[String]) -> Command {
        tools::gdb(&["-x", &format!("{}/connect.gdb", self.dir)], commands)
    }

    /// Keeps a script that connects any gdb in `file`, until the session ends.
    pub fn listen(&self, file: &Path, announce: impl FnOnce()) -> anyhow::Result<()> {
        let script = format!("{CONNECTS}\nsource {}/connect.gdb\n", self.dir);
        results::write_atomically(file, script.as_bytes())?;
        announce();
        foreground::wait_for_interrupt_or(|| self.is_over.load(SeqCst));
        let _ = std::fs::remove_file(file);
        Ok(())
    }
}

/// The first line of the script of [`Attachment::listen`].
pub const CONNECTS: &str = "# Connects gdb to a session of `whitewater debug`.";

pub struct Served<T> {
    /// The exit code that the last replay has returned.
    pub code: u8,
    /// The client's result; `None` if the first stop was not reached.
    pub client: Option<T>,
}

/// Calls `replay` as often as the stub needs the run, and `client` on another thread at the first
/// stop. The session ends with the client.
pub fn serve<T: Send>(
    scope: Scope,
    replay: &mut dyn FnMut(&Stub) -> anyhow::Result<u8>,
    client: impl FnOnce(&Attachment) -> anyhow::Result<T> + Send,
) -> anyhow::Result<Served<T>> {
    // The copy of an executable may not fit a container's /dev/shm.
    let no_files = "cannot create temporary files for gdb";
    let scratch = Scratch::new_unless("gdb", |_| true).context(no_files)?;
    let private = scratch.path().join("private");
    DirBuilder::new().mode(0o700).create(&private).context(no_files)?;
    let handle = File::open(private).context(no_files)?;
    let dir = &format!("/proc/{}/fd/{}", std::process::id(), handle.as_raw_fd());

    let Scope { nodes, is_one_node, serving_since, until, note } = scope;
    let ((origin, first_stop), is_over) = (mpsc::channel(), &Arc::<AtomicBool>::default());
    let stub = Stub::new(StubOptions {
        listener: UnixListener::bind(format!("{dir}/socket")).context(no_files)?,
        nodes: nodes.clone(),
        is_one_node,
        serving_since,
        until,
        root_link: format!("{dir}/root").into(),
        origin,
        note,
        cancelled: Arc::clone(is_over),
    });

    let attach = move |origin: Origin| {
        // gdb and the tracer take turns, which is fastest on one CPU. A failure only costs speed.
        let _ = sched_getaffinity(Pid::from_raw(origin.pid))
            .and_then(|cpus| sched_setaffinity(Pid::from_raw(0), &cpus));
        let attachment = Attachment { origin, dir, is_over };
        attachment.write_script(&nodes).and_then(|()| client(&attachment))
    };

    foreground::catch_signals(true);
    std::thread::scope(|threads| {
        let client = threads.spawn(move || {
            let result = wait_for(&first_stop).map(attach).transpose();
            is_over.store(true, SeqCst);
            result
        });

        let code = loop {
            let code = replay(&stub);
            stub.finish(*code.as_ref().unwrap_or(&exit_code::HARNESS_FAILURE));
            if code.is_err() || !stub.wants_replay() {
                break code;
            }
        };
        is_over.store(true, SeqCst);
        drop(stub);

        let client = client.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok(Served { code: code?, client: client? })
    })
}

/// Until the first stop, Ctrl-C ends the session. From then on it belongs to gdb.
fn wait_for(first_stop: &mpsc::Receiver<Origin>) -> Option<Origin> {
    loop {
        match first_stop.recv_timeout(foreground::POLL_INTERVAL) {
            Err(RecvTimeoutError::Timeout) if !foreground::is_interrupted() => {}
            origin => return origin.ok(),
        }
    }
}
