//! Casper FFG: V. Buterin and V. Griffith, "Casper the Friendly Finality Gadget" (2017), section 2.
//!
//! Validators extend a block tree ([`proposal`]) and vote for links between its checkpoints. A
//! block is executed once it is finalised. The validator set is fixed; deposits are never slashed
//! or leaked.
//!
//! The journal has every block and accepted link. So a validator can prove its vote's source after
//! a restart, which plausible liveness needs.

mod bugs;
mod finality;
mod guard;
mod lies;
mod messages;
mod proposal;
mod sync;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::shell::{
    Bug, Certificate, Cluster, Context, Core, Digest, Id, Json, Random, Signed, Status, json,
};
use finality::Finality;
use guard::Guard;
use messages::{EPOCH_LENGTH, Link, Message, Record};
use tree::Tree;

/// The maximum stride: the distance in epochs between the targets that validators try while nothing
/// is finalised.
const STRIDE_MAX: u64 = 32;

pub fn run(args: &[String]) {
    crate::shell::run::<Casper>(args);
}

type Cx = Context<Casper>;

struct Casper {
    tree: Tree,
    finality: Finality,
    guard: Guard,
    /// The height of the last executed block.
    decided: u64,
    /// The greatest epoch that was justified.
    term: u64,
    /// The head for which the proposal timer runs.
    extending: Option<Digest>,
    last_vote: Option<Signed<Link>>,
    /// The last block that each peer has sent in a `chain`.
    synced: BTreeMap<Id, Digest>,
    polled: Id,
    asked_at: Option<Duration>,
}

impl Core for Casper {
    const FAMILY: &str = "casper-ffg";
    const BUGS: &[Bug] = bugs::ALL;
    type Message = Message;
    type Record = Record;

    fn start(cx: &mut Cx, records: Vec<Record>) -> Casper {
        let mut it = Casper {
            tree: Tree::new(),
            finality: Finality::new(),
            guard: Guard::default(),
            decided: 0,
            term: 0,
            extending: None,
            last_vote: None,
            synced: BTreeMap::new(),
            polled: cx.cluster.me,
            asked_at: None,
        };
        for record in records {
            match record {
                Record::Block(block) => it.tree.insert(block.digest(), block),
                Record::Link(votes) => _ = it.apply(cx, votes),
                Record::Vote(link) => it.guard.record(cx, link),
            }
        }
        it.tree.choose(it.finality.highest());
        let stake = |id| (cx.cluster.name(id), finality::stake(&cx.cluster, id));
        let stakes = Json::from_iter((0..cx.cluster.size()).map(Id).map(stake));
        cx.trace(it.term, "genesis", json!({"checkpoint": tree::root().block, "stakes": stakes}));
        sync::set_timer(cx);
        it.advance(cx);
        it
    }

    /// Does nothing: blocks are proposed on a timer, even if they are empty, because a checkpoint
    /// needs descendants to be finalised.
    fn commands_pending(&mut self, _: &mut Cx) {}

    fn message(&mut self, cx: &mut Cx, from: Id, message: Message) {
        match message {
            Message::Block { block } => match self.tree.height_of(block.statement.parent) {
                Some(_) => _ = self.receive_block(cx, block),
                None => self.catch_up(cx, from),
            },
            Message::Attestation { vote } => {
                if vote.statement.source.epoch > self.finality.highest().epoch {
                    self.catch_up(cx, from);
                }
                if self.finality.is_open(&vote.statement) && cx.verify(&vote) {
                    self.finality.add_vote(vote);
                }
            }
            Message::GetChain { known, finalised } => self.serve(cx, from, &known, finalised),
            Message::Chain { blocks, links } => self.receive_chain(cx, from, blocks, links),
        }
        self.advance(cx);
    }

    fn timer(&mut self, cx: &mut Cx, name: &str) {
        match name {
            proposal::TIMER => self.propose(cx),
            _ => self.stalled(cx),
        }
        self.advance(cx);
    }

    /// Reports the next proposer as the leader, so that faults which target the leader hit it.
    fn status(&self, cluster: &Cluster) -> Status {
        let leader = Some(proposal::first(cluster, self.tree.height() + 1));
        Status { term: self.term, leader, commit: self.decided }
    }

    fn mutate(
        &self,
        cx: &mut Cx,
        random: &mut Random,
        message: &Message,
        earlier: &[Message],
    ) -> Option<Message> {
        self.lie(cx, random, message, earlier)
    }
}

impl Casper {
    /// Processes new blocks and votes.
    fn advance(&mut self, cx: &mut Cx) {
        loop {
            while let Some(votes) = self.finality.tally(cx, &self.tree) {
                self.accept(cx, votes);
            }
            let lost = self.tree.choose(self.finality.highest());
            self.trace_reorg(cx, lost);
            let Some(link) = self.next_vote(cx) else { break };
            self.vote(cx, link);
        }
        if self.extending.replace(self.tree.head()) != Some(self.tree.head()) {
            self.schedule_proposal(cx);
        }
    }

    fn trace_reorg(&self, cx: &mut Cx, lost: Range<u64>) {
        if !lost.is_empty() {
            let fields = json!({"slot": lost.start, "depth": lost.end - lost.start});
            cx.trace(self.term, "reorg", fields);
        }
    }

    /// Chooses the link to vote for. The source is the highest justified checkpoint. The best
    /// target is the source's direct child, because that link finalises the source. If the votes
    /// for that link are split, lost or forbidden, validators converge on a later target (Theorem
    /// 2): the latest checkpoint whose epoch is a multiple of a stride. The stride grows while
    /// nothing is finalised, until it exceeds the delay of votes.
    fn next_vote(&self, cx: &Cx) -> Option<Link> {
        let mut source = self.finality.highest();
        if cx.has_bug(bugs::UNJUSTIFIED_SOURCE) {
            source = source.max(self.tree.checkpoint(self.epoch().checked_sub(1)?)?);
        }
        let lag = self.epoch() - self.finality.finalised.epoch;
        let stride = (lag / 4).next_power_of_two().clamp(2, STRIDE_MAX);
        [source.epoch + 1, self.epoch() - self.epoch() % stride]
            .into_iter()
            .filter(|epoch| *epoch > source.epoch)
            .filter_map(|epoch| Some(Link { source, target: self.tree.checkpoint(epoch)? }))
            .find(|link| self.guard.permits(cx, *link))
    }

    fn vote(&mut self, cx: &mut Cx, link: Link) {
        self.guard.record(cx, link);
        if !cx.has_bug(bugs::VOTE_NOT_PERSISTED) {
            cx.persist(Record::Vote(link));
        }
        let vote = self.sign_vote(cx, link);
        cx.broadcast(Message::Attestation { vote: vote.clone() });
        self.finality.add_vote(vote.clone());
        self.last_vote = Some(vote);
    }

    fn sign_vote(&self, cx: &mut Cx, link: Link) -> Signed<Link> {
        cx.trace(self.term, "attest", link.fields());
        cx.sign(link)
    }

    /// Records and applies an admissible supermajority link.
    fn accept(&mut self, cx: &mut Cx, votes: Certificate<Link>) {
        let mut fields = votes.statement.fields();
        fields["signers"] = cx.cluster.names(votes.signers()).into();
        cx.persist(Record::Link(votes.clone()));
        let decided = self.decided;
        let (finalises, lost) = self.apply(cx, votes);
        cx.trace(self.term, "justify", fields.clone());
        self.trace_reorg(cx, lost);
        if finalises {
            cx.trace(self.term, "finalise", fields);
            sync::set_timer(cx);
        }
        for slot in decided + 1..=self.decided {
            cx.trace(self.term, "decide", json!({"slot": slot, "value": self.tree.at(slot)}));
        }
    }

    /// Applies a link, in normal operation and in recovery. Returns whether the link finalises a
    /// checkpoint, and the heights of the blocks that leave the chosen chain.
    fn apply(&mut self, cx: &mut Cx, votes: Certificate<Link>) -> (bool, Range<u64>) {
        let Link { source, target } = votes.statement;
        let finalises = self.finality.accept(cx, &self.tree, votes);
        let lost = self.tree.choose(self.finality.highest());
        self.term = self.term.max(target.epoch);
        if finalises {
            self.tree.prune(source);
            self.guard.prune(source.epoch);
            let last = if cx.has_bug(bugs::DECIDE_WHEN_JUSTIFIED) { target } else { source };
            let blocks = self.tree.above(self.decided).map(|it| &it.statement);
            for block in blocks.take_while(|it| it.height <= last.epoch * EPOCH_LENGTH) {
                cx.execute(block.height, &block.commands);
                self.decided = block.height;
            }
        }
        (finalises, lost)
    }
}
