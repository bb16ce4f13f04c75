//! Watchpoints in the debug registers (Intel's manual, volume 3, "Debug Registers").

use nix::libc;
use nix::sys::ptrace;
use nix::unistd::Pid;
use rustc_hash::FxHashMap;

use super::cluster::Cluster;
use crate::process::table::ProcessIndex;
use crate::scheduler::thread::Thread;
use crate::tracee;

/// The number of address registers, DR0 to DR3.
pub(super) const SLOTS: usize = 4;
const DR_STATUS: usize = 6;
const DR_CONTROL: usize = 7;

/// An aligned range of 1, 2, 4 or 8 bytes, on one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Watch {
    pub(super) host: usize,
    /// The process in which it was set; `None` for shared memory.
    pub(super) owner: Option<ProcessIndex>,
    pub(super) address: u64,
    /// The address by which gdb knows it.
    pub(super) alias: u64,
    pub(super) bytes: u64,
    pub(super) includes_reads: bool,
}

impl Watch {
    /// Splits an arbitrary range into aligned ones.
    pub(super) fn aligned_parts(mut self) -> impl Iterator<Item = Watch> {
        std::iter::from_fn(move || {
            let fits = |bytes: &u64| *bytes <= self.bytes && self.address.is_multiple_of(*bytes);
            let part = Watch { bytes: [8, 4, 2, 1].into_iter().find(fits)?, ..self };
            self.address = self.address.wrapping_add(part.bytes);
            self.alias = self.alias.wrapping_add(part.bytes);
            self.bytes -= part.bytes;
            Some(part)
        })
    }

    /// Before and after its owner's life, a watch of private memory covers the server's other
    /// incarnations. It never covers the copy in a fork.
    fn covers(self, cluster: Cluster, thread: &Thread) -> bool {
        let is_alive = |process| cluster.scheduler.live_threads().any(|it| it.process == process);
        let space = cluster.address_space(thread);
        let is_fork = || {
            let process = &cluster.processes[space];
            process
                .parent
                .is_some_and(|it| is_alive(it) && cluster.processes[it].name == process.name)
        };
        thread.host == self.host
            && self.owner.is_none_or(|it| it == space || !is_alive(it) && !is_fork())
    }

    fn control_bits(self, slot: usize) -> u64 {
        let condition = if self.includes_reads { 0b11 } else { 0b01 };
        let length = if self.bytes == 8 { 0b10 } else { self.bytes - 1 };
        1 << (2 * slot) | (condition | length << 2) << (16 + 4 * slot)
    }

    fn read(self, thread: Pid) -> Option<[u8; 8]> {
        let mut value = [0; 8];
        tracee::read_into(thread, self.address, &mut value[..self.bytes as usize]).then_some(value)
    }
}

/// An access to watched memory, which has already happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Access {
    pub(super) watch: Watch,
    pub(super) old_value: [u8; 8],
    /// The debug registers ignore the kernel's writes, which show only in the value.
    pub(super) is_by_syscall: bool,
}

fn debug_register(number: usize) -> ptrace::AddressType {
    (std::mem::offset_of!(libc::user, u_debugreg) + 8 * number) as ptrace::AddressType
}

fn set(thread: Pid, register: usize, value: u64) -> nix::Result<()> {
    ptrace::write_user(thread, debug_register(register), value.cast_signed())
}

#[derive(Default)]
pub(super) struct Watchpoints {
    /// The content of the debug registers, by thread number. A new thread has none.
    armed: FxHashMap<u32, Vec<Watch>>,
    /// The latest value of each watched range in each process.
    values: FxHashMap<Watch, FxHashMap<ProcessIndex, [u8; 8]>>,
}

impl Watchpoints {
    /// Gives a thread the first [`SLOTS`] watches that cover it. Returns whether it has any.
    pub(super) fn arm(
        &mut self,
        cluster: Cluster,
        thread: &Thread,
        all: &[Watch],
    ) -> nix::Result<bool> {
        self.values.retain(|watch, _| all.contains(watch));
        let wanted = all.iter().copied().filter(|it| it.covers(cluster, thread));
        let wanted = Vec::from_iter(wanted.take(SLOTS));
        for watch in &wanted {
            // Memory that is not mapped yet begins as zeros.
            let read = || watch.read(thread.id).unwrap_or_default();
            self.values.entry(*watch).or_default().entry(thread.process).or_insert_with(read);
        }

        let armed = self.armed.entry(thread.number).or_default();
        if *armed != wanted {
            // The kernel checks a new address against the slot's length, so reset that first.
            set(thread.id, DR_CONTROL, 0)?;
            let mut control = 0;
            for (slot, watch) in wanted.iter().enumerate() {
                set(thread.id, slot, watch.address)?;
                control |= watch.control_bits(slot);
            }
            set(thread.id, DR_CONTROL, control)?;
            *armed = wanted;
        }
        Ok(!armed.is_empty())
    }

    pub(super) fn is_armed(&self, thread: &Thread) -> bool {
        self.armed.get(&thread.number).is_some_and(|it| !it.is_empty())
    }

    /// `execve` clears the debug registers, and replaces the memory.
    pub(super) fn on_exec(&mut self, thread: &Thread) {
        self.armed.remove(&thread.number);
        self.values.values_mut().for_each(|it| _ = it.remove(&thread.process));
    }

    /// The accesses since a thread's previous debug exception, except writes of the same value.
    pub(super) fn take_accesses(&mut self, thread: &Thread) -> Vec<Access> {
        if !self.is_armed(thread) {
            return Vec::new();
        }
        let status = ptrace::read_user(thread.id, debug_register(DR_STATUS)).unwrap_or(0);
        let _ = set(thread.id, DR_STATUS, 0);

        let access = |(slot, &watch): (usize, &Watch)| {
            let (values, value) = (self.values.get_mut(&watch)?, watch.read(thread.id)?);
            let old_value = values.insert(thread.process, value)?;
            if old_value != value {
                // The memory may be shared, and another process must not report this write again.
                values.retain(|process, _| *process == thread.process);
            }

            let has_fired = status & 1 << slot != 0;
            let counts = old_value != value || has_fired && watch.includes_reads;
            counts.then_some(Access { watch, old_value, is_by_syscall: !has_fired })
        };
        self.armed[&thread.number].iter().enumerate().filter_map(access).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aligned_parts_cover_their_range_exactly() {
        for (address, bytes) in (0..16).flat_map(|address| (0..40).map(move |it| (address, it))) {
            let parts = || {
                Watch {
                    host: 0,
                    owner: None,
                    address,
                    alias: address,
                    bytes,
                    includes_reads: false,
                }
                .aligned_parts()
            };
            let covered = parts().flat_map(|it| it.address..it.address + it.bytes);
            assert!(covered.eq(address..address + bytes));
            assert!(parts().all(|it| it.address % it.bytes == 0));
            assert!(address % 8 + bytes % 8 != 0 || parts().count() as u64 == bytes / 8);
        }
    }
}
