//! The host's description for the manifest, its wall clock, and its entropy.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use rand::TryRng;
use rand::rngs::SysRng;
use results::manifest::Machine;

/// The environment variables that affect a run.
const RELEVANT: [&str; 4] = [
    super::environment::PASS_VARIABLE,
    super::guardian::MODE_VARIABLE,
    super::logging::FILTER_VARIABLE,
    "PATH",
];

pub fn describe() -> Machine {
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let cpus = std::thread::available_parallelism().map_or(0, |n| n.get() as u32);
    let meminfo = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let memory_kib: u64 = meminfo
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))
        .and_then(|rest| rest.trim().trim_end_matches(" kB").parse().ok())
        .unwrap_or(0);
    Machine { kernel: kernel.trim().to_owned(), cpus, memory_bytes: memory_kib * 1024 }
}

/// The vendor and the flags of the first processor.
pub static CPU: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
    let text = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let value = |name| text.lines().find_map(|it| Some(it.strip_prefix(name)?.split_once(": ")?.1));
    ["vendor_id", "flags"].map(|it| value(it).unwrap_or_default()).join(" ")
});

/// The values of `RELEVANT`, for the manifest.
pub fn environment() -> BTreeMap<String, String> {
    RELEVANT
        .iter()
        .filter_map(|name| Some(((*name).to_owned(), std::env::var(name).ok()?)))
        .collect()
}

/// Nanoseconds since the Unix epoch.
pub fn unix_ns() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64)
}

/// The default seed: nine random digits, which are easy to retype. The end-to-end tests fix it with
/// `WHITEWATER_DEFAULT_SEED`, so that none passes or fails by the luck of its draws.
pub fn fresh_seed() -> u64 {
    let fixed = std::env::var("WHITEWATER_DEFAULT_SEED").ok().and_then(|it| it.parse().ok());
    fixed.unwrap_or_else(|| entropy() % 1_000_000_000)
}

/// Random bits from the operating system, for default seeds and names.
pub fn entropy() -> u64 {
    SysRng.try_next_u64().unwrap_or_else(|_| unix_ns() ^ u64::from(std::process::id()))
}

/// The available memory in bytes, within the limit of this container, if it is one.
pub fn free_memory() -> Option<u64> {
    let number = |path: &str, name: &str| {
        let text = std::fs::read_to_string(path).ok()?;
        text.lines().find_map(|line| {
            line.strip_prefix(name)?.trim_end_matches("kB").trim().parse::<u64>().ok()
        })
    };
    let of_container = number("/sys/fs/cgroup/memory.max", "").map(|limit| {
        let used =
            ["anon ", "shmem "].map(|it| number("/sys/fs/cgroup/memory.stat", it).unwrap_or(0));
        limit.saturating_sub(used.iter().sum())
    });
    number("/proc/meminfo", "MemAvailable:")
        .map(|kib| kib << 10)
        .into_iter()
        .chain(of_container)
        .min()
}
