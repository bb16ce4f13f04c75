//! `whitewater doctor`: probes the host's capabilities, and lists the features that need each.
//!
//! Every probe attempts the operation instead of checking a version, because containers deny
//! operations that their kernel supports. Irreversible operations (namespaces, mounts, parent-death
//! signals) run in a short-lived child (`probe`); the others run in this process and are undone.
//! Probes clean up after themselves, and write files only in temporary directories.

mod advice;
mod clocks;
mod local;
mod probe;
#[cfg(target_arch = "x86_64")]
mod traced;

use std::path::{Path, PathBuf};

use serde::Serialize;

pub use probe::run_probe_if_asked;

/// The hidden subcommand that runs one probe.
pub(crate) const PROBE_SUBCOMMAND: &str = "__probe";

/// The result of one probe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Capability {
    /// Kebab-case name; scripts may rely on it.
    pub name: &'static str,
    /// Whether it works on this host, for this user.
    pub available: bool,
    /// Whether basic runs need it.
    pub required: bool,
    /// A measurement, or the error and its remedy.
    pub detail: String,
    /// The features that need it.
    pub unlocks: &'static str,
    /// Whether this version uses it.
    pub used: bool,
}

/// Capabilities that are probed for future faults, and that this version does not use.
const UNUSED: [&str; 3] = ["time-namespace", "cgroup2-freeze", "fuse"];

const OWN_PROGRAM: &str = "/proc/self/exe";

/// The settings of [`examine`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The `whitewater` binary that runs the probes. `None`: the current executable.
    pub program: Option<PathBuf>,
    /// The results directory. Disk probes measure its file system, or that of its nearest existing
    /// ancestor.
    pub dir: PathBuf,
}

/// Runs all probes in a fixed order, which takes a fraction of a second.
pub fn examine(options: &Options) -> Vec<Capability> {
    let program = options.program.as_deref().unwrap_or(Path::new(OWN_PROGRAM));
    let dir = existing_ancestor(&options.dir);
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

/// Checks the privileges that traced runs need or, without `is_traced`, those for network
/// namespaces.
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

/// The nearest existing ancestor of `dir`, or `dir` itself.
fn existing_ancestor(dir: &Path) -> PathBuf {
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_path_buf());
    dir.ancestors().find(|dir| dir.is_dir()).unwrap_or(Path::new("/")).to_path_buf()
}
