//! Routes whole messages in stdio mode and in lockstep.
//!
//! The router is pure: it takes the time as an argument, and returns arrivals as data. Link rules
//! decide each message's fate as on TCP ([`CompiledRules`]). Each message also gets a latency that
//! is keyed by the seed, the link, and its number or time.
//!
//! Guarantees: links are FIFO unless a rule reorders them (a duplicate arrives later, and does not
//! delay other messages); a rule on a->b does not affect b->a; a message's number and draws are
//! independent of all other links.
//!
//! A blocked peer link drops messages if the system tolerates loss ([`Delivery::Lossy`]), and
//! otherwise holds them until the heal. A blocked client link always drops them, so the client
//! times out. There are no connections to reset, so a cut acts as a block.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use protocol::NodeId;
use results::scenario::Draws;
use rustc_hash::FxHashMap;
use workloads::random::Stream;

use super::counters::FaultCounters;
use super::effect::{Delivery, FaultId, Link};
use super::limits::{WITHHELD_BYTES_MAX, WITHHELD_MESSAGES_MAX};
use super::mitm::Mitm;
use super::record::{Decision, MessageFate};
use super::rule::{CompiledRules, Fate};
use super::table::{LinkTable, TableError};

/// Number of an endpoint: nodes first, in order, then clients.
pub type Endpoint = u32;

/// The part of a routed message that rules can inspect. Packets and datagrams are opaque.
pub trait Payload: Sized {
    /// The message's type.
    fn kind(&self) -> Option<&str> {
        None
    }

    /// A copy with its JSON line replaced, if it has one and `edit` returns a replacement.
    fn edited(&self, _edit: impl FnOnce(&[u8]) -> Option<Vec<u8>>) -> Option<Self> {
        None
    }
}

#[cfg(target_arch = "x86_64")]
impl Payload for tracer::Datagram {}

impl<T: Payload> Payload for Rc<T> {
    fn kind(&self) -> Option<&str> {
        T::kind(self)
    }

    fn edited(&self, edit: impl FnOnce(&[u8]) -> Option<Vec<u8>>) -> Option<Self> {
        T::edited(self, edit).map(Rc::new)
    }
}

impl<T: Payload> Payload for Arc<T> {
    fn kind(&self) -> Option<&str> {
        T::kind(self)
    }

    fn edited(&self, edit: impl FnOnce(&[u8]) -> Option<Vec<u8>>) -> Option<Self> {
        T::edited(self, edit).map(Arc::new)
    }
}

/// The latency of a link without faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Latency {
    pub min_ns: u64,
    pub max_ns: u64,
    /// Arrival times are rounded up to a multiple of this, so that some arrivals coincide.
    pub grid_ns: u64,
}

/// With [`Draws::ByTime`], all messages that a link carries in one time slot share their latency
/// and loss draws. The following constants are the lengths of the slots.
const LATENCY_SLOT_NS: u64 = 10_000_000;
const LOSS_SLOT_NS: u64 = 1_000_000;

/// A link duplicates at most this many messages in a slot. Nodes answer each copy, so duplicates on
/// both directions of a link can multiply without end.
const DUPLICATES_PER_SLOT: u32 = 50;
/// After a slot in which this many were due, the link is flooded, and duplicates none.
const FLOOD_PER_SLOT: u32 = 500;
const DUPLICATE_SLOT_NS: u64 = 100_000_000;

/// What keys the random draws of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrawKey {
    /// Its number on its link.
    Number,
    /// The instant at which it is sent. Its loss also depends on its number within that instant.
    /// One more message then leaves the draws of later instants alone.
    Instant,
    /// Its time slot.
    Slot,
}

impl From<Draws> for DrawKey {
    fn from(draws: Draws) -> DrawKey {
        if draws == Draws::ByTime { DrawKey::Slot } else { DrawKey::Number }
    }
}

impl Latency {
    /// No added latency, for real-time mode.
    pub const NONE: Latency = Latency { min_ns: 0, max_ns: 0, grid_ns: 1 };
}

/// The parameters of a [`Router`].
#[derive(Clone, Debug)]
pub struct RouterConfig {
    pub nodes: Vec<NodeId>,
    pub clients: Vec<NodeId>,
    /// The delivery guarantee of peer links.
    pub peers: Delivery,
    pub latency: Latency,
    /// The run's seed.
    pub seed: u64,
    pub draws: DrawKey,
}

/// The delivery of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arrival<M> {
    /// In nanoseconds of run time.
    pub at_ns: u64,
    pub from: Endpoint,
    pub to: Endpoint,
    pub message: M,
}

/// Decides the fate and arrival time of every message of a run.
#[derive(Debug)]
pub struct Router<M> {
    names: Vec<NodeId>,
    nodes: usize,
    peers: Delivery,
    latency: Latency,
    seed: u64,
    draws: DrawKey,
    table: LinkTable,
    /// The version of `table`. Links recompile their rules lazily when the version changes.
    version: u64,
    links: FxHashMap<(Endpoint, Endpoint), LinkState>,
    /// Blocked and withheld messages, in send order.
    held: VecDeque<Held<M>>,
    held_bytes: usize,
    counters: BTreeMap<FaultId, FaultCounters>,
    mitm: Mitm,
}

#[derive(Debug)]
struct LinkState {
    latency: Stream,
    sent: u64,
    /// The key of the latest message under [`DrawKey::Instant`].
    instant_key: u64,
    /// The latest arrival so far. Later messages do not arrive before it, which keeps the link
    /// FIFO.
    last_arrival_ns: u64,
    version: u64,
    rules: Option<CompiledRules>,
    /// On a stream link, the fault that withholds an earlier message. Later messages must wait too.
    behind: Option<FaultId>,
    duplicates: Duplicates,
}

/// The messages of a link that were due to be duplicated in its latest slot.
#[derive(Debug, Default)]
struct Duplicates {
    slot: u64,
    count: u32,
    follows_flood: bool,
}

impl Duplicates {
    fn admit(&mut self, now_ns: u64) -> bool {
        let slot = now_ns / DUPLICATE_SLOT_NS;
        if slot != self.slot {
            let follows_flood = slot == self.slot + 1 && self.count >= FLOOD_PER_SLOT;
            *self = Duplicates { slot, count: 0, follows_flood };
        }

        self.count += 1;
        self.count <= DUPLICATES_PER_SLOT && !self.follows_flood
    }
}

#[derive(Debug)]
struct Held<M> {
    from: Endpoint,
    to: Endpoint,
    since_ns: u64,
    number: u64,
    fault: FaultId,
    bytes: usize,
    message: M,
}

impl<M: Payload + Clone> Router<M> {
    /// A router whose links are all open.
    pub fn new(config: RouterConfig) -> Self {
        Router {
            nodes: config.nodes.len(),
            names: [config.nodes, config.clients].concat(),
            peers: config.peers,
            latency: config.latency,
            seed: config.seed,
            draws: config.draws,
            table: LinkTable::default(),
            version: 0,
            links: FxHashMap::default(),
            held: VecDeque::new(),
            held_bytes: 0,
            counters: BTreeMap::new(),
            mitm: Mitm::default(),
        }
    }

    /// Draws the latency and fate of all further messages from this seed.
    pub fn reseed(&mut self, seed: u64) {
        self.seed = seed;
        self.version += 1;
        let name = |end: Endpoint| self.names[end as usize].clone();
        for (&(from, to), link) in &mut self.links {
            link.latency = latency_stream(seed, &Link::new(name(from), name(to)));
        }
    }

    pub fn name(&self, endpoint: Endpoint) -> &NodeId {
        &self.names[endpoint as usize]
    }

    /// Number of nodes; endpoints from here on are clients.
    pub fn nodes(&self) -> usize {
        self.nodes
    }

    pub fn endpoint(&self, name: &str) -> Option<Endpoint> {
        self.names.iter().position(|known| known.as_str() == name).map(|at| at as Endpoint)
    }

    /// Replaces the link table. Held messages that the new table does not block are appended to
    /// `out`.
    ///
    /// # Errors
    /// See [`TableError`]. The previous table then stays active.
    pub fn publish(
        &mut self,
        table: &LinkTable,
        now_ns: u64,
        out: &mut Vec<Arrival<M>>,
    ) -> Result<(), TableError> {
        for (link, rules) in table.iter() {
            let unknown = |fault| TableError::UnknownLink { fault, link: link.clone() };
            let Some(first) = rules.first() else { continue };
            let ends = self.endpoint(link.from.as_str()).zip(self.endpoint(link.to.as_str()));
            let (from, to) = ends.ok_or_else(|| unknown(first.fault))?;
            let clients = |end: Endpoint| end as usize >= self.nodes;
            if from == to || (clients(from) && clients(to)) {
                return Err(unknown(first.fault));
            }
            let delivery = self.delivery(from, to);
            for rule in rules {
                if let Some(reason) = rule.effect.refusal(delivery) {
                    let (fault, effect) = (rule.fault, rule.effect.name());
                    return Err(TableError::Refused { fault, link: link.clone(), effect, reason });
                }
            }
        }
        self.table = table.clone();
        self.version += 1;
        self.links.values_mut().for_each(|link| link.behind = None);
        for held in std::mem::take(&mut self.held) {
            let withheld_by = self.withheld_by(held.from, held.to, &held.message);
            match withheld_by.or(self.blocked_by(held.from, held.to)) {
                Some(_) => self.held.push_back(held),
                None => self.release(held, now_ns, out),
            }
        }
        Ok(())
    }

    fn release(&mut self, held: Held<M>, now_ns: u64, out: &mut Vec<Arrival<M>>) {
        let Held { from, to, since_ns, number, fault, bytes, message } = held;
        self.held_bytes -= bytes;
        let counters = self.counters.entry(fault).or_default();
        counters.stall_ns = counters.stall_ns.max(now_ns.saturating_sub(since_ns));
        let at_ns = self.arrival(from, to, number, now_ns, now_ns);
        out.push(Arrival { at_ns, from, to, message });
    }

    /// Delivers the oldest withheld messages early, until the held messages are within the limits
    /// on count and size. Messages on blocked links stay held.
    fn limit_withheld(&mut self, now_ns: u64, out: &mut Vec<Arrival<M>>) {
        let mut at = 0;
        while (self.held.len() > WITHHELD_MESSAGES_MAX || self.held_bytes > WITHHELD_BYTES_MAX)
            && let Some(&Held { from, to, fault, .. }) = self.held.get(at)
        {
            if self.blocked_by(from, to).is_some() {
                at += 1;
            } else if let Some(held) = self.held.remove(at) {
                self.counters.entry(fault).or_default().messages_released_early += 1;
                self.release(held, now_ns, out);
            }
        }
    }

    /// The fault that withholds the link's next message, if any.
    fn withheld_by(&mut self, from: Endpoint, to: Endpoint, message: &M) -> Option<FaultId> {
        let is_stream = self.delivery(from, to) == Delivery::Stream;
        let link = self.link(from, to);
        let fault = link.rules.as_ref()?.withheld_by(|| message.kind()).or(link.behind);
        link.behind = fault.filter(|_| is_stream);
        fault
    }

    /// Routes a message of size `bytes`, and appends its arrivals to `out`.
    pub fn send(
        &mut self,
        now_ns: u64,
        from: Endpoint,
        to: Endpoint,
        bytes: usize,
        message: M,
        out: &mut Vec<Arrival<M>>,
    ) -> Decision {
        let delivery = self.delivery(from, to);
        let draws = self.draws;
        let link = self.link(from, to);
        let number = link.sent;
        link.sent += 1;
        link.instant_key = now_ns.max(link.instant_key + 1);
        let key = match draws {
            DrawKey::Number => number,
            DrawKey::Instant if delivery == Delivery::Stream => now_ns,
            DrawKey::Instant => link.instant_key,
            DrawKey::Slot => now_ns / LOSS_SLOT_NS,
        };

        let Some(rules) = &link.rules else {
            let at_ns = self.arrival(from, to, number, now_ns, now_ns);
            out.push(Arrival { at_ns, from, to, message });
            let fate = MessageFate::Passed;
            return Decision {
                number,
                fate,
                fault: None,
                arrives_ns: Some(at_ns),
                repeats_ns: None,
                copies: 1,
            };
        };

        let fate = match (rules.cut_by(), delivery) {
            (Some(fault), Delivery::Lossy) => Fate::Drop { fault },
            (Some(fault), Delivery::Stream) => Fate::Hold { fault },
            (None, _) => rules.decide_by(key, number, now_ns),
        };

        let forged = rules.intercepted_by().and_then(|fault| {
            let link = Link::new(self.name(from).clone(), self.name(to).clone());
            message.edited(|line| self.mitm.intercept(fault, &link, line))
        });
        let message = forged.unwrap_or(message);

        let withheld_by = match fate {
            Fate::Deliver { .. } => self.withheld_by(from, to, &message),
            Fate::Drop { .. } | Fate::Hold { .. } => None,
        };
        match withheld_by.map_or(fate, |fault| Fate::Hold { fault }) {
            Fate::Drop { fault } => {
                self.counters.entry(fault).or_default().messages_dropped += 1;
                let fate = MessageFate::Dropped;
                Decision {
                    number,
                    fate,
                    fault: Some(fault),
                    arrives_ns: None,
                    repeats_ns: None,
                    copies: 0,
                }
            }

            Fate::Hold { fault } => {
                let counters = self.counters.entry(fault).or_default();
                counters.messages_held += 1;
                counters.bytes_held += bytes as u64;
                self.held_bytes += bytes;
                self.held.push_back(Held {
                    from,
                    to,
                    since_ns: now_ns,
                    number,
                    fault,
                    bytes,
                    message,
                });
                if withheld_by.is_some() {
                    self.limit_withheld(now_ns, out);
                }
                let fate = MessageFate::Held;
                Decision {
                    number,
                    fate,
                    fault: Some(fault),
                    arrives_ns: None,
                    repeats_ns: None,
                    copies: 0,
                }
            }

            Fate::Deliver { delay, overtaken, duplicate, replay } => {
                let mut decided = (MessageFate::Passed, None);
                let mut leaves_ns = now_ns;
                if let Some((until_ns, fault)) = delay {
                    self.counters.entry(fault).or_default().messages_delayed += 1;
                    decided = (MessageFate::Delayed, Some(fault));
                    leaves_ns = until_ns;
                }

                let at_ns = match overtaken {
                    Some((until_ns, fault)) => {
                        self.counters.entry(fault).or_default().messages_reordered += 1;
                        decided = (MessageFate::Reordered, Some(fault));
                        // A concurrent delay fault adds to the reordering delay.
                        let leaves_ns = until_ns.saturating_add(leaves_ns - now_ns);
                        self.unordered_arrival(from, to, number, 0, leaves_ns)
                    }
                    None => self.arrival(from, to, number, now_ns, leaves_ns),
                };

                let (mut copies, mut repeats_ns) = (1, None);
                if let Some(fault) = duplicate
                    && self.link(from, to).duplicates.admit(now_ns)
                {
                    self.counters.entry(fault).or_default().messages_duplicated += 1;
                    decided = (MessageFate::Duplicated, Some(fault));
                    let later = self.unordered_arrival(from, to, number, 1, at_ns);
                    let message = message.clone();
                    out.push(Arrival { at_ns: later, from, to, message });
                    (copies, repeats_ns) = (copies + 1, Some(later));
                }
                if let Some((until_ns, fault)) = replay {
                    self.counters.entry(fault).or_default().messages_replayed += 1;
                    decided = (MessageFate::Replayed, Some(fault));
                    let later = self.unordered_arrival(from, to, number, 2, at_ns.max(until_ns));
                    let message = message.clone();
                    out.push(Arrival { at_ns: later, from, to, message });
                    (copies, repeats_ns) = (copies + 1, Some(later));
                }

                out.push(Arrival { at_ns, from, to, message });
                let (fate, fault) = decided;
                Decision { number, fate, fault, arrives_ns: Some(at_ns), repeats_ns, copies }
            }
        }
    }

    /// A fault's effects so far.
    pub fn counters(&self, fault: FaultId) -> FaultCounters {
        let mut counters = self.counters.get(&fault).cloned().unwrap_or_default();
        counters += self.mitm.counters(fault);
        counters
    }

    /// The active rules of a link, if it has any.
    pub fn rules(&mut self, from: Endpoint, to: Endpoint) -> Option<&CompiledRules> {
        self.link(from, to).rules.as_ref()
    }

    fn delivery(&self, from: Endpoint, to: Endpoint) -> Delivery {
        let is_node = |end: Endpoint| (end as usize) < self.nodes;
        if is_node(from) && is_node(to) { self.peers } else { Delivery::Lossy }
    }

    /// The state of a link, with up-to-date rules.
    fn link(&mut self, from: Endpoint, to: Endpoint) -> &mut LinkState {
        let (delivery, seed) = (self.delivery(from, to), self.seed);
        let name = || Link::new(self.names[from as usize].clone(), self.names[to as usize].clone());
        let link = self.links.entry((from, to)).or_insert_with(|| LinkState {
            latency: latency_stream(seed, &name()),
            sent: 0,
            instant_key: 0,
            last_arrival_ns: 0,
            version: 0,
            rules: None,
            behind: None,
            duplicates: Duplicates::default(),
        });
        if link.version != self.version {
            link.version = self.version;
            let name = name();
            let rules = self.table.of(&name);
            link.rules =
                (!rules.is_empty()).then(|| CompiledRules::new(rules, &name, delivery, seed));
        }
        link
    }

    fn blocked_by(&mut self, from: Endpoint, to: Endpoint) -> Option<FaultId> {
        let rules = self.link(from, to).rules.as_ref()?;
        rules.blocked_by().or(rules.cut_by())
    }

    /// The arrival time of a message that leaves at `leaves_ns`, in FIFO order.
    fn arrival(
        &mut self,
        from: Endpoint,
        to: Endpoint,
        number: u64,
        now_ns: u64,
        leaves_ns: u64,
    ) -> u64 {
        let at_ns = self.unordered_arrival(from, to, number, 0, leaves_ns.max(now_ns));
        let link = self.link(from, to);
        link.last_arrival_ns = link.last_arrival_ns.max(at_ns);
        link.last_arrival_ns
    }

    /// The arrival time of one copy of a message that leaves at `leaves_ns`, ignoring FIFO order.
    fn unordered_arrival(
        &mut self,
        from: Endpoint,
        to: Endpoint,
        number: u64,
        copy: u32,
        leaves_ns: u64,
    ) -> u64 {
        let Latency { min_ns, max_ns, grid_ns } = self.latency;
        if max_ns == 0 {
            return leaves_ns;
        }
        let counter = match self.draws {
            DrawKey::Number => number,
            DrawKey::Instant => leaves_ns,
            DrawKey::Slot => leaves_ns / LATENCY_SLOT_NS,
        };
        let mut draw = self.link(from, to).latency.at(counter);
        let mut takes = min_ns;
        for _ in 0..=copy {
            takes = min_ns + draw.below(max_ns - min_ns + 1);
        }
        leaves_ns.saturating_add(takes).div_ceil(grid_ns).saturating_mul(grid_ns)
    }
}

fn latency_stream(seed: u64, link: &Link) -> Stream {
    Stream::new(seed, &format!("latency {link}"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::net::effect::Effect;

    const MS: u64 = 1_000_000;
    const LATENCY: Latency = Latency { min_ns: 200_000, max_ns: 600_000, grid_ns: 100_000 };

    impl Payload for u32 {
        fn kind(&self) -> Option<&str> {
            Some(if self % 2 == 1 { "odd" } else { "even" })
        }
    }

    fn router(peers: Delivery) -> Router<u32> {
        Router::new(RouterConfig {
            nodes: ["n1", "n2", "n3"].map(NodeId::from).to_vec(),
            clients: ["c0", "c1"].map(NodeId::from).to_vec(),
            peers,
            latency: LATENCY,
            seed: 7,
            draws: DrawKey::Number,
        })
    }

    fn table(rules: &[(&str, &str, u32, Effect)]) -> LinkTable {
        let mut table = LinkTable::new();
        for &(from, to, fault, effect) in rules {
            table.add(Link::new(from, to), FaultId(fault), effect);
        }
        table
    }

    /// Sends messages `0..count`, a microsecond apart, and returns their arrivals.
    fn send(router: &mut Router<u32>, from: u32, to: u32, count: u32) -> Vec<Arrival<u32>> {
        let mut out = Vec::new();
        for message in 0..count {
            router.send(u64::from(message) * 1_000, from, to, 10, message, &mut out);
        }
        out
    }

    #[test]
    fn messages_arrive_in_order_within_the_latency_and_on_the_grid() {
        let arrivals = send(&mut router(Delivery::Lossy), 0, 1, 500);
        assert_eq!(arrivals.len(), 500);
        let mut last = 0;
        for (at, arrival) in arrivals.iter().enumerate() {
            assert_eq!(arrival.message, at as u32);
            assert!(arrival.at_ns >= last && arrival.at_ns % LATENCY.grid_ns == 0);
            let sent = at as u64 * 1_000;
            assert!(arrival.at_ns >= sent + LATENCY.min_ns);
            last = arrival.at_ns;
        }
    }

    #[test]
    fn the_draws_of_a_link_are_independent_of_other_links() {
        let alone = send(&mut router(Delivery::Lossy), 0, 1, 50);
        let mut busy = router(Delivery::Lossy);
        send(&mut busy, 1, 0, 30);
        send(&mut busy, 0, 2, 20);
        assert_eq!(send(&mut busy, 0, 1, 50), alone);
    }

    #[test]
    fn with_draws_by_time_omitted_messages_do_not_affect_the_rest() {
        let losses = table(&[("n1", "n2", 1, Effect::Drop { probability: 0.4 })]);
        let arrivals = |draws: DrawKey, left_out: u32| {
            let mut router = Router { draws, ..router(Delivery::Lossy) };
            let mut out = Vec::new();
            router.publish(&losses, 0, &mut out).unwrap();
            for message in (0..200).filter(|message| message % 7 >= left_out) {
                router.send(u64::from(message) * 3 * MS, 0, 1, 10, message, &mut out);
            }
            out.retain(|arrival| arrival.message % 7 >= 3);
            out
        };
        assert_eq!(arrivals(DrawKey::Slot, 3), arrivals(DrawKey::Slot, 0));
        assert_ne!(arrivals(DrawKey::Number, 3), arrivals(DrawKey::Number, 0));
        assert_eq!(arrivals(DrawKey::Instant, 3), arrivals(DrawKey::Instant, 0));
        let lost = 200 - arrivals(DrawKey::Slot, 0).len() * 7 / 4;
        assert!((40..120).contains(&lost), "{lost} of 200 are lost");
    }

    #[test]
    fn a_block_drops_lossy_messages_and_holds_streams_until_the_heal() {
        let block = table(&[("n1", "n2", 3, Effect::Block), ("c0", "n1", 4, Effect::Block)]);
        for (peers, held) in [(Delivery::Lossy, 0), (Delivery::Stream, 5)] {
            let mut router = router(peers);
            let mut out = Vec::new();
            router.publish(&block, 0, &mut out).unwrap();
            assert!(send(&mut router, 0, 1, 5).is_empty());
            assert_eq!(send(&mut router, 1, 0, 5).len(), 5, "the other direction is open");
            assert!(send(&mut router, 3, 0, 5).is_empty(), "a client's messages are lost");
            router.publish(&LinkTable::new(), 9 * MS, &mut out).unwrap();
            let messages: Vec<u32> = out.iter().map(|arrival| arrival.message).collect();
            assert_eq!(messages, (0..held).collect::<Vec<u32>>());
            assert!(out.iter().all(|arrival| arrival.at_ns >= 9 * MS + LATENCY.min_ns));
            let counters = router.counters(FaultId(3));
            assert_eq!(counters.messages_held, u64::from(held));
            assert_eq!(counters.messages_dropped, 5 - u64::from(held));
            assert_eq!(router.counters(FaultId(4)).messages_dropped, 5);
        }
    }

    #[test]
    fn a_link_limits_the_rate_of_its_duplicates() {
        let mut router = router(Delivery::Lossy);
        let twice = table(&[("n1", "n2", 1, Effect::Duplicate { probability: 1.0 })]);
        router.publish(&twice, 0, &mut Vec::new()).unwrap();
        assert_eq!(send(&mut router, 0, 1, 500).len(), 500 + DUPLICATES_PER_SLOT as usize);
        let mut copies =
            |slot| router.send(slot * DUPLICATE_SLOT_NS, 0, 1, 10, 0, &mut Vec::new()).copies;
        assert_eq!([copies(1), copies(2)], [1, 2]);
    }

    #[test]
    fn a_delay_preserves_order_and_a_duplicate_arrives_later() {
        let (min, max) = (Duration::from_millis(20), Duration::from_millis(20));
        let mut delayed = router(Delivery::Lossy);
        let mut out = Vec::new();
        delayed
            .publish(
                &table(&[("n1", "n2", 1, Effect::Delay { min, max, shape: Default::default() })]),
                0,
                &mut out,
            )
            .unwrap();
        assert_eq!(delayed.send(0, 0, 1, 10, 0, &mut out).fate, MessageFate::Delayed);
        delayed.publish(&LinkTable::new(), MS, &mut out).unwrap();
        delayed.send(2 * MS, 0, 1, 10, 1, &mut out);
        assert!(out[0].at_ns >= 20 * MS && out[1].at_ns >= out[0].at_ns, "{out:?}");

        let mut doubled = router(Delivery::Lossy);
        let twice = Effect::Duplicate { probability: 1.0 };
        doubled.publish(&table(&[("n1", "n2", 1, twice)]), 0, &mut out).unwrap();
        let mut out = Vec::new();
        let decision = doubled.send(0, 0, 1, 10, 7, &mut out);
        let at: Vec<u64> = out.iter().map(|arrival| arrival.at_ns).collect();
        assert_eq!((decision.fate, at.len()), (MessageFate::Duplicated, 2));
        assert_eq!(decision.arrives_ns, at.iter().min().copied());
        assert!(at[0] > at[1]);
    }

    #[test]
    fn withheld_messages_arrive_once_at_the_end_and_streams_keep_their_order() {
        let odd = table(&[("n1", "n2", 1, Effect::Withhold { types: "eve odd" })]);
        for (peers, early, all) in
            [(Delivery::Lossy, 3, [0, 2, 4, 1, 3]), (Delivery::Stream, 1, [0, 1, 2, 3, 4])]
        {
            let mut router = router(peers);
            router.publish(&odd, 0, &mut Vec::new()).unwrap();
            let mut out = send(&mut router, 0, 1, 5);
            // Publishing a table that still has the rule, as happens when another fault begins,
            // releases no message.
            router.publish(&odd, MS, &mut out).unwrap();
            assert_eq!(out.len(), early);
            router.publish(&LinkTable::new(), 9 * MS, &mut out).unwrap();
            assert_eq!(out.iter().map(|it| it.message).collect::<Vec<_>>(), all);
            assert!(out[early].at_ns > 9 * MS && out.is_sorted_by_key(|it| it.at_ns));
            assert_eq!(router.counters(FaultId(1)).messages_held, 5 - early as u64);
        }
    }

    #[test]
    fn the_oldest_withheld_messages_are_delivered_when_too_many_wait() {
        let mut router = router(Delivery::Stream);
        let all = table(&[("n1", "n2", 1, Effect::Withhold { types: "" })]);
        router.publish(&all, 0, &mut Vec::new()).unwrap();
        let out = send(&mut router, 0, 1, WITHHELD_MESSAGES_MAX as u32 + 2);
        assert_eq!(out.iter().map(|it| it.message).collect::<Vec<_>>(), [0, 1]);
        assert_eq!(router.counters(FaultId(1)).messages_released_early, 2);
    }

    #[test]
    fn rules_of_links_that_do_not_exist_are_refused() {
        let mut router = router(Delivery::Stream);
        let mut out = Vec::new();
        for bad in [
            ("n1", "n9", 1, Effect::Block),
            ("c0", "c1", 1, Effect::Block),
            ("n1", "n2", 1, Effect::Drop { probability: 0.5 }),
        ] {
            assert!(router.publish(&table(&[bad]), 0, &mut out).is_err(), "{bad:?}");
        }
    }
}
