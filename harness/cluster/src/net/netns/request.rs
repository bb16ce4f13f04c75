//! The protocol between the harness and a holder. Replies carry descriptors (`SCM_RIGHTS`).

use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::unix::net::UnixStream;

pub(super) const REQUEST_BYTES: usize = 8;
/// A reply is an errno (0 on success) and a description of the failed operation.
pub(super) const REPLY_BYTES: usize = 96;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A bound TCP socket that does not listen yet.
    Listener = 1,
    /// A bound, unconnected TCP socket.
    Client = 2,
    /// A UDP socket.
    Udp = 3,
    /// No socket, but the routing rule that drops marked packets.
    Blackhole = 4,
}

/// A request for a socket in the proxy namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub kind: Kind,
    pub address: SocketAddrV4,
}

impl Request {
    pub fn bytes(self) -> [u8; REQUEST_BYTES] {
        let [a, b, c, d] = self.address.ip().octets();
        let [high, low] = self.address.port().to_be_bytes();
        [self.kind as u8, 0, a, b, c, d, high, low]
    }

    /// `None` at EOF.
    pub fn read(socket: &mut UnixStream) -> io::Result<Option<Request>> {
        let mut bytes = [0; REQUEST_BYTES];
        match socket.read_exact(&mut bytes) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            read => read?,
        }
        let [kind, _, a, b, c, d, high, low] = bytes;
        let kind = match kind {
            1 => Kind::Listener,
            2 => Kind::Client,
            3 => Kind::Udp,
            4 => Kind::Blackhole,
            _ => return Err(io::ErrorKind::InvalidData.into()),
        };
        let (ip, port) = (Ipv4Addr::new(a, b, c, d), u16::from_be_bytes([high, low]));
        Ok(Some(Request { kind, address: SocketAddrV4::new(ip, port) }))
    }
}

pub(super) fn encode_reply(errno: i32, what: &str) -> [u8; REPLY_BYTES] {
    let mut bytes = [0; REPLY_BYTES];
    bytes[..4].copy_from_slice(&errno.to_le_bytes());
    let length = what.len().min(REPLY_BYTES - 4);
    bytes[4..4 + length].copy_from_slice(&what.as_bytes()[..length]);
    bytes
}

pub(super) fn decode_reply(bytes: &[u8; REPLY_BYTES]) -> Result<(), (io::Error, String)> {
    let (errno, what) = bytes.split_at(4);
    let errno = i32::from_le_bytes(errno.try_into().expect("four bytes"));
    if errno == 0 {
        return Ok(());
    }
    let what = String::from_utf8_lossy(what).trim_end_matches('\0').to_owned();
    Err((io::Error::from_raw_os_error(errno), what))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn requests_and_replies_round_trip() {
        let (mut ours, mut theirs) = UnixStream::pair().unwrap();
        let address = SocketAddrV4::new(Ipv4Addr::new(10, 77, 0, 3), 2380);
        for kind in [Kind::Listener, Kind::Client, Kind::Udp, Kind::Blackhole] {
            let request = Request { kind, address };
            ours.write_all(&request.bytes()).unwrap();
            assert_eq!(Request::read(&mut theirs).unwrap(), Some(request));
        }
        drop(ours);
        assert_eq!(Request::read(&mut theirs).unwrap(), None);
        assert!(decode_reply(&encode_reply(0, "")).is_ok());
        let (error, what) = decode_reply(&encode_reply(98, "cannot listen")).unwrap_err();
        assert_eq!((error.kind(), &*what), (io::ErrorKind::AddrInUse, "cannot listen"));
    }
}
