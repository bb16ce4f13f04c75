//! A test fixture: a machine with one program on each host.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use tempfile::TempDir;
use whitewater_tracer::{
    Courier, DiskEffect, DiskFault, Exit, Host, Machine, Nanos, Output, Program,
};

use super::programs::SUBCOMMAND;

pub const SECOND: Nanos = 1_000_000_000;
const LATENCY: Nanos = 500_000;
/// The environment variable that identifies a cluster's processes.
const MARK: &str = "WHITEWATER_TEST";

pub struct Cluster {
    machine: Machine,
    courier: Courier,
    folder: TempDir,
    exits: Vec<(usize, Exit, Nanos)>,
}

impl Cluster {
    /// Starts each of these programs on a host of its own.
    pub fn new(seed: u64, programs: &[&[&str]]) -> Cluster {
        Cluster::with_disks(seed, programs, false)
    }

    /// With `forgets`, a kill simulates power loss.
    pub fn with_disks(seed: u64, programs: &[&[&str]], forgets: bool) -> Cluster {
        let folder = tempfile::tempdir().unwrap();
        let host = |number: usize| Host {
            name: format!("n{number}"),
            address: Ipv4Addr::new(10, 77, 0, number as u8).into(),
        };
        let hosts = (1..=programs.len()).map(host).collect();
        let mut machine = Machine::new(seed, hosts, folder.path()).unwrap();
        machine.key_draws();
        let mark = folder.path().file_name().unwrap().display().to_string();
        for (at, arguments) in programs.iter().enumerate() {
            let own = folder.path().join(format!("of {at}"));
            std::fs::create_dir(&own).unwrap();
            let printed = File::create(folder.path().join(format!("printed by {at}"))).unwrap();
            let program = std::env::current_exe().unwrap().display().to_string();
            let command = [&*program, SUBCOMMAND].into_iter().chain(arguments.iter().copied());
            let program = Program {
                command: command.map(str::to_owned).collect(),
                environment: BTreeMap::from([(MARK.to_owned(), mark.clone())]),
                directory: "/mnt".into(),
                folders: vec![(own, "/mnt".into())],
                descriptors: [
                    File::open("/dev/null").unwrap().into(),
                    printed.into(),
                    std::os::fd::AsFd::as_fd(&std::io::stderr()).try_clone_to_owned().unwrap(),
                ],
                forgets,
                datagrams: true,
                printed: None,
            };
            assert_eq!(machine.start(at, program).unwrap(), at);
        }
        Cluster { machine, courier: Courier::new(LATENCY), folder, exits: Vec::new() }
    }

    pub fn run(&mut self, until: Nanos) {
        while self.machine.now() < until {
            for output in self.courier.run(&mut self.machine, until).unwrap() {
                if let Output::Exited(program, exit) = output {
                    self.exits.push((program, exit, self.machine.now()));
                }
            }
        }
    }

    pub fn printed(&self, program: usize) -> String {
        std::fs::read_to_string(self.folder.path().join(format!("printed by {program}"))).unwrap()
    }

    /// The programs that have exited, with their statuses.
    pub fn exits(&self) -> Vec<(usize, Exit)> {
        let mut exits: Vec<_> =
            self.exits.iter().map(|(program, exit, _)| (*program, *exit)).collect();
        exits.sort_by_key(|(program, _)| *program);
        exits
    }

    pub fn exited_at(&self, program: usize) -> Nanos {
        self.exits.iter().find(|(ended, ..)| *ended == program).unwrap().2
    }

    pub fn digest(&self) -> u64 {
        self.machine.digest()
    }

    pub fn kill(&mut self, program: usize) {
        self.machine.kill(program).unwrap();
    }

    /// Makes syncs take time, and the host's second one fail and drop the dirty pages.
    pub fn fail_second_sync(&mut self, host: usize) {
        let effect = DiskEffect::SyncError { errno: nix::libc::EIO, drop_dirty: true };
        self.machine.delay_syncs();
        self.machine.add_disk_fault(0, host, "/mnt".into(), DiskFault::new(effect, 1, true));
    }

    pub fn lost_operations(&mut self, program: usize) -> Vec<String> {
        self.machine.take_power_loss(program).unwrap().operations
    }

    pub fn kill_after(&mut self, program: usize, changes: u64) {
        self.machine.kill_after(program, changes);
    }

    pub fn pause(&mut self, host: usize, is_paused: bool) {
        self.machine.pause(host, is_paused);
    }

    pub fn set_clock(&mut self, host: usize, rate_ppb: i64, ahead_ns: i64) {
        self.machine.set_clock(host, rate_ppb, ahead_ns);
    }

    pub fn drift_within(&mut self, host: usize, rate_ppb: i64, bound_ns: u64) {
        self.machine.skew_clock(
            host,
            whitewater_tracer::real_time::ClockError {
                ahead_ns: 0,
                rate_ppb,
                most_ns: Some(bound_ns),
            },
        );
    }

    /// Runs until `until` with half-open connections, and heals them.
    pub fn run_half_open(&mut self, host: usize, peer: usize, until: Nanos) {
        let connections = self.machine.make_half_open(host, peer);
        self.run(until);
        for connection in connections {
            self.machine.heal_half_open(connection);
        }
    }

    pub fn cut(&mut self, one: usize, other: usize) -> usize {
        self.machine.reset_between(one, other)
    }

    /// Names of the files in a program's folder, each followed by its text.
    pub fn files(&self, program: usize) -> String {
        let folder = self.folder.path().join(format!("of {program}"));
        let files = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        let mut files: Vec<PathBuf> = files.collect();
        files.sort();
        let words = files.iter().flat_map(|path| {
            let name = path.file_name().unwrap().to_str().unwrap().to_owned();
            [name, std::fs::read_to_string(path).unwrap()]
        });
        words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
    }

    /// The environment entry that all processes of this cluster have.
    pub fn mark(&self) -> String {
        format!("{MARK}={}", self.folder.path().file_name().unwrap().display())
    }
}

/// Counts the processes that have `mark` in their environment.
pub fn processes_with(mark: &str) -> usize {
    let processes = std::fs::read_dir("/proc")
        .unwrap()
        .filter_map(|entry| std::fs::read(entry.ok()?.path().join("environ")).ok());
    processes
        .filter(|environment| {
            environment.split(|byte| *byte == 0).any(|variable| variable == mark.as_bytes())
        })
        .count()
}

/// Sends SIGKILL to a process with `mark` in its environment and `argument` in its argv.
pub fn kill_one_with(mark: &str, argument: &str) {
    let has = |path: PathBuf, wanted: &str| {
        let text = std::fs::read(path).unwrap_or_default();
        text.split(|byte| *byte == 0).any(|part| part == wanted.as_bytes())
    };
    let entries = std::fs::read_dir("/proc").unwrap().filter_map(|entry| entry.ok());
    let mut found = entries.filter(|entry| {
        let path = entry.path();
        has(path.join("environ"), mark)
            && has(path.join("cmdline"), argument)
            && !has(path.join("cmdline"), "--")
    });
    let id = found.next().expect("it runs").file_name().to_str().unwrap().parse().unwrap();
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(id), nix::sys::signal::Signal::SIGKILL)
        .unwrap();
}
