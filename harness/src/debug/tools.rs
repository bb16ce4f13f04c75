//! The shell, gdb and core dumps of a frozen node.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use protocol::NodeId;

use super::foreground;
use crate::driver::data_dir;
use crate::driver::sim::freeze::{Frozen, Stopped};
use crate::host::guardian::Process;

const STOP_TIMEOUT: Duration = Duration::from_secs(30);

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
fn image_root(pid: i32) -> Option<String> {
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

/// gdb, attached to `pid`. With `commands` it runs in batch mode. Its script goes to `dir`.
pub fn gdb(dir: &Path, node: &Stopped, pid: i32, commands: &[String]) -> anyhow::Result<Command> {
    let script = dir.join("goroutines.gdb");
    std::fs::write(&script, include_str!("goroutines.gdb"))
        .with_context(|| format!("cannot write {}", script.display()))?;
    let mut gdb = foreground::command("gdb");
    gdb.arg(if commands.is_empty() { "-quiet" } else { "-batch" });
    // By default gdb enters the node's mount namespace, which needs CAP_SYS_ADMIN.
    let sysroot = format!("set sysroot {}", image_root(pid).as_deref().unwrap_or("/"));
    gdb.args(["-iex", &sysroot, "-iex", "set print thread-events off"]);
    gdb.arg("-ix").arg(script).arg(executable(pid)).args(["-p", &pid.to_string()]);
    if let Some(hit) = &node.hit
        && let Some(index @ 1..) = threads(pid).iter().position(|tid| *tid == hit.tid)
    {
        gdb.args(["-ex", &format!("thread {}", index + 1)]);
    }
    gdb.args(commands.iter().flat_map(|command| ["-ex", command]));
    Ok(gdb)
}

/// Dumps core with gdb. The file gets its name only when it is complete.
pub fn core(frozen: &Frozen, pid: i32, path: &Path) -> anyhow::Result<()> {
    let path = std::path::absolute(path)?;
    let dir = tempfile::Builder::new()
        .prefix("partial-core-")
        .tempdir_in(path.parent().unwrap_or(&path))?;
    let mut gdb =
        gdb(frozen.run_dir.path(), &frozen.node, pid, &["generate-core-file core".to_owned()])?;
    gdb.current_dir(dir.path()).env("LC_ALL", "C");
    let (code, output) = foreground::capture(gdb)?;
    // Check gdb's output, because gdb reports a write error only as a warning.
    let warning =
        output.lines().find(|it| it.contains("Failed to write") || it.contains("writing note"));
    ensure!(code == 0 && warning.is_none(), "{}", warning.unwrap_or(output.trim()));
    Ok(std::fs::rename(dir.path().join("core"), path)?)
}
