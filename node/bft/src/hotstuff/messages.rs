//! Blocks, votes and quorum certificates, and the messages and records that carry them.

use serde::{Deserialize, Serialize};

use crate::shell::{Batch, Certificate, Digest, Signed, Statement};

/// The name of the root of the block tree.
pub const GENESIS: Digest = Digest::ZEROS;

/// A vote for a block in the view in which it was proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Vote {
    pub view: u64,
    pub block: Digest,
}

impl Vote {
    /// The vote for the genesis block, whose certificate needs no signatures.
    pub const GENESIS: Vote = Vote { view: 0, block: GENESIS };
}

impl Statement for Vote {
    const DOMAIN: &str = "hotstuff-vote";
}

/// A quorum certificate.
pub type Qc = Certificate<Vote>;

/// The paper's node. Its parent is the block that `justify` certifies: skipped views leave a gap in
/// `view` instead of dummy nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Block {
    pub view: u64,
    pub justify: Qc,
    pub commands: Batch,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Message {
    /// From the leader of the block's view.
    Proposal { block: Block },
    /// To the leader of the vote's view.
    PhaseVote { vote: Signed<Vote> },
    /// The sender's highest QC, and the highest view that it has asked to enter after a timeout.
    NewView { wish: u64, high_qc: Qc },
    /// Asks for the block of `qc` and its ancestors above a height.
    Fetch { qc: Qc, above: u64 },
    /// The reply to `Fetch`: the oldest of the requested blocks, in order.
    Blocks { qc: Qc, blocks: Vec<Block> },
}

/// The lock and the committed blocks follow from the QCs in these records.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    Block(Block),
    HighQc(Qc),
    Vote(Vote),
    Wish(u64),
}
