//! The active rules of all links, published as a whole.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;

use super::effect::{Delivery, Effect, FaultId, Link, TcpEffect};
use super::rule::LinkRule;

/// The name of the client program's host, also in the links of faults.
pub const CLIENTS_HOST: &str = "clients";

/// The active rules of every link. A link without an entry delivers everything.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LinkTable {
    rules: BTreeMap<Link, Vec<LinkRule>>,
    /// See [`LinkTable::keep_acknowledging`].
    acknowledging: BTreeSet<FaultId>,
}

impl LinkTable {
    /// A table without rules.
    pub fn new() -> Self {
        LinkTable::default()
    }

    /// Adds an effect of a fault to a link's rules.
    pub fn add(&mut self, link: Link, fault: FaultId, effect: Effect) {
        self.rules.entry(link).or_default().push(LinkRule { fault, effect });
    }

    /// Makes the proxies acknowledge the data that this fault blocks, instead of dropping packets.
    /// No TCP timeout expires then, but the links work again at the very moment of the heal.
    pub fn keep_acknowledging(&mut self, fault: FaultId) {
        self.acknowledging.insert(fault);
    }

    /// The first fault for which the proxies drop a link's packets.
    pub(super) fn dropped_by(&self, link: &Link) -> Option<FaultId> {
        let blocks = self.of(link).iter().filter(|rule| rule.effect == Effect::Block);
        blocks.map(|rule| rule.fault).find(|fault| !self.acknowledging.contains(fault))
    }

    /// Whether a link is blocked, and its data is still acknowledged.
    pub(super) fn has_acknowledging_block(&self) -> bool {
        self.iter().any(|(link, rules)| {
            rules.iter().any(|rule| rule.effect == Effect::Block) && self.dropped_by(link).is_none()
        })
    }

    /// Moves to the links of the shared client program the rules of [`CLIENTS_HOST`], and the
    /// `lose-reply` rules of single clients.
    pub fn through_program(
        &self,
        program: &NodeId,
        is_node: impl Fn(&NodeId) -> bool,
    ) -> LinkTable {
        let acknowledging = self.acknowledging.clone();
        let mut table = LinkTable { acknowledging, ..LinkTable::new() };
        for (link, rules) in self.iter() {
            let end = |id: &NodeId| if id.as_str() == CLIENTS_HOST { program } else { id }.clone();
            let link = &Link::new(end(&link.from), end(&link.to));
            let shared = Link::new(link.from.clone(), program.clone());
            for rule in rules {
                let loses_replies = matches!(rule.effect, Effect::Tcp(TcpEffect::LoseReply { .. }));
                if !loses_replies || is_node(&link.to) {
                    table.add(link.clone(), rule.fault, rule.effect);
                } else if !table.of(&shared).contains(rule) {
                    table.add(shared.clone(), rule.fault, rule.effect);
                }
            }
        }
        table
    }

    /// The table without the rules that need whole messages.
    pub fn for_streams(&self) -> LinkTable {
        let mut table = self.clone();
        table
            .rules
            .values_mut()
            .for_each(|all| all.retain(|it| it.effect.refusal(Delivery::Stream).is_none()));
        table
    }

    /// Removes all rules of a fault.
    pub fn remove(&mut self, fault: FaultId) {
        self.rules.retain(|_, rules| {
            rules.retain(|rule| rule.fault != fault);
            !rules.is_empty()
        });
    }

    /// The rules of a link, in the order they were added.
    pub fn of(&self, link: &Link) -> &[LinkRule] {
        self.rules.get(link).map_or(&[], Vec::as_slice)
    }

    /// All links that have rules, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&Link, &[LinkRule])> {
        self.rules.iter().map(|(link, rules)| (link, rules.as_slice()))
    }

    /// Whether no link has a rule.
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }
}

/// An invalid link table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    /// The link's endpoints are not both known, or it joins two clients or a node to itself.
    #[error("fault {fault}: there is no link {link} in this network")]
    UnknownLink { fault: FaultId, link: Link },
    /// The effect is not possible on this link.
    #[error("fault {fault}: cannot {effect} on link {link}: {reason}")]
    Refused {
        fault: FaultId,
        link: Link,
        /// The effect's name.
        effect: &'static str,
        reason: &'static str,
    },
}
