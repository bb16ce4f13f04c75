//! Spawns processes without disturbing running machines.

use std::io;
use std::process::{Child, Command};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use nix::errno::Errno;
use nix::sys::ptrace::{self, Options};
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;

/// Between fork and exec a child holds copies of all descriptors, including those of other
/// machines. A socket closed in that window stays open, so tracees would see EOF late and in a
/// nondeterministic order. No machine may therefore run during a spawn.
static SPAWN_LOCK: RwLock<()> = RwLock::new(());

/// Blocks spawns while the guard lives. Not reentrant.
pub(crate) fn block_spawns() -> RwLockReadGuard<'static, ()> {
    SPAWN_LOCK.read().unwrap_or_else(PoisonError::into_inner)
}

/// Blocks machines and other spawns while the guard lives.
pub(crate) fn lock_for_spawn() -> RwLockWriteGuard<'static, ()> {
    SPAWN_LOCK.write().unwrap_or_else(PoisonError::into_inner)
}

/// Spawns an untraced command. All machines are suspended until the child has closed its inherited
/// descriptors.
///
/// # Errors
/// As for [`Command::spawn`].
pub fn spawn(command: &mut Command) -> io::Result<Child> {
    let _guard = lock_for_spawn();
    let child = command.spawn()?;
    let id = Pid::from_raw(child.id().cast_signed());
    // `spawn` can return before all close-on-exec descriptors are closed, but a ptrace stop happens
    // only after execve completes. If attaching fails, the child has exited.
    if ptrace::seize(id, Options::empty()).is_ok() && ptrace::interrupt(id).is_ok() {
        // WNOWAIT leaves reaping to the caller.
        let any = WaitPidFlag::WSTOPPED | WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT;
        while waitid(Id::Pid(id), any) == Err(Errno::EINTR) {}
        let _ = ptrace::detach(id, None);
    }
    Ok(child)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;

    use super::*;

    #[test]
    fn spawn_waits_for_running_machines() {
        let stands_still = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let runs = block_spawns();
            let started = scope.spawn(|| {
                let mut child = spawn(&mut Command::new("true")).unwrap();
                let stood_still = stands_still.load(Ordering::SeqCst);
                assert!(child.wait().unwrap().success());
                stood_still
            });
            std::thread::sleep(Duration::from_millis(50));
            stands_still.store(true, Ordering::SeqCst);
            drop(runs);
            assert!(started.join().unwrap());
        });
    }
}
