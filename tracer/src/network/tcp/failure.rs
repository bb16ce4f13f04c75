//! Connection failures: resets, timeouts and half-open connections.

use std::collections::BTreeSet;

use nix::errno::Errno;
use rustix::net::{SendFlags, send};

use super::{Connection, End, Network};
use crate::network::options::Options;
use crate::network::packet::{ConnectionId, PacketKind, Side};
use crate::network::socket::Holder;
use crate::network::timer::Expiry;
use crate::time::Nanos;

impl Network {
    pub(crate) fn has_error(&self, end: (ConnectionId, Side)) -> bool {
        self.errors.contains_key(&end)
    }

    /// Takes the pending `SO_ERROR`.
    pub(crate) fn take_error(&mut self, end: (ConnectionId, Side)) -> Option<Errno> {
        self.errors.remove(&end)
    }

    /// Takes the hosts that have a new pending error.
    pub(crate) fn take_failed_hosts(&mut self) -> BTreeSet<usize> {
        std::mem::take(&mut self.failed_hosts)
    }

    pub(crate) fn set_options(&mut self, (id, side): (ConnectionId, Side), options: Options) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.ends[side as usize].timer.options = options;
            self.arm(id, side);
        }
    }

    pub(crate) fn set_holder(&mut self, end: (ConnectionId, Side), holder: Holder) {
        if let Some(end) = self.end_mut(end) {
            end.holder = Some(holder);
        }
    }

    pub(crate) fn holder(&self, (id, side): (ConnectionId, Side)) -> Option<Holder> {
        self.connections.get(&id)?.ends[side as usize].holder
    }

    /// Aborts a connection at the request of one end, which gets no error.
    pub(crate) fn disconnect(&mut self, (id, side): (ConnectionId, Side)) {
        if self.end_mut((id, side)).is_some_and(|end| end.stream.take().is_some()) {
            self.reply(id, side.other(), PacketKind::Reset);
        }
        self.errors.remove(&(id, side));
    }

    /// No timer expires before this time.
    pub(crate) fn next_deadline(&self) -> Option<Nanos> {
        let syn = self.dropped_syns.front().map(|(at, _)| *at);
        self.deadlines.first().map(|(at, ..)| *at).into_iter().chain(syn).min()
    }

    /// Sets the time, and fires the expired timers.
    pub(crate) fn advance_to(&mut self, now: Nanos) {
        self.now = now;
        self.retransmit_syns();
        while self.deadlines.first().is_some_and(|(at, ..)| *at <= now)
            && let Some((_, id, side)) = self.deadlines.pop_first()
        {
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            let expired = connection.next_expiry(side).filter(|(at, _)| *at <= now);
            let peer_host = connection.ends[side.other() as usize].host;
            let end = &mut connection.ends[side as usize];
            end.deadline = None;
            match expired {
                _ if !end.is_live() => continue,
                Some((_, Expiry::Probe)) => {
                    end.timer.probed(now);
                    self.reply(id, side.other(), PacketKind::Data(Vec::new()));
                }
                Some((_, Expiry::Abort)) => {
                    end.has_lost_data = self.blocked_links.contains(&(end.host, peer_host));
                    self.reply(id, side.other(), PacketKind::Reset);
                    self.abort(id, side, Errno::ETIMEDOUT);
                }
                None => {}
            }
            self.arm(id, side);
        }
    }

    /// Queues an endpoint's timer. If the deadline has moved later, the old entry stays queued, and
    /// is corrected when it fires.
    pub(super) fn arm(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let Some((at, _)) = connection.next_expiry(side) else { return };
        let deadline = &mut connection.ends[side as usize].deadline;
        if deadline.is_none_or(|queued| at < queued) {
            if let Some(queued) = deadline.replace(at) {
                self.deadlines.remove(&(queued, id, side));
            }
            self.deadlines.insert((at, id, side));
        }
    }

    /// Acknowledges an arriving segment. Returns false if the destination endpoint is gone, in
    /// which case the reply is an RST.
    pub(super) fn acknowledge(&mut self, id: ConnectionId, to: Side, bytes: usize) -> bool {
        let Some(connection) = self.connections.get_mut(&id) else { return false };
        if connection.ends[to as usize].stream.is_none() {
            match &mut connection.black_hole {
                Some(dropped) => *dropped += 1,
                None => self.reply(id, to.other(), PacketKind::Reset),
            }
            return false;
        }
        connection.ends[to as usize].timer.heard(self.now);
        *connection.ends[to.other() as usize].blocked_ack.get_or_insert(0) += bytes;
        self.arm(id, to);
        self.deliver_ack(id, to.other(), self.now);
        true
    }

    /// Gives an endpoint its pending ACK, unless the link from its peer is blocked.
    fn deliver_ack(&mut self, id: ConnectionId, to: Side, now: Nanos) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let from_host = connection.ends[to.other() as usize].host;
        let end = &mut connection.ends[to as usize];
        if !self.blocked_links.contains(&(from_host, end.host))
            && let Some(bytes) = end.blocked_ack.take()
        {
            end.timer.acked(now, bytes);
            self.arm(id, to);
        }
    }

    pub(super) fn has_lost_data(&self, id: ConnectionId, side: Side) -> bool {
        self.connections.get(&id).is_some_and(|it| it.ends[side as usize].has_lost_data)
    }

    /// Replaces the links that hold back ACKs.
    pub(crate) fn block_acks(&mut self, links: BTreeSet<(usize, usize)>, now: Nanos) {
        self.blocked_links = links;
        for id in Vec::from_iter(self.connections.keys().copied()) {
            self.deliver_ack(id, Side::Caller, now);
            self.deliver_ack(id, Side::Listener, now);
        }
    }

    /// Handles an RST.
    pub(super) fn reset(&mut self, id: ConnectionId, to: Side) {
        let errno = if self.is_open(id) { Errno::ECONNRESET } else { Errno::ECONNREFUSED };
        self.abort(id, to, errno);
    }

    /// Closes an endpoint with an error, or fails the `connect`.
    fn abort(&mut self, id: ConnectionId, side: Side, errno: Errno) {
        if self.is_open(id) {
            return self.close_with(id, side, errno);
        }
        self.close_with(id, Side::Caller, errno);
        self.close_with(id, Side::Listener, Errno::ECONNRESET);
        self.connections.remove(&id);
    }

    fn close_with(&mut self, id: ConnectionId, side: Side, errno: Errno) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let end = &mut connection.ends[side as usize];
        // In CLOSE-WAIT, reads return 0 and writes fail with EPIPE, as on the Unix socket.
        let is_at_eof = end.fin_received && end.backlog.is_empty();
        if end.is_live() && !is_at_eof {
            self.errors.insert((id, side), errno);
            self.failed_hosts.insert(end.host);
            // A Unix socket reports POLLERR if its peer is closed with unread data.
            if let Some(socket) = end.holder.and_then(Holder::socket) {
                let _ = send(socket, &[0], SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
            }
        }
        end.stream = None;
        end.fin_sent = true;
    }

    /// Resets both endpoints.
    pub(crate) fn reset_connection(&mut self, id: ConnectionId) {
        self.reset(id, Side::Caller);
        self.reset(id, Side::Listener);
        self.connections.remove(&id);
    }

    /// Resets all connections between two hosts, like a middlebox that lost its state.
    pub(crate) fn reset_between(&mut self, one: usize, other: usize) -> usize {
        let ends = self.between(one, other);
        for (id, _) in &ends {
            self.reset_connection(*id);
        }
        ends.len()
    }

    /// Resets the endpoints that `host` has with `peer`, and drops all segments for them.
    pub(crate) fn make_half_open(&mut self, host: usize, peer: usize) -> Vec<ConnectionId> {
        let mut ids = Vec::new();
        for (id, side) in self.between(host, peer) {
            let is_established =
                |it: &&mut Connection| it.is_open && it.ends.iter().all(End::is_live);
            if let Some(connection) = self.connections.get_mut(&id).filter(is_established) {
                connection.black_hole = Some(0);
                self.reset(id, side);
                ids.push(id);
            }
        }
        ids
    }

    /// Stops dropping segments. Any dropped segment is retransmitted at once, and gets an RST.
    pub(crate) fn heal_half_open(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        if connection.black_hole.take().is_some_and(|dropped| dropped > 0) {
            let is_caller = connection.ends[Side::Caller as usize].stream.is_some();
            self.reply(
                id,
                if is_caller { Side::Caller } else { Side::Listener },
                PacketKind::Reset,
            );
        }
    }

    /// The endpoints on `host` of its connections with `peer`.
    fn between(&self, host: usize, peer: usize) -> Vec<(ConnectionId, Side)> {
        let end = |(id, it): (&ConnectionId, &Connection)| match [it.ends[0].host, it.ends[1].host]
        {
            hosts if hosts == [host, peer] => Some((*id, Side::Caller)),
            hosts if hosts == [peer, host] => Some((*id, Side::Listener)),
            _ => None,
        };
        self.connections.iter().filter_map(end).collect()
    }
}

impl Connection {
    fn next_expiry(&self, side: Side) -> Option<(Nanos, Expiry)> {
        let end = &self.ends[side as usize];
        end.stream.as_ref()?;
        end.timer.next(!self.is_open && side == Side::Caller)
    }
}
