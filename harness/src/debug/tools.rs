//! The tools of `whitewater debug` for a frozen node, whose processes were stopped during a replay:
//! a shell in a copy of its directory, gdb, and core dumps.

use std::ffi::{OsStr, OsString};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use cluster::host::guardian::Process;
use engine::driver::data_dir;
use engine::driver::sim::freeze::{Frozen, Stopped};
use protocol::NodeId;
use results::exit_code;

use super::foreground;

const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const RESUMING: &str =
    "continue next nexti step stepi finish until advance jump signal run start starti";
/// Without its tracer, each syscall that the seccomp filter intercepts would fail.
const CANNOT_RESUME: &str = "A frozen node cannot continue. Run debug again with a later --at. \
    Only a run under ptrace continues, and only without --core.";

/// The TIDs of a process, in the order in which gdb numbers them.
fn threads(pid: i32) -> Vec<i32> {
    let tasks = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten();
    tasks.filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok()).collect()
}

pub fn wait_until_stopped(node: &Stopped) -> anyhow::Result<()> {
    let began = Instant::now();
    for thread in node.processes.iter().copied().flat_map(threads) {
        while Process::read(thread).is_some_and(|it| matches!(it.state, 'R' | 'S' | 't')) {
            ensure!(began.elapsed() < STOP_TIMEOUT, "thread {thread} of the node does not stop");
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    Ok(())
}

/// The process that hit the breakpoint, if any. Otherwise the youngest of the processes with the
/// most threads, which selects the server rather than its wrapper script.
pub fn main_process(node: &Stopped) -> Option<i32> {
    node.processes.iter().copied().max_by_key(|pid| {
        let threads = threads(*pid);
        let is_hit = node.hit.as_ref().is_some_and(|hit| threads.contains(&hit.tid));
        (is_hit, node.main.contains(pid), threads.len())
    })
}

/// The root directory of a process that runs in an image or from a pack.
pub(super) fn image_root(pid: i32) -> Option<String> {
    let root = format!("/proc/{pid}/root");
    let inode = |path: &str| std::fs::metadata(path).map(|it| (it.dev(), it.ino())).ok();
    (inode(&format!("{root}/usr")) != inode("/usr") || inode("/usr").is_none()).then_some(root)
}

pub fn executable(pid: i32) -> PathBuf {
    let link = PathBuf::from(format!("/proc/{pid}/exe"));
    std::fs::read_link(&link)
        .ok()
        .filter(|path| path.exists() && image_root(pid).is_none())
        .unwrap_or(link)
}

/// A shell in a copy of the node's directory. The frozen node may hold locks on the originals.
pub fn shell(frozen: &Frozen, node: &NodeId, line: Option<&str>) -> anyhow::Result<Command> {
    let dir = frozen.run_dir.path().join(node.as_str());
    let copy = || {
        data_dir::copy(&frozen.run_dir.node_dir(node), &dir)?;
        data_dir::remove(&dir.join("data"))?;
        if frozen.data.exists() { data_dir::copy(&frozen.data, &dir.join("data")) } else { Ok(()) }
    };
    copy().with_context(|| format!("cannot copy the files of {node} to {}", dir.display()))?;
    let shell = std::env::var_os("SHELL").filter(|it| line.is_none() && !it.is_empty());
    let mut command = foreground::command(shell.unwrap_or_else(|| "sh".into()));
    command.args(line.iter().flat_map(|line| ["-c", line])).current_dir(dir);
    let pid = main_process(&frozen.node).map(|pid| pid.to_string());
    command.env("NODE_PID", pid.unwrap_or_default());
    Ok(command)
}

/// Redefines gdb's commands with these names, so that they only print a reason.
pub(super) fn refusals(commands: &str, reason: &str, quits: bool) -> String {
    let quit = if quits { format!("quit {}\n", exit_code::USAGE) } else { String::new() };
    let define = |name| format!("define {name}\necho {reason}\\n\n{quit}end\n");
    let definitions: String = commands.split_whitespace().map(define).collect();
    format!("set confirm off\n{definitions}")
}

/// Writes our Python extensions, followed by `more`, to `dir`. Returns a gdb script that loads
/// them, and defines our other commands.
pub(super) fn extensions(dir: &Path, more: &str) -> anyhow::Result<String> {
    let path = dir.join("session.py");
    let written = std::fs::write(&path, [include_str!("session.py"), more].concat());
    written.context("cannot write a temporary file for gdb")?;
    Ok(with_python(&format!("source {}", path.display())) + include_str!("goroutines.gdb"))
}

/// `$_regex` exists only in a gdb with Python.
pub(super) fn with_python(command: &str) -> String {
    format!("if !$_isvoid($_regex)\n{command}\nend\n")
}

/// Why the gdb in PATH cannot debug a replay.
pub fn gdb_problem(needs_python: bool) -> Option<String> {
    let (code, text) = foreground::capture(gdb(&["--configuration"], &[])).ok()?;
    let lacked = match code {
        foreground::NOT_FOUND => {
            return Some(format!(
                "gdb is not in PATH, or cannot start: {}",
                text.trim().trim_start_matches("error: ")
            ));
        }
        _ if text.contains("--without-expat") => {
            "XML support (expat), so it cannot read a replay's registers"
        }
        _ if needs_python && text.split_whitespace().any(|it| it == "--without-python") => {
            "Python, which --print needs"
        }
        _ => return None,
    };
    Some(format!("the gdb in PATH was built without {lacked}: use your distribution's gdb"))
}

/// gdb with these arguments. With `commands` it runs in batch mode.
pub(super) fn gdb(arguments: &[impl AsRef<OsStr>], commands: &[String]) -> Command {
    let mut gdb = foreground::command("gdb");
    gdb.arg(if commands.is_empty() { "-quiet" } else { "-batch" }).args(arguments);
    gdb.args(commands.iter().flat_map(|command| ["-ex", command]));
    gdb
}

/// gdb, attached to a process of a frozen node.
pub fn attach(frozen: &Frozen, pid: i32, commands: &[String]) -> anyhow::Result<Command> {
    let dir = frozen.run_dir.path();
    let script = refusals(RESUMING, CANNOT_RESUME, !commands.is_empty()) + &extensions(dir, "")?;
    let path = dir.join("frozen.gdb");
    std::fs::write(&path, script).with_context(|| format!("cannot write {}", path.display()))?;

    let mut arguments = vec![OsString::from("-ix"), path.into()];
    if let Some(hit) = &frozen.node.hit
        && let Some(index @ 1..) = threads(pid).iter().position(|tid| *tid == hit.tid)
    {
        arguments.push(format!("-ex=thread {}", index + 1).into());
    }

    // By default gdb enters the node's mount namespace, which needs CAP_SYS_ADMIN.
    let sysroot = format!("set sysroot {}", image_root(pid).as_deref().unwrap_or("/"));
    let mut gdb = gdb(&arguments, commands);
    gdb.args(["-iex", &sysroot, "-iex", "set print thread-events off"]);
    gdb.arg(executable(pid)).args(["-p", &pid.to_string()]);
    Ok(gdb)
}

/// Dumps core with gdb. The file gets its name only when it is complete. A kill meanwhile leaves a
/// directory `partial-core-*`.
pub fn core(frozen: &Frozen, pid: i32, path: &Path) -> anyhow::Result<()> {
    let path = std::path::absolute(path)?;
    let dir = tempfile::Builder::new()
        .prefix("partial-core-")
        .tempdir_in(path.parent().unwrap_or(&path))?;
    let mut gdb = attach(frozen, pid, &["generate-core-file core".to_owned()])?;
    gdb.current_dir(dir.path()).env("LC_ALL", "C");
    let (code, output) = foreground::capture(gdb)?;
    // Check gdb's output, because gdb reports a write error only as a warning.
    let warning =
        output.lines().find(|it| it.contains("Failed to write") || it.contains("writing note"));
    ensure!(code == 0 && warning.is_none(), "{}", warning.unwrap_or(output.trim()));
    Ok(std::fs::rename(dir.path().join("core"), path)?)
}
