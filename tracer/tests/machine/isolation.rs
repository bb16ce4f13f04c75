//! A program's view of its host: mounts, temporary files and network interfaces.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd as _;
use std::path::Path;

use nix::libc;
use tempfile::TempDir;
use whitewater_tracer::{AccessKind, Exit, Host, Machine, Output, Program, TraceError};

use super::programs::SUBCOMMAND;
use super::run::SECOND;

pub const TESTS: [(&str, fn()); 11] = [
    ("a_failed_helper_does_not_return", a_failed_helper_does_not_return),
    ("the_computer_is_hidden", the_computer_is_hidden),
    ("shm_is_per_start_and_tmp_per_host", shm_is_per_start_and_tmp_per_host),
    ("users_files_stay_visible_and_writable", users_files_stay_visible_and_writable),
    ("the_machines_folder_has_a_fixed_path", the_machines_folder_has_a_fixed_path),
    ("power_loss_ignores_shm_and_tmp", power_loss_ignores_shm_and_tmp),
    ("outside_files_are_read_back", outside_files_are_read_back),
    ("outside_files_are_shared", outside_files_are_shared),
    ("outside_files_are_left_over", outside_files_are_left_over),
    ("outside_files_without_state_are_quiet", outside_files_without_state_are_quiet),
    ("hosts_have_their_address_on_eth0", hosts_have_their_address_on_eth0),
];

struct Hosts {
    machine: Machine,
    folder: TempDir,
}

impl Hosts {
    fn new() -> Hosts {
        let folder = tempfile::tempdir_in("/dev/shm").unwrap();
        fs::create_dir(folder.path().join("node")).unwrap();
        let host = |n| Host { name: format!("n{n}"), address: Ipv4Addr::new(10, 77, 0, n).into() };
        Hosts { machine: Machine::new(1, vec![host(1), host(2)], folder.path()).unwrap(), folder }
    }

    fn start(&mut self, host: usize, command: &[&str]) -> usize {
        self.try_start(host, command).unwrap()
    }

    fn try_start(&mut self, host: usize, command: &[&str]) -> Result<usize, TraceError> {
        let log = File::create(self.folder.path().join("log")).unwrap();
        let descriptors = [File::open("/dev/null").unwrap(), log.try_clone().unwrap(), log];
        let program = Program {
            command: command.iter().map(|it| (*it).to_owned()).collect(),
            environment: BTreeMap::new(),
            directory: "/own-directory".into(),
            folders: vec![(self.folder.path().join("node"), "/own-directory".into())],
            descriptors: descriptors.map(Into::into),
            forgets: true,
            datagrams: false,
            printed: None,
        };
        self.machine.start(host, program)
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap()
    }

    fn run(&mut self, host: usize, command: &[&str]) -> String {
        let program = self.start(host, command);
        let outputs = self.machine.run(self.machine.now() + SECOND).unwrap();
        assert_eq!(outputs, [Output::Exited(program, Exit::Code(0))], "{}", self.log());
        self.log()
    }

    fn sh(&mut self, host: usize, script: &str) -> String {
        self.run(host, &["/bin/sh", "-ec", script])
    }
}

/// Its caller would find its descriptors closed.
fn a_failed_helper_does_not_return() {
    let mut hosts = Hosts::new();
    hosts.try_start(0, &["/missing"]).unwrap_err();
    assert_eq!(hosts.log(), "whitewater: cannot start /missing: No such file or directory\n");
}

fn the_computer_is_hidden() {
    let mut hosts = Hosts::new();
    let points = "/\n/proc\n/sys\n/dev\n/dev/shm\n/own-directory\n";
    assert_eq!(hosts.sh(0, "cut -d' ' -f5 /proc/self/mountinfo"), points);
    assert_eq!(hosts.sh(0, "cut -d' ' -f2 /proc/mounts"), points);
    let files = "/proc/self/cgroup /sys/fs/cgroup/memory.max /sys/class/net/eth0/mtu";
    assert_eq!(hosts.sh(0, &format!("cat {files}")), "0::/\nmax\n1500\n");
    assert_eq!(hosts.sh(0, "cat /proc/1/cmdline; test ! -w /sys/fs/cgroup"), "init\0");
    // `dup` clears close-on-exec, and the tests lower their soft limit.
    let leaked = nix::unistd::dup(File::open("/dev/null").unwrap()).unwrap();
    hosts.sh(0, &format!("test ! -e /proc/self/fd/{}", leaked.as_raw_fd()));
    assert_eq!(hosts.sh(0, "ls -l /proc/1/fd | grep -c /dev/null"), "1\n", "only stdin");
    drop(leaked);
    hosts.sh(0, "test $(ulimit -Sn) = $(ulimit -Hn)");
    hosts.sh(0, "cat /proc/self/maps /proc/meminfo /proc/sys/vm/overcommit_memory; ls /usr");
    assert_eq!(hosts.machine.caveats(), []);
    hosts.sh(0, "cat /proc/zoneinfo; ls /tmp");
    let caveats = hosts.machine.caveats().iter().filter(|it| it.may_diverge);
    let caveats = Vec::from_iter(caveats.map(|it| it.what.split(',').next().unwrap()));
    assert_eq!(caveats, ["read /proc/zoneinfo", "listed /tmp"]);
}

fn shm_is_per_start_and_tmp_per_host() {
    let name = format!("left-by-{}", std::process::id());
    let script = format!(
        "ls -A /dev/shm; for at in /dev/shm /tmp ''; do echo x >> $at/{name}; wc -l < $at/{name}; done"
    );
    let mut hosts = Hosts::new();
    assert_eq!(hosts.sh(0, &script), "1\n1\n1\n");
    assert_eq!(hosts.sh(1, &script), "1\n1\n1\n");
    assert_eq!(hosts.sh(0, &script), "1\n2\n2\n");
    assert_eq!(Hosts::new().sh(0, &script), "1\n1\n1\n");
}

fn users_files_stay_visible_and_writable() {
    for parent in ["/tmp", "/dev/shm"] {
        let named = tempfile::tempdir_in(parent).unwrap();
        let unnamed = tempfile::NamedTempFile::new_in("/tmp").unwrap();
        let script = named.path().join("script");
        let text = format!("cd ${{0%/*}}; pwd -P > out; echo y > {}", unnamed.path().display());
        fs::write(&script, text).unwrap();
        Hosts::new().run(0, &["/bin/sh", script.to_str().unwrap()]);
        let out = fs::read_to_string(named.path().join("out")).unwrap();
        assert_eq!(out.trim_end(), named.path().to_str().unwrap());
        assert_eq!(fs::read_to_string(unnamed.path()).unwrap(), "y\n");
    }
    let mnt = fs::read_dir("/mnt").map_or(0, Iterator::count);
    assert_eq!(Hosts::new().sh(0, "ls -A /mnt | wc -l").lines().last(), Some(&*mnt.to_string()));
}

fn the_machines_folder_has_a_fixed_path() {
    let mut hosts = Hosts::new();
    let seen = hosts.sh(0, "grep -h '' /proc/self/maps /proc/self/mountinfo /proc/self/mounts");
    assert!(seen.contains("/.whitewater/machine/clocks"), "{seen}");
    assert!(!seen.contains(hosts.folder.path().file_name().unwrap().to_str().unwrap()), "{seen}");
}

fn power_loss_ignores_shm_and_tmp() {
    let mut hosts = Hosts::new();
    let script =
        "for n in 1 2 3 4 5 6 7 8; do echo x | tee /dev/shm/$n /tmp/lost-$n; done; sleep 9";
    let program = hosts.start(0, &["/bin/sh", "-ec", script]);
    assert_eq!(hosts.machine.run(SECOND).unwrap(), []);
    hosts.machine.kill(program).unwrap();
    let loss = hosts.machine.take_power_loss(program).unwrap();
    assert!(loss.files.is_empty() && loss.operations.is_empty(), "{loss:?}");
    assert_eq!(hosts.sh(0, "cat /tmp/lost-?"), "x\n".repeat(8));
}

/// Runs scripts on their hosts, each up to a power loss. `$d` is a shared directory with the file
/// `old`, and `$map` maps a file. Returns the accesses, with paths relative to `$d`.
fn outside(scripts: &[(usize, &str)]) -> Vec<(usize, AccessKind, String)> {
    let (mut hosts, shared) = (Hosts::new(), tempfile::tempdir().unwrap());
    let dir = shared.path().canonicalize().unwrap();
    fs::write(dir.join("old"), "old\n").unwrap();
    hosts.machine.allow_outside(dir.join("allowed"));
    let own = std::env::current_exe().unwrap();
    for (host, script) in scripts {
        let (dir, own) = (dir.display(), own.display());
        let script = format!("d={dir}; map='{own} {SUBCOMMAND} map'; {script}; sleep 9");
        let program = hosts.start(*host, &["/bin/sh", "-ec", &script]);
        let outputs = hosts.machine.run(hosts.machine.now() + SECOND).unwrap();
        assert_eq!(outputs, [], "{script}: {}", hosts.log());
        hosts.machine.kill(program).unwrap();
    }
    let accesses = hosts.machine.outside_accesses().iter();
    let name = |path: &Path| path.strip_prefix(&dir).unwrap_or(path).display().to_string();
    accesses.map(|it| (it.host, it.kind, name(&it.path))).collect()
}

fn outside_reads(scripts: &[(usize, &str)]) -> Vec<(usize, AccessKind, String)> {
    outside(scripts).into_iter().filter(|it| it.1 != AccessKind::Write).collect()
}

/// Ways to store state in `$d/f`, and to load it.
const STORES: [(&str, &str); 9] = [
    ("echo x >> $d/f", "echo y >> $d/f; cat $d/f"),
    ("echo x | dd of=$d/f conv=fsync", "read line < $d/f"),
    ("echo x > $d/new; mv $d/new $d/f", "cp $d/f copy"),
    ("echo x > $d/new; ln $d/new $d/f; rm $d/new", "head $d/f"),
    ("ln -s $d/f link; echo x > link; rm link; sync", "cd $d; cat ../${d##*/}/f"),
    ("truncate -s 8 $d/f; $map shared $d/f", "$map private $d/f"),
    ("echo x > $d/f", "$map shared $d/f"),
    ("touch $d/f", "test -f $d/f"),
    ("touch $d/f", "ls $d"),
];

fn outside_files_are_read_back() {
    let read_back = |path: &str| [(0, AccessKind::ReadAfterPowerLoss, path.to_owned())];
    for (store, load) in STORES {
        assert_eq!(outside_reads(&[(0, store), (0, load)]), read_back("f"), "{store}");
    }
    let journal = "/tmp/journal-of-an-outside-test";
    let scripts = [format!("echo x > {journal}"), format!("cat {journal}")];
    assert_eq!(outside(&[(0, &scripts[0]), (0, &scripts[1])]), read_back(journal));
}

fn outside_files_are_shared() {
    for (store, load) in STORES {
        let found = outside_reads(&[(0, store), (1, load)]);
        assert_eq!(found[0], (1, AccessKind::ReadFrom(0), "f".to_owned()), "{store}");
    }
}

fn outside_files_are_left_over() {
    for script in [
        "cat $d/old; echo x >> $d/old",
        "echo x >> $d/old; cat $d/old",
        "cat $d/old; echo x > $d/old",
        "cat $d/old > $d/new; mv $d/new $d/old",
        "$map shared $d/old",
    ] {
        let expected = [(0, AccessKind::ReadLeftover, "old".to_owned())];
        assert_eq!(outside_reads(&[(0, script)]), expected, "{script}");
    }
}

fn outside_files_without_state_are_quiet() {
    let thrice = |script| outside(&[(0, script), (0, script), (1, script)]);
    for script in [
        "echo x >> own; cat own $d/old; echo x > /dev/null; echo x > /proc/self/comm; echo x >> /dev/stderr",
        "echo x >> /dev/shm/f; cat /dev/shm/f; echo x > /tmp/scratch-$$; cat /tmp/scratch-$$",
        "test -f /tmp/synced-$$ || { echo x > /tmp/synced-$$; sync; }; cat /tmp/synced-$$",
        "for n in allowed __pycache__ hsperfdata_x; do mkdir -p $d/$n; echo x >> $d/$n/f; cat $d/$n/f; done",
    ] {
        assert_eq!(thrice(script), [], "{script}");
    }
    for (script, path) in [
        ("exec 3<> $d/log; echo x >> $d/log; test -s $d/log; ls $d", "log"),
        ("ls $d; exec 2> $d/empty", "empty"),
        ("echo x > $d/old; cat $d/old", "old"),
    ] {
        assert_eq!(thrice(script), [0, 1].map(|host| (host, AccessKind::Write, path.to_owned())));
    }
}

/// The program that reads a file through a private mapping, or writes through a shared one.
pub fn map(kind: &str, path: &str) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let flags = if kind == "shared" { libc::MAP_SHARED } else { libc::MAP_PRIVATE };
    let protection = libc::PROT_READ | libc::PROT_WRITE;
    // SAFETY: the mapping is new, and the file has at least one byte.
    unsafe {
        let byte = libc::mmap(std::ptr::null_mut(), 1, protection, flags, file.as_raw_fd(), 0);
        assert_ne!(byte, libc::MAP_FAILED);
        *byte.cast::<u8>() += 1;
    }
}

fn hosts_have_their_address_on_eth0() {
    let own = std::env::current_exe().unwrap();
    let seen = Hosts::new().run(1, &[own.to_str().unwrap(), SUBCOMMAND, "interfaces"]);
    let eth0: Vec<_> = seen.lines().filter(|line| line.starts_with("eth0")).collect();
    assert_eq!(eth0, ["eth0 02:00:0a:4d:00:02 true", "eth0 10.77.0.2:0 true"], "{seen}");
    assert!(seen.ends_with("NetworkUnreachable\n"), "{seen}");
}

/// The program that lists its interfaces, and sends a datagram without a route.
pub fn interfaces() {
    for it in nix::ifaddrs::getifaddrs().unwrap() {
        let is_running = it.flags.contains(nix::net::if_::InterfaceFlags::IFF_RUNNING);
        if let Some(address) = it.address {
            println!("{} {address} {is_running}", it.interface_name);
        }
    }
    let socket = std::net::UdpSocket::bind("10.77.0.2:7000").unwrap();
    println!("{:?}", socket.send_to(b"x", "10.77.0.1:7000").unwrap_err().kind());
}
