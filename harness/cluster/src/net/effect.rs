//! The effects of faults on links.

use std::fmt;
use std::time::Duration;

pub use results::link::Link;
use workloads::random::Draw;

/// The maximum delay of any effect.
const HELD_MAX: Duration = Duration::from_secs(24 * 3600);

/// Identifies one fault of a run; evidence is counted under it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FaultId(pub u32);

impl fmt::Display for FaultId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "f{}", self.0)
    }
}

/// The delivery guarantee that the receiver of a flow relies on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// Message boundaries are known, and each message may be lost or duplicated.
    Lossy,
    /// The receiver gets a prefix of the sent data. It can be delayed, but has no gaps.
    Stream,
}

/// The distribution of an [`Effect::Delay`] between its minimum and maximum.
///
/// Draws use integer arithmetic only, so that they are equal on all machines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DelayShape {
    /// Uniform over the range.
    #[default]
    Uniform,
    /// The probability halves with each eighth of the range, and is uniform within an eighth.
    Exponential,
    /// A discrete Pareto distribution of index 1: a delay exceeds 1/2^(k+1) of the range with a
    /// probability of about 2^(k-8).
    HeavyTailed,
}

impl DelayShape {
    /// The name in records.
    pub fn name(self) -> &'static str {
        match self {
            DelayShape::Uniform => "uniform",
            DelayShape::Exponential => "exponential",
            DelayShape::HeavyTailed => "heavy-tailed",
        }
    }

    pub fn by_name(name: &str) -> Option<DelayShape> {
        [DelayShape::Uniform, DelayShape::Exponential, DelayShape::HeavyTailed]
            .into_iter()
            .find(|shape| shape.name() == name)
    }

    /// A number in `0..=range`.
    pub fn draw(self, range: u64, draw: &mut Draw) -> u64 {
        match self {
            DelayShape::Uniform => draw.below(range + 1),
            DelayShape::Exponential => {
                let eighth = range / 8;
                let skipped = u64::from(draw.bits().leading_zeros()).min(7);
                skipped * eighth + draw.below(eighth + 1)
            }
            DelayShape::HeavyTailed => {
                let octave = draw.bits().leading_zeros().min(8);
                let most = range >> (8 - octave);
                most - draw.below(most / 2 + 1)
            }
        }
    }
}

/// The effect of an active fault on a link.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Effect {
    /// Nothing is delivered, not even a FIN or RST. A lossy flow drops its messages; a stream is
    /// blocked until the rule is lifted.
    Block,
    /// Each message is lost with this probability. Lossy flows only.
    Drop {
        /// Between 0 and 1.
        probability: f64,
    },
    /// Connections between the two endpoints are reset, and new ones are refused.
    Cut,
    /// Messages wait until the rule is lifted. On a lossy flow, others overtake them; on a stream,
    /// all later data waits too.
    Withhold {
        /// The types of these messages, separated by spaces. Empty: all messages.
        types: &'static str,
    },
    /// A man in the middle substitutes its public key, and re-encrypts messages for that key.
    Intercept,
    /// A fault of the byte stream or of its connection.
    Tcp(TcpEffect),
    /// Each message is delayed by a time drawn from `min..=max`. Order within a connection is
    /// preserved, as in TCP. The proxies release waiting messages when the rule is lifted.
    Delay {
        /// Shortest delay.
        min: Duration,
        /// Longest delay.
        max: Duration,
        shape: DelayShape,
    },
    /// Each message arrives twice with this probability. Lossy flows only.
    Duplicate {
        /// Between 0 and 1.
        probability: f64,
    },
    /// With this probability a message is delayed by at most `max`, and later ones overtake it.
    /// Lossy flows only.
    Reorder {
        /// Between 0 and 1.
        probability: f64,
        max: Duration,
    },
    /// With this probability a copy of a message arrives up to `max` later. Lossy flows only.
    Replay {
        /// Between 0 and 1.
        probability: f64,
        max: Duration,
    },
    /// The message with this number is dropped. Lossy flows only.
    DropOne {
        /// Counted from 0 on the link, over the whole run.
        number: u64,
    },
    /// The message with this number is delayed, and later ones overtake it. Lossy flows only.
    DelayOne {
        /// Counted from 0 on the link, over the whole run.
        number: u64,
        by: Duration,
    },
}

impl Effect {
    /// Why this effect is invalid on a flow with this delivery guarantee; `None` if it is valid.
    pub fn refusal(&self, delivery: Delivery) -> Option<&'static str> {
        let lossy_only = "it needs whole messages that may be lost: a declared peer framing and \
                          `peer_delivery = \"lossy\"`";
        let is_whole_messages = delivery == Delivery::Lossy;
        match *self {
            Effect::Tcp(effect) => effect.refusal(),
            Effect::Drop { probability }
            | Effect::Duplicate { probability }
            | Effect::Reorder { probability, .. }
            | Effect::Replay { probability, .. }
                if !(0.0..=1.0).contains(&probability) =>
            {
                Some("its probability must lie between 0 and 1")
            }
            Effect::Delay { min, max, .. } if min > max => {
                Some("its shortest delay must not exceed its longest")
            }
            Effect::Delay { max, .. }
            | Effect::Reorder { max, .. }
            | Effect::Replay { max, .. }
            | Effect::DelayOne { by: max, .. }
                if max > HELD_MAX =>
            {
                Some("its longest delay must not exceed a day")
            }
            Effect::Block
            | Effect::Cut
            | Effect::Delay { .. }
            | Effect::Withhold { .. }
            | Effect::Intercept => None,
            _ => (!is_whole_messages).then_some(lossy_only),
        }
    }

    /// The effect's name, in error messages and in the keys of random streams.
    pub fn name(&self) -> &'static str {
        match self {
            Effect::Block => "block",
            Effect::Drop { .. } => "drop",
            Effect::Cut => "cut",
            Effect::Intercept => "intercept",
            Effect::Withhold { .. } => "withhold",
            Effect::Tcp(effect) => effect.name(),
            Effect::Delay { .. } => "delay",
            Effect::Duplicate { .. } => "duplicate",
            Effect::Reorder { .. } => "reorder",
            Effect::Replay { .. } => "replay",
            Effect::DropOne { .. } => "drop-one",
            Effect::DelayOne { .. } => "delay-one",
        }
    }
}

/// The effect of a fault on the TCP connections of a link. Probabilities are per write.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum TcpEffect {
    /// A proper prefix of the write arrives, and both ends are reset.
    Reset { probability: f64 },
    /// Nothing of the write arrives, and both ends are reset. A routed message is dropped.
    LoseReply { probability: f64 },
    /// The link's sender loses its established connections, and the receiver is not notified.
    HalfOpen,
    /// The link's connections share this bandwidth.
    Throttle { bytes_per_second: u64 },
    /// Each write is split a few times, mostly into segments of at most this size.
    Fragment { max_bytes: u64 },
    /// One bit of the write flips.
    Corrupt { probability: f64 },
}

impl TcpEffect {
    /// Its name in a fault's parameters.
    pub fn name(self) -> &'static str {
        match self {
            TcpEffect::Reset { .. } => "reset",
            TcpEffect::LoseReply { .. } => "lose-reply",
            TcpEffect::HalfOpen => "half-open",
            TcpEffect::Throttle { .. } => "throttle",
            TcpEffect::Fragment { .. } => "fragment",
            TcpEffect::Corrupt { .. } => "corrupt",
        }
    }

    /// Why its parameter is invalid, if it is.
    pub fn refusal(self) -> Option<&'static str> {
        match self {
            TcpEffect::Reset { probability }
            | TcpEffect::LoseReply { probability }
            | TcpEffect::Corrupt { probability }
                if !(0.0..=1.0).contains(&probability) =>
            {
                Some("its probability must lie between 0 and 1")
            }
            TcpEffect::Throttle { bytes_per_second: 0 } | TcpEffect::Fragment { max_bytes: 0 } => {
                Some("its number of bytes must be positive")
            }
            _ => None,
        }
    }
}
