//! The launch helper.
//!
//! The tracer re-executes its own binary with a hidden subcommand. That helper creates namespaces,
//! for isolation and deterministic PIDs, installs the seccomp filter and execs the program.

use std::collections::BTreeMap;
use std::ffi::{CString, OsStr};
use std::fs::File;
use std::net::IpAddr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

use nix::errno::Errno;
use nix::libc;
use nix::sched::CloneFlags;
use nix::sys::personality::{self, Persona};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::ptrace::{self, Options};
use nix::sys::signal::{SigHandler, Signal, kill, raise, signal};
use nix::sys::stat::{Mode, umask};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::{ForkResult, Pid, chdir, execvp, fork, getppid, sethostname};

use crate::error::TraceError;
use crate::kernel::view::View;
use crate::launch::seccomp::install_filter;
use crate::launch::spawn::lock_for_spawn;
use crate::launch::{open_files, root};
use crate::namespaces::mounts::{NamedPaths, entries};
use crate::namespaces::rootfs::Rootfs;
use crate::namespaces::{own_ids, unshare_as, unshare_as_allowed};
use crate::network::interface;
use crate::network::udp;
use crate::network::udp::UdpInjector;
use crate::process::program::Program;
use crate::tracee;
use crate::tracee::{CloneKind, Stop, Until};

/// The hidden subcommand of the helper.
const SUBCOMMAND: &str = "__traced";

/// The helper argument that routes UDP.
const DATAGRAMS: &str = "datagrams";

/// The helper argument, in place of `RLIMIT_NOFILE`, with which a program inherits nothing from the
/// tracer's parent.
const ISOLATED: &str = "isolated";
/// Like [`ISOLATED`], but descriptors are inherited.
const DESCRIPTORS: &str = "descriptors";

/// Placeholder for an absent argument. A test binary would treat an empty one as a filter that
/// matches all tests.
const ABSENT: &str = "-";

/// Precedes the program's argv.
const COMMAND: &str = "--";

/// A program stopped at `PTRACE_EVENT_EXEC`.
#[derive(Debug)]
pub(crate) struct Launched {
    pub(crate) program: Pid,
    /// PID 1 of the program's PID namespace. Killing it kills every process in the namespace.
    pub(crate) init: Pid,
    pub(crate) udp_injector: Option<UdpInjector>,
}

/// Launches a program with `root` as its root directory. `folder`, which all hosts share, is
/// mounted at `/.whitewater/machine`. An `image` replaces `root` and the program's bind mounts.
pub(crate) fn launch(
    hostname: &str,
    address: IpAddr,
    folder: &Path,
    root: &Path,
    image: Option<&Rootfs>,
    view: &View,
    program: Program,
) -> Result<Launched, TraceError> {
    let name = program.command.first().cloned().unwrap_or_default();
    let failed = |why: String| TraceError::Start { program: name.clone(), why };
    // A binary that does not call `run_if_asked` would recurse forever.
    if std::env::args_os().nth(1).is_some_and(|first| first == SUBCOMMAND) {
        return Err(failed("the tracer's executable does not call run_if_asked".to_owned()));
    }

    let [input, output, errors] = program.descriptors.map(Stdio::from);
    let mut helper = Command::new("/proc/self/exe");
    helper.arg(SUBCOMMAND).arg(std::process::id().to_string());
    helper.arg(if view.passes_descriptors { DESCRIPTORS } else { ISOLATED });
    let user = view.computer.as_ref().map(|it| format!("{}:{}:{}", it.ids[0], it.ids[1], it.umask));
    helper.arg(user.as_deref().unwrap_or(ABSENT)).arg(view.root.as_deref().unwrap_or("/".as_ref()));
    helper.arg(if program.datagrams { DATAGRAMS } else { ABSENT });
    let root = if image.is_some() { ABSENT.as_ref() } else { root };
    helper.arg(address.to_string()).arg(hostname).arg(folder).arg(root).arg(&program.directory);
    helper.args(image.iter().flat_map(|it| it.to_args()));
    for (from, to) in program.folders.iter().filter(|_| image.is_none()) {
        helper.arg(from).arg(to);
    }
    helper.arg(COMMAND).args(&program.command).env_clear().envs(&program.environment);

    // Shield tracees from signals to the process group, such as Ctrl-C.
    helper.process_group(0);
    helper
        .envs(runtime_environment(&program.environment))
        .stdin(input)
        .stdout(output)
        .stderr(errors);

    let exclusive = lock_for_spawn();
    let helper = helper.spawn().map_err(|error| failed(error.to_string()))?;
    let outer = Pid::from_raw(helper.id().cast_signed());
    // The helper raises SIGSTOP to await the tracer. Its inherited descriptors are closed by then.
    let stopped = loop {
        match waitpid(outer, Some(WaitPidFlag::WUNTRACED)) {
            Err(Errno::EINTR) => {}
            stopped => break stopped,
        }
    };
    drop(exclusive);
    stopped.map_err(|errno| failed(errno.desc().to_owned()))?;

    for (resource, limit) in view.computer.iter().flat_map(|it| it.limits).enumerate() {
        tracee::set_limit(outer, resource, limit);
    }

    let launched = trace_until_exec(outer).and_then(|launched| {
        let why = "the process exited before execve";
        launched.ok_or_else(|| failed(why.to_owned()))
    });
    if launched.is_err() {
        // The helper may have exited already.
        let _ = kill(outer, Signal::SIGKILL);
    }
    tracee::reap(outer);
    launched
}

/// Disables Go's signal-based preemption, and LeakSanitizer, which needs ptrace itself.
fn runtime_environment(environment: &BTreeMap<String, String>) -> [(&'static str, String); 2] {
    [("GODEBUG", "asyncpreemptoff=1"), ("LSAN_OPTIONS", "detect_leaks=0")].map(|(name, option)| {
        let own = environment.get(name).map_or_default(|own| format!("{own},"));
        (name, own + option)
    })
}

/// Traces the helper and its children up to the exec. `None` if one exited first.
fn trace_until_exec(outer: Pid) -> Result<Option<Launched>, TraceError> {
    let refused = |what| move |errno| TraceError::Refused { what, thread: outer.as_raw(), errno };
    let options = Options::PTRACE_O_TRACESYSGOOD
        | Options::PTRACE_O_TRACECLONE
        | Options::PTRACE_O_TRACEFORK
        | Options::PTRACE_O_TRACEVFORK
        | Options::PTRACE_O_TRACEVFORKDONE
        | Options::PTRACE_O_TRACEEXEC
        | Options::PTRACE_O_TRACESECCOMP
        | Options::PTRACE_O_EXITKILL;
    ptrace::seize(outer, options).map_err(refused("trace"))?;
    kill(outer, Signal::SIGCONT).map_err(refused("continue"))?;
    let Some(init) = next_child(outer)? else { return Ok(None) };
    let Some(program) = next_child(init)? else { return Ok(None) };
    let mut udp_injector = None;
    loop {
        match tracee::wait(program)? {
            None => {}
            Some(Stop::Exec) => return Ok(Some(Launched { program, init, udp_injector })),
            Some(Stop::Exited(_)) => return Ok(None),
            Some(Stop::Seccomp) => {
                udp_injector = udp_injector.or_else(|| UdpInjector::take(program));
                tracee::resume(program, Until::Seccomp, 0)?;
            }
            Some(Stop::Signal(signal)) => tracee::resume(program, Until::Seccomp, signal)?,
            Some(_) => tracee::resume(program, Until::Seccomp, 0)?,
        }
    }
}

/// Runs a process until it forks, and returns the child. `None` if it exited.
fn next_child(parent: Pid) -> Result<Option<Pid>, TraceError> {
    loop {
        match tracee::wait(parent)? {
            None => {}
            Some(Stop::Exited(_)) => return Ok(None),
            Some(Stop::Clone(child, CloneKind::Fork)) => {
                tracee::resume(parent, Until::Seccomp, 0)?;
                return Ok(Some(child));
            }
            Some(Stop::Signal(signal)) => tracee::resume(parent, Until::Seccomp, signal)?,
            Some(_) => tracee::resume(parent, Until::Seccomp, 0)?,
        }
    }
}

/// Runs the launch helper if `argv[1]` selects it. Call this before starting any thread.
///
/// The helper takes over the process, as `execve` does: it returns only if its arguments are
/// malformed. After any other failure it exits with status 126, and runs no destructors.
pub fn run_if_asked() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next()? != SUBCOMMAND {
        return None;
    }
    let arguments: Vec<CString> =
        arguments.filter_map(|a| CString::new(a.into_encoded_bytes()).ok()).collect();
    let command_at =
        arguments.iter().position(|argument| argument.as_bytes() == COMMAND.as_bytes());
    let (args, command) = arguments.split_at(command_at.unwrap_or(arguments.len()));
    let Some(args) = HelperArgs::parse(args) else { return Some(ExitCode::from(2)) };

    // The helper closes descriptors that the caller may own, so the caller's code must never run
    // again: not after a return, not in a panic hook, and not during unwinding.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("whitewater: {panic}");
        exit_now(101)
    }));
    let Err(why) = exec_in_namespaces(&args, command.get(1..).unwrap_or_default());
    eprintln!("whitewater: {why}");
    exit_now(126)
}

/// Unlike [`std::process::exit`], runs no destructors of thread-locals.
fn exit_now(status: i32) -> ! {
    // SAFETY: `_exit` has no preconditions.
    unsafe { libc::_exit(status) }
}

struct HelperArgs<'a> {
    /// The tracer's PID.
    tracer: &'a CString,
    /// [`ISOLATED`] or [`DESCRIPTORS`].
    open_files: &'a CString,
    /// `UID:GID:UMASK`, or [`ABSENT`].
    user: &'a CString,
    /// The directory whose entries appear in the root.
    base: &'a CString,
    /// [`DATAGRAMS`] or [`ABSENT`].
    datagrams: &'a CString,
    address: &'a CString,
    host: &'a CString,
    /// The machine's folder.
    machine: &'a CString,
    root: &'a CString,
    directory: &'a CString,
    /// Bind mounts: alternating sources and targets. If `root` is [`ABSENT`], a [`Rootfs`].
    folders: &'a [CString],
}

impl<'a> HelperArgs<'a> {
    fn parse(args: &'a [CString]) -> Option<Self> {
        let mut args = args.iter();
        Some(HelperArgs {
            tracer: args.next()?,
            open_files: args.next()?,
            user: args.next()?,
            base: args.next()?,
            datagrams: args.next()?,
            address: args.next()?,
            host: args.next()?,
            machine: args.next()?,
            root: args.next()?,
            directory: args.next()?,
            folders: args.as_slice(),
        })
    }
}

fn exec_in_namespaces(
    args: &HelperArgs<'_>,
    command: &[CString],
) -> Result<std::convert::Infallible, String> {
    let failed = |what: &str| {
        let what = what.to_owned();
        move |errno: Errno| format!("cannot {what}: {}", errno.desc())
    };

    // PTRACE_O_EXITKILL applies only once the tracer has attached.
    set_pdeathsig(Signal::SIGKILL).map_err(failed("set the parent-death signal"))?;
    if getppid().to_string().as_bytes() != args.tracer.as_bytes() {
        return Err("its tracer has ended".to_owned());
    }
    raise(Signal::SIGSTOP).map_err(failed("wait to be traced"))?;

    let fixed = personality::get().map(|now| now | Persona::ADDR_NO_RANDOMIZE);
    fixed.and_then(personality::set).map_err(failed("disable ASLR"))?;
    let is_isolated = args.open_files.as_bytes() == ISOLATED.as_bytes();
    if is_isolated {
        close_inherited(command);
    }
    drop_inherited_state().map_err(failed("reset the inherited state"))?;

    if let [Ok(uid), Ok(gid), Ok(mask)] =
        Vec::from_iter(args.user.to_string_lossy().split(':').map(str::parse))[..]
    {
        umask(Mode::from_bits_truncate(mask));
        // Where user namespaces are disabled, root keeps its ids.
        let _ = ([uid, gid] != own_ids()).then(|| unshare_as([uid, gid], CloneFlags::empty()));
    }

    let spaces = CloneFlags::CLONE_NEWPID
        | CloneFlags::CLONE_NEWNS
        | CloneFlags::CLONE_NEWNET
        | CloneFlags::CLONE_NEWUTS
        | CloneFlags::CLONE_NEWIPC;
    unshare_as_allowed(spaces).map_err(|[_, errno]| failed("create namespaces")(errno))?;
    // SAFETY: `run_if_asked` is called before any thread starts. Otherwise the child, which runs
    // none of the caller's code, could block on a lock that another thread held.
    if let ForkResult::Parent { .. } = unsafe { fork() }.map_err(failed("fork"))? {
        exit_now(0);
    }
    if is_isolated {
        // Any threads that prevented this before the fork do not exist in the child.
        close_inherited(command);
    }

    let routes_udp = args.datagrams.as_bytes() == DATAGRAMS.as_bytes();
    let _peer_namespace = set_up_namespaces(args, command, routes_udp)?;

    // With SIGCHLD ignored, the kernel reaps orphans at once. If PID 1 reaped them, the timing
    // would be nondeterministic.
    let on_child_exit = |action| {
        // SAFETY: neither action is a handler.
        unsafe { signal(Signal::SIGCHLD, action) }.map_err(failed("set the action of SIGCHLD"))
    };
    on_child_exit(SigHandler::SigIgn)?;
    // SAFETY: the child of a fork has a single thread.
    if let ForkResult::Parent { .. } = unsafe { fork() }.map_err(failed("fork"))? {
        while waitpid(None, None) != Err(Errno::ECHILD) {}
        exit_now(0);
    }

    on_child_exit(SigHandler::SigDfl)?;
    // Rust's runtime ignores SIGPIPE, and execve would pass that on.
    // SAFETY: the action is not a handler.
    unsafe { signal(Signal::SIGPIPE, SigHandler::SigDfl) }.map_err(failed("reset SIGPIPE"))?;
    // SAFETY: the call only makes rdtsc raise SIGSEGV in this thread.
    let done = unsafe { libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_SIGSEGV) };
    Errno::result(done).map_err(failed("trap rdtsc"))?;

    install_filter()?;
    if routes_udp {
        udp::open().map_err(failed("open raw sockets for UDP injection"))?;
    }

    let program = command.first().ok_or("the command is empty")?;
    execvp(program, command).map_err(failed(&format!("start {}", program.to_string_lossy())))
}

/// Removes what differs between a terminal, a script and a CI job: ignored signals, and
/// `RLIMIT_NOFILE`.
fn drop_inherited_state() -> nix::Result<()> {
    for number in Signal::iterator().filter(|it| ![Signal::SIGKILL, Signal::SIGSTOP].contains(it)) {
        // SAFETY: the action is not a handler.
        unsafe { signal(number, SigHandler::SigDfl) }?;
    }
    open_files::fix()
}

/// Closes the descriptors above stderr, except those that the command names as `/dev/fd/N`. A
/// leaked one would shift the numbers of all others. Does nothing while there are other threads.
///
/// Close-on-exec would not hide them: PID 1 never execs, and `FDSize` in `/proc/PID/status` shows
/// the highest descriptor that was open at the fork.
fn close_inherited(command: &[CString]) {
    if entries("/proc/self/task".as_ref()).len() != 1 {
        return;
    }

    let named = NamedPaths::new(command.iter().map(|it| OsStr::from_bytes(it.as_bytes())));
    for name in entries("/proc/self/fd".as_ref()) {
        let descriptor = name.to_str().and_then(|it| it.parse::<i32>().ok());
        let is_named = named.reach(&Path::new("/dev/fd").join(&name));
        if let Some(descriptor) = descriptor.filter(|it| *it > libc::STDERR_FILENO && !is_named) {
            // SAFETY: no owner runs again: this is the only thread, and `run_if_asked` neither
            // returns nor unwinds. The listing's descriptor is closed already, so that call fails.
            unsafe { libc::close(descriptor) };
        }
    }
}

/// Sets up mounts, hostname and interfaces. Returns a namespace that PID 1 must keep open.
fn set_up_namespaces(
    args: &HelperArgs<'_>,
    command: &[CString],
    routes_udp: bool,
) -> Result<Option<File>, String> {
    fn path(argument: &CString) -> &Path {
        OsStr::from_bytes(argument.as_bytes()).as_ref()
    }
    if args.root.as_bytes() == ABSENT.as_bytes() {
        let mut words = args.folders.iter().map(|it| it.to_string_lossy().into_owned());
        root::enter_image(
            Rootfs::from_args(&mut words).ok_or("invalid image")?,
            path(args.machine),
        )?;
    } else {
        let words =
            command.iter().chain([args.directory]).chain(args.folders.iter().skip(1).step_by(2));
        let words = words.map(|word| path(word).into());
        let named = NamedPaths::new(words.chain(std::env::vars_os().map(|(_, value)| value)));
        let folders = args.folders.as_chunks().0.iter().map(|[from, to]| (path(from), path(to)));
        root::enter(
            path(args.root),
            path(args.base),
            path(args.machine),
            &folders.collect::<Vec<_>>(),
            &named,
        )?;
        chdir(&**args.directory)
            .map_err(|errno| format!("cannot change to the working directory: {}", errno.desc()))?;
        sethostname(path(args.host))
            .map_err(|errno| format!("cannot set the hostname: {}", errno.desc()))?;
    }
    let address = args.address.to_string_lossy().parse().map_err(|_| "invalid address")?;
    interface::set_up(address, routes_udp)
        .map_err(|error| format!("cannot set up the network interfaces: {error}"))
}
