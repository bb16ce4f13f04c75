//! The block tree. It has the ancestors of each of its blocks, and is never pruned.

use std::collections::BTreeMap;
use std::iter::successors;

use super::messages::{Block, GENESIS, Qc, Vote};
use crate::shell::Digest;

pub struct Tree(BTreeMap<Digest, Node>);

/// A block in the tree.
pub struct Node {
    pub digest: Digest,
    /// The distance from genesis, which is the block's slot.
    pub height: u64,
    pub block: Block,
    /// Whether this replica has seen a QC for it.
    pub is_certified: bool,
}

impl Tree {
    /// A tree with only the genesis block, which justifies itself.
    pub fn new() -> Tree {
        let justify = Qc { statement: Vote::GENESIS, signatures: Vec::new() };
        let block = Block { view: 0, justify, commands: Vec::new() };
        Tree([(GENESIS, Node { digest: GENESIS, height: 0, block, is_certified: true })].into())
    }

    pub fn get(&self, digest: Digest) -> Option<&Node> {
        self.0.get(&digest)
    }

    /// A block that is known to be in the tree.
    pub fn node(&self, digest: Digest) -> &Node {
        &self.0[&digest]
    }

    /// Adds a block whose parent is in the tree.
    pub fn insert(&mut self, digest: Digest, block: Block) {
        let height = self.node(block.justify.statement.block).height + 1;
        self.0.insert(digest, Node { digest, height, block, is_certified: false });
    }

    /// Returns whether this is the first QC for the block.
    pub fn certify(&mut self, digest: Digest) -> bool {
        self.0.get_mut(&digest).is_some_and(|it| !std::mem::replace(&mut it.is_certified, true))
    }

    /// The block and its ancestors above a height, newest first.
    pub fn branch(&self, digest: Digest, above: u64) -> impl Iterator<Item = &Node> {
        successors(self.get(digest), |node| self.get(node.block.justify.statement.block))
            .take_while(move |node| node.height > above)
    }

    /// Whether `ancestor` is a proper ancestor of the block.
    pub fn extends(&self, digest: Digest, ancestor: Digest) -> bool {
        let oldest = self.branch(digest, self.node(ancestor).height).last();
        oldest.is_some_and(|node| node.block.justify.statement.block == ancestor)
    }
}
