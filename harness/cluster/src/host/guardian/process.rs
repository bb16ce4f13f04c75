//! Reads the process table, and signals processes that are not our direct children.
//!
//! Such a process can exit at any time, and its pid can be reused. So we open a pidfd, check that
//! the start time still matches the table, and then signal through the pidfd, which always refers
//! to the same process.

use std::fs;
use std::io;

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

/// A pid and its start time. The pair stays unique when pids are reused.
pub(super) type ProcessId = (i32, u64);

/// An entry of the process table. Pids belong to the namespace of the mounted `/proc`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    pub pid: i32,
    /// 0 if the parent is outside the namespace.
    pub parent: i32,
    /// The process group id.
    pub group: i32,
    pub session: i32,
    /// One letter, as in `/proc/<pid>/stat`: `R`, `S`, `D`, `T`, `Z`, …
    pub state: char,
    /// The start time in clock ticks since boot. Together with the pid, it identifies a process.
    pub start_ticks: u64,
    /// The thread count, which includes a zombie main thread.
    threads: u32,
}

impl Process {
    /// `None` if the process does not exist, or `/proc` is not mounted.
    pub fn read(pid: i32) -> Option<Process> {
        parse_stat(&fs::read(format!("/proc/{pid}/stat")).ok()?)
    }

    /// Whether any thread is alive. `/proc` shows a zombie as soon as the main thread has exited,
    /// even while other threads run.
    pub fn is_alive(&self) -> bool {
        !matches!(self.state, 'Z' | 'X' | 'x') || self.threads > 1
    }

    pub(super) fn id(&self) -> ProcessId {
        (self.pid, self.start_ticks)
    }

    /// Whether a thread may still execute code after SIGSTOP was sent. One in uninterruptible
    /// sleep, such as the parent of a vfork(2), stops before it returns to user mode.
    pub(super) fn is_running(&self) -> bool {
        let Ok(threads) = fs::read_dir(format!("/proc/{}/task", self.pid)) else { return false };
        threads
            .filter_map(|thread| parse_stat(&fs::read(thread.ok()?.path().join("stat")).ok()?))
            .any(|thread| !matches!(thread.state, 'T' | 't' | 'D' | 'Z' | 'X' | 'x'))
    }

    /// The inodes of its listening TCP sockets; see proc_net(5).
    pub(super) fn listening_sockets(&self) -> Vec<u64> {
        const TCP_LISTEN: &str = "0A";

        let descriptors = fs::read_dir(format!("/proc/{}/fd", self.pid)).into_iter().flatten();
        let mut sockets = Vec::from_iter(descriptors.flatten().filter_map(|it| {
            let target = fs::read_link(it.path()).ok()?;
            target.to_str()?.strip_circumfix("socket:[", ']')?.parse::<u64>().ok()
        }));
        // To list a table, the kernel walks the hash buckets of all connections.
        if sockets.is_empty() {
            return sockets;
        }

        let table = |name| fs::read_to_string(format!("/proc/{}/net/{name}", self.pid));
        let tables = String::from_iter(["tcp", "tcp6"].into_iter().flat_map(table));
        let listening = Vec::from_iter(tables.lines().filter_map(|line| {
            let mut fields = line.split_whitespace();
            let (state, inode) = (fields.nth(3)?, fields.nth(5)?);
            inode.parse::<u64>().ok().filter(|_| state == TCP_LISTEN)
        }));
        sockets.retain(|it| listening.contains(it));
        sockets
    }

    /// A variable from `/proc/<pid>/environ`. `None` if it is unset, or the file is unreadable.
    pub fn variable(&self, name: &str) -> Option<String> {
        let environ = fs::read(format!("/proc/{}/environ", self.pid)).ok()?;
        environ.split(|&byte| byte == 0).find_map(|entry| {
            let value = entry.strip_prefix(name.as_bytes())?.strip_prefix(b"=")?;
            Some(String::from_utf8_lossy(value).into_owned())
        })
    }

    /// Sends `signal` unless the process has exited or its pid was reused. Returns whether it was
    /// sent.
    ///
    /// # Errors
    /// Any error of the system calls except ESRCH.
    pub fn signal(&self, signal: Signal) -> io::Result<bool> {
        let Some(pid) = Pid::from_raw(self.pid) else { return Ok(false) };
        let pidfd = match pidfd_open(pid, PidfdFlags::empty()) {
            Ok(pidfd) => pidfd,
            Err(rustix::io::Errno::SRCH) => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        match Process::read(self.pid) {
            Some(now) if now.start_ticks == self.start_ticks => {}
            _ => return Ok(false),
        }
        match pidfd_send_signal(pidfd, signal) {
            Ok(()) => Ok(true),
            Err(rustix::io::Errno::SRCH) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

/// All visible processes, in no particular order. The scan is not atomic, and can miss a process
/// that is forked meanwhile, so callers repeat it until it finds nothing new.
pub fn process_table() -> Vec<Process> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    entries
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .filter_map(Process::read)
        .collect()
}

/// Extends `found`, a list of indexes into `table`, with all descendants of its processes.
pub(super) fn add_descendants(table: &[Process], found: &mut Vec<usize>) {
    let mut next = 0;
    while next < found.len() {
        let parent = table[found[next]].pid;
        for (index, process) in table.iter().enumerate() {
            if process.parent == parent && !found.contains(&index) {
                found.push(index);
            }
        }
        next += 1;
    }
}

/// All descendants of `ancestor`, excluding `ancestor` itself. Parents come first.
pub fn descendants_of(ancestor: i32) -> Vec<Process> {
    let table = process_table();
    let mut found: Vec<usize> =
        (0..table.len()).filter(|&index| table[index].parent == ancestor).collect();
    add_descendants(&table, &mut found);
    found.into_iter().map(|index| table[index].clone()).collect()
}

/// Parses `/proc/<pid>/stat`; see proc_pid_stat(5). The second field, `comm`, is in parentheses,
/// and may itself contain spaces, parentheses and invalid UTF-8.
fn parse_stat(line: &[u8]) -> Option<Process> {
    let open = line.iter().position(|&byte| byte == b'(')?;
    let close = line.iter().rposition(|&byte| byte == b')')?;
    let pid = std::str::from_utf8(line.get(..open)?).ok()?.trim().parse().ok()?;
    let rest = std::str::from_utf8(line.get(close + 1..)?).ok()?;
    let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
    // `fields` begins with the line's third field, the state.
    let number = |field: usize| -> Option<i32> { fields.get(field - 3)?.parse().ok() };
    Some(Process {
        pid,
        state: fields.first()?.chars().next()?,
        parent: number(4)?,
        group: number(5)?,
        session: number(6)?,
        threads: fields.get(20 - 3)?.parse().ok()?,
        start_ticks: fields.get(22 - 3)?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const STAT: &str = "7 (a) b (c) T 3 7 6 0 -1 4194304 0 0 0 0 0 0 0 0 20 0 9 0 555 0 0";

    #[test]
    fn a_name_with_parentheses_does_not_shift_the_fields() {
        let process = parse_stat(STAT.as_bytes()).unwrap();
        assert_eq!((process.pid, process.parent, process.group, process.session), (7, 3, 7, 6));
        assert_eq!((process.state, process.start_ticks, process.threads), ('T', 555, 9));
    }

    #[test]
    fn a_name_with_invalid_utf8_is_parsed() {
        let mut line = STAT.as_bytes().to_vec();
        line[3] = 0xff;
        assert_eq!(parse_stat(&line).unwrap().start_ticks, 555);
    }

    #[test]
    fn a_truncated_line_is_rejected() {
        for len in 0..STAT.find("555").unwrap() {
            assert_eq!(parse_stat(&STAT.as_bytes()[..len]), None, "{}", &STAT[..len]);
        }
    }

    #[test]
    fn a_process_is_not_signalled_under_another_start_time() {
        let mut me = Process::read(std::process::id().cast_signed()).unwrap();
        me.start_ticks += 1;
        // If the signal were sent, it would kill this test.
        assert!(!me.signal(Signal::KILL).unwrap());
    }
}
