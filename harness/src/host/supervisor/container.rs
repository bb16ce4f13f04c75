//! The supervisor's part in a container: entering the image, start order, health checks and jobs.
//!
//! Containers signal readiness to each other and to the runner by empty files in [`READY`].

use std::convert::Infallible;
use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use nix::sched::CloneFlags;
use nix::unistd::{ForkResult, fork};
use serde::{Deserialize, Serialize};
use tracer::rootfs::{self, Rootfs};

use super::{ExitCause, Process, cannot, command, exit_status, spawn};
use crate::host::guardian::NODE_VARIABLE;

/// The hidden subcommand that enters an image in real time. The tracer does so itself.
pub const SUBCOMMAND: &str = "__container";
/// A directory of the run. Containers see it in [`RECORDS`].
pub const READY: &str = "ready";
pub const RECORDS: &str = "/.whitewater";
/// The output of the latest health check, in the supervisor's directory.
pub const HEALTH_LOG: &str = "health.log";

const POLL: Duration = Duration::from_millis(250);
/// Docker's default timeout of a health check is 30 s.
const HEALTH_POLLS: u32 = 120;

#[derive(Debug, Serialize, Deserialize)]
pub struct Lifecycle {
    pub workdir: PathBuf,
    /// The files in [`READY`] that it waits for, and those that it creates.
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

fn marker(name: &str) -> PathBuf {
    Path::new(RECORDS).join(READY).join(name)
}

impl Lifecycle {
    /// Precedes all commands.
    pub(super) fn prepare(&self) -> Result<(), ExitCause> {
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

    /// Arranges for the signal of readiness. For a job it runs `main`, and never returns.
    pub(super) fn begin(&self, main: &Process, directory: &Path) -> Result<(), ExitCause> {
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
        // Forks twice, because servers such as PostgreSQL take an unknown child's exit for a crash.
        // SAFETY: the supervisor has a single thread.
        let fork = || unsafe { fork() }.map_err(cannot("fork"));
        if let ForkResult::Parent { child } = fork()? {
            return nix::sys::wait::waitpid(child, None)
                .map(drop)
                .map_err(cannot("wait for a child"));
        }
        if fork()?.is_child() {
            let log = directory.join(HEALTH_LOG);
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
