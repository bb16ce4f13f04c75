//! The block tree, and the fork choice rule (section 2.2).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::messages::{Block, Checkpoint, EPOCH_LENGTH};
use crate::shell::{Digest, Signed};

pub struct Tree {
    /// All blocks except the root. Finalised blocks are kept for lagging peers.
    blocks: BTreeMap<Digest, Signed<Block>>,
    /// The blocks without children that descend from the finalised checkpoint.
    tips: BTreeSet<Digest>,
    /// The chosen chain by height, from the root to the head.
    chain: Vec<Digest>,
}

pub fn root() -> Checkpoint {
    Checkpoint { epoch: 0, block: Digest::of(&"casper-ffg genesis") }
}

impl Tree {
    pub fn new() -> Tree {
        Tree { blocks: BTreeMap::new(), tips: [root().block].into(), chain: vec![root().block] }
    }

    pub fn get(&self, digest: Digest) -> Option<&Signed<Block>> {
        self.blocks.get(&digest)
    }

    pub fn height_of(&self, digest: Digest) -> Option<u64> {
        let height = self.get(digest).map(|block| block.statement.height);
        height.or((digest == self.chain[0]).then_some(0))
    }

    /// The height of the head.
    pub fn height(&self) -> u64 {
        self.chain.len() as u64 - 1
    }

    pub fn head(&self) -> Digest {
        self.chain[self.chain.len() - 1]
    }

    /// The block of the chosen chain at a height.
    pub fn at(&self, height: u64) -> Option<Digest> {
        self.chain.get(usize::try_from(height).ok()?).copied()
    }

    /// The checkpoint of the chosen chain in an epoch.
    pub fn checkpoint(&self, epoch: u64) -> Option<Checkpoint> {
        Some(Checkpoint { epoch, block: self.at(epoch.checked_mul(EPOCH_LENGTH)?)? })
    }

    /// The blocks of the chosen chain above a height, ascending.
    pub fn above(&self, height: u64) -> impl Iterator<Item = &Signed<Block>> {
        self.chain.iter().skip(height as usize + 1).map(|digest| &self.blocks[digest])
    }

    /// Whether the block is known, and has the height of its epoch.
    pub fn has(&self, checkpoint: Checkpoint) -> bool {
        let height = checkpoint.epoch.checked_mul(EPOCH_LENGTH);
        height.is_some() && self.height_of(checkpoint.block) == height
    }

    /// Whether a block is the checkpoint or one of its descendants.
    pub fn descends(&self, mut digest: Digest, ancestor: Checkpoint) -> bool {
        let floor = ancestor.epoch.saturating_mul(EPOCH_LENGTH);
        while let Some(Signed { statement: block, .. }) = self.get(digest)
            && block.height > floor
        {
            if self.at(block.height) == Some(digest) {
                return self.at(floor) == Some(ancestor.block);
            }
            digest = block.parent;
        }
        digest == ancestor.block
    }

    /// Adds a child of a known block.
    pub fn insert(&mut self, digest: Digest, block: Signed<Block>) {
        self.tips.remove(&block.statement.parent);
        self.tips.insert(digest);
        self.blocks.insert(digest, block);
    }

    /// Discards the branches that conflict with a finalised checkpoint.
    pub fn prune(&mut self, finalised: Checkpoint) {
        self.tips = self.tips.iter().copied().filter(|it| self.descends(*it, finalised)).collect();
    }

    /// "Follow the chain containing the justified checkpoint of the greatest height." Among such
    /// chains the longest wins, and the greater digest breaks a tie. Returns the heights of the
    /// blocks that leave the chosen chain.
    pub fn choose(&mut self, justified: Checkpoint) -> Range<u64> {
        let candidates = self.tips.iter().copied().filter(|tip| self.descends(*tip, justified));
        let head = candidates.max_by_key(|tip| (self.height_of(*tip), *tip));
        let mut digest = head.expect("a justified checkpoint descends from the finalised one");
        let mut branch = Vec::new();
        while let Some(block) = self.get(digest).map(|it| &it.statement)
            && self.at(block.height) != Some(digest)
        {
            branch.push(digest);
            digest = block.parent;
        }
        let fork = self.height_of(digest).expect("parents are known");
        let lost = fork + 1..self.height() + 1;
        self.chain.truncate(fork as usize + 1);
        self.chain.extend(branch.into_iter().rev());
        lost
    }
}
