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
}

pub(crate) struct Inodes {
    /// Real time at the start of the run, by the clock that stamps files.
    began: Timestamp,
    /// Real device numbers in the order of first sight, and the inodes numbered on each.
    devices: Vec<(u64, u64)>,
    entries: FxHashMap<Inode, Entry>,
}

impl Inodes {
    pub(crate) fn new() -> std::io::Result<Inodes> {
        let now = clock_gettime(ClockId::CLOCK_REALTIME_COARSE)?;
        let began = (now.tv_sec(), now.tv_nsec() as u32);
        Ok(Inodes { began, devices: Vec::new(), entries: FxHashMap::default() })
    }

    /// The virtual device and inode number.
    pub(crate) fn identify(&mut self, inode: Inode) -> Inode {
        let at = self.devices.iter().position(|(real, _)| *real == inode.0).unwrap_or_else(|| {
            self.devices.push((inode.0, 0));
            self.devices.len() - 1
        });
        let number = *self.entries.entry(inode).or_default().number.get_or_insert_with(|| {
            self.devices[at].1 += 1;
            self.devices[at].1 + 1
        });
        // Anonymous devices are allocated at mount time.
        let is_anonymous = libc::major(inode.0) == 0;
        (if is_anonymous { libc::makedev(0, at as u32 + 1) } else { inode.0 }, number)
    }

    /// The virtual number of a directory entry. It consumes no sequence number, because other
    /// programs change directories such as `/tmp`.
    pub(crate) fn identify_entry(&mut self, dir: Inode, name: &[u8], number: u64) -> u64 {
        let mut hasher = FxHasher::default();
        hasher.write_u64(self.identify(dir).1);
        hasher.write(name);
        let fresh = 1 << 48 | hasher.finish() & ((1 << 48) - 1);
        *self.entries.entry((dir.0, number)).or_default().number.get_or_insert(fresh)
    }

    /// The virtual times of a file whose real ones are `real`. A regular file with data keeps them
    /// if the run has not changed it, because caches such as Python's bytecode depend on them.
    pub(crate) fn times(
        &mut self,
        inode: Inode,
        real: Option<Times>,
        now: Timestamp,
    ) -> &mut Times {
        let old = real.filter(|it| it.change < self.began);
        // Reads update the real atime.
        let first = old.map_or(Times::all(now), |it| Times { access: it.modify, ..it });
        self.entries.entry(inode).or_default().times.get_or_insert(first)
    }

    /// Records a new file, which may reuse the number of a deleted one.
    pub(crate) fn create(&mut self, inode: Inode, now: Timestamp) {
        self.entries.insert(inode, Entry { number: None, times: Some(Times::all(now)) });
    }

    /// Records a change of a file's data or of a directory's entries.
    pub(crate) fn modify(&mut self, inode: Inode, now: Timestamp) {
        let times = self.times(inode, None, now);
        (times.modify, times.change) = (now, now);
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
    fn only_files_from_before_the_run_keep_their_times() {
        let mut inodes = Inodes::new().unwrap();
        let [old, new] = [(5, 0), inodes.began].map(Times::all);
        assert_eq!(*inodes.times((1, 1), Some(old), (7, 0)), old);
        assert_eq!(*inodes.times((1, 2), Some(new), (7, 0)), Times::all((7, 0)));
        inodes.modify((1, 1), (8, 0));
        assert_eq!(inodes.times((1, 1), Some(new), (9, 0)).modify, (8, 0));
    }
}
