//! CPU affinity and scheduling policy for runs in virtual time.
//!
//! The harness and the nodes wake each other thousands of times a second. A context switch on one
//! CPU takes microseconds; waking an idle CPU can take twenty times as long, especially in a VM,
//! which outweighs any parallelism. Concurrent runs are pinned to different CPUs.

use std::sync::{Mutex, PoisonError};

use nix::libc::{self, SCHED_BATCH, SCHED_OTHER, c_int};
use nix::sched::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use nix::unistd::Pid;

/// The CPU of each pinned run in this process.
static IN_USE: Mutex<Vec<usize>> = Mutex::new(Vec::new());

/// The calling thread.
const THIS_THREAD: Pid = Pid::from_raw(0);

/// Pins the calling thread and its future children to one CPU. Must be dropped on the same thread.
#[derive(Debug)]
pub struct CpuPin {
    processor: usize,
    before: CpuSet,
}

impl CpuPin {
    /// Picks the CPU with the fewest runs, preferring the current one. `None` if affinity cannot be
    /// set, which only costs speed.
    pub fn take() -> Option<CpuPin> {
        let before = sched_getaffinity(THIS_THREAD).ok()?;
        let current = sched_getcpu().ok();
        let mut in_use = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
        let allowed = (0..CpuSet::count()).filter(|&at| before.is_set(at).unwrap_or(false));
        let processor = allowed.min_by_key(|at| {
            let runs = in_use.iter().filter(|used| *used == at).count();
            (runs, Some(*at) != current)
        })?;
        let mut only = CpuSet::new();
        only.set(processor).ok()?;
        sched_setaffinity(THIS_THREAD, &only).ok()?;
        in_use.push(processor);
        Some(CpuPin { processor, before })
    }
}

impl Drop for CpuPin {
    fn drop(&mut self) {
        let mut in_use = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(at) = in_use.iter().position(|used| *used == self.processor) {
            in_use.swap_remove(at);
        }
        // A failure only costs speed.
        let _ = sched_setaffinity(THIS_THREAD, &self.before);
    }
}

/// Runs the calling thread and its future children under `SCHED_BATCH`, in which a woken thread
/// does not preempt the running one; see sched(7). The driver then sends all concurrent steps before
/// the first runs, and reads their answers together. Must be dropped on the same thread.
#[derive(Debug)]
pub struct BatchPolicy(());

impl BatchPolicy {
    /// `None` if the user has chosen a policy, or the kernel refuses, which only costs speed.
    pub fn take() -> Option<BatchPolicy> {
        (policy() == SCHED_OTHER && set_policy(SCHED_BATCH)).then(|| BatchPolicy(()))
    }
}

impl Drop for BatchPolicy {
    fn drop(&mut self) {
        set_policy(SCHED_OTHER);
    }
}

// The raw syscalls, because musl's wrappers always fail with ENOSYS.
fn policy() -> c_int {
    // SAFETY: the call takes no pointer.
    unsafe { libc::syscall(libc::SYS_sched_getscheduler, THIS_THREAD.as_raw()) as c_int }
}

fn set_policy(policy: c_int) -> bool {
    let (thread, priority): (_, c_int) = (THIS_THREAD.as_raw(), 0);
    // SAFETY: the kernel's `struct sched_param` is one `int`, which outlives the call.
    unsafe { libc::syscall(libc::SYS_sched_setscheduler, thread, policy, &raw const priority) == 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_batch_policy_is_undone_and_replaces_only_the_default() {
        let before = policy();
        let batch = BatchPolicy::take();
        assert_eq!(batch.is_some(), before == SCHED_OTHER);
        assert_eq!(policy(), if batch.is_some() { SCHED_BATCH } else { before });
        assert!(BatchPolicy::take().is_none());
        drop(batch);
        assert_eq!(policy(), before);
    }

    fn allowed() -> usize {
        let set = sched_getaffinity(THIS_THREAD).unwrap();
        (0..CpuSet::count()).filter(|&at| set.is_set(at).unwrap()).count()
    }

    #[test]
    fn a_run_keeps_to_one_processor_and_gives_it_back() {
        let before = allowed();
        let one = CpuPin::take().expect("Linux lets a thread choose");
        assert_eq!(allowed(), 1);
        if before > 1 {
            let (own, mine) = (one.processor, &one.before);
            let other = std::thread::scope(|scope| {
                let beside = scope.spawn(|| {
                    // A new thread inherits its creator's affinity.
                    sched_setaffinity(THIS_THREAD, mine).unwrap();
                    CpuPin::take().map(|one| one.processor)
                });
                beside.join().unwrap()
            });
            assert_ne!(other, Some(own), "two runs share a processor while another is free");
        }
        drop(one);
        assert_eq!(allowed(), before);
    }
}
