//! The state of a socket, as `TCP_INFO` and `SIOCOUTQ` report it.

use nix::poll::PollFlags;

use super::{End, Network, is_ready};
use crate::network::packet::{ConnectionId, Side};
use crate::network::socket::Socket;

/// The values of net/tcp_states.h. States that only wait for an ACK are skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TcpState {
    Established = 1,
    SynSent = 2,
    FinWait2 = 5,
    Close = 7,
    CloseWait = 8,
    Listen = 10,
}

impl Network {
    pub(crate) fn state(&self, socket: &Socket) -> TcpState {
        let Some((id, side)) = socket.connection else {
            let is_listening = socket.binding.is_some_and(|it| self.is_listening(it));
            return if is_listening { TcpState::Listen } else { TcpState::Close };
        };
        let Some(end) = self.end((id, side)).filter(|it| it.stream.is_some()) else {
            return TcpState::Close;
        };
        match (end.is_shut_down, end.fin_received) {
            _ if side == Side::Caller && !self.is_open(id) => TcpState::SynSent,
            (false, false) => TcpState::Established,
            (true, false) => TcpState::FinWait2,
            (false, true) => TcpState::CloseWait,
            (true, true) => TcpState::Close,
        }
    }

    /// Records a `SHUT_WR`. The stream then ends with a FIN, regardless of `SO_LINGER`.
    pub(crate) fn shut_down(&mut self, end: (ConnectionId, Side)) {
        if let Some(end) = self.end_mut(end) {
            end.is_shut_down = true;
        }
    }

    /// The written bytes that have not been sent, and those that are sent but unacknowledged.
    pub(crate) fn send_queue(&self, (id, side): (ConnectionId, Side)) -> (usize, usize) {
        let is_connecting = side == Side::Caller && !self.is_open(id);
        let Some(end) = self.end((id, side)).filter(|_| !is_connecting) else { return (0, 0) };
        let Some(stream) = &end.stream else { return (0, 0) };
        let buffered = rustix::io::ioctl_fionread(stream).unwrap_or(0) as usize;
        (buffered, end.in_flight)
    }

    fn end(&self, (id, side): (ConnectionId, Side)) -> Option<&End> {
        Some(&self.connections.get(&id)?.ends[side as usize])
    }

    pub(super) fn end_mut(&mut self, (id, side): (ConnectionId, Side)) -> Option<&mut End> {
        Some(&mut self.connections.get_mut(&id)?.ends[side as usize])
    }
}

impl End {
    /// Whether the tracee's socket is open in at least one direction.
    pub(super) fn is_live(&self) -> bool {
        self.stream.as_ref().is_some_and(|stream| !is_ready(stream, PollFlags::POLLHUP))
    }
}
