//! Virtual device numbers, inode numbers and file times.
//!
//! The kernel allocates inode numbers system-wide, and stamps files with real time. Tracees see
//! numbers in the order of first sight instead, and the virtual time of each intercepted change.

use std::hash::Hasher as _;

use nix::libc;
use nix::time::{ClockId, clock_gettime};
use rustc_hash::{FxHashMap, FxHasher};

use crate::fs::directory::Inode;
use crate::time::SECOND;

/// Seconds and nanoseconds since the epoch.
pub(crate) type Timestamp = (i64, u32);

pub(crate) fn timestamp(nanos: u64) -> Timestamp {
    ((nanos / SECOND).cast_signed(), (nanos % SECOND) as u32)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Times {
    pub(crate) access: Timestamp,
    pub(crate) modify: Timestamp,
    pub(crate) change: Timestamp,
    pub(crate) birth: Timestamp,
}

impl Times {
    pub(crate) fn all(time: Timestamp) -> Times {
        Times { access: time, modify: time, change: time, birth: time }
    }
}

#[derive(Default)]
struct Entry {
    number: Option<u64>,
    times: Option<Times>,
    is_written: bool,
}

struct Device {
    number: u64,
    inodes_numbered: u64,
}

pub(crate) struct Inodes {
    /// Real time at the start of the run, by the clock that stamps files.
    began: Timestamp,
    /// By real device number.
    devices: FxHashMap<u64, Device>,
    anonymous_devices: u32,
    /// If present, all devices but these, which the run has mounted, appear as one.
    own_devices: Option<Vec<u64>>,
    entries: FxHashMap<Inode, Entry>,
}

impl Inodes {
    pub(crate) fn new() -> std::io::Result<Inodes> {
        let now = clock_gettime(ClockId::CLOCK_REALTIME_COARSE)?;
        let began = (now.tv_sec(), now.tv_nsec() as u32);
        let (devices, entries) = Default::default();
        Ok(Inodes { began, devices, anonymous_devices: 0, own_devices: None, entries })
    }

    /// Hides how the computer's files are spread over file systems.
    pub(crate) fn merge_devices(&mut self) {
        self.own_devices = Some(Vec::new());
    }

    fn merged(&self, real: u64) -> u64 {
        if self.own_devices.as_ref().is_none_or(|it| it.contains(&real)) {
            real
        } else {
            libc::makedev(8, 1)
        }
    }

    /// The virtual number of a device. Anonymous devices are renumbered, because the kernel
    /// allocates their numbers system-wide at mount time.
    pub(crate) fn device(&mut self, real: u64) -> u64 {
        let real = self.merged(real);
        let device = self.devices.entry(real).or_insert_with(|| {
            let is_anonymous = libc::major(real) == 0;
            self.anonymous_devices += u32::from(is_anonymous);
            let number = if is_anonymous { libc::makedev(0, self.anonymous_devices) } else { real };
            Device { number, inodes_numbered: 0 }
        });
        device.number
    }

    /// Records a new file system, which may reuse the device number of an unmounted one.
    pub(crate) fn mount(&mut self, real: u64) {
        self.own_devices.iter_mut().for_each(|it| it.push(real));
        if self.devices.remove(&real).is_some() {
            self.entries.retain(|(device, _), _| *device != real);
        }
    }

    /// The virtual device and inode number.
    pub(crate) fn identify(&mut self, inode: Inode) -> Inode {
        let device = self.device(inode.0);
        let numbered = &mut self
            .devices
            .get_mut(&self.merged(inode.0))
            .expect("it was just added")
            .inodes_numbered;
        let number = self.entries.entry(inode).or_default().number.get_or_insert_with(|| {
            *numbered += 1;
            *numbered + 1
        });
        (device, *number)
    }

    /// The virtual inode number of a directory entry. A new number is a hash of the name instead of
    /// the next in sequence, because untraced programs change directories such as `/tmp`.
    pub(crate) fn identify_entry(&mut self, dir: Inode, name: &[u8], number: u64) -> u64 {
        let mut hasher = FxHasher::default();
        hasher.write_u64(self.identify(dir).1);
        hasher.write(name);
        let fresh = 1 << 48 | hasher.finish() & ((1 << 48) - 1);
        *self.entries.entry((dir.0, number)).or_default().number.get_or_insert(fresh)
    }

    /// Maps a file's `real` timestamps to virtual ones. A non-empty regular file that the run has
    /// not changed keeps its real timestamps, because caches such as Python's bytecode depend on
    /// them.
    pub(crate) fn times(
        &mut self,
        inode: Inode,
        real: Option<Times>,
        now: Timestamp,
    ) -> &mut Times {
        let old = real.filter(|it| it.change < self.began);
        // Use the mtime as the atime, because any read may have updated the real atime.
        let first = old.map_or(Times::all(now), |it| Times { access: it.modify, ..it });
        self.entries.entry(inode).or_default().times.get_or_insert(first)
    }

    /// Records a new file, which may reuse the number of a deleted one.
    pub(crate) fn create(&mut self, inode: Inode, now: Timestamp) {
        let entry = Entry { number: None, times: Some(Times::all(now)), is_written: true };
        self.entries.insert(inode, entry);
    }

    /// Records a change of a file's data or of a directory's entries.
    pub(crate) fn modify(&mut self, inode: Inode, now: Timestamp) {
        let times = self.times(inode, None, now);
        (times.modify, times.change) = (now, now);
        self.entries.entry(inode).or_default().is_written = true;
    }

    /// Whether the run has created or changed a file.
    pub(crate) fn is_written(&self, inode: Inode) -> bool {
        self.entries.get(&inode).is_some_and(|it| it.is_written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_do_not_depend_on_the_kernels() {
        let run = |device: u32, [one, other, reused]: [u64; 3]| {
            let (mut inodes, device) = (Inodes::new().unwrap(), libc::makedev(0, device));
            let seen = [one, other, one].map(|it| inodes.identify((device, it)));
            inodes.create((device, reused), (0, 0));
            (seen, inodes.identify((device, reused)))
        };
        let (seen, fresh) = run(40, [700, 9, 700]);
        assert_eq!((seen, fresh), run(52, [3, 4, 5]));
        assert!(seen[0] == seen[2] && seen[0] != seen[1] && !seen.contains(&fresh));
    }

    #[test]
    fn a_new_mount_is_the_same_whether_or_not_it_reuses_a_device() {
        let run = |second: u32| {
            let mut inodes = Inodes::new().unwrap();
            let [first, second] = [40, second].map(|minor| libc::makedev(0, minor));
            inodes.identify((first, 2));
            inodes.modify((first, 2), (1, 0));
            inodes.mount(second);
            (inodes.identify((second, 2)), *inodes.times((second, 2), None, (2, 0)))
        };
        assert_eq!(run(40), run(41));
    }

    #[test]
    fn only_files_from_before_the_run_keep_their_times() {
        let mut inodes = Inodes::new().unwrap();
        let [old, new] = [(5, 0), inodes.began].map(Times::all);
        assert_eq!(*inodes.times((1, 1), Some(old), (7, 0)), old);
        assert_eq!(*inodes.times((1, 2), Some(new), (7, 0)), Times::all((7, 0)));
        inodes.modify((1, 1), (8, 0));
        assert_eq!(inodes.times((1, 1), Some(new), (9, 0)).modify, (8, 0));
    }
}
