//! The links of a real-time network, and their compiled rules.

use std::sync::Mutex;
use std::sync::atomic::AtomicU64;

use protocol::framing::Framing;

use super::effect::{Delivery, FaultId, Link};
use super::rule::CompiledRules;
use super::shaper::Shaper;

/// A link, and the state that its flows share.
#[derive(Debug)]
pub(super) struct LinkState {
    /// The link's index in the published table.
    pub(super) index: usize,
    pub(super) link: Link,
    pub(super) framing: Framing,
    pub(super) delivery: Delivery,
    /// Messages seen so far, over all connections.
    pub(super) messages: AtomicU64,
    pub(super) shaper: Mutex<Shaper>,
}

/// The compiled link table, indexed by [`LinkState::index`].
#[derive(Debug)]
pub(super) struct Published {
    pub(super) links: Vec<CompiledRules>,
    /// The same rules for UDP, which has whole messages on every link.
    pub(super) datagrams: Vec<CompiledRules>,
    /// The fault for which the firewall drops a link's segments.
    pub(super) dropped_by: Vec<Option<FaultId>>,
}

impl Published {
    pub(super) fn rules(&self, link: usize) -> &CompiledRules {
        &self.links[link]
    }
}
