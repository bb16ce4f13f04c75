//! Small mutations of messages, re-signed.

use super::messages::{Block, Link, Message};
use super::{Casper, Cx};
use crate::shell::Random;

impl Casper {
    pub(super) fn lie(
        &self,
        cx: &mut Cx,
        random: &mut Random,
        message: &Message,
        earlier: &[Message],
    ) -> Option<Message> {
        match message.clone() {
            Message::Block { block } => {
                let block = self.alter_block(random, block.statement)?;
                Some(Message::Block { block: self.sign_block(cx, block) })
            }
            Message::Attestation { vote } => {
                let link = alter_link(random, vote.statement, earlier)?;
                Some(Message::Attestation { vote: self.sign_vote(cx, link) })
            }
            Message::Chain { mut blocks, mut links } => {
                let votes = links.last_mut()?;
                match random.below(4) {
                    0 => drop(blocks.pop()),
                    1 => votes.signatures.truncate(1),
                    2 => votes.signatures = vec![*votes.signatures.first()?; cx.cluster.size()],
                    _ => votes.statement = alter_link(random, votes.statement, earlier)?,
                }
                Some(Message::Chain { blocks, links })
            }
            Message::GetChain { .. } => None,
        }
    }

    fn alter_block(&self, random: &mut Random, mut block: Block) -> Option<Block> {
        match random.below(4) {
            0 => block.height += 1,
            1 => {
                let Block { parent, height, .. } = self.tree.get(block.parent)?.statement;
                (block.parent, block.height) = (parent, height);
            }
            _ => drop(block.commands.pop()?),
        }
        Some(block)
    }
}

/// Alters a link to use a neighbouring epoch, or a checkpoint of another vote.
fn alter_link(random: &mut Random, mut link: Link, earlier: &[Message]) -> Option<Link> {
    let other = random.pick(earlier.iter().filter_map(|message| match message {
        Message::Attestation { vote } => Some(vote.statement),
        _ => None,
    }));
    match random.below(4) {
        0 => link.target.epoch = link.target.epoch.saturating_add(1),
        1 => link.source.epoch = link.source.epoch.checked_sub(1)?,
        2 => link.source = other?.source,
        _ => link.target = other?.target,
    }
    Some(link)
}
