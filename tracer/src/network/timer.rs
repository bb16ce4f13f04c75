//! The connect, retransmission and keepalive timeouts of one TCP endpoint.
//!
//! ACKs are not packets: the delivery of a segment acknowledges it, once the reverse link is open.

use crate::network::options::Options;
use crate::time::Nanos;

const MILLISECOND: Nanos = 1_000_000;
const SECOND: Nanos = 1_000 * MILLISECOND;
const RTO_MAX_S: u64 = 120;
/// The timeout that the default `tcp_retries2` of 15 gives.
const RETRANSMISSION_TIMEOUT: Nanos = 924_600 * MILLISECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiry {
    /// Send a keepalive probe.
    Probe,
    /// Fail with `ETIMEDOUT`.
    Abort,
}

#[derive(Debug, Default)]
pub(super) struct Timer {
    pub(super) options: Options,
    /// The time of the last segment or ACK from the peer, or of `connect`.
    heard_at: Nanos,
    unacked_bytes: usize,
    unacked_since: Nanos,
    /// Unanswered keepalive probes.
    probes: u32,
    probed_at: Nanos,
}

impl Timer {
    pub(super) fn heard(&mut self, now: Nanos) {
        (self.heard_at, self.probes) = (now, 0);
    }

    pub(super) fn sent(&mut self, now: Nanos, bytes: usize) {
        if self.unacked_bytes == 0 {
            self.unacked_since = now;
        }
        self.unacked_bytes += bytes;
    }

    pub(super) fn acked(&mut self, now: Nanos, bytes: usize) {
        self.unacked_bytes = self.unacked_bytes.saturating_sub(bytes);
        self.unacked_since = now;
        self.heard(now);
    }

    pub(super) fn probed(&mut self, now: Nanos) {
        (self.probed_at, self.probes) = (now, self.probes + 1);
    }

    /// The next expiry if the peer stays silent.
    pub(super) fn next(&self, is_connecting: bool) -> Option<(Nanos, Expiry)> {
        let options = &self.options;
        let user = Some(u64::from(options.user_timeout_ms) * MILLISECOND).filter(|it| *it > 0);
        if is_connecting {
            let backoff = |retry: u32| RTO_MAX_S.min(1 << retry.min(7)) * SECOND;
            let retries: Nanos = (0..=options.syn_count).map(backoff).sum();
            return Some((self.heard_at + user.unwrap_or(retries).min(retries), Expiry::Abort));
        }
        if self.unacked_bytes > 0 {
            let timeout = user.unwrap_or(RETRANSMISSION_TIMEOUT);
            return Some((self.unacked_since + timeout, Expiry::Abort));
        }
        if options.keepalive == 0 {
            return None;
        }
        if self.probes == 0 {
            return Some((self.heard_at + u64::from(options.keep_idle_s) * SECOND, Expiry::Probe));
        }
        let at = self.probed_at + u64::from(options.keep_interval_s) * SECOND;
        // TCP_USER_TIMEOUT overrides TCP_KEEPCNT.
        let is_dead = user.map_or(self.probes >= options.keep_count, |it| at >= self.heard_at + it);
        Some((at, if is_dead { Expiry::Abort } else { Expiry::Probe }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second at which an endpoint gives up on a silent peer.
    fn aborts_at(options: Options, is_connecting: bool, unacked: usize) -> Option<u64> {
        let mut timer = Timer { options, ..Timer::default() };
        timer.sent(0, unacked);
        loop {
            match timer.next(is_connecting)? {
                (at, Expiry::Probe) => timer.probed(at),
                (at, Expiry::Abort) => return Some(at / SECOND),
            }
        }
    }

    #[test]
    fn timeouts_are_those_of_linux() {
        let plain = Options::default();
        assert_eq!(aborts_at(plain, true, 0), Some(127));
        assert_eq!(aborts_at(plain, false, 0), None);
        assert_eq!(aborts_at(plain, false, 1), Some(924));
        let keepalive = Options { keepalive: 1, keep_idle_s: 5, keep_interval_s: 2, ..plain };
        assert_eq!(aborts_at(keepalive, false, 0), Some(5 + 9 * 2));
        let user = Options { user_timeout_ms: 8_000, ..keepalive };
        assert_eq!(aborts_at(user, true, 0), Some(8));
        assert_eq!(aborts_at(user, false, 1), Some(8));
        assert_eq!(aborts_at(user, false, 0), Some(9));
    }
}
