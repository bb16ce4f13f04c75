//! Blocks, checkpoints and votes, and how they are sent and stored.

use serde::{Deserialize, Serialize};

use crate::shell::{Batch, Certificate, Digest, Json, Signed, Statement, json};

/// Blocks from one checkpoint to the next. The paper has 100.
pub const EPOCH_LENGTH: u64 = 2;

/// A block, which its proposer signs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Block {
    pub parent: Digest,
    pub height: u64,
    pub commands: Batch,
}

/// A block whose height is `epoch` times [`EPOCH_LENGTH`]. The paper calls the epoch h(c).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Checkpoint {
    pub epoch: u64,
    pub block: Digest,
}

/// The link s -> t. Signed, it is the paper's vote <v, s, t, h(s), h(t)>.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Link {
    pub source: Checkpoint,
    pub target: Checkpoint,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Message {
    Block {
        block: Signed<Block>,
    },
    Attestation {
        vote: Signed<Link>,
    },
    /// Asks for the blocks after the highest of `known`, and the links after the epoch `finalised`.
    GetChain {
        known: Vec<Digest>,
        finalised: u64,
    },
    /// A part of the sender's chain, and the supermajority links on it, both in ascending order.
    Chain {
        blocks: Vec<Signed<Block>>,
        links: Vec<Certificate<Link>>,
    },
}

#[derive(Serialize, Deserialize)]
pub enum Record {
    Block(Signed<Block>),
    /// A supermajority link that justified its target.
    Link(Certificate<Link>),
    /// This validator's vote.
    Vote(Link),
}

impl Statement for Block {
    const DOMAIN: &str = "casper-block";
}

impl Statement for Link {
    const DOMAIN: &str = "casper-vote";
}

impl Signed<Block> {
    pub fn digest(&self) -> Digest {
        Digest::of(&(self.signer, &self.statement))
    }
}

impl Link {
    /// The fields of a trace event.
    pub fn fields(&self) -> Json {
        let Link { source, target } = self;
        json!({
            "source": source.block,
            "source_epoch": source.epoch,
            "target": target.block,
            "target_epoch": target.epoch,
        })
    }
}
