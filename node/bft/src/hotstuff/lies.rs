//! Small mutations of outgoing messages.

use super::messages::{Block, Message, Qc, Vote};
use super::pacemaker::TURN;
use super::{HotStuff, trace_proposal};
use crate::shell::{Context, Random};

impl HotStuff {
    pub(super) fn lie(
        &self,
        cx: &mut Context<Self>,
        random: &mut Random,
        message: &Message,
    ) -> Option<Message> {
        let mut lie = message.clone();
        match &mut lie {
            Message::Proposal { block } => {
                self.alter_block(random, block)?;
                trace_proposal(cx, self.tree.node(block.justify.statement.block).height + 1, block);
            }
            // Forge a QC for the block by repeating this vote's signature.
            Message::PhaseVote { vote } if random.below(3) == 0 => {
                let signatures = vec![(vote.signer, vote.signature); cx.cluster.quorum()];
                let high_qc = Qc { statement: vote.statement, signatures };
                return Some(Message::NewView { wish: 0, high_qc });
            }
            Message::PhaseVote { vote } => {
                let Vote { view, block } = vote.statement;
                *vote = cx.sign(match random.below(2) {
                    0 => Vote { view: view + 1, block },
                    _ => Vote { view, block: self.high_qc.statement.block },
                });
            }
            Message::NewView { wish, .. } if random.below(2) == 0 => *wish += TURN,
            Message::NewView { high_qc, .. } => {
                *high_qc = self.tree.node(high_qc.statement.block).block.justify.clone();
            }
            Message::Blocks { blocks, .. } => {
                blocks.remove(random.pick(0..blocks.len())?);
            }
            Message::Fetch { .. } => return None,
        }
        Some(lie)
    }

    fn alter_block(&self, random: &mut Random, block: &mut Block) -> Option<()> {
        let signatures = &mut block.justify.signatures;
        match random.below(6) {
            // Equivocation: another block that is just as valid.
            0..3 if block.commands.is_empty() => signatures.reverse(),
            0..3 => drop(block.commands.pop()),
            // A fork from an ancestor, above or below the locked block.
            3..5 => {
                let ancestors = self.tree.branch(block.justify.statement.block, 0).take(4);
                block.justify = random.pick(ancestors)?.block.justify.clone();
            }
            _ => *signatures.last_mut()? = *signatures.first()?,
        }
        Some(())
    }
}
