//! Chained HotStuff.
//!
//! Source: M. Yin, D. Malkhi, M. K. Reiter, G. Golan Gueta and I. Abraham, "HotStuff: BFT Consensus
//! in the Lens of Blockchain" (2019), Algorithms 3 and 4.
//!
//! | paper | here |
//! |---|---|
//! | `onPropose`, `createLeaf` | [`HotStuff::propose`] |
//! | `onReceiveProposal`, `safeNode` | [`HotStuff::on_proposal`], [`HotStuff::is_safe`] |
//! | `onReceiveVote` | [`HotStuff::on_vote`] |
//! | `update`, `onCommit` | [`HotStuff::update`], [`HotStuff::commit`] |
//! | `onNextSyncView`, `onReceiveNewView` | [`HotStuff::on_timeout`], [`HotStuff::on_wish`] |
//!
//! A QC is a list of signatures, not a threshold signature. The paper assumes reliable links and no
//! restarts; here the leader repeats its proposal, replicas fetch missing blocks, and blocks, QCs
//! and votes are durable. A leader proposes once per heartbeat, with or without commands.

mod bugs;
mod lies;
mod messages;
mod pacemaker;
#[cfg(test)]
mod tests;
mod tree;

use crate::shell::{self, Bug, Cluster, Context, Core, Digest, Id, Random};
use crate::shell::{Signed, Status, Votes, json};
use messages::{Block, GENESIS, Message, Qc, Record, Vote};
use pacemaker::{TURN, Wishes, leader};
use tree::Tree;

/// When this timer fires, the leader proposes a block or retransmits its proposal.
const BEAT_TIMER: &str = "beat";
const VIEW_TIMER: &str = "view";

/// The most blocks in an answer to a fetch.
const FETCHED_MAX: usize = 64;

pub fn run(args: &[String]) {
    shell::run::<HotStuff>(args);
}

struct HotStuff {
    tree: Tree,
    view: u64,
    /// The last vote. Its view is the paper's `vheight`.
    voted: Vote,
    /// The view and block of `lockedQC`.
    locked: Vote,
    /// `qc_high`. Its block is in the tree.
    high_qc: Qc,
    /// The height of `b_exec`.
    committed: u64,
    /// The votes that this replica has collected as the leader of this view.
    votes: Votes<Vote>,
    wishes: Wishes,
    /// True during journal replay. Earlier incarnations have already traced its events.
    is_recovering: bool,
}

impl Core for HotStuff {
    const FAMILY: &str = "hotstuff";
    const BUGS: &[Bug] = bugs::ALL;
    type Message = Message;
    type Record = Record;

    fn start(cx: &mut Context<Self>, records: Vec<Record>) -> Self {
        let tree = Tree::new();
        let mut it = HotStuff {
            high_qc: tree.node(GENESIS).block.justify.clone(),
            tree,
            view: 0,
            voted: Vote::GENESIS,
            locked: Vote::GENESIS,
            committed: 0,
            votes: Votes::default(),
            wishes: Wishes::new(&cx.cluster),
            is_recovering: true,
        };
        for record in records {
            match record {
                Record::Block(block) => {
                    it.update(cx, &block.justify);
                    it.tree.insert(Digest::of(&block), block);
                }
                Record::HighQc(qc) => it.update(cx, &qc),
                Record::Vote(vote) => it.voted = vote,
                Record::Wish(view) => drop(it.wishes.raise(cx.cluster.me, view)),
            }
        }
        it.is_recovering = false;
        it.advance(cx, it.voted.view);
        it
    }

    fn commands_pending(&mut self, _: &mut Context<Self>) {}

    fn message(&mut self, cx: &mut Context<Self>, from: Id, message: Message) {
        match message {
            Message::Proposal { block } => self.on_proposal(cx, from, block),
            Message::PhaseVote { vote } => self.on_vote(cx, from, vote),
            Message::NewView { wish, high_qc } => {
                self.on_qc(cx, from, high_qc, self.committed);
                self.on_wish(cx, from, wish);
            }
            Message::Fetch { qc, above } => self.on_fetch(cx, from, qc, above),
            Message::Blocks { qc, blocks } => self.on_blocks(cx, from, qc, blocks),
        }
    }

    fn timer(&mut self, cx: &mut Context<Self>, name: &str) {
        match name {
            BEAT_TIMER => self.propose(cx),
            _ => self.on_timeout(cx),
        }
    }

    fn status(&self, cluster: &Cluster) -> Status {
        Status { term: self.view, leader: Some(leader(cluster, self.view)), commit: self.committed }
    }

    fn mutate(
        &self,
        cx: &mut Context<Self>,
        random: &mut Random,
        message: &Message,
        _: &[Message],
    ) -> Option<Message> {
        self.lie(cx, random, message)
    }
}

/// Safety: proposals, votes, locks and commits.
impl HotStuff {
    /// The leader votes for its block in the same step, so its durable vote prevents a second
    /// proposal in that view.
    fn propose(&mut self, cx: &mut Context<Self>) {
        let block = if self.voted.view == self.view {
            self.tree.node(self.voted.block).block.clone()
        } else {
            let parent = self.tree.node(self.high_qc.statement.block);
            let uncommitted = self.tree.branch(parent.digest, self.committed);
            let commands = cx.batch(uncommitted.flat_map(|node| &node.block.commands));
            let block = Block { view: self.view, justify: self.high_qc.clone(), commands };
            trace_proposal(cx, parent.height + 1, &block);
            block
        };
        cx.broadcast(Message::Proposal { block: block.clone() });
        cx.send(cx.cluster.me, Message::Proposal { block });
        cx.set_timer(BEAT_TIMER, cx.heartbeat);
    }

    /// A proposal that arrives before its parent or before its view gets a vote only when the
    /// leader retransmits it.
    fn on_proposal(&mut self, cx: &mut Context<Self>, from: Id, block: Block) {
        let (view, justify) = (block.view, block.justify.clone());
        if view < self.view || from != leader(&cx.cluster, view) {
            return;
        }
        let Some(digest) = self.accept_block(cx, block) else {
            return self.on_qc(cx, from, justify, self.committed);
        };
        self.advance(cx, 0);
        let vote = Vote { view, block: digest };
        if view != self.view {
            return;
        }
        if vote != self.voted {
            let is_first =
                view > self.voted.view || cx.has_bug(bugs::SECOND_VOTE) && view >= self.voted.view;
            if !is_first || !self.is_safe(cx, digest, &justify) {
                return;
            }
            self.voted = vote;
            if !cx.has_bug(bugs::VOTE_NOT_PERSISTED) {
                cx.persist(Record::Vote(vote));
            }
            cx.trace(view, "phase_vote", json!({"phase": "generic", "block": digest}));
        }
        let vote = cx.sign(vote);
        cx.send(from, Message::PhaseVote { vote });
    }

    fn is_safe(&self, cx: &Context<Self>, block: Digest, justify: &Qc) -> bool {
        justify.statement.view > self.locked.view
            || self.tree.extends(block, self.locked.block)
            || cx.has_bug(bugs::LOCK_IGNORED)
    }

    fn on_vote(&mut self, cx: &mut Context<Self>, from: Id, vote: Signed<Vote>) {
        let statement = vote.statement;
        let is_awaited = statement.view == self.view && self.leads(cx);
        if !is_awaited || vote.signer != from || !cx.verify(&vote) {
            return;
        }
        self.votes.insert(vote);
        let Some(qc) = self.votes.certificate(&statement, quorum(cx)) else { return };
        self.on_qc(cx, from, qc, self.committed);
        if !self.leads(cx) {
            // This replica's turn as leader is over, so it cannot send the QC in a proposal. Send
            // the QC in a new-view message instead.
            self.send_new_view(cx);
        }
    }

    /// Adds a block to the tree, unless it is invalid or its parent is missing.
    fn accept_block(&mut self, cx: &mut Context<Self>, block: Block) -> Option<Digest> {
        let digest = Digest::of(&block);
        if self.tree.get(digest).is_some() {
            return Some(digest);
        }
        let justify = block.justify.statement;
        let parent = self.tree.get(justify.block)?;
        let is_ordered = parent.block.view == justify.view && justify.view < block.view;
        if !is_ordered || !is_valid(cx, &block.justify) || !cx.verify_batch(&block.commands) {
            return None;
        }
        let parent = Some(justify.block).filter(|parent| *parent != GENESIS);
        let fields = json!({"block": digest, "parent": parent, "justify_view": justify.view});
        cx.trace(block.view, "block", fields);
        cx.persist(Record::Block(block.clone()));
        self.update(cx, &block.justify);
        self.tree.insert(digest, block);
        Some(digest)
    }

    /// Handles a QC that did not arrive inside a block. If the certified block is missing, asks
    /// `from` for that block and its ancestors above the height `above`.
    fn on_qc(&mut self, cx: &mut Context<Self>, from: Id, qc: Qc, above: u64) {
        if qc.statement.view <= self.high_qc.statement.view || !is_valid(cx, &qc) {
            return;
        }
        if self.tree.get(qc.statement.block).is_none() {
            return cx.send(from, Message::Fetch { qc, above });
        }
        self.update(cx, &qc);
        cx.persist(Record::HighQc(qc));
        self.advance(cx, 0);
    }

    /// Applies a valid QC for a block in the tree. It is the prepare QC of that block, the
    /// pre-commit QC of the parent, and the commit QC of the grandparent.
    fn update(&mut self, cx: &mut Context<Self>, qc: &Qc) {
        let one = qc.statement;
        if self.tree.certify(one.block) && !self.is_recovering {
            let signers = cx.cluster.names(qc.signers());
            let fields = json!({"phase": "generic", "block": one.block, "signers": signers});
            cx.trace(one.view, "qc", fields);
        }
        let two = self.tree.node(one.block).block.justify.statement;
        let three = self.tree.node(two.block).block.justify.clone();
        if one.view > self.high_qc.statement.view {
            self.high_qc = qc.clone();
        }
        if two.view > self.locked.view {
            self.locked = two;
        }
        let is_direct = one.view == two.view + 1 && two.view == three.statement.view + 1;
        if is_direct || cx.has_bug(bugs::COMMIT_ACROSS_VIEWS) {
            self.commit(cx, &three);
        }
    }

    /// Executes the block of `qc`, after its ancestors.
    fn commit(&mut self, cx: &mut Context<Self>, qc: &Qc) {
        let mut decided = Vec::new();
        let mut qc = qc;
        for node in self.tree.branch(qc.statement.block, self.committed) {
            decided.push((node, std::mem::replace(&mut qc, &node.block.justify)));
        }
        for (node, qc) in decided.into_iter().rev() {
            if !self.is_recovering {
                let signers = cx.cluster.names(qc.signers());
                let fields = json!({"slot": node.height, "value": node.digest, "signers": signers});
                cx.trace(node.block.view, "decide", fields);
            }
            cx.execute(node.height, &node.block.commands);
            self.committed = node.height;
        }
    }
}

/// Liveness: views, and blocks for lagging replicas.
impl HotStuff {
    fn leads(&self, cx: &Context<Self>) -> bool {
        leader(&cx.cluster, self.view) == cx.cluster.me
    }

    /// Enters the view after the highest QC, or `view` if that is later.
    fn advance(&mut self, cx: &mut Context<Self>, view: u64) {
        let view = view.max(self.high_qc.statement.view + 1);
        if view <= self.view {
            return;
        }
        let is_new_turn = self.view == 0 || view / TURN > self.view / TURN;
        self.view = view;
        self.votes.retain(|vote| vote.view >= view);
        self.set_view_timer(cx);
        if !self.leads(cx) {
            return cx.cancel_timer(BEAT_TIMER);
        }
        cx.set_timer(BEAT_TIMER, cx.heartbeat);
        if is_new_turn {
            cx.trace(view, "leader", json!({}));
        }
    }

    fn set_view_timer(&self, cx: &mut Context<Self>) {
        let backoff = pacemaker::backoff(self.view, self.high_qc.statement.view);
        cx.set_timer(VIEW_TIMER, cx.timeout.max(3 * cx.heartbeat) * backoff);
    }

    fn on_timeout(&mut self, cx: &mut Context<Self>) {
        self.set_view_timer(cx);
        let (me, wish) = (cx.cluster.me, pacemaker::next_turn(self.view));
        if wish > self.wishes.of(me) {
            cx.trace(self.view, "view_timeout", json!({}));
            self.wish(cx, wish);
            self.on_wish(cx, me, wish);
        } else {
            self.send_new_view(cx);
        }
    }

    fn on_wish(&mut self, cx: &mut Context<Self>, from: Id, wish: u64) {
        self.wishes.raise(from, wish);
        let of_a_correct_replica = self.wishes.reached_by(cx.cluster.faulty() + 1);
        if of_a_correct_replica > self.view {
            self.wish(cx, of_a_correct_replica);
        }
        self.advance(cx, self.wishes.reached_by(cx.cluster.quorum()));
    }

    fn wish(&mut self, cx: &mut Context<Self>, view: u64) {
        if self.wishes.raise(cx.cluster.me, view) {
            cx.persist(Record::Wish(view));
            self.send_new_view(cx);
        }
    }

    fn send_new_view(&self, cx: &mut Context<Self>) {
        let wish = self.wishes.of(cx.cluster.me);
        cx.broadcast(Message::NewView { wish, high_qc: self.high_qc.clone() });
    }

    fn on_fetch(&self, cx: &mut Context<Self>, from: Id, qc: Qc, above: u64) {
        let branch = Vec::from_iter(self.tree.branch(qc.statement.block, above));
        if !branch.is_empty() {
            let blocks = branch.iter().rev().take(FETCHED_MAX).map(|it| it.block.clone()).collect();
            cx.send(from, Message::Blocks { qc, blocks });
        }
    }

    fn on_blocks(&mut self, cx: &mut Context<Self>, from: Id, qc: Qc, blocks: Vec<Block>) {
        let (count, blocks) = (blocks.len(), blocks.into_iter().take(FETCHED_MAX));
        let accepted = Vec::from_iter(blocks.map_while(|block| self.accept_block(cx, block)));
        self.advance(cx, 0);
        if let Some(&last) = accepted.last().filter(|_| accepted.len() == count) {
            self.on_qc(cx, from, qc, self.tree.node(last).height);
        }
    }
}

fn quorum(cx: &Context<HotStuff>) -> usize {
    cx.cluster.quorum() - usize::from(cx.has_bug(bugs::QUORUM_ONE_SHORT))
}

fn is_valid(cx: &mut Context<HotStuff>, qc: &Qc) -> bool {
    if qc.statement == Vote::GENESIS {
        qc.signatures.is_empty()
    } else if cx.has_bug(bugs::SIGNER_COUNTED_TWICE) {
        qc.signatures.len() >= quorum(cx) && cx.verify_signatures(qc)
    } else {
        cx.verify_certificate(qc, quorum(cx))
    }
}

fn trace_proposal(cx: &mut Context<HotStuff>, slot: u64, block: &Block) {
    cx.trace(block.view, "propose", json!({"slot": slot, "value": Digest::of(block)}));
}
