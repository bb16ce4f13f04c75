//! The `/sys` that programs see: the files that runtimes and allocators read, with fixed contents. The
//! host's own sysfs would make runs differ between machines.

use std::io;
use std::path::Path;

/// Writes the files below `root`, for a machine with this many CPUs.
pub(crate) fn write(root: &Path, processors: u32) -> io::Result<()> {
    let list = if processors == 1 { "0".to_owned() } else { format!("0-{}", processors - 1) };
    let mask = format!("{:x}", (1_u64 << processors) - 1);
    let file = |path: &str, content: &str| {
        let path = root.join(path);
        std::fs::create_dir_all(path.parent().unwrap_or(root))?;
        std::fs::write(path, format!("{content}\n"))
    };

    for (path, content) in [
        ("devices/system/cpu/possible", &*list),
        ("devices/system/cpu/present", &list),
        ("devices/system/cpu/online", &list),
        ("devices/system/cpu/offline", ""),
        ("devices/system/cpu/kernel_max", "63"),
        ("devices/system/node/possible", "0"),
        ("devices/system/node/online", "0"),
        ("devices/system/node/node0/cpulist", &list),
        ("devices/system/node/node0/cpumap", &mask),
        ("devices/system/node/node0/distance", "10"),
        ("devices/system/clocksource/clocksource0/current_clocksource", "tsc"),
        ("kernel/mm/transparent_hugepage/enabled", "always [madvise] never"),
        ("kernel/mm/transparent_hugepage/defrag", "always defer defer+madvise [madvise] never"),
        ("kernel/mm/transparent_hugepage/hpage_pmd_size", "2097152"),
        ("fs/cgroup/cpu.max", "max 100000"),
        ("fs/cgroup/memory.max", "max"),
        ("class/net/lo/mtu", "65536"),
        ("class/net/eth0/mtu", "1500"),
        ("class/net/eth0/operstate", "up"),
    ] {
        file(path, content)?;
    }

    for cpu in 0..processors {
        for (name, content) in [
            ("core_id", cpu.to_string()),
            ("physical_package_id", "0".to_owned()),
            ("thread_siblings", format!("{:x}", 1 << cpu)),
            ("thread_siblings_list", cpu.to_string()),
            ("core_siblings", mask.clone()),
            ("core_siblings_list", list.clone()),
        ] {
            file(&format!("devices/system/cpu/cpu{cpu}/topology/{name}"), &content)?;
        }
    }
    std::fs::create_dir_all(root.join("block"))
}
