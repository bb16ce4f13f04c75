//! Clock faults and user switches for programs that run in real time.
//!
//! A process calls [`filter`] before exec. A supervisor that owns the [`Clocks`] then receives
//! seccomp notifications at program startup, to patch the vDSO, and for clock syscalls and absolute
//! timeouts. Everything else, including vDSO clock reads, runs natively.
//!
//! All clocks drift, and CLOCK_REALTIME also steps. Relative sleeps, file timestamps, `timerfd` and
//! 32-bit programs are not affected.

mod adjustments;
mod filter;
mod interrupt;
mod users;
mod vdso;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt as _;

use nix::errno::Errno;
use nix::libc::{self, c_int};

use crate::real_time::adjustments::Adjustments;
use crate::real_time::users::DeferredSwitches;
use crate::real_time::vdso::Vdso;
use vdso::{base_offset, is_wall_clock};

pub use crate::skew::ClockError;
pub use filter::install as filter;
#[doc(hidden)]
pub use filter::install_for_users as filter_users;

/// The clocks of a process tree.
#[derive(Debug)]
pub struct Clocks {
    calls: OwnedFd,
    adjustments: Adjustments,
    /// The latest absolute timeout of each thread.
    waits: BTreeMap<u32, Wait>,
    switches: DeferredSwitches,
    /// False if the filter is [`filter_users`].
    patches_vdso: bool,
}

/// An absolute timeout.
#[derive(Clone, Copy, Debug)]
struct Wait {
    /// The address of the `timespec`.
    address: u64,
    /// Its original value.
    requested: Timespec,
    /// Its translation to the real clock.
    written: Timespec,
}

/// Seconds and nanoseconds (`struct timespec`).
type Timespec = [u64; 2];

fn nanoseconds([seconds, nanoseconds]: Timespec) -> u64 {
    seconds.saturating_mul(1_000_000_000).saturating_add(nanoseconds)
}

fn timespec(nanoseconds: u64) -> Timespec {
    [nanoseconds / 1_000_000_000, nanoseconds % 1_000_000_000]
}

fn reference_now() -> u64 {
    nix::time::clock_gettime(nix::time::ClockId::CLOCK_MONOTONIC)
        .map_or(0, |now| nanoseconds([now.tv_sec() as u64, now.tv_nsec() as u64]))
}

/// The response to a seccomp notification.
enum Response {
    /// The kernel executes the syscall.
    Continue,
    /// The syscall is emulated and returns this value.
    Done(i64),
}

impl AsFd for Clocks {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.calls.as_fd()
    }
}

impl Clocks {
    /// Takes the notification descriptor from [`filter`].
    pub fn new(calls: OwnedFd) -> Clocks {
        let (adjustments, waits, switches) = Default::default();
        Clocks { calls, adjustments, waits, switches, patches_vdso: true }
    }

    /// Takes the notification descriptor from [`filter_users`], and leaves the clocks alone.
    #[doc(hidden)]
    pub fn for_users(calls: OwnedFd) -> Clocks {
        Clocks { patches_vdso: false, ..Clocks::new(calls) }
    }

    /// Inherits the skew of the previous incarnation.
    #[must_use]
    pub fn after(self, before: &Clocks) -> Clocks {
        Clocks { adjustments: before.adjustments, ..self }
    }

    /// Applies a clock fault to these processes. Returns whether it reached all of them.
    pub fn set(&mut self, error: ClockError, processes: impl IntoIterator<Item = i32>) -> bool {
        self.adjustments.change(reference_now(), error);
        let mut all_patched = true;
        for process in processes {
            all_patched &= Vdso::of(process).is_some_and(|vdso| vdso.set(&self.adjustments));
        }
        // Pending absolute timeouts must be translated again.
        self.waits.retain(|thread, wait| interrupt::restart_syscall(*thread as i32, wait.address));
        all_patched
    }

    /// Handles one notification. Call this when the descriptor is readable.
    ///
    /// # Errors
    /// A seccomp ioctl fails for a reason other than the target's exit.
    pub fn answer(&mut self) -> io::Result<()> {
        // SAFETY: all zeros is a valid value, and the kernel requires it.
        let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
        // SAFETY: the structure is the one of this request, and lives as long as the call.
        let received = unsafe {
            libc::ioctl(self.calls.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call)
        };
        match Errno::result(received) {
            Err(Errno::ENOENT | Errno::EINTR | Errno::EAGAIN) => return Ok(()),
            received => received?,
        };
        let answer = self.decide(&call);
        let (val, flags) = match answer {
            Response::Continue => (0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
            Response::Done(value) => (value, 0),
        };
        let mut answer = libc::seccomp_notif_resp { id: call.id, val, error: 0, flags };
        // SAFETY: as above.
        let sent = unsafe {
            libc::ioctl(self.calls.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut answer)
        };
        match Errno::result(sent) {
            // A signal interrupted the call, or ended the program.
            Err(Errno::ENOENT) => Ok(()),
            sent => Ok(sent.map(drop)?),
        }
    }

    /// Whether the notification is still valid, which rules out TID reuse.
    fn is_pending(&self, call: &libc::seccomp_notif) -> bool {
        // SAFETY: the id lives as long as the call.
        let valid = unsafe {
            libc::ioctl(
                self.calls.as_raw_fd(),
                libc::SECCOMP_IOCTL_NOTIF_ID_VALID,
                &raw const call.id,
            )
        };
        valid == 0
    }

    fn decide(&mut self, call: &libc::seccomp_notif) -> Response {
        let thread = call.pid;
        let [first, second, third, fourth, ..] = call.data.args;
        match i64::from(call.data.nr) {
            libc::SYS_brk | libc::SYS_arch_prctl => {
                if self.patches_vdso
                    && let Some(vdso) = Vdso::of(thread as i32).filter(|_| self.is_pending(call))
                {
                    // On failure the process keeps the real clock, which `set` reports.
                    let _ = vdso.patch(&self.adjustments);
                }
                self.switches.start_program(call);
                Response::Continue
            }
            number if crate::users::CALLS.contains(&number) => self.switches.set_id(call),

            libc::SYS_clock_nanosleep => {
                self.translate(call, third, first as c_int);
                Response::Continue
            }
            libc::SYS_futex => {
                let clock = match second as c_int & libc::FUTEX_CLOCK_REALTIME {
                    0 => libc::CLOCK_MONOTONIC,
                    _ => libc::CLOCK_REALTIME,
                };
                self.translate(call, fourth, clock);
                Response::Continue
            }

            _ if self.adjustments.changes == 0 => Response::Continue,
            // The vDSO's syscall fallback must not be skewed twice.
            _ if Vdso::of(thread as i32)
                .is_none_or(|vdso| vdso.contains(call.data.instruction_pointer)) =>
            {
                Response::Continue
            }

            libc::SYS_clock_gettime => {
                self.write_result(call, second, &timespec(self.reading(first as c_int)))
            }
            libc::SYS_gettimeofday if second == 0 => {
                let [seconds, nanoseconds] = timespec(self.reading(libc::CLOCK_REALTIME));
                self.write_result(call, first, &[seconds, nanoseconds / 1_000])
            }
            libc::SYS_time => {
                let [seconds, _] = timespec(self.reading(libc::CLOCK_REALTIME));
                match first {
                    0 => Response::Done(seconds as i64),
                    at => match self.write_result(call, at, &[seconds]) {
                        Response::Done(_) => Response::Done(seconds as i64),
                        refused => refused,
                    },
                }
            }
            _ => Response::Continue,
        }
    }

    fn reading(&self, clock: c_int) -> u64 {
        self.adjustments
            .reading(reference_now(), is_wall_clock(clock))
            .wrapping_add_signed(base_offset(clock))
    }

    /// Writes a syscall's output to the target's memory.
    fn write_result(&self, call: &libc::seccomp_notif, at: u64, words: &[u64]) -> Response {
        let bytes: Vec<u8> = words.iter().flat_map(|word| word.to_le_bytes()).collect();
        let is_written = memory(call.pid)
            .is_some_and(|memory| self.is_pending(call) && memory.write_all_at(&bytes, at).is_ok());
        // Let the kernel report EFAULT.
        if is_written { Response::Done(0) } else { Response::Continue }
    }

    /// Translates an absolute timeout to the real clock, in place. A retried syscall may pass the
    /// translated value again.
    fn translate(&mut self, call: &libc::seccomp_notif, address: u64, clock: c_int) {
        let Some(memory) = memory(call.pid).filter(|_| self.is_pending(call)) else { return };
        let mut bytes = [0; 16];
        if memory.read_exact_at(&mut bytes, address).is_err() {
            return;
        }
        let (words, _) = bytes.as_chunks::<8>();
        let found = [words[0], words[1]].map(u64::from_le_bytes);
        let requested = match self.waits.get(&call.pid) {
            Some(wait) if (wait.address, wait.written) == (address, found) => wait.requested,
            _ => found,
        };
        // Leave invalid and far-future timeouts to the kernel.
        if requested[1] >= 1_000_000_000 || requested[0] > u64::from(u32::MAX) * 2 {
            return;
        }
        let mut written = requested;
        if self.adjustments.changes > 0 {
            let base_offset = base_offset(clock);
            let reading = nanoseconds(requested).saturating_add_signed(-base_offset);
            written = timespec(
                self.adjustments
                    .when(reading, is_wall_clock(clock))
                    .saturating_add_signed(base_offset),
            );
            let bytes: Vec<u8> = written.iter().flat_map(|word| word.to_le_bytes()).collect();
            if memory.write_all_at(&bytes, address).is_err() {
                return;
            }
        }
        self.waits.insert(call.pid, Wait { address, requested, written });
    }
}

fn memory(thread: u32) -> Option<File> {
    File::options().read(true).write(true).open(format!("/proc/{thread}/mem")).ok()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Read as _, Write as _};
    use std::os::fd::FromRawFd as _;
    use std::os::unix::process::CommandExt as _;
    use std::process::{Child, Command, Stdio};
    use std::sync::mpsc;
    use std::time::Duration;

    use nix::fcntl::{FcntlArg, FdFlag, fcntl};
    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

    use super::*;

    const ASKED: &str = "WHITEWATER_TEST_CLOCKS";
    const SECOND: i64 = 1_000_000_000;
    /// The allowed delay between the child's clock read and the test's.
    const TOLERANCE: i64 = SECOND;

    fn read(clock: c_int) -> i64 {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the structure lives as long as the call.
        assert_eq!(unsafe { libc::clock_gettime(clock, &raw mut time) }, 0);
        time.tv_sec * SECOND + time.tv_nsec
    }

    fn read_by_call(clock: c_int) -> i64 {
        let mut time = [0i64; 2];
        // SAFETY: as above.
        assert_eq!(unsafe { libc::syscall(libc::SYS_clock_gettime, clock, &raw mut time) }, 0);
        time[0] * SECOND + time[1]
    }

    /// Waits on a futex with an absolute timeout, and returns the errno.
    fn wait_until(clock: c_int, until: i64) -> i32 {
        let (word, flags) = (0u32, libc::FUTEX_WAIT_BITSET | libc::FUTEX_PRIVATE_FLAG);
        let flags =
            flags | if clock == libc::CLOCK_REALTIME { libc::FUTEX_CLOCK_REALTIME } else { 0 };
        let until = [until / SECOND, until % SECOND];
        // SAFETY: word and deadline live as long as the call.
        let waited = unsafe {
            libc::syscall(libc::SYS_futex, &raw const word, flags, 0, &raw const until, 0, u32::MAX)
        };
        Errno::result(waited).map_or_else(|errno| errno as i32, |_| 0)
    }

    /// The child process of the other tests.
    #[test]
    fn child_reports_its_clocks() {
        if std::env::var_os(ASKED).is_none() {
            return;
        }
        let mut before = read(libc::CLOCK_MONOTONIC);
        for line in std::io::stdin().lines() {
            match line.unwrap().as_str() {
                "child" => {
                    let mut child = Command::new(std::env::current_exe().unwrap());
                    let child = child.args(std::env::args().skip(1)).stdin(Stdio::piped());
                    let mut child = child.spawn().unwrap();
                    child.stdin.take().unwrap().write_all(b"clocks\n").unwrap();
                    assert!(child.wait().unwrap().success());
                }
                // Aborts if time goes backwards.
                "watch" => {
                    std::thread::spawn(|| {
                        let mut before = 0;
                        loop {
                            let now = read(libc::CLOCK_MONOTONIC);
                            if now < before {
                                std::process::abort();
                            }
                            before = now;
                        }
                    });
                    eprintln!("waited: watches");
                }
                // A deadline that only a clock step can reach.
                "far" => {
                    let until = read(libc::CLOCK_REALTIME) + 2_000 * SECOND;
                    let (begins, has_begun) = mpsc::channel();
                    std::thread::spawn(move || {
                        begins.send(()).unwrap();
                        assert_eq!(wait_until(libc::CLOCK_REALTIME, until), libc::ETIMEDOUT);
                        eprintln!("waited: far");
                    });
                    has_begun.recv().unwrap();
                    eprintln!("waited: begins");
                }
                "wait" => {
                    for clock in [libc::CLOCK_MONOTONIC, libc::CLOCK_REALTIME] {
                        let until = read(clock) + SECOND / 20;
                        assert_eq!(wait_until(clock, until), libc::ETIMEDOUT);
                        // Clock drift during the wait is at most a fifth of its duration.
                        let late = read(clock) - until;
                        eprintln!("waited: {}", late > -SECOND / 50 && late < TOLERANCE);
                    }
                }
                _ => {
                    let mut time = libc::timeval { tv_sec: 0, tv_usec: 0 };
                    // SAFETY: the structure lives as long as the call.
                    unsafe { libc::gettimeofday(&raw mut time, std::ptr::null_mut()) };
                    // SAFETY: the call accepts a null pointer.
                    let seconds = unsafe { libc::time(std::ptr::null_mut()) };
                    let all = [
                        read(libc::CLOCK_MONOTONIC),
                        read_by_call(libc::CLOCK_MONOTONIC),
                        read(libc::CLOCK_BOOTTIME),
                        read(libc::CLOCK_REALTIME),
                        read_by_call(libc::CLOCK_REALTIME),
                        read(libc::CLOCK_REALTIME_COARSE),
                        time.tv_sec * SECOND + time.tv_usec * 1_000,
                        seconds * SECOND + SECOND / 2,
                    ];
                    assert!(all[0] >= before, "time does not fall");
                    before = all[0];
                    eprintln!("clocks: {}", all.map(|time| time.to_string()).join(" "));
                }
            }
        }
    }

    struct Program {
        child: Child,
        said: mpsc::Receiver<String>,
        clocks: Clocks,
    }

    impl Program {
        fn start() -> Program {
            let (mut from_child, to_us) = std::io::pipe().unwrap();
            let mut command = Command::new(std::env::current_exe().unwrap());
            let name = "real_time::tests::child_reports_its_clocks";
            command.args(["--exact", name, "--nocapture", "--test-threads=1"]).env(ASKED, "1");
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
            let made = to_us.as_raw_fd();
            // SAFETY: the closure makes syscalls and allocates; glibc and musl keep malloc usable
            // after fork.
            unsafe {
                command.pre_exec(move || {
                    let calls = filter()?;
                    // Keep the descriptor open across exec, so that the test can duplicate it.
                    fcntl(&calls, FcntlArg::F_SETFD(FdFlag::empty())).map_err(io::Error::from)?;
                    let number = std::os::fd::IntoRawFd::into_raw_fd(calls);
                    let mut pipe = File::from_raw_fd(made);
                    pipe.write_all(&number.to_le_bytes())?;
                    std::mem::forget(pipe);
                    Ok(())
                });
            }
            let mut child = command.spawn().unwrap();
            drop(to_us);
            let mut number = [0; 4];
            from_child.read_exact(&mut number).unwrap();
            let process = rustix::process::Pid::from_child(&child);
            let process =
                rustix::process::pidfd_open(process, rustix::process::PidfdFlags::empty());
            let calls = rustix::process::pidfd_getfd(
                process.unwrap(),
                i32::from_le_bytes(number),
                rustix::process::PidfdGetfdFlags::empty(),
            );
            let (say, said) = mpsc::channel();
            let output = BufReader::new(child.stderr.take().unwrap());
            std::thread::spawn(move || {
                output.lines().map_while(Result::ok).try_for_each(|line| say.send(line))
            });
            Program { child, said, clocks: Clocks::new(calls.unwrap()) }
        }

        /// Sends a command, and handles notifications until the reply arrives.
        fn ask(&mut self, what: &str) -> String {
            writeln!(self.child.stdin.as_mut().unwrap(), "{what}").unwrap();
            self.next()
        }

        fn next(&mut self) -> String {
            loop {
                let mut waits = [PollFd::new(self.clocks.as_fd(), PollFlags::POLLIN)];
                poll(&mut waits, PollTimeout::from(1u8)).unwrap();
                if waits[0].revents().unwrap().contains(PollFlags::POLLIN) {
                    self.clocks.answer().unwrap();
                }
                match self.said.recv_timeout(Duration::ZERO) {
                    Ok(line) if line.starts_with("clocks: ") || line.starts_with("waited: ") => {
                        return line;
                    }
                    Err(mpsc::RecvTimeoutError::Disconnected) => panic!("the program ended"),
                    _ => {}
                }
            }
        }

        /// Asserts the offsets of the monotonic and the wall clocks.
        fn check(&mut self, what: &str, monotonic: i64, real: i64) {
            // Wait until the adjustment is in effect.
            while reference_now() < self.clocks.adjustments.at(u64::MAX).since() {
                std::thread::yield_now();
            }
            let said = self.ask(what);
            let reading = said.split(' ').skip(1).map(|time| time.parse::<i64>().unwrap());
            let reading: Vec<i64> = reading.collect();
            let ours = [libc::CLOCK_MONOTONIC, libc::CLOCK_MONOTONIC, libc::CLOCK_BOOTTIME];
            let ours = ours.into_iter().map(|clock| (clock, monotonic));
            let ours = ours.chain([(libc::CLOCK_REALTIME, real); 5]);
            assert_eq!(reading.len(), 8);
            for ((clock, ahead), reading) in ours.zip(reading) {
                let is = reading - read(clock);
                assert!((is - ahead).abs() < TOLERANCE, "{what}: {is} instead of {ahead}");
            }
        }
    }

    #[test]
    fn time_stays_monotonic_under_drift() {
        if crate::testing::is_confined() {
            return;
        }
        let mut program = Program::start();
        let process = program.child.id() as i32;
        assert_eq!(program.ask("watch"), "waited: watches");
        for rate_ppb in [900_000_000, 0, -900_000_000, 500_000_000, 0, 0, -500_000_000, 0] {
            let drift = ClockError { rate_ppb, ..ClockError::default() };
            assert!(program.clocks.set(drift, [process]));
            // Long enough for the adjustment to take effect.
            assert_eq!(program.ask("wait"), "waited: true");
            assert_eq!(program.next(), "waited: true");
        }
        drop(program.child.stdin.take());
        assert!(program.child.wait().unwrap().success());
    }

    #[test]
    fn a_clock_step_expires_an_absolute_timeout() {
        if crate::testing::is_confined() {
            return;
        }
        let mut program = Program::start();
        let process = program.child.id() as i32;
        assert_eq!(program.ask("far"), "waited: begins");
        program.check("clocks", 0, 0);
        let jump = ClockError { ahead_ns: 3_000 * SECOND, ..ClockError::default() };
        assert!(program.clocks.set(jump, [process]));
        assert_eq!(program.next(), "waited: far");
        drop(program.child.stdin.take());
        assert!(program.child.wait().unwrap().success());
    }

    #[test]
    fn skew_applies_to_all_clocks_and_children() {
        if crate::testing::is_confined() {
            return;
        }
        let mut program = Program::start();
        program.check("clocks", 0, 0);
        let process = program.child.id() as i32;
        let jump = ClockError { ahead_ns: 1_000 * SECOND, ..ClockError::default() };
        assert!(program.clocks.set(jump, [process]));
        program.check("clocks", 0, 1_000 * SECOND);
        program.check("child", 0, 1_000 * SECOND);
        for _ in 0..2 {
            assert_eq!(program.ask("wait"), "waited: true");
            assert_eq!(program.next(), "waited: true");
        }
        let back = ClockError { ahead_ns: -1_000 * SECOND, ..ClockError::default() };
        assert!(program.clocks.set(back, [process]));
        program.check("clocks", 0, -1_000 * SECOND);
        assert!(program.clocks.set(ClockError::default(), [process]));
        program.check("clocks", 0, 0);
        drop(program.child.stdin.take());
        assert!(program.child.wait().unwrap().success());
    }
}
