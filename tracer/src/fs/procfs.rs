//! Normalizes nondeterministic `/proc` files: usage statistics, random IDs and mounts.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use nix::libc;

use crate::fs::inodes::Inodes;
use crate::random::Random;
use crate::time::Nanos;

/// The reported RAM and process size.
const MEMORY_KIB: u64 = 8 << 20;
const PROGRAM_KIB: u64 = 100 << 10;
const PAGE_KIB: u64 = 4;
/// Preserved fields of `/proc/PID/stat`, from 1: identity, priority and thread count.
const KEPT: [std::ops::RangeInclusive<usize>; 2] = [1..=9, 18..=20];
const STATE_FIELD: usize = 3;
const SIZE_FIELD: usize = 23;
const RESIDENT_FIELD: usize = 24;

/// A version 4 UUID.
pub(crate) fn uuid(random: &mut Random) -> String {
    let hex = format!("{:016x}{:016x}", random.next(), random.next());
    let [a, b, c, d, e] = [0..8, 8..12, 13..16, 17..20, 20..32].map(|part| &hex[part]);
    format!("{a}-{b}-4{c}-8{d}-{e}\n")
}

pub(crate) fn boot_id(host: usize) -> String {
    uuid(&mut Random::new(host as u64))
}

/// `/proc/stat` of an idle machine. `boot_time` is in seconds since the epoch.
pub(crate) fn system_stat(processors: u32, boot_time: u64) -> String {
    let names = [" ".to_owned()].into_iter().chain((0..processors).map(|it| it.to_string()));
    let cpus = String::from_iter(names.map(|it| format!("cpu{it} 0 0 0 0 0 0 0 0 0 0\n")));
    format!(
        "{cpus}intr 0\nctxt 0\nbtime {boot_time}\nprocesses 1\nprocs_running 1\nprocs_blocked 0\n\
         softirq 0 0 0 0 0 0 0 0 0 0 0\n"
    )
}

/// Replaces each word that is a decimal number, apart from the first `kept` words of a line.
fn zeroed(text: &str, kept: usize) -> String {
    let line = |line: &str| {
        let words = line.split_ascii_whitespace().enumerate().map(|(at, word)| {
            let (name, value) = word.split_at(word.find('=').map_or(0, |at| at + 1));
            let is_counter = at >= kept && value.parse::<f64>().is_ok();
            if is_counter { format!("{name}0") } else { word.to_owned() }
        });
        words.collect::<Vec<_>>().join(" ") + "\n"
    };
    text.lines().map(line).collect()
}

/// The deterministic replacement for a file's content, or `None` to keep it.
pub(crate) fn normalize(
    path: &str,
    now: Nanos,
    read: impl FnOnce() -> Option<String>,
) -> Option<String> {
    if let Some(name) = path.strip_prefix("/sys/fs/cgroup/") {
        let is_usage = [".stat", ".current", ".peak", ".pressure", "usage", "usage_in_bytes"];
        return is_usage.iter().any(|it| name.ends_with(it)).then(|| Some(zeroed(&read()?, 0)))?;
    }

    let name = path.strip_prefix("/proc/")?;
    let seconds = now as f64 / 1e9 + 10.0;
    match name.rsplit('/').next()? {
        _ if name.starts_with("pressure/") => Some(zeroed(&read()?, 0)),
        "io" | "schedstat" | "sched" | "vmstat" | "snmp" | "netstat" | "sockstat"
        | "interrupts" | "softirqs" => Some(zeroed(&read()?, 0)),
        "diskstats" => Some(zeroed(&read()?, 3)),
        "dev" => Some(zeroed(&read()?, 1)),
        "file-nr" => Some("1024\t0\t1048576\n".to_owned()),
        "entropy_avail" => Some("256\n".to_owned()),
        "cpuinfo" => Some(replace_values(&read()?, |name, _| {
            name.starts_with("cpu MHz").then(|| " 2000.000".to_owned())
        })),
        "smaps" | "smaps_rollup" => Some(replace_values(&read()?, |name, value| {
            (value.ends_with(" kB") && !name.ends_with("Size")).then(|| " 0 kB".to_owned())
        })),
        "uptime" => Some(format!("{seconds:.2} {seconds:.2}\n")),
        "loadavg" => Some("0.00 0.00 0.00 1/1 1\n".to_owned()),

        "meminfo" => {
            let figures = [
                ("MemTotal", MEMORY_KIB),
                ("MemFree", MEMORY_KIB / 2),
                ("MemAvailable", MEMORY_KIB / 2),
                ("Buffers", 0),
                ("Cached", 0),
                ("SwapTotal", 0),
                ("SwapFree", 0),
                ("Hugepagesize", 2 << 10),
            ];
            Some(figures.map(|(name, kib)| format!("{name}: {kib} kB\n")).concat())
        }

        "stat" => {
            // `comm` may contain spaces.
            let text = read()?;
            let (first, rest) = text.rsplit_once(") ")?;
            let mut normalize = format!("{first})");
            for (number, field) in (3..).zip(rest.split_ascii_whitespace()) {
                let field = match number {
                    SIZE_FIELD => (PROGRAM_KIB << 10).to_string(),
                    RESIDENT_FIELD => (PROGRAM_KIB / PAGE_KIB).to_string(),
                    STATE_FIELD => state(field).to_owned(),
                    number if KEPT.iter().any(|kept| kept.contains(&number)) => field.to_owned(),
                    _ => "0".to_owned(),
                };
                let _ = write!(normalize, " {field}");
            }
            Some(normalize + "\n")
        }

        "statm" => {
            let pages = PROGRAM_KIB / PAGE_KIB;
            Some(format!("{pages} {pages} 0 0 0 {pages} 0\n"))
        }
        "status" => Some(replace_values(&read()?, |name, value| {
            let value = match name {
                _ if value.ends_with(" kB") => &format!("{PROGRAM_KIB} kB"),
                _ if name.ends_with("ctxt_switches") => "0",
                "State" if value.trim_start().starts_with(TRACED) => "S (sleeping)",
                // The real value counts the queued signals of all the user's processes.
                "SigQ" => "0/1024",
                // The real mask varies, because the run is pinned to whichever CPU is free.
                "Cpus_allowed" => "f",
                "Cpus_allowed_list" => "0-3",
                _ => return None,
            };
            Some(format!("\t{value}"))
        })),
        _ => None,
    }
}

/// The content of a file about cgroups, on a kernel that has only the root of version 2, or about
/// PID 1, which is the launch helper.
pub(crate) fn fixed(path: &str) -> Option<&'static str> {
    match path.strip_prefix("/proc")?.rsplit_once('/')? {
        ("", "cgroups") => Some("#subsys_name\thierarchy\tnum_cgroups\tenabled\n"),
        ("/1" | "/1/task/1", "cmdline") => Some("init\0"),
        (_, "cgroup") => Some("0::/\n"),
        (_, "cpuset") => Some("/\n"),
        _ => None,
    }
}

/// Whether a file shows the hardware or a setting that no namespace covers.
pub(crate) fn describes_computer(path: &str) -> bool {
    const PREFIXES: &str = "cpuinfo version filesystems sys/vm/ sys/fs/file-max sys/fs/nr_open \
        sys/kernel/osrelease sys/kernel/pid_max sys/kernel/threads-max sys/kernel/core_pattern";
    path.strip_prefix("/proc/")
        .is_some_and(|name| PREFIXES.split(' ').any(|it| name.starts_with(it)))
}

/// Whether a file without a replacement reads the same in every run on one computer, because it
/// shows only configuration or the tracee's own state.
pub(crate) fn is_stable(path: &str) -> bool {
    const NAMES: &str = "arp auxv children cmdline comm coredump_filter crypto current devices \
        environ filesystems gid_map if_inet6 ipv6_route limits loginuid maps mem oom_adj \
        oom_score_adj personality route sessionid setgroups timerslack_ns uid_map version \
        version_signature";
    let name = path.rsplit('/').next().unwrap_or_default();
    match path.strip_prefix("/proc/") {
        Some(rest) if rest.starts_with("sys/") => {
            !["aio-nr", "dentry-state", "inode-nr", "inode-state", "nr"].contains(&name)
        }
        Some(_) => NAMES.split(' ').any(|it| it == name),
        // An empty file of the fixed `/sys`.
        None => true,
    }
}

/// Rewrites some lines of the form `name:value`.
fn replace_values(text: &str, replace: impl Fn(&str, &str) -> Option<String>) -> String {
    let replaced = |line: &str| {
        let (name, value) = line.split_once(':')?;
        Some(format!("{name}:{}", replace(name, value)?))
    };
    text.lines().map(|line| replaced(line).unwrap_or_else(|| line.to_owned()) + "\n").collect()
}

/// The state letter of a ptrace stop.
const TRACED: char = 't';

fn state(reading: &str) -> &str {
    if reading.starts_with(TRACED) { "S" } else { reading }
}

fn parse_device(text: &str) -> Option<u64> {
    let (major, minor) = text.split_once(':')?;
    Some(libc::makedev(major.parse().ok()?, minor.parse().ok()?))
}

/// The devices in `/proc/PROCESS/mountinfo`.
pub(crate) fn mounted_devices(process: &str) -> Vec<u64> {
    let text = std::fs::read(format!("/proc/{process}/mountinfo")).unwrap_or_default();
    let device = |line: &str| parse_device(line.split(' ').nth(2)?);
    String::from_utf8_lossy(&text).lines().filter_map(device).collect()
}

/// Renumbers mount IDs and anonymous devices, which are allocated system-wide, and hides the
/// sources of bind mounts.
pub(crate) fn mounts(text: &str, inodes: &mut Inodes) -> Option<String> {
    let ids: Vec<&str> = text.lines().filter_map(|line| line.split(' ').next()).collect();
    let is_image = text.contains("lowerdir=lower,upperdir=upper,");
    // The root's parent is outside the namespace.
    let number = |id: &str| ids.iter().position(|known| *known == id).map_or(0, |at| at + 1);
    let mut normalize = String::new();
    for line in text.lines() {
        let [id, parent, device, root, rest] =
            line.splitn(5, ' ').collect::<Vec<_>>().try_into().ok()?;
        let device = inodes.device(parse_device(device)?);
        let device = format!("{}:{}", libc::major(device), libc::minor(device));
        let root = if rest.contains(" - cgroup") { root } else { "/" };
        // In an image, the real options would show the host's users and file systems.
        let is_bound = is_image && !rest.starts_with("/ ") && !rest.starts_with("/proc ");
        let point = rest.split(' ').next()?;
        let rest = if is_bound { &format!("{point} rw - tmpfs tmpfs rw") } else { rest };
        let _ = writeln!(normalize, "{} {} {device} {root} {rest}", number(id), number(parent));
    }
    Some(normalize)
}

/// Reduces a `mountinfo` to the top mounts of the standard mount points and of `own`, in that order
/// and with fixed options. Other mounts come and go with containers, logins and removable disks.
pub(crate) fn own_mounts(text: &str, own: &[PathBuf]) -> String {
    let standard = [("/", "tmpfs"), ("/proc", "proc"), ("/sys", "sysfs"), ("/dev", "tmpfs")];
    let standard = standard.into_iter().chain([("/dev/shm", "tmpfs")]);
    let points = standard.map(|(point, kind)| (Path::new(point), kind));
    let points = points.chain(own.iter().map(|point| (point.as_path(), "tmpfs")));
    let line = |(at, (point, kind)): (usize, (&Path, &str))| {
        let point = point.to_str()?.replace(' ', "\\040");
        let top = text.lines().rfind(|line| line.split(' ').nth(4) == Some(&point))?;
        let (device, parent) = (top.split(' ').nth(2)?, usize::from(at > 0));
        Some(format!("{} {parent} {device} / {point} rw - {kind} {kind} rw\n", at + 1))
    };
    points.enumerate().filter_map(line).collect()
}

/// Converts a `mountinfo` to the format of `/proc/mounts`.
pub(crate) fn as_fstab(text: &str) -> String {
    let line = |line: &str| {
        let (mount, file_system) = line.split_once(" - ")?;
        let [point, options] = [4, 5].map(|at| mount.split(' ').nth(at));
        let [kind, source] = [0, 1].map(|at| file_system.split(' ').nth(at));
        Some(format!("{} {} {} {} 0 0\n", source?, point?, kind?, options?))
    };
    text.lines().filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    fn normalize(path: &str, text: &str, now: u64) -> Option<String> {
        super::normalize(path, now, || Some(text.to_owned()))
    }

    #[test]
    fn counters_are_zero() {
        assert_eq!(normalize("/proc/7/io", "rchar: 91\n", 0).unwrap(), "rchar: 0\n");
        assert_eq!(normalize("/proc/diskstats", " 254 0 vda 7 8\n", 0).unwrap(), "254 0 vda 0 0\n");
        let pressure = normalize("/sys/fs/cgroup/cpu.pressure", "some avg10=1.25\n", 0);
        assert_eq!(pressure.unwrap(), "some avg10=0\n");
        assert_eq!(normalize("/sys/fs/cgroup/memory.max", "4096\n", 0), None);
    }

    #[test]
    fn only_memory_and_time_are_normalized() {
        let stat = |ticks: u32, resident: u32| {
            format!(
                "7 (a (b) c) S 1 7 7 0 -1 4194560 {ticks} 0 0 0 {ticks} 3 0 0 20 0 12 0 {ticks} 99 {resident} 18446744073709551615\n"
            )
        };
        let read = |text: &str| normalize("/proc/7/stat", text, 0).unwrap();
        assert_eq!(read(&stat(1, 2)), read(&stat(3, 4)));
        assert!(read(&stat(1, 2)).starts_with(
            "7 (a (b) c) S 1 7 7 0 -1 4194560 0 0 0 0 0 0 0 0 20 0 12 0 0 104857600 25600 0"
        ));
        let status = "Name:\tx\nVmRSS:\t  123 kB\nThreads:\t5\nvoluntary_ctxt_switches:\t9\n";
        let expected = "Name:\tx\nVmRSS:\t102400 kB\nThreads:\t5\nvoluntary_ctxt_switches:\t0\n";
        assert_eq!(normalize("/proc/7/status", status, 0).unwrap(), expected);
        assert_eq!(normalize("/proc/uptime", "1 2\n", 2_000_000_000).unwrap(), "12.00 12.00\n");
        let status = "State:\tt (tracing stop)\nSigQ:\t8/96357\n";
        let expected = "State:\tS (sleeping)\nSigQ:\t0/1024\n";
        assert_eq!(normalize("/proc/7/status", status, 0).unwrap(), expected);
        assert_eq!(normalize("/proc/self/maps", "", 0), None);
        assert_eq!(normalize("/home/stat", "", 0), None);
    }

    #[test]
    fn other_mounts_of_the_computer_are_hidden() {
        let own = "1 0 8:1 / / rw - xfs /dev/sda1 rw\n2 1 0:4 / /proc rw - proc proc rw\n\
                   3 1 8:1 /x /a\\040b rw - xfs /dev/sda1 rw\n4 3 0:9 / /a\\040b rw - tmpfs x rw\n";
        let more = format!("5 1 0:50 / /run/user/1000 rw - tmpfs tmpfs rw\n{own}");
        let [own, more] = [own, &more].map(|it| super::own_mounts(it, &["/a b".into()]));
        assert_eq!(own, more);
        assert!(own.ends_with(" 1 0:9 / /a\\040b rw - tmpfs tmpfs rw\n"), "{own}");
        assert_eq!(
            super::as_fstab(&own),
            "tmpfs / tmpfs rw 0 0\nproc /proc proc rw 0 0\ntmpfs /a\\040b tmpfs rw 0 0\n"
        );
    }

    #[test]
    fn mounts_have_the_same_numbers_in_each_run() {
        let text = |first: u32, folder: &str| {
            let [root, proc, group, mnt] = [0, 1, 2, 3].map(|more| first + more);
            format!(
                "{root} 1 254:0 / / rw - ext4 /dev/vda rw\n\
                 {proc} {root} 0:{first} / /proc rw - proc proc rw\n\
                 {group} {root} 0:30 /a /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n\
                 {mnt} {root} 254:0 {folder} /mnt rw - ext4 /dev/vda rw\n"
            )
        };
        let read = |text: &str| super::mounts(text, &mut super::Inodes::new().unwrap()).unwrap();
        assert_eq!(read(&text(98, "/tmp/x1")), read(&text(1_234, "/tmp/y")));
        assert_eq!(
            read(&text(98, "/tmp/x1")),
            "1 0 254:0 / / rw - ext4 /dev/vda rw\n\
             2 1 0:1 / /proc rw - proc proc rw\n\
             3 1 0:2 /a /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n\
             4 1 254:0 / /mnt rw - ext4 /dev/vda rw\n"
        );
    }
}
