//! A running program: the state that all its processes share.

use std::io::Read as _;
use std::path::PathBuf;

use nix::sys::signal::{Signal, kill};
use nix::sys::stat::fstat;
use nix::unistd::Pid;

use crate::fs::directory::Inode;
use crate::fs::disk::Disk;
use crate::fs::loss::PowerLoss;
use crate::network::udp::UdpInjector;
use crate::process::program::{ChildCrash, Crash, Exit};
use crate::random::Random;
use crate::tracee;

pub(crate) struct Instance {
    pub(crate) host: usize,
    /// PID 1 of its PID namespace.
    init: Pid,
    udp_injector: Option<UdpInjector>,
    has_exited: bool,
    /// The wait status and exit of its first process.
    pub(crate) main_exit: Option<(i32, Exit)>,
    /// Whether it ends with its last process instead of its first.
    pub(crate) awaits_all: bool,
    /// File operations left until the injected crash.
    crash_countdown: Option<u64>,
    stdout: Option<std::io::PipeReader>,
    /// The pipe behind `stdout`. The caller acts on its content, so it is no log.
    pub(crate) stdout_inode: Option<Inode>,
    /// Output not yet returned to the caller.
    unread: Vec<u8>,
    /// Present if a kill simulates power loss.
    disk: Option<Disk>,
    power_loss: Option<PowerLoss>,
    /// Whether its shared file mappings go to the `mmap` handler.
    pub(crate) traces_mappings: bool,
    /// For a program that runs in an image, the mounts of its writable layer and its volumes.
    pub(crate) image_mounts: Option<Vec<u64>>,
    /// If the computer's mounts are hidden from it, the mount points of its own folders.
    pub(crate) mount_points: Option<Vec<PathBuf>>,
    pub(crate) hostname: String,
    pub(crate) crash: Option<Crash>,
    pub(crate) child_crashes: Vec<ChildCrash>,
    random: Random,
}

impl Instance {
    pub(crate) fn new(
        host: usize,
        init: Pid,
        udp_injector: Option<UdpInjector>,
        stdout: Option<std::io::PipeReader>,
        disk: Option<Disk>,
        random: Random,
    ) -> Instance {
        let (has_exited, crash_countdown, unread) = (false, None, Vec::new());
        Instance {
            host,
            init,
            udp_injector,
            has_exited,
            main_exit: None,
            awaits_all: false,
            crash_countdown,
            stdout_inode: stdout
                .as_ref()
                .and_then(|it| fstat(it).ok())
                .map(|it| (it.st_dev, it.st_ino)),
            stdout,
            unread,
            disk,
            power_loss: None,
            traces_mappings: false,
            image_mounts: None,
            mount_points: None,
            hostname: String::new(),
            crash: None,
            child_crashes: Vec::new(),
            random,
        }
    }

    pub(crate) fn udp_injector(&self) -> Option<&UdpInjector> {
        self.udp_injector.as_ref().filter(|_| !self.has_exited)
    }

    pub(crate) fn disk(&mut self) -> Option<&mut Disk> {
        self.disk.as_mut()
    }

    pub(crate) fn random(&mut self) -> &mut Random {
        &mut self.random
    }

    /// Returns whether the program was still running.
    pub(crate) fn mark_exited(&mut self) -> bool {
        !std::mem::replace(&mut self.has_exited, true)
    }

    pub(crate) fn kill_init(&self) {
        let _ = kill(self.init, Signal::SIGKILL);
        tracee::reap(self.init);
    }

    pub(crate) fn lose_power(&mut self, mut keyed: Option<Random>) -> std::io::Result<()> {
        let random = keyed.as_mut().unwrap_or(&mut self.random);
        self.power_loss = self.disk.take().map(|mut it| it.roll_back(random)).transpose()?;
        Ok(())
    }

    /// After an exit without power loss, all data persists.
    pub(crate) fn write_back(&mut self) {
        self.disk = None;
    }

    pub(crate) fn take_power_loss(&mut self) -> Option<PowerLoss> {
        self.power_loss.take()
    }

    /// Whether the next file operation crashes the program.
    pub(crate) fn is_at_crash_point(&self) -> bool {
        self.crash_countdown == Some(0)
    }

    pub(crate) fn crash_after(&mut self, changes: u64) {
        self.crash_countdown = Some(changes);
    }

    /// Counts a file operation. Returns whether the program must crash before it.
    pub(crate) fn reaches_crash_point(&mut self) -> bool {
        let is_due = self.is_at_crash_point();
        self.crash_countdown = self.crash_countdown.map(|left| left.saturating_sub(1));
        is_due
    }

    pub(crate) fn take_stdout(&mut self) -> Vec<u8> {
        self.read_stdout();
        std::mem::take(&mut self.unread)
    }

    /// Drains the stdout pipe.
    fn read_stdout(&mut self) {
        // Ok means EOF; an open, empty pipe gives EAGAIN.
        if self.stdout.as_mut().is_some_and(|stdout| stdout.read_to_end(&mut self.unread).is_ok()) {
            self.stdout = None;
        }
    }
}
