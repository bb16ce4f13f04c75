//! Faults of a TCP byte stream: how each write is split, paced, corrupted or cut short.
//!
//! The shaper does no I/O, and is shared by the proxies and traced lockstep. It runs after a
//! message's [`Fate`](super::rule::Fate) is decided, so taps and decoders see the sender's original
//! bytes. It sees what a proxy has read or a packet holds, so writes in quick succession may count
//! as one for a `probability`.

use super::counters::FaultCounters;
use super::effect::{FaultId, TcpEffect};
use super::rule::CompiledRules;

const SECOND_NS: u64 = 1_000_000_000;
/// A throttled link sends at least this many pieces a second, so a heal takes effect promptly.
const PIECES_PER_SECOND: u64 = 100;
/// The maximum number of splits of one write. Each costs the receiver a wakeup.
const SPLITS_MAX: u32 = 8;
/// The share of splits that ignore `max_bytes` and skip to a random offset, so that tiny segments
/// occur throughout a write, not only at its start.
const SKIP_SHARE: f64 = 0.25;
/// The delay between segments, so that the receiver reads each one separately.
const SEGMENT_GAP_NS: u64 = 20_000;

/// The next part of a write.
#[derive(Debug)]
pub struct Piece {
    pub len: usize,
    /// The time at which the piece arrives.
    pub at_ns: u64,
    /// Whether the connection is reset after this piece.
    pub resets: bool,
    pub evidence: Vec<(FaultId, FaultCounters)>,
}

/// The state of one link.
#[derive(Debug, Default)]
pub struct Shaper {
    /// The number of pieces so far, used as the index into the random stream.
    pieces: u64,
    busy_until_ns: u64,
}

impl Shaper {
    /// Decides piece number `index` of a write. `rest` is the unsent part of the write. It must not
    /// be empty, and may be corrupted in place.
    pub fn next(
        &mut self,
        rules: &CompiledRules,
        now_ns: u64,
        index: u32,
        rest: &mut [u8],
    ) -> Piece {
        let all = rest.len() as u64;
        let (mut len, mut at_ns, mut resets, mut rate) = (all, now_ns, false, u64::MAX);
        let mut evidence = Vec::new();

        for (fault, effect, stream) in rules.tcp_effects() {
            let mut draw = stream.at(self.pieces);
            let mut counters = FaultCounters::default();
            let mut hits = |probability| index == 0 && !resets && draw.chance(probability);
            match effect {
                TcpEffect::Reset { probability } if hits(probability) => {
                    (len, resets) = (len.min(draw.below(all)), true);
                    counters.connections_cut = 1;
                }
                TcpEffect::LoseReply { probability } if hits(probability) => {
                    (len, resets) = (0, true);
                    (counters.connections_cut, counters.messages_dropped) = (1, 1);
                }
                TcpEffect::Corrupt { probability } if hits(probability) => {
                    rest[draw.below(all) as usize] ^= 1 << draw.below(8);
                    counters.bytes_corrupted = 1;
                }
                TcpEffect::Throttle { bytes_per_second } => {
                    rate = rate.min(bytes_per_second);
                    len = len.min(rate.div_ceil(PIECES_PER_SECOND));
                    counters.messages_delayed = u64::from(index == 0);
                }
                TcpEffect::Fragment { max_bytes } => {
                    at_ns = now_ns + SEGMENT_GAP_NS;
                    if index < SPLITS_MAX {
                        let most = if draw.chance(SKIP_SHARE) { all } else { max_bytes };
                        len = len.min(1 + draw.below(most));
                        counters.segments_split = u64::from(len < all);
                    }
                }
                _ => {}
            }
            evidence.extend(counters.took_effect().then_some((fault, counters)));
        }

        self.pieces += 1;
        if rate < u64::MAX {
            at_ns = at_ns.max(self.busy_until_ns) + (len * SECOND_NS).div_ceil(rate);
            self.busy_until_ns = at_ns;
        }
        Piece { len: len as usize, at_ns, resets, evidence }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::rule::LinkRule;
    use crate::net::{Delivery, Effect, Link};

    /// Sends `len` zeros. Returns the bytes that arrive, the end time and the number of pieces.
    fn send(effect: TcpEffect, seed: u64, len: usize) -> (Vec<u8>, u64, u32) {
        let rule = LinkRule { fault: FaultId(1), effect: Effect::Tcp(effect) };
        let rules = CompiledRules::new(&[rule], &Link::new("n1", "n2"), Delivery::Stream, seed);
        let (mut shaper, mut bytes) = (Shaper::default(), vec![0; len]);
        let (mut sent, mut now_ns, mut pieces) = (0, 0, 0);
        while sent < bytes.len() {
            let piece = shaper.next(&rules, now_ns, pieces, &mut bytes[sent..]);
            (sent, now_ns, pieces) = (sent + piece.len, piece.at_ns, pieces + 1);
            if piece.resets {
                bytes.truncate(sent);
            }
        }
        (bytes, now_ns, pieces)
    }

    #[test]
    fn each_effect_changes_only_its_own_property_of_the_stream() {
        for seed in 0..200 {
            let (len, probability) = (1 + 7 * seed as usize, 1.0);
            let send = |effect| send(effect, seed, len);
            let (bytes, end_ns, _) = send(TcpEffect::Throttle { bytes_per_second: 1_000 });
            assert_eq!((bytes, end_ns), (vec![0; len], len as u64 * 1_000_000));
            let (bytes, _, pieces) = send(TcpEffect::Fragment { max_bytes: 2 });
            assert!(bytes == vec![0; len] && pieces <= SPLITS_MAX + 1);
            let (bytes, ..) = send(TcpEffect::Corrupt { probability });
            assert_eq!((bytes.len(), bytes.iter().map(|it| it.count_ones()).sum()), (len, 1_u32));
            assert!(send(TcpEffect::Reset { probability }).0.len() < len);
            assert!(send(TcpEffect::LoseReply { probability }).0.is_empty());
        }
    }
}
