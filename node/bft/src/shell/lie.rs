//! The feature `lie`: which messages are altered, and who gets them.
//!
//! Source: L. Winter et al., "Randomized Testing of Byzantine Fault Tolerant Algorithms" (OOPSLA
//! 2023). [`Core::mutate`] supplies the small-scope mutations.

use super::{Cluster, Context, Core, Id, Random};

/// The number of recent messages that are kept as material for mutations.
const EARLIER_MAX: usize = 64;

/// The state of one period in which this replica sends altered messages.
pub(super) struct Liar<C: Core> {
    /// The altered messages sent so far.
    pub lies: u64,
    random: Random,
    /// The peers that get the altered message. The others get the original.
    victims: Vec<Id>,
    /// One in `rarity` messages is altered.
    rarity: u64,
    earlier: Vec<C::Message>,
}

impl<C: Core> Liar<C> {
    pub fn new(cluster: &Cluster, seed: u64) -> Self {
        let mut random = Random(seed);
        let certain = random.pick(cluster.peers());
        let is_victim = |id: &Id| Some(*id) == certain || random.below(2) == 0;
        let victims = cluster.peers().filter(is_victim).collect();
        Liar { lies: 0, rarity: 1 << random.below(3), random, victims, earlier: Vec::new() }
    }

    pub fn remember(&mut self, message: &C::Message) {
        if self.earlier.len() == EARLIER_MAX {
            self.earlier.remove(0);
        }
        self.earlier.push(message.clone());
    }

    /// Alters some of the messages that the current step sends.
    pub fn alter(&mut self, core: &C, cx: &mut Context<C>) {
        for (mut receivers, message) in std::mem::take(&mut cx.outputs.messages) {
            let is_victim = |id: &Id| self.victims.contains(id);
            if receivers.iter().any(is_victim)
                && self.random.below(self.rarity) == 0
                && let Some(lie) = core.mutate(cx, &mut self.random, &message, &self.earlier)
                && super::Digest::of(&lie) != super::Digest::of(&message)
            {
                let victims: Vec<Id> = receivers.extract_if(.., |id| is_victim(id)).collect();
                self.lies += victims.len() as u64;
                cx.outputs.messages.push((victims, lie));
            }
            self.remember(&message);
            cx.outputs.messages.push((receivers, message));
        }
    }
}
