//! The proposal mechanism, which the paper leaves open. It needs no synchronised clocks.
//!
//! Each height ranks the validators. A validator of rank r extends its head r+1 slots after it
//! adopted that head, unless another block arrives first. So any connected group of validators
//! keeps extending the chain.

use std::time::Duration;

use super::messages::{Block, EPOCH_LENGTH, Message, Record};
use super::{Casper, Cx};
use crate::shell::{Cluster, Digest, Id, Signed, json};

pub const TIMER: &str = "propose";

/// The proposal delay is divided by this factor while this validator has voted for a checkpoint
/// above its head.
const HASTE: u32 = 8;

pub fn slot(cx: &Cx) -> Duration {
    cx.heartbeat / 2
}

/// The validator of rank 0 at this height. The choice is pseudo-random, so that no validator has
/// rank 0 at every checkpoint.
pub fn first(cluster: &Cluster, height: u64) -> Id {
    let [a, b, ..] = Digest::of(&height).0;
    cluster.leader(u16::from_le_bytes([a, b]).into())
}

impl Casper {
    pub(super) fn schedule_proposal(&self, cx: &mut Cx) {
        // After switching to a shorter branch, a validator cannot vote until that branch grows past
        // its earlier votes (Theorem 2), so it proposes faster.
        let haste = if self.guard.has_voted_above(self.epoch()) { HASTE } else { 1 };
        let (first, size) = (first(&cx.cluster, self.tree.height() + 1), cx.cluster.size());
        let rank = (cx.cluster.me.0 + size - first.0) % size;
        cx.set_timer(TIMER, slot(cx) * (rank as u32 + 1) / haste);
    }

    pub(super) fn propose(&mut self, cx: &mut Cx) {
        let in_flight = self.tree.above(self.decided).flat_map(|it| &it.statement.commands);
        let (parent, height) = (self.tree.head(), self.tree.height() + 1);
        let block = self.sign_block(cx, Block { parent, height, commands: cx.batch(in_flight) });
        cx.broadcast(Message::Block { block: block.clone() });
        self.receive_block(cx, block);
    }

    pub(super) fn sign_block(&self, cx: &mut Cx, block: Block) -> Signed<Block> {
        let block = cx.sign(block);
        let Block { parent, height, .. } = block.statement;
        let fields = json!({"value": block.digest(), "slot": height, "parent": parent});
        cx.trace(self.term, "propose", fields);
        block
    }

    /// Stores a valid block that extends the finalised checkpoint. Returns whether it is in the
    /// tree.
    pub(super) fn receive_block(&mut self, cx: &mut Cx, block: Signed<Block>) -> bool {
        let (digest, Block { parent, height, commands }) = (block.digest(), &block.statement);
        if self.tree.get(digest).is_some() {
            return true;
        }
        let is_valid = self.tree.height_of(*parent).is_some_and(|below| below + 1 == *height)
            && self.tree.descends(*parent, self.finality.finalised)
            && cx.verify(&block)
            && cx.verify_batch(commands);
        if is_valid {
            cx.persist(Record::Block(block.clone()));
            self.tree.insert(digest, block);
        }
        is_valid
    }

    /// The epoch of the head's latest checkpoint.
    pub(super) fn epoch(&self) -> u64 {
        self.tree.height() / EPOCH_LENGTH
    }
}
