//! What this machine allows, and what a missing permission would unlock.
//!
//! Every answer comes from trying the thing itself, never from a version number: containers
//! refuse what their kernel can do. What changes a process for good (namespaces, mounts,
//! parent-death signals) is tried in a child that ends right after (`probe`); the rest is tried
//! here and undone. Nothing is left behind, and nothing outside of a temporary directory written.

mod advice;
mod clocks;
mod local;
mod probe;
#[cfg(target_arch = "x86_64")]
mod traced;

use std::path::{Path, PathBuf};

use serde::Serialize;

pub use probe::run_probe_if_asked;

/// First argument that makes the program a probe; hidden.
pub const PROBE_SUBCOMMAND: &str = "__probe";

/// One thing that a machine may or may not allow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Capability {
    /// Kebab-case name; scripts may rely on it.
    pub name: &'static str,
    /// Whether it works here, for this user.
    pub available: bool,
    /// Whether whitewater cannot do its main job without it.
    pub required: bool,
    /// What was found: a figure, or what was refused and how to allow it.
    pub detail: String,
    /// What it is good for, and so what is missing without it.
    pub unlocks: &'static str,
    /// Whether this version uses it.
    pub used: bool,
}

/// Capabilities that faults to come will need, and that no part of this version uses.
const UNUSED: [&str; 3] = ["time-namespace", "cgroup2-freeze", "fuse"];

const OWN_PROGRAM: &str = "/proc/self/exe";

/// Where to look.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// A `whitewater` binary to run probes with. `None`: the one that is running.
    pub program: Option<PathBuf>,
    /// Directory that runs would be written to, or its nearest existing parent; its file system is
    /// the one that is measured.
    pub dir: PathBuf,
}

/// Tries everything; takes a fraction of a second. The order is fixed.
pub fn examine(options: &Options) -> Vec<Capability> {
    let program = options.program.as_deref().unwrap_or(Path::new(OWN_PROGRAM));
    let dir = existing(&options.dir);
    let mut found: Vec<Capability> = probe::PROBES
        .iter()
        .map(|probe| {
            capability(probe.name, probe.required, probe.unlocks, probe::run(program, probe.name))
        })
        .collect();
    found.extend([
        capability(
            "proc",
            true,
            "evidence for pauses and exits; finding a node's descendants",
            local::proc_files(),
        ),
        capability(
            "loopback",
            true,
            "a separate address for each node and link, which isolates concurrent runs",
            local::loopback(),
        ),
        capability("ports", false, "node ports below the ephemeral range", local::ports()),
        capability(
            "open-files",
            true,
            "connections of many clients and nodes through the harness's proxies",
            local::open_files(),
        ),
        capability("disk-space", true, "space for histories, traces and data", local::space(&dir)),
        capability(
            "fsync",
            true,
            "durable writes; slow fsync needs longer election timeouts",
            local::fsync(&dir),
        ),
        capability(
            "fuse",
            false,
            "storage faults: lost unsynced writes, torn writes, full disks, I/O errors",
            local::fuse(),
        ),
        capability(
            "traced-programs",
            false,
            "lockstep for unmodified binaries (`--system etcd --mode lockstep`)",
            traced_programs(program),
        ),
        capability("cpus", false, "running nodes in parallel", local::cpus()),
    ]);
    found
}

/// Probes the privileges of traced runs, or of runs in network namespaces.
///
/// # Errors
/// Names the missing privilege, the refused operation and its remedies.
pub fn probe_privileges(is_traced: bool) -> Result<(), String> {
    let program = Path::new(OWN_PROGRAM);
    let (need, tried) = match is_traced {
        true => ("namespaces and ptrace", traced_programs(program)),
        false => ("network namespaces", probe::run(program, "network-namespace")),
    };
    tried.map(drop).map_err(|why| format!("{need}: {why}"))
}

#[cfg(target_arch = "x86_64")]
fn traced_programs(program: &Path) -> Result<String, String> {
    traced::probe(program).map_err(|why| advice::with_remedies(&why))
}

#[cfg(not(target_arch = "x86_64"))]
fn traced_programs(_program: &Path) -> Result<String, String> {
    tracer::check_architecture().map(|()| String::new()).map_err(|why| why.to_string())
}

fn capability(
    name: &'static str,
    required: bool,
    unlocks: &'static str,
    tried: Result<String, String>,
) -> Capability {
    let available = tried.is_ok();
    let detail = tried.unwrap_or_else(|why| why);
    Capability { name, available, required, detail, unlocks, used: !UNUSED.contains(&name) }
}

/// The directory itself, or the nearest one above it that exists.
fn existing(dir: &Path) -> PathBuf {
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_path_buf());
    dir.ancestors().find(|dir| dir.is_dir()).unwrap_or(Path::new("/")).to_path_buf()
}
