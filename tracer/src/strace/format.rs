//! Formats a syscall as `strace -y` does.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::unix::ffi::OsStrExt as _;

use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::Signal;
use nix::unistd::Pid;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::arch::signatures::{name_of, signature};
use crate::tracee;

/// Buffers are cut after this many bytes, and vectors after this many elements.
const STRING_BYTES: u64 = 128;
const ELEMENTS: u64 = 8;

macro_rules! named {
    ($($name:ident)*) => { &[$((libc::$name as u64, stringify!($name))),*] };
}
type Names = &'static [(u64, &'static str)];

const OPEN: Names = named!(O_CREAT O_EXCL O_NOCTTY O_TRUNC O_APPEND O_NONBLOCK O_SYNC O_DSYNC
    O_DIRECT O_NOFOLLOW O_NOATIME O_CLOEXEC O_PATH O_TMPFILE O_DIRECTORY);
const FUTEX: Names = named!(FUTEX_WAIT FUTEX_WAKE FUTEX_REQUEUE FUTEX_CMP_REQUEUE FUTEX_WAKE_OP
    FUTEX_LOCK_PI FUTEX_UNLOCK_PI FUTEX_WAIT_BITSET FUTEX_WAKE_BITSET);
const FCNTL: Names = named!(F_DUPFD F_GETFD F_SETFD F_GETFL F_SETFL F_GETLK F_SETLK F_SETLKW
    F_OFD_GETLK F_OFD_SETLK F_OFD_SETLKW F_DUPFD_CLOEXEC);
const MAP: Names =
    named!(MAP_SHARED MAP_PRIVATE MAP_FIXED MAP_ANONYMOUS MAP_NORESERVE MAP_POPULATE MAP_STACK);

/// A syscall, with the registers at its entry.
#[derive(Clone, Copy)]
pub(super) struct Call {
    pub(super) thread: Pid,
    pub(super) registers: Registers,
}

impl Call {
    pub(super) fn name(&self) -> String {
        name_of(self.registers.number())
    }

    /// The argument kinds, and the index of the first that the kernel writes.
    fn kinds(&self) -> (&'static [u8], usize) {
        let kinds = signature(self.registers.number()).map_or("xxxxxx", |it| it.1).as_bytes();
        (kinds, kinds.iter().position(|kind| b"BVTA".contains(kind)).unwrap_or(kinds.len()))
    }

    /// The name and the arguments that are known at entry.
    pub(super) fn entry(&self) -> String {
        let (kinds, output) = self.kinds();
        let args: Vec<_> = (0..output).map(|at| self.argument(kinds[at], at, 0)).collect();
        let comma = if (1..kinds.len()).contains(&output) { ", " } else { "" };
        format!("{}({}{comma}", self.name(), args.join(", "))
    }

    /// The remaining arguments and the result.
    pub(super) fn exit(&self, result: i64) -> String {
        let (kinds, output) = self.kinds();
        let args = (output..kinds.len()).map(|at| self.argument(kinds[at], at, result));
        let args = args.collect::<Vec<_>>().join(", ");
        match (result, self.registers.number()) {
            (-516..=-512, _) => format!("{args}) = ? (interrupted by a signal)"),
            (-4095..0, _) => {
                let errno = Errno::from_raw(-result as i32);
                let text = std::io::Error::from(errno).to_string();
                let strerror = text.split(" (os error").next().unwrap_or_default();
                format!("{args}) = -1 {errno:?} ({strerror})")
            }
            (_, libc::SYS_mmap | libc::SYS_mremap | libc::SYS_brk) => {
                format!("{args}) = {result:#x}")
            }
            _ => format!("{args}) = {result}"),
        }
    }

    fn argument(&self, kind: u8, at: usize, result: i64) -> String {
        let value = self.registers.arg(at);
        self.decode(kind, at, u64::try_from(result).ok()).unwrap_or_else(|| match value {
            0 => "NULL".to_owned(),
            _ => format!("{value:#x}"),
        })
    }

    /// `None` for a pointer that is not followed.
    fn decode(&self, kind: u8, at: usize, result: Option<u64>) -> Option<String> {
        let (value, next) = (self.registers.arg(at), || self.registers.arg(at + 1));
        let int = u64::from(value as u32);
        Some(match kind {
            b'd' => (value as i32).to_string(),
            b'l' => (value as i64).to_string(),
            b'x' => flags(value, &[]),
            b'o' => format!("0{:02o}", value as u16),
            b'f' => self.descriptor(value as i32),
            b's' => format!(
                "\"{}\"",
                escape(tracee::read_path(self.thread, value)?.as_os_str().as_bytes())
            ),
            b'b' => self.buffer(value, next())?,
            b'B' => self.buffer(value, result?.min(next()))?,
            b'v' => self.vector(value, next(), u64::MAX)?,
            b'V' => self.vector(value, next(), result?)?,
            b't' | b'T' => {
                let [seconds, nanos] = result.and(tracee::read_pair(self.thread, value))?;
                format!("{{tv_sec={seconds}, tv_nsec={nanos}}}")
            }
            b'a' | b'A' => result.and(self.address(value))?,
            b'g' => signal(value as i32),
            b'O' => mixed(int, 3, named!(O_RDONLY O_WRONLY O_RDWR), OPEN),
            b'F' => mixed(int, 127, FUTEX, named!(FUTEX_PRIVATE_FLAG FUTEX_CLOCK_REALTIME))
                .replace("|FUTEX_PRIVATE_FLAG", "_PRIVATE"),
            b'S' => mixed(
                int,
                15,
                named!(SOCK_STREAM SOCK_DGRAM SOCK_RAW),
                named!(SOCK_CLOEXEC SOCK_NONBLOCK),
            ),
            b'D' => constant(int, named!(AF_UNIX AF_INET AF_INET6 AF_NETLINK)),
            b'C' => constant(int, FCNTL),
            b'K' => constant(int, named!(CLOCK_REALTIME CLOCK_MONOTONIC CLOCK_BOOTTIME)),
            b'E' => constant(int, named!(EPOLL_CTL_ADD EPOLL_CTL_DEL EPOLL_CTL_MOD)),
            b'W' => constant(int, named!(SEEK_SET SEEK_CUR SEEK_END SEEK_DATA SEEK_HOLE)),
            b'L' => flags(int, named!(LOCK_SH LOCK_EX LOCK_NB LOCK_UN)),
            b'P' => flags(int, named!(PROT_READ PROT_WRITE PROT_EXEC)),
            b'M' => flags(int, MAP),
            _ => return None,
        })
    }

    /// Only paths are shown: the inode numbers of sockets and pipes differ between runs.
    fn descriptor(&self, fd: i32) -> String {
        match std::fs::read_link(format!("/proc/{}/fd/{fd}", self.thread)) {
            Ok(path) if path.is_absolute() && fd > 2 => {
                format!("{fd}<{}>", escape(path.as_os_str().as_bytes()))
            }
            _ if fd == libc::AT_FDCWD => "AT_FDCWD".to_owned(),
            _ => fd.to_string(),
        }
    }

    fn buffer(&self, address: u64, length: u64) -> Option<String> {
        let mut bytes = vec![0; length.min(STRING_BYTES) as usize];
        let more = if length > STRING_BYTES { "..." } else { "" };
        tracee::read_into(self.thread, address, &mut bytes)
            .then(|| format!("\"{}\"{more}", escape(&bytes)))
    }

    fn vector(&self, address: u64, count: u64, mut bytes: u64) -> Option<String> {
        let mut parts = Vec::new();
        for at in 0..count.min(ELEMENTS) {
            let [base, length] = tracee::read_pair(self.thread, address.checked_add(16 * at)?)?;
            parts.push(format!(
                "{{iov_base={}, iov_len={length}}}",
                self.buffer(base, length.min(bytes))?
            ));
            bytes = bytes.saturating_sub(length);
        }
        parts.extend((count > ELEMENTS).then(|| "...".to_owned()));
        Some(format!("[{}]", parts.join(", ")))
    }

    fn address(&self, address: u64) -> Option<String> {
        let [family, _, high, low, ip @ ..] = tracee::read::<8>(self.thread, address)?;
        let port = u16::from_be_bytes([high, low]);
        match i32::from(family) {
            libc::AF_INET => {
                let ip = Ipv4Addr::from(ip);
                Some(format!(
                    "{{sa_family=AF_INET, sin_port=htons({port}), sin_addr=inet_addr(\"{ip}\")}}"
                ))
            }
            libc::AF_INET6 => {
                let ip = Ipv6Addr::from(tracee::read::<16>(self.thread, address + 8)?);
                Some(format!("{{sa_family=AF_INET6, sin6_port=htons({port}), sin6_addr=\"{ip}\"}}"))
            }
            _ => None,
        }
    }
}

pub(super) fn signal(number: i32) -> String {
    Signal::try_from(number).map_or_else(|_| number.to_string(), |it| it.to_string())
}

fn constant(value: u64, names: Names) -> String {
    names.iter().find(|it| it.0 == value).map_or_else(|| value.to_string(), |it| it.1.to_owned())
}

fn flags(mut value: u64, names: Names) -> String {
    let mut parts = Vec::new();
    for &(bits, name) in names {
        if value & bits == bits {
            parts.push(name.to_owned());
            value &= !bits;
        }
    }
    parts.extend((value != 0).then(|| format!("{value:#x}")));
    if parts.is_empty() { "0".to_owned() } else { parts.join("|") }
}

/// A constant in the bits of `mask`, and flags in the others.
fn mixed(value: u64, mask: u64, constants: Names, names: Names) -> String {
    match (constant(value & mask, constants), value & !mask) {
        (constant, 0) => constant,
        (constant, rest) => format!("{constant}|{}", flags(rest, names)),
    }
}

/// Escapes bytes as in a C string.
fn escape(bytes: &[u8]) -> String {
    let escaped = bytes.iter().enumerate().map(|(at, &byte)| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' => byte.escape_ascii().to_string(),
        b' '..=b'~' => char::from(byte).to_string(),
        _ if matches!(bytes.get(at + 1), Some(b'0'..=b'7')) => format!("\\{byte:03o}"),
        _ => format!("\\{byte:o}"),
    });
    escaped.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(number: i64, args: [u64; 6], result: i64) -> String {
        // SAFETY: the struct consists of integers.
        let registers =
            unsafe { std::mem::zeroed::<Registers>() }.with_number(number).with_args(args);
        let call = Call { thread: Pid::this(), registers };
        call.entry() + &call.exit(result)
    }

    #[test]
    fn calls_are_in_straces_notation() {
        if crate::testing::is_confined() {
            return;
        }
        let text = c"a\x1b1\x01\n".as_ptr() as u64;
        assert_eq!(
            line(libc::SYS_write, [1, text, 5, 0, 0, 0], 5),
            r#"write(1, "a\0331\1\n", 5) = 5"#
        );
        assert_eq!(line(libc::SYS_read, [0, text, 5, 0, 0, 0], 1), r#"read(0, "a", 5) = 1"#);
        assert_eq!(
            line(libc::SYS_open, [0, 0o102, 0o600, 0, 0, 0], -14),
            "open(NULL, O_RDWR|O_CREAT, 0600) = -1 EFAULT (Bad address)"
        );
    }

    #[test]
    fn invalid_arguments_are_printed() {
        for number in -1..500 {
            for value in [0, 1, u64::MAX] {
                assert!(line(number, [value; 6], 7).ends_with('7'));
            }
        }
    }
}
