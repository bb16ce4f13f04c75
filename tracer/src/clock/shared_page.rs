//! The page shared with all tracees: clocks, the syscall budget and deferred futex wakeups.
//!
//! One page suffices because one thread runs at a time. The tracer writes it before a resume and
//! reads it after a stop.

use std::ffi::CString;
use std::fs::OpenOptions;
use std::io;
use std::num::NonZeroUsize;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use nix::sys::mman::{MapFlags, ProtFlags, mmap, munmap};

use crate::clock::readings::{MONOTONIC_STEP_NS, REAL_STEP_NS, Readings};
use crate::launch::root;
use crate::limits::{CLOCK_READ_NS, LOOKS_MAX, PRIME_LOOKS_MAX};

/// The address of the page in every tracee. It is below the executable, where runtimes do not
/// allocate, and within the range that ThreadSanitizer and MemorySanitizer leave to the program.
pub(crate) const ADDRESS: u64 = 0x5500_0010_1000;
const BYTES: NonZeroUsize = NonZeroUsize::new(4_096).unwrap();

#[repr(C)]
struct Layout {
    monotonic: AtomicU64,
    /// The offset of CLOCK_REALTIME from `monotonic`.
    real: AtomicU64,
    /// The cost of a clock read.
    step: AtomicU64,
    /// The reading at which the vDSO stubs call `sched_yield`.
    yield_at: AtomicU64,
    /// What a read of `monotonic`, and of CLOCK_REALTIME, adds to `real`.
    real_steps: [AtomicU64; 2],
    /// The distance from `monotonic` to `yield_at` after a syscall.
    reads_ns: AtomicU64,
    /// The least value of a counter of Go's draws, and the salt of the draws.
    go_draws: [AtomicU64; 2],
    /// The reads and writes of 8 bytes that have bypassed the tracer.
    notifications: AtomicU64,
    /// Syscalls that may still bypass the tracer: see [`crate::patching`].
    budget: AtomicI64,
    /// The used length of `wakes`.
    woken: AtomicU64,
    wakes: [Wake; WAKES_MAX],
    /// The writes that have bypassed the tracer.
    writes: AtomicU64,
}

/// A deferred `FUTEX_WAKE`.
#[repr(C)]
struct Wake {
    address: AtomicU64,
    count: AtomicU64,
}

/// The capacity of the wakeup queue. When the queue is full, `FUTEX_WAKE` traps.
pub(crate) const WAKES_MAX: usize = 64;
/// Addresses of the fields in a tracee.
pub(crate) const MONOTONIC: u64 = ADDRESS + std::mem::offset_of!(Layout, monotonic) as u64;
pub(crate) const YIELD_AT: u64 = ADDRESS + std::mem::offset_of!(Layout, yield_at) as u64;
pub(crate) const READS_NS: u64 = ADDRESS + std::mem::offset_of!(Layout, reads_ns) as u64;
pub(crate) const GO_DRAWS: u64 = ADDRESS + std::mem::offset_of!(Layout, go_draws) as u64;
pub(crate) const NOTIFICATIONS: u64 = ADDRESS + std::mem::offset_of!(Layout, notifications) as u64;
pub(crate) const WRITES: u64 = ADDRESS + std::mem::offset_of!(Layout, writes) as u64;
pub(crate) const BUDGET: u64 = ADDRESS + std::mem::offset_of!(Layout, budget) as u64;
pub(crate) const WOKEN: u64 = ADDRESS + std::mem::offset_of!(Layout, woken) as u64;
pub(crate) const WAKES: u64 = ADDRESS + std::mem::offset_of!(Layout, wakes) as u64;

pub(crate) struct SharedPage {
    /// The backing file, as tracees see it.
    pub(crate) path: CString,
    layout: NonNull<Layout>,
    /// The last values of `monotonic` and `budget` that the tracer saw.
    reading: u64,
    budget: i64,
}

// SAFETY: all fields of the page are atomic, and it is unmapped once.
unsafe impl Send for SharedPage {}

impl SharedPage {
    /// Creates the backing file in `folder`.
    pub(crate) fn new(folder: &Path) -> io::Result<SharedPage> {
        let [path, seen] = [folder, root::MACHINE.as_ref()].map(|it| it.join("clocks"));
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(true).open(&path)?;
        // On a full file system, a store into a hole would raise SIGBUS.
        io::Write::write_all(&mut &file, &[0; BYTES.get()])?;
        let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        // SAFETY: a new mapping at an address that the kernel chooses.
        let page = unsafe { mmap(None, BYTES, access, MapFlags::MAP_SHARED, &file, 0) }?;
        let path = CString::new(seen.as_os_str().as_bytes())?;
        let page = SharedPage { path, layout: page.cast(), reading: 0, budget: 0 };
        page.set_steps(CLOCK_READ_NS, [0, 0]);
        Ok(page)
    }

    fn set_steps(&self, step: u64, real_steps: [u64; 2]) {
        self.layout().step.store(step, Ordering::Relaxed);
        self.layout().reads_ns.store(LOOKS_MAX * step, Ordering::Relaxed);
        for (field, step) in self.layout().real_steps.iter().zip(real_steps) {
            field.store(step, Ordering::Relaxed);
        }
    }

    /// Makes the stubs produce [`Readings`]. Runtimes read the monotonic clock at many allocations,
    /// so such a read leaves the wall clock alone.
    pub(crate) fn use_readings(&self) {
        let step = MONOTONIC_STEP_NS;
        self.set_steps(step, [step.wrapping_neg(), REAL_STEP_NS - step]);
        self.layout().reads_ns.store(PRIME_LOOKS_MAX * step, Ordering::Relaxed);
    }

    /// Copies the progress of the stubs to `readings`.
    pub(crate) fn update(&self, readings: &mut Readings) {
        readings.monotonic = self.layout().monotonic.load(Ordering::Relaxed);
        readings.real = readings.monotonic.wrapping_add(self.layout().real.load(Ordering::Relaxed));
    }

    /// Keys the draws of Go processes by a salt, and by slots of about 1 ms.
    pub(crate) fn key_go_draws(&self, salt: u64, now: u64) {
        let [least, salted] = &self.layout().go_draws;
        least.store(now >> 20 << 28, Ordering::Relaxed);
        salted.store(salt, Ordering::Relaxed);
    }

    pub(crate) fn take_notifications(&self) -> u64 {
        self.layout().notifications.swap(0, Ordering::Relaxed)
    }

    pub(crate) fn take_writes(&self) -> u64 {
        self.layout().writes.swap(0, Ordering::Relaxed)
    }

    fn layout(&self) -> &Layout {
        // SAFETY: the page is large enough, aligned and initialised, and stays mapped until drop.
        // Tracees also write to it, hence the atomics.
        unsafe { self.layout.as_ref() }
    }

    pub(crate) fn set_time(&mut self, monotonic: u64, real: u64) {
        self.layout().monotonic.store(monotonic, Ordering::Relaxed);
        let reads_ns = self.layout().reads_ns.load(Ordering::Relaxed);
        self.layout().yield_at.store(monotonic + reads_ns, Ordering::Relaxed);
        self.layout().real.store(real.wrapping_sub(monotonic), Ordering::Relaxed);
        self.reading = monotonic;
    }

    /// Virtual time consumed by clock reads since the last call.
    pub(crate) fn take_elapsed(&mut self) -> u64 {
        let now = self.layout().monotonic.load(Ordering::Relaxed);
        now.saturating_sub(std::mem::replace(&mut self.reading, now))
    }

    /// Sets the syscall budget.
    pub(crate) fn allow(&mut self, calls: u64) {
        self.budget = calls.cast_signed();
        self.layout().budget.store(self.budget, Ordering::Relaxed);
    }

    /// Budget spent since the last call.
    pub(crate) fn take_spent(&mut self) -> u64 {
        // Trampolines decrement the budget before they test it, so the budget can be negative.
        let left = self.layout().budget.load(Ordering::Relaxed).max(0);
        (std::mem::replace(&mut self.budget, left) - left).max(0).cast_unsigned()
    }

    /// Takes the deferred wakeups: futex address and maximum number of waiters.
    pub(crate) fn take_wakes(&mut self) -> Vec<(u64, u32)> {
        let woken = self.layout().woken.load(Ordering::Relaxed) as usize;
        if woken == 0 {
            return Vec::new();
        }
        self.layout().woken.store(0, Ordering::Relaxed);
        let wakes = self.layout().wakes.iter().take(woken);
        let read = |Wake { address, count }: &Wake| {
            (address.load(Ordering::Relaxed), count.load(Ordering::Relaxed) as u32)
        };
        wakes.map(read).collect()
    }
}

impl Drop for SharedPage {
    fn drop(&mut self) {
        // SAFETY: nothing refers to the page any more.
        let _ = unsafe { munmap(self.layout.cast(), BYTES.get()) };
    }
}
