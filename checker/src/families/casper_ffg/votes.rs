//! The validators' stakes, and the votes that all nodes traced. A twin's votes count as votes of
//! the node whose identity it shares.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;

use super::tree::{Checkpoint, Link};
use super::two_thirds;
use crate::families::found::{NO_QUORUM, VOTE_NOT_CAST};
use crate::families::{Event, Malformed, Traces};
use crate::invariants::list;

pub(super) struct Votes<'a> {
    traces: &'a Traces,
    pub root: Checkpoint<'a>,
    stakes: BTreeMap<&'a NodeId, u64>,
    pub total: u64,
    links: BTreeMap<Link<'a>, BTreeSet<&'a NodeId>>,
}

impl<'a> Votes<'a> {
    /// Collects the stakes and votes. Fails if correct nodes disagree on their `genesis` event.
    pub fn of(traces: &'a Traces) -> Result<Votes<'a>, Malformed> {
        let Some(first) = traces.of_correct("genesis").next() else {
            return Err(Malformed("no correct node traced `genesis`".to_owned()));
        };
        let differs =
            |it: &&Event| ["checkpoint", "stakes"].iter().any(|f| it.get(f) != first.get(f));
        if let Some(other) = traces.of_correct("genesis").find(differs) {
            return Err(other.malformed(&format!("it differs from that of {}", first.head.node)));
        }
        let stakes = first.field("stakes", "a stake for each member", |stakes| {
            let stakes = stakes.as_object().filter(|it| it.len() == traces.members().count())?;
            let stake = |node: &'a NodeId| Some((node, stakes.get(node.as_str())?.as_u64()?));
            traces.members().map(stake).collect::<Option<BTreeMap<_, _>>>()
        })?;
        let total = stakes.values().try_fold(0_u64, |sum, stake| sum.checked_add(*stake));
        let total = total.filter(|total| *total > 0);
        let total = total.ok_or_else(|| first.malformed("the total stake is 0, or overflows"))?;
        let mut links = BTreeMap::<_, BTreeSet<_>>::new();
        for event in traces.of_all("attest") {
            links.entry(Link::of(event)?).or_default().insert(traces.identity(&event.head.node));
        }
        let root = Checkpoint { epoch: 0, block: first.text("checkpoint")? };
        Ok(Votes { traces, root, stakes, total, links })
    }

    /// The total stake of these validators, which must be distinct.
    pub fn stake<'b>(&self, validators: impl IntoIterator<Item = &'b NodeId>) -> u64 {
        validators.into_iter().filter_map(|node| self.stakes.get(node)).sum()
    }

    /// The root, and the checkpoints reachable from it by supermajority links.
    pub fn justified(&self) -> BTreeSet<Checkpoint<'a>> {
        let mut justified = BTreeSet::from([self.root]);
        for (link, voters) in &self.links {
            if justified.contains(&link.source)
                && self.stake(voters.iter().copied()) >= two_thirds(self.total)
            {
                justified.insert(link.target);
            }
        }
        justified
    }

    /// Explains why the link of a `justify` or `finalise` lacks a supermajority; `None` unless the
    /// traces prove that it lacks one.
    pub fn shortfall(&self, event: &'a Event) -> Result<Option<(&'static str, String)>, Malformed> {
        let voters = self.links.get(&Link::of(event)?).into_iter().flatten();
        let voters: BTreeSet<NodeId> = voters.copied().cloned().collect();
        let is_complete = self.traces.is_complete();
        let signers = match event.get("signers") {
            Some(_) => self.traces.signers(event, "signers")?,
            None if is_complete => voters.clone(),
            None => return Ok(None),
        };
        let (stake, needed, total) = (self.stake(&signers), two_thirds(self.total), self.total);
        Ok(if stake < needed {
            let signers = list(&signers);
            let flaw = format!(
                "its votes ({signers}) have {stake} of {total} stake, and it needs {needed}"
            );
            Some((NO_QUORUM, flaw))
        } else if is_complete && !signers.is_subset(&voters) {
            let flaw = format!("{} cast no such vote", list(signers.difference(&voters)));
            Some((VOTE_NOT_CAST, flaw))
        } else {
            None
        })
    }
}
