//! Block and vote sync: a validator that misses something pulls it from a peer.

use super::finality::is_supermajority;
use super::messages::{Block, EPOCH_LENGTH, Link, Message};
use super::{Casper, Cx, proposal};
use crate::shell::{Certificate, Digest, Id, Signed};

/// The timer that fires periodically while no checkpoint is being finalised.
pub const TIMER: &str = "stalled";

/// The most blocks in a `chain` message.
const BLOCKS_MAX: usize = 32;

pub fn set_timer(cx: &mut Cx) {
    cx.set_timer(TIMER, proposal::slot(cx) * 2 * EPOCH_LENGTH as u32);
}

impl Casper {
    /// Broadcasts the last vote again, and asks the next peer, round-robin, for its chain.
    pub(super) fn stalled(&mut self, cx: &mut Cx) {
        if let Some(vote) = self.last_vote.clone() {
            cx.broadcast(Message::Attestation { vote });
        }
        let next = cx.cluster.peers().find(|id| *id > self.polled).or(cx.cluster.peers().next());
        if let Some(peer) = next {
            self.polled = peer;
            self.ask(cx, peer);
        }
        set_timer(cx);
    }

    /// Requests a missing block or source from the peer that referenced it, at most once per slot.
    pub(super) fn catch_up(&mut self, cx: &mut Cx, peer: Id) {
        if self.asked_at.is_none_or(|at| cx.now() >= at + proposal::slot(cx)) {
            self.ask(cx, peer);
        }
    }

    fn ask(&mut self, cx: &mut Cx, peer: Id) {
        let finalised = self.finality.finalised;
        // As in a Bitcoin block locator, the distance from the head doubles.
        let heights = (0..u64::BITS).map_while(|it| self.tree.height().checked_sub((1 << it) - 1));
        let heights = heights.take_while(|height| *height > finalised.epoch * EPOCH_LENGTH);
        let ancestors = heights.filter_map(|height| self.tree.at(height));
        let known = ancestors.chain([finalised.block]).chain(self.synced.get(&peer).copied());
        cx.send(peer, Message::GetChain { known: known.collect(), finalised: finalised.epoch });
        self.asked_at = Some(cx.now());
    }

    pub(super) fn serve(&self, cx: &mut Cx, peer: Id, known: &[Digest], finalised: u64) {
        let on_chain = |digest: &Digest| {
            self.tree.height_of(*digest).filter(|height| self.tree.at(*height) == Some(*digest))
        };
        let Some(common) = known.iter().filter_map(on_chain).max() else { return };
        let blocks: Vec<_> = self.tree.above(common).take(BLOCKS_MAX).cloned().collect();
        let last_epoch = (common + blocks.len() as u64) / EPOCH_LENGTH;
        // No link passes over a finalised checkpoint, so earlier sources are of no use to the peer.
        let links = self.finality.links_from(finalised);
        let links = links.take_while(|it| it.statement.source.epoch < last_epoch);
        let links: Vec<_> = links.cloned().collect();
        if !blocks.is_empty() || !links.is_empty() {
            cx.send(peer, Message::Chain { blocks, links });
        }
    }

    pub(super) fn receive_chain(
        &mut self,
        cx: &mut Cx,
        peer: Id,
        blocks: Vec<Signed<Block>>,
        links: Vec<Certificate<Link>>,
    ) {
        let (is_full, last) = (blocks.len() >= BLOCKS_MAX, blocks.last().map(Signed::digest));
        let is_connected = blocks.into_iter().all(|block| self.receive_block(cx, block));
        for votes in links {
            if self.finality.admits(cx, &self.tree, &votes.statement)
                && is_supermajority(cx, &votes)
                && cx.verify_signatures(&votes)
            {
                self.accept(cx, votes);
            }
        }
        // Ask for more blocks, because the fork choice may prefer the peer's branch only after
        // several messages have extended that branch.
        if let Some(last) = last.filter(|_| is_connected)
            && self.synced.insert(peer, last) != Some(last)
            && is_full
        {
            self.ask(cx, peer);
        }
    }
}
