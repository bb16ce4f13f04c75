//! The supervisor's part in a container: entering the image, start order, hooks, health checks and
//! jobs.
//!
//! Containers tell their state to each other and to the runner by [`Marker`] files.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::CloneFlags;
use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{ForkResult, dup2_stderr, dup2_stdout, fork};
use rustix::process::{Pid, WaitOptions, waitpid};
use serde::{Deserialize, Serialize};
use tracer::rootfs::{self, Rootfs};

use super::{ExitCause, Spec, cannot, command, spawn};
use crate::host::antithesis::{self, LIBRARY_OUTPUT, LIBRARY_OUTPUT_LINK, LOCAL_OUTPUT};
use crate::host::guardian::{ExitStatus, NODE_VARIABLE};

/// The hidden subcommand that enters an image in real-time runs. In lockstep, the tracer enters it.
pub const SUBCOMMAND: &str = "__container";
/// A subdirectory of the run directory. Containers see it below [`RECORDS`].
pub const READY: &str = "ready";
pub const RECORDS: &str = "/.whitewater";

/// A file in [`READY`] that the harness creates at the last heal.
pub const HEALED: &str = "healed";

pub const POLL: Duration = Duration::from_millis(250);
/// The timeout of a health check, in polls. It equals Docker's default of 30 s.
const HEALTH_POLLS: u32 = 120;
/// The delay of a start after an exit, which slows a crash loop.
const RESTART_DELAY: Duration = Duration::from_millis(500);

/// A file in [`READY`] that states a fact about a node or an incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Marker {
    /// Its command has started, and its hooks have completed.
    Started,
    /// Its health check has passed, or its job has completed.
    Healthy,
    /// After the last heal, its health check has passed.
    Recovered,
    /// After the last heal, it has failed a health check that it had passed.
    Relapsed,
    /// Its health check cannot be executed.
    Uncheckable,
    /// The output of its latest health check, or the failure of a hook.
    Log,
    /// Its previous incarnation exited by itself.
    Exited,
}

impl Marker {
    /// `subject` is `NODE` or `NODE.INCARNATION`.
    pub fn path(self, records: &Path, subject: &str) -> PathBuf {
        let suffix = match self {
            Marker::Started => ".started",
            Marker::Healthy => "",
            Marker::Recovered => ".recovered",
            Marker::Relapsed => ".relapsed",
            Marker::Uncheckable => ".uncheckable",
            Marker::Log => ".log",
            Marker::Exited => ".exited",
        };
        records.join(READY).join(format!("{subject}{suffix}"))
    }
}

/// The last line of a node's [`Marker::Log`].
pub fn last_line(records: &Path, node: &str) -> Option<String> {
    let log = fs::read(Marker::Log.path(records, node)).ok()?;
    Some(String::from_utf8_lossy(&log).lines().last().unwrap_or("it printed nothing").to_owned())
}

/// A command of `post_start`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Hook {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Additional environment variables.
    pub env: BTreeMap<String, String>,
    /// The working directory. Default: the container's.
    pub workdir: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Lifecycle {
    pub workdir: PathBuf,
    /// The markers of other nodes that the container waits for.
    pub awaits: Vec<(String, Marker)>,
    /// The subjects of its own markers: its node, then its incarnation. Empty on the clients' host.
    pub subjects: Vec<String>,
    pub healthcheck: Vec<String>,
    /// Whether the health check runs again after the last heal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rechecks: bool,
    pub hooks: Vec<Hook>,
    /// The program that starts test commands in the container, if it has any.
    pub agent: Vec<String>,
    pub is_job: bool,
    /// Whether it outlives a command that exits with 0, because it only holds tests.
    pub stays: bool,
    /// Whether it has a restart policy.
    pub restarts: bool,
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
/// copies the pipe to the log, and returns the child's exit status, unless that is 0 and it `stays`.
fn relay_output(keeps_stdout: bool, stays: bool) -> io::Result<Option<ExitStatus>> {
    let (output, writer) = io::pipe()?;
    // Opened for writing too, so that the FIFO never reports EOF.
    let fifo = File::options().read(true).write(true).open(rootfs::OUTPUT).ok();
    let fifo = fifo.filter(|it| it.metadata().is_ok_and(|file| file.file_type().is_fifo()));

    let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    // SAFETY: the supervisor has a single thread.
    let ForkResult::Parent { child } = (unsafe { fork() })? else {
        mask.thread_set_mask()?;
        dup2_stderr(&writer)?;
        if !keeps_stdout {
            dup2_stdout(&writer)?;
        }
        return Ok(None);
    };

    let exits = SignalFd::with_flags(&SigSet::from(Signal::SIGCHLD), SfdFlags::SFD_NONBLOCK)?;
    let sources = Vec::from_iter([File::from(OwnedFd::from(output))].into_iter().chain(fifo));
    let (mut buffer, mut status) = (vec![0; 1 << 20], None);
    loop {
        let fds = sources.iter().map(File::as_fd).chain([exits.as_fd()]);
        let mut fds = Vec::from_iter(fds.map(|it| PollFd::new(it, PollFlags::POLLIN)));
        let _ =
            poll(&mut fds, if status.is_some() { PollTimeout::ZERO } else { PollTimeout::NONE });

        for (mut source, _) in sources.iter().zip(&fds).filter(|it| it.1.any() == Some(true)) {
            let length = source.read(&mut buffer)?;
            // The harness detects a full disk when its own writes fail.
            let _ = io::stderr().write_all(&buffer[..length]);
        }
        if status.is_some() {
            return Ok(status);
        }

        if fds[sources.len()].any() == Some(true) {
            exits.read_signal()?;
            status = waitpid(Pid::from_raw(child.as_raw()), WaitOptions::NOHANG)
                .ok()
                .flatten()
                .map(|it| ExitStatus::from(std::process::ExitStatus::from_raw(it.1.as_raw())))
                .filter(|it| !stays || *it != ExitStatus::Code { code: 0 });
            if stays && status.is_none() && nix::sys::signal::kill(child, None).is_err() {
                // No child is left to take the stop signal.
                mask.thread_set_mask()?;
            }
        }
    }
}

/// Runs `work` in a grandchild, because servers such as PostgreSQL treat the exit of an unknown
/// child as a crash.
fn in_background(work: impl FnOnce()) -> Result<(), ExitCause> {
    // SAFETY: the supervisor has a single thread.
    let fork = || unsafe { fork() }.map_err(cannot("fork"));
    if let ForkResult::Parent { child } = fork()? {
        return nix::sys::wait::waitpid(child, None).map(drop).map_err(cannot("wait for a child"));
    }
    if fork()?.is_child() {
        work();
    }
    std::process::exit(0)
}

pub(super) fn start_agent(argv: &[String]) -> Result<(), ExitCause> {
    if argv.is_empty() {
        return Ok(());
    }
    in_background(|| {
        let error = command(argv).stdin(Stdio::null()).exec();
        eprintln!("whitewater: cannot run commands inside this node: {error}");
    })
}

impl Lifecycle {
    fn marker(&self, marker: Marker) -> PathBuf {
        marker.path(RECORDS.as_ref(), self.subjects.first().map_or("", String::as_str))
    }

    fn signal(&self, marker: Marker) -> Result<(), ExitCause> {
        let create = |it: &String| File::create(marker.path(RECORDS.as_ref(), it)).map(drop);
        self.subjects.iter().try_for_each(create).map_err(cannot("signal readiness"))
    }

    /// Sets up the container and waits for its dependencies, before any command runs. `directory`
    /// is the supervisor's.
    pub(super) fn prepare(&self, spec: &Spec, directory: &Path) -> Result<(), ExitCause> {
        if let Some(output) = std::env::var_os(LIBRARY_OUTPUT) {
            let _ = std::os::unix::fs::symlink(output, LIBRARY_OUTPUT_LINK);
        }
        let keeps_stdout = spec.processes.len() > 1 || self.subjects.is_empty();
        if let Some(status) =
            relay_output(keeps_stdout, self.stays).map_err(cannot("relay the output"))?
        {
            let _ = self.restarts.then(|| File::create(self.marker(Marker::Exited)));
            let has_signalled = || directory.parent().is_some_and(antithesis::has_signalled_setup);
            match status {
                ExitStatus::Code { code: 0 } if has_signalled() => {
                    return Err(ExitCause::Completed);
                }
                ExitStatus::Code { code } => std::process::exit(code),
                status => return Err(ExitCause::Terminated(status)),
            }
        }
        rootfs::ignore_ownership().map_err(cannot("install a seccomp filter"))?;
        fs::create_dir_all(&self.workdir)
            .and_then(|()| std::env::set_current_dir(&self.workdir))
            .map_err(cannot("enter the working directory"))?;
        if self.restarts && fs::remove_file(self.marker(Marker::Exited)).is_ok() {
            sleep(RESTART_DELAY);
        }
        while !self.awaits.iter().all(|(node, it)| it.path(RECORDS.as_ref(), node).exists()) {
            sleep(POLL);
        }
        Ok(())
    }

    /// Starts what runs beside the main process, and signals readiness now or later. For a job,
    /// runs that process, signals its completion and sleeps forever; it returns only on failure.
    pub(super) fn begin(&self, spec: &Spec) -> Result<(), ExitCause> {
        let env = &spec.processes[0].env;
        start_agent(&self.agent)?;
        if self.is_job {
            let mut job = spawn(command(&spec.processes[0].command).envs(env))?;
            self.signal(Marker::Started)?;
            let status = job.wait().map_err(cannot("wait for the job"))?;
            if !status.success() {
                return Err(ExitCause::Terminated(status.into()));
            }
            self.signal(Marker::Healthy)?;
            loop {
                nix::unistd::pause();
            }
        }
        // As under Docker, a restart does not run the hooks again.
        let has_hooks = !self.hooks.is_empty() && !self.marker(Marker::Started).exists();
        if !has_hooks && self.healthcheck.is_empty() {
            return self.signal(Marker::Started).and_then(|()| self.signal(Marker::Healthy));
        }
        in_background(|| {
            if has_hooks {
                if let Err(why) = self.hooks.iter().try_for_each(|hook| run_hook(hook, env)) {
                    return drop(fs::write(self.marker(Marker::Log), why));
                }
                // The hooks' files must survive a simulated power loss.
                spec.is_traced.then(nix::unistd::sync);
            }
            let _ = self.signal(Marker::Started);
            while !self.healthcheck.is_empty() && !self.is_healthy(env) {}
            let _ = self.signal(Marker::Healthy);
            if self.rechecks {
                self.recheck(env);
            }
        })
    }

    /// Repeats a passed health check after the last heal, unless that has already happened.
    fn recheck(&self, env: &BTreeMap<String, String>) {
        let healed = Path::new(RECORDS).join(READY).join(HEALED);
        if !healed.exists() {
            while !healed.exists() {
                sleep(POLL);
            }
            while !self.is_healthy(env) {
                let _ = self.signal(Marker::Relapsed);
            }
        }
        let _ = self.signal(Marker::Recovered);
    }

    fn is_healthy(&self, env: &BTreeMap<String, String>) -> bool {
        sleep(POLL * 3);
        let status = with_own_output(env, |env| self.check_health(env)).unwrap_or_else(|error| {
            let _ =
                fs::write(self.marker(Marker::Log), format!("{}: {error}\n", self.healthcheck[0]));
            Some(127)
        });
        // With these codes, a shell reports that it cannot execute a program.
        if matches!(status, Some(126 | 127)) {
            let _ = self.signal(Marker::Uncheckable);
        }
        status == Some(0)
    }

    /// The exit code of one health check; `None` if it was killed.
    #[expect(clippy::disallowed_methods, reason = "the supervisor process has no traced runs")]
    fn check_health(&self, env: &BTreeMap<String, String>) -> io::Result<Option<i32>> {
        // Until the check has ended, the previous output stays readable.
        let next = self.marker(Marker::Log).with_extension("next");
        let (log, mut check) = (File::create(&next)?, command(&self.healthcheck));
        let mut child =
            check.envs(env).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        for _ in 0..HEALTH_POLLS {
            sleep(POLL);
            if child.try_wait()?.is_some() {
                break;
            }
        }
        child.kill()?;
        fs::rename(next, self.marker(Marker::Log))?;
        Ok(child.wait()?.code())
    }
}

fn run_hook(hook: &Hook, env: &BTreeMap<String, String>) -> Result<(), String> {
    sleep(POLL);
    let status = with_own_output(env, |env| {
        let mut command = command(&hook.command);
        command.envs(env).envs(&hook.env).stdin(Stdio::null()).stdout(io::stderr());
        #[expect(clippy::disallowed_methods, reason = "the supervisor process has no traced runs")]
        command.current_dir(hook.workdir.as_deref().unwrap_or(".")).status()
    });
    let why = match status {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => ExitStatus::from(status).to_string(),
        Err(error) => error.to_string(),
    };
    Err(format!("its `post_start` command {} failed: {why}", hook.command[0]))
}

/// Runs a helper with its own SDK output file, and then moves the records to the library's. An SDK
/// that does not use the library would truncate the file of the main process.
fn with_own_output<T>(
    env: &BTreeMap<String, String>,
    run: impl FnOnce(&BTreeMap<String, String>) -> T,
) -> T {
    const OWN: &str = "/dev/.whitewater-helper";
    let Some(library) = std::env::var_os(LIBRARY_OUTPUT) else { return run(env) };
    let mut env = env.clone();
    env.insert(LOCAL_OUTPUT.to_owned(), OWN.to_owned());
    let result = run(&env);
    if let Ok(records) = fs::read(OWN) {
        let whole = memchr::memrchr(b'\n', &records).map_or(0, |at| at + 1);
        let _ = File::options()
            .append(true)
            .open(library)
            .and_then(|mut it| it.write_all(&records[..whole]));
        let _ = fs::remove_file(OWN);
    }
    result
}
