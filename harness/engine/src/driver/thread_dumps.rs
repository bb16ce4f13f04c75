//! Gets thread dumps from the JVMs of nodes that seem stuck, in real time and under the tracer.
//!
//! A JVM prints a dump to its standard output at SIGQUIT, and goes on. It is asked only after the last
//! check, and the judge reads no log beyond the start of a dump.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol::NodeId;
use results::RunDir;
use tracer::hang::Task;
use tracer::jvm::blocked_threads;
use tracer::origin::Runtime;

use super::record::records::Records;
use super::stacks::keep_stuck;
use super::virtual_threads::VirtualThreads;

/// Three dumps of several thousand threads fit.
const OUTPUT_BYTES_MAX: u64 = 64 << 20;

/// Where the dumps of one JVM appear.
struct Output {
    pid: i32,
    file: File,
    /// The offset before the first dump.
    start: u64,
    virtual_threads: Option<VirtualThreads>,
}

#[derive(Default)]
pub(super) struct ThreadDumps(BTreeMap<NodeId, Vec<Output>>);

impl ThreadDumps {
    /// Returns those of a node's processes to which the caller must send SIGQUIT. `timeout` is the
    /// real time for which a JVM's answer is awaited.
    pub(super) fn prepare(
        &mut self,
        node: &NodeId,
        pids: &[i32],
        timeout: Duration,
        run: &RunDir,
        records: &mut Records,
    ) -> Vec<i32> {
        let log = run.node_log(node);
        let is_first = !self.0.contains_key(node);
        let outputs = self.0.entry(node.clone()).or_insert_with(|| outputs(pids, &log));

        for output in outputs.iter_mut().filter(|it| pids.contains(&it.pid)) {
            if is_first {
                output.virtual_threads = VirtualThreads::attach(output.pid, timeout);
            } else if let Some(virtual_threads) = &mut output.virtual_threads {
                virtual_threads.request_dump();
            }
        }

        if !outputs.is_empty() {
            let length = log.metadata().map_or(0, |it| it.len());
            records.write(|recorder| {
                recorder.update(|it| {
                    _ = it.internal.log_bytes_before_dump.entry(node.clone()).or_insert(length)
                })
            });
        }
        outputs.iter().map(|it| it.pid).filter(|it| pids.contains(it)).collect()
    }

    /// The threads of a node that waited for a lock, or held one up, in both dumps.
    pub(super) fn blocked(&self, node: &NodeId) -> Vec<Task> {
        self.0.get(node).into_iter().flatten().flat_map(Output::blocked).collect()
    }
}

impl Output {
    /// Without a heap dump, only the dump at SIGQUIT shows a cycle of `java.util.concurrent` locks.
    fn blocked(&self) -> Vec<Task> {
        let platform = self.blocked_platform_threads();
        let all = self.virtual_threads.as_ref().map_or_default(VirtualThreads::blocked);

        let holders = |tasks: &[Task]| tasks.iter().filter(|it| it.holder.is_some()).count();
        if all.is_empty() || holders(&all) < holders(&platform) { platform } else { all }
    }

    fn blocked_platform_threads(&self) -> Vec<Task> {
        let length = self.file.metadata().map_or(0, |it| it.len()).saturating_sub(self.start);
        let mut bytes = vec![0; length.min(OUTPUT_BYTES_MAX) as usize];
        if self.file.read_exact_at(&mut bytes, self.start).is_err() {
            return Vec::new();
        }

        match &mut blocked_threads(&String::from_utf8_lossy(&bytes))[..] {
            [earlier, .., last] => {
                keep_stuck(last, earlier);
                std::mem::take(last)
            }
            // A busy host may allow only one dump, in which only a cycle proves anything.
            [only] => {
                only.drain(..).filter(|it| it.holder.is_some() && it.lock.is_some()).collect()
            }
            [] => Vec::new(),
        }
    }
}

/// Of several JVMs that share an output, only the one with the most threads is asked.
fn outputs(pids: &[i32], log: &Path) -> Vec<Output> {
    let mut jvms =
        Vec::from_iter(pids.iter().filter_map(|pid| Some((threads_of_jvm(*pid)?, *pid))));
    jvms.sort_by_key(|it| it.0);

    let mut by_inode = BTreeMap::new();
    for (_, pid) in jvms {
        // A pipe usually leads to the node's log.
        let stdout = format!("/proc/{pid}/fd/1");
        let path = if Path::new(&stdout).is_file() { stdout.as_ref() } else { log };
        if let Ok(file) = File::open(path)
            && let Ok(about) = file.metadata()
        {
            let output = Output { pid, file, start: about.len(), virtual_threads: None };
            by_inode.insert((about.dev(), about.ino()), output);
        }
    }

    let mut outputs = Vec::from_iter(by_inode.into_values());
    outputs.sort_by_key(|output| pids.iter().position(|it| *it == output.pid));
    outputs
}

/// `None` unless the process is a JVM that handles SIGQUIT. With `-Xrs`, that signal would kill it.
fn threads_of_jvm(pid: i32) -> Option<u32> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let field = |name| Some(status.lines().find_map(|it| it.strip_prefix(name))?.trim());

    let caught = u64::from_str_radix(field("SigCgt:")?, 16).ok()?;
    let handles_quit = caught & 1 << (Signal::SIGQUIT as u32 - 1) != 0;
    let is_jvm = Runtime::of_file(format!("/proc/{pid}/exe").as_ref()) == Some(Runtime::Jvm);
    (is_jvm && handles_quit).then(|| field("Threads:")?.parse().ok())?
}
