//! Lets `next` and `finish` follow a goroutine.
//!
//! gdb waits for the same thread to return to a frame with the same address. But a goroutine that
//! blocks may continue on another thread, and a stack that grows is moved. So gdb sees a running
//! goroutine as a thread of its own, whose stack also appears at a fixed, non-canonical address.

use nix::unistd::Pid;
use rustc_hash::FxHashMap;

use crate::arch::registers::Registers;
use crate::tracee;

const ALIASES: u64 = 0x6000_0000_0000_0000;
/// Go limits a stack to 2 GB.
const ALIAS_BYTES: u64 = 1 << 32;

/// The goroutine that a thread runs.
#[derive(Clone, Copy)]
pub(super) struct Goroutine {
    /// The address of its `runtime.g`.
    pub(super) g: u64,
    /// The bytes of its stack that are in use.
    depth: u64,
}

impl Goroutine {
    /// Go's internal ABI reserves R14 for the `g`, which begins with the bounds of its stack.
    pub(super) fn of(thread: Pid, r: &Registers) -> Option<Goroutine> {
        let [low, high] = tracee::read_pair(thread, r.r14)?;
        let is_its_stack = (low..high).contains(&r.rsp) && !(low..high).contains(&r.r14);
        (is_its_stack && (high - low).is_power_of_two() && high - low < ALIAS_BYTES)
            .then(|| Goroutine { g: r.r14, depth: high - r.rsp })
    }
}

/// The aliases of stacks. Each ends at the end of its slot.
#[derive(Default)]
pub(super) struct Stacks {
    slots: FxHashMap<u64, u64>,
    /// The `g` of each slot.
    owners: Vec<u64>,
}

impl Stacks {
    /// The alias of a goroutine's stack pointer.
    pub(super) fn alias(&mut self, Goroutine { g, depth }: Goroutine) -> u64 {
        let slot = *self.slots.entry(g).or_insert_with(|| {
            self.owners.push(g);
            self.owners.len() as u64 - 1
        });
        ALIASES + (slot + 1) * ALIAS_BYTES - depth
    }

    /// The current address behind an alias. Any other address stands for itself.
    pub(super) fn resolve(&self, thread: Pid, address: u64) -> u64 {
        let real = || {
            let g = self.owners.get((address.checked_sub(ALIASES)? / ALIAS_BYTES) as usize)?;
            let [_, high] = tracee::read_pair(thread, *g)?;
            high.checked_sub(ALIAS_BYTES - address % ALIAS_BYTES)
        };
        real().unwrap_or(address)
    }
}
