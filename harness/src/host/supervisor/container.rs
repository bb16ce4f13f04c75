//! The supervisor's part in a container: entering the image, start order, health checks and jobs.
//!
//! Containers signal readiness to each other and to the runner by empty files in [`READY`].

use std::convert::Infallible;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::CloneFlags;
use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{ForkResult, dup2_stderr, dup2_stdout, fork};
use rustix::process::{WaitOptions, wait};
use serde::{Deserialize, Serialize};
use tracer::rootfs::{self, Rootfs};

use super::{ExitCause, Process, cannot, command, exit_status, spawn};
use crate::host::guardian::{ExitStatus, NODE_VARIABLE};

/// The hidden subcommand that enters an image in real-time runs. In lockstep, the tracer enters it.
pub const SUBCOMMAND: &str = "__container";
/// A subdirectory of the run directory. Containers see it below [`RECORDS`].
pub const READY: &str = "ready";
pub const RECORDS: &str = "/.whitewater";
/// The suffix of a node's file in [`READY`] that holds the output of its latest health check.
pub const HEALTH_LOG: &str = ".log";

const POLL: Duration = Duration::from_millis(250);
/// The timeout of a health check, in polls. It equals Docker's default of 30 s.
const HEALTH_POLLS: u32 = 120;

#[derive(Debug, Serialize, Deserialize)]
pub struct Lifecycle {
    pub workdir: PathBuf,
    /// The files in [`READY`] that the container waits for. Once ready, the container creates the
    /// files in `signals`.
    pub awaits: Vec<String>,
    pub signals: Vec<String>,
    pub healthcheck: Vec<String>,
    pub is_job: bool,
}

/// Takes a [`Rootfs`], the names of the variables to keep (separated by `=`), and a command.
pub(super) fn enter(mut args: impl Iterator<Item = String>) -> Result<Infallible, String> {
    let rootfs = Rootfs::from_args(&mut args).ok_or("invalid arguments")?;
    let names = args.next().unwrap_or_default();
    let kept = names.split('=').chain([NODE_VARIABLE]);
    let env = kept.filter_map(|name| Some((name, std::env::var_os(name)?)));
    tracer::unshare_as_allowed(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWUTS)
        .map_err(|[_, errno]| format!("cannot create namespaces: {}", errno.desc()))?;
    rootfs.enter()?;
    let error =
        Command::new(args.next().unwrap_or_default()).args(args).env_clear().envs(env).exec();
    Err(format!("cannot execute the supervisor in the image: {error}"))
}

/// Forks a log relay. The child returns `None`, and its output goes to a pipe, as under Docker. If
/// the output went directly to the log file, `>/dev/stderr` would truncate that file. The parent
/// copies the pipe to the log, and returns the child's exit status.
fn relay_output(keeps_stdout: bool) -> io::Result<Option<ExitStatus>> {
    let (mut output, writer) = io::pipe()?;
    let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    // SAFETY: the supervisor has a single thread.
    if unsafe { fork() }?.is_child() {
        mask.thread_set_mask()?;
        dup2_stderr(&writer)?;
        if !keeps_stdout {
            dup2_stdout(&writer)?;
        }
        return Ok(None);
    }
    let exits = SignalFd::with_flags(&SigSet::from(Signal::SIGCHLD), SfdFlags::SFD_NONBLOCK)?;
    let (mut buffer, mut status) = (vec![0; 1 << 20], None);
    loop {
        let mut fds = [output.as_fd(), exits.as_fd()].map(|it| PollFd::new(it, PollFlags::POLLIN));
        let _ =
            poll(&mut fds, if status.is_some() { PollTimeout::ZERO } else { PollTimeout::NONE });
        let [has_output, has_signal] = fds.map(|it| it.any() == Some(true));
        if has_output {
            let length = output.read(&mut buffer)?;
            // The harness detects a full disk when its own writes fail.
            let _ = io::stderr().write_all(&buffer[..length]);
        }
        if status.is_some() {
            return Ok(status);
        }
        if has_signal {
            exits.read_signal()?;
            status = wait(WaitOptions::NOHANG)?
                .map(|it| exit_status(ExitStatusExt::from_raw(it.1.as_raw())));
        }
    }
}

fn marker(name: &str) -> PathBuf {
    Path::new(RECORDS).join(READY).join(name)
}

impl Lifecycle {
    /// Sets up the container and waits for its dependencies, before any command runs.
    pub(super) fn prepare(&self, has_processes: bool) -> Result<(), ExitCause> {
        if !self.signals.is_empty() {
            match relay_output(has_processes).map_err(cannot("relay the output"))? {
                None => {}
                Some(ExitStatus::Code { code }) => std::process::exit(code),
                Some(status) => return Err(ExitCause::Terminated(status)),
            }
        }
        rootfs::ignore_ownership().map_err(cannot("install a seccomp filter"))?;
        fs::create_dir_all(&self.workdir)
            .and_then(|()| std::env::set_current_dir(&self.workdir))
            .map_err(cannot("enter the working directory"))?;
        while !self.awaits.iter().all(|it| marker(it).exists()) {
            sleep(POLL);
        }
        Ok(())
    }

    fn signal(&self) -> Result<(), ExitCause> {
        let create = |name: &String| File::create(marker(name)).map(drop);
        self.signals.iter().try_for_each(create).map_err(cannot("signal readiness"))
    }

    /// Signals readiness, or forks a health checker that signals it later. For a job, runs `main`,
    /// signals its completion and sleeps forever; it returns only on failure.
    pub(super) fn begin(&self, main: &Process) -> Result<(), ExitCause> {
        if self.is_job {
            let status = spawn(command(&main.command).envs(&main.env))?.wait();
            let status = status.map_err(cannot("wait for the job"))?;
            if !status.success() {
                return Err(ExitCause::Terminated(exit_status(status)));
            }
            self.signal()?;
            loop {
                nix::unistd::pause();
            }
        }
        if self.healthcheck.is_empty() {
            return self.signal();
        }
        // Fork twice, because servers such as PostgreSQL treat an unknown child's exit as a crash.
        // SAFETY: the supervisor has a single thread.
        let fork = || unsafe { fork() }.map_err(cannot("fork"));
        if let ForkResult::Parent { child } = fork()? {
            return nix::sys::wait::waitpid(child, None)
                .map(drop)
                .map_err(cannot("wait for a child"));
        }
        if fork()?.is_child() {
            let log = marker(&format!("{}{HEALTH_LOG}", self.signals[0]));
            let note = |error: &io::Error| {
                drop(fs::write(&log, format!("{}: {error}\n", self.healthcheck[0])))
            };
            while !self.is_healthy(main, &log).inspect_err(note).unwrap_or(false) {}
            let _ = self.signal();
        }
        std::process::exit(0)
    }

    #[expect(clippy::disallowed_methods, reason = "the supervisor process has no traced runs")]
    fn is_healthy(&self, main: &Process, log: &Path) -> io::Result<bool> {
        sleep(POLL * 3);
        let (log, mut check) = (File::create(log)?, command(&self.healthcheck));
        let mut child = check
            .envs(&main.env)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        for _ in 0..HEALTH_POLLS {
            sleep(POLL);
            if let Some(status) = child.try_wait()? {
                return Ok(status.success());
            }
        }
        child.kill()?;
        child.wait().map(|_| false)
    }
}
