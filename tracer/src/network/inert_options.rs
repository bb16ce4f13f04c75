//! Socket options that read back as on Linux, but have no effect.

use std::collections::BTreeMap;

use nix::errno::Errno;
use nix::libc::{self, IPPROTO_IP, IPPROTO_IPV6, SOL_SOCKET, SOL_TCP};

/// The MSS of an unconnected socket.
const MSS_DEFAULT: i32 = 536;
/// The defaults of `net.core.rmem_max` and `net.core.wmem_max`.
const BUFFER_BYTES_MAX: u32 = 212_992;
/// `TCP_CA_NAME_MAX` and `IFNAMSIZ`.
const NAME_BYTES: usize = 16;

#[derive(Clone, Copy)]
enum Kind {
    Flag(bool),
    /// An integer option, with its default value.
    Integer(i32),
    /// A buffer size, with its default and minimum. Linux doubles the value that is set.
    Buffer(u32, u32),
    /// A string, with its default.
    Name(&'static str),
}

fn kind(option: (i32, i32)) -> Result<Kind, Errno> {
    Ok(match option {
        // Rejected, because the program would rely on zero-copy completions, kernel TLS or a
        // receive mapping, none of which is simulated.
        (SOL_SOCKET, libc::SO_ZEROCOPY) | (SOL_TCP, libc::TCP_ULP | libc::TCP_ZEROCOPY_RECEIVE) => {
            return Err(Errno::ENOPROTOOPT);
        }
        // This is the default of a connected socket. Some libraries size their writes by this
        // value.
        (SOL_SOCKET, libc::SO_SNDBUF) => Kind::Buffer(87_040, 4_608),
        (SOL_SOCKET, libc::SO_RCVBUF) => Kind::Buffer(131_072, 2_304),
        (SOL_SOCKET, libc::SO_BINDTODEVICE) => Kind::Name(""),
        (SOL_TCP, libc::TCP_CONGESTION) => Kind::Name("cubic"),
        (SOL_SOCKET, libc::SO_BROADCAST | libc::SO_DONTROUTE | libc::SO_OOBINLINE)
        | (SOL_TCP, libc::TCP_NODELAY | libc::TCP_CORK) => Kind::Flag(false),
        (SOL_TCP, libc::TCP_QUICKACK) => Kind::Flag(true),
        (SOL_SOCKET, libc::SO_RCVLOWAT | libc::SO_SNDLOWAT) => Kind::Integer(1),
        (SOL_TCP, libc::TCP_MAXSEG) => Kind::Integer(MSS_DEFAULT),
        (SOL_TCP, libc::TCP_LINGER2) => Kind::Integer(60),
        (IPPROTO_IP, libc::IP_TTL) | (IPPROTO_IPV6, libc::IPV6_UNICAST_HOPS) => Kind::Integer(64),
        // The numbers that Linux 6 assigns.
        (SOL_SOCKET, 1..=82)
        | (SOL_TCP, 1..=43)
        | (IPPROTO_IP, 1..=52)
        | (IPPROTO_IPV6, 1..=78) => Kind::Integer(0),
        _ => return Err(Errno::ENOPROTOOPT),
    })
}

/// The values that were set, by level and name.
#[derive(Clone, Debug, Default)]
pub(crate) struct InertOptions(BTreeMap<(i32, i32), Vec<u8>>);

impl InertOptions {
    pub(crate) fn get(&self, option: (i32, i32)) -> Result<Vec<u8>, Errno> {
        let default = match kind(option)? {
            Kind::Flag(default) => i32::from(default).to_le_bytes().to_vec(),
            Kind::Integer(default) => default.to_le_bytes().to_vec(),
            Kind::Buffer(default, _) => default.to_le_bytes().to_vec(),
            Kind::Name(default) => name(default.as_bytes()),
        };
        Ok(self.0.get(&option).cloned().unwrap_or(default))
    }

    pub(crate) fn set(&mut self, option: (i32, i32), bytes: &[u8]) -> Result<(), Errno> {
        let value = match (kind(option)?, bytes) {
            (Kind::Name(_), _) => name(bytes),
            (Kind::Flag(_), _) => u32::from(integer(bytes)? != 0).to_le_bytes().to_vec(),
            // As in ip(7), an IP-level option may also be a single byte.
            (Kind::Integer(_), [] | [_]) if option.0 == IPPROTO_IP => {
                u32::from(bytes.first().copied().unwrap_or(0)).to_le_bytes().to_vec()
            }
            (Kind::Integer(_), _) => integer(bytes)?.to_le_bytes().to_vec(),
            (Kind::Buffer(_, min), _) => {
                (2 * integer(bytes)?.min(BUFFER_BYTES_MAX)).max(min).to_le_bytes().to_vec()
            }
        };
        self.0.insert(option, value);
        Ok(())
    }
}

/// The `int` at the start of an option's value.
pub(crate) fn integer(bytes: &[u8]) -> Result<u32, Errno> {
    bytes.first_chunk().copied().map(u32::from_le_bytes).ok_or(Errno::EINVAL)
}

fn name(bytes: &[u8]) -> Vec<u8> {
    let mut name: Vec<u8> = bytes.iter().copied().take_while(|it| *it != 0).collect();
    if !name.is_empty() {
        name.resize(NAME_BYTES, 0);
    }
    name
}
