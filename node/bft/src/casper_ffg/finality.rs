//! Stake, supermajority links, and justified and finalised checkpoints (section 2).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::messages::{Checkpoint, Link};
use super::tree::{self, Tree};
use super::{Cx, bugs};
use crate::shell::{Certificate, Cluster, Id, Signed};

/// The stake of every validator but the first.
const STAKE: u64 = 4;

/// The limit on one validator's votes that wait for a supermajority. Beyond it, the oldest vote is
/// dropped.
const WAITING_MAX: usize = 32;

pub struct Finality {
    pub finalised: Checkpoint,
    /// `finalised`, and its justified descendants.
    justified: BTreeSet<Checkpoint>,
    /// All accepted links. Old links are kept for lagging peers.
    links: BTreeMap<Link, Certificate<Link>>,
    waiting: BTreeMap<Id, VecDeque<Signed<Link>>>,
}

/// A validator's deposit. The first validator has the largest stake that keeps any f validators
/// below a third of the total.
pub fn stake(cluster: &Cluster, id: Id) -> u64 {
    let slack = STAKE * (cluster.size() - 3 * cluster.faulty()) as u64;
    if id == Id(0) { STAKE + (slack - 1) / 2 } else { STAKE }
}

/// Whether the distinct signers hold at least two thirds of the stake.
pub fn is_supermajority(cx: &Cx, votes: &Certificate<Link>) -> bool {
    let validators = || (0..cx.cluster.size()).map(Id);
    let total: u64 = validators().map(|id| stake(&cx.cluster, id)).sum();
    let signers = validators().filter(|id| votes.signers().any(|signer| signer == *id));
    let signed: u64 = signers.map(|id| stake(&cx.cluster, id)).sum();
    let excused = if cx.has_bug(bugs::QUORUM_ONE_SHORT) { STAKE } else { 0 };
    3 * (signed + excused) >= 2 * total
}

impl Finality {
    pub fn new() -> Finality {
        let (finalised, (links, waiting)) = (tree::root(), Default::default());
        Finality { finalised, justified: [finalised].into(), links, waiting }
    }

    /// The justified checkpoint of the greatest height.
    pub fn highest(&self) -> Checkpoint {
        self.justified.last().copied().unwrap_or(self.finalised)
    }

    /// Whether votes for the link can still change anything.
    pub fn is_open(&self, link: &Link) -> bool {
        link.source.epoch >= self.finalised.epoch && !self.links.contains_key(link)
    }

    /// Whether a supermajority for the link would justify its target now.
    pub fn admits(&self, cx: &Cx, tree: &Tree, link: &Link) -> bool {
        let Link { source, target } = *link;
        let is_justified = match cx.has_bug(bugs::UNJUSTIFIED_SOURCE) {
            true => tree.has(source) && tree.descends(source.block, self.finalised),
            false => self.justified.contains(&source),
        };
        self.is_open(link)
            && is_justified
            && source.epoch < target.epoch
            && tree.has(target)
            && tree.descends(target.block, source)
    }

    /// Keeps a verified vote. Its blocks and the justification of its source may arrive later.
    pub fn add_vote(&mut self, vote: Signed<Link>) {
        let votes = self.waiting.entry(vote.signer).or_default();
        if votes.iter().all(|it| it.statement != vote.statement) {
            votes.truncate(WAITING_MAX - 1);
            votes.push_front(vote);
        }
    }

    /// The lowest admissible link that has a supermajority of pending votes.
    pub fn tally(&self, cx: &Cx, tree: &Tree) -> Option<Certificate<Link>> {
        let mut by_link: BTreeMap<Link, Vec<_>> = BTreeMap::new();
        for vote in self.waiting.values().flatten() {
            by_link.entry(vote.statement).or_default().push((vote.signer, vote.signature));
        }
        let certificate = |(statement, signatures)| Certificate { statement, signatures };
        let mut all = by_link.into_iter().map(certificate);
        all.find(|it| is_supermajority(cx, it) && self.admits(cx, tree, &it.statement))
    }

    /// Justifies the target of an admissible supermajority link. Returns whether that finalises a
    /// new checkpoint, its source.
    pub fn accept(&mut self, cx: &Cx, tree: &Tree, votes: Certificate<Link>) -> bool {
        let Link { source, target } = votes.statement;
        self.justified.insert(target);
        self.links.insert(votes.statement, votes);
        let is_child = target.epoch == source.epoch + 1 || cx.has_bug(bugs::FINALISE_ACROSS_GAP);
        let finalises = is_child && source.epoch > self.finalised.epoch;
        if finalises {
            self.finalised = source;
            self.justified.retain(|it| tree.descends(it.block, source));
            for votes in self.waiting.values_mut() {
                votes.retain(|vote| vote.statement.source.epoch >= source.epoch);
            }
        }
        finalises
    }

    /// The accepted links whose source is in this epoch or a later one, ascending.
    pub fn links_from(&self, epoch: u64) -> impl Iterator<Item = &Certificate<Link>> {
        let mut first = Checkpoint { epoch, ..tree::root() };
        first.block.0.fill(0);
        self.links.range(Link { source: first, target: first }..).map(|(_, votes)| votes)
    }
}
