//! Justification: a checkpoint is justified if it is the root, or the target of a supermajority
//! link from a justified ancestor. The source of a vote must be justified.
//!
//! Source: section 2 of the Casper FFG paper.
//!
//! A source counts as justified if the votes in all nodes' traces together justify it, even if the
//! voting node did not see those votes. Missing votes are a violation only if the traces are
//! complete.
//!
//! Cost: O(n log n) for n events, plus a walk along each link.

use std::collections::BTreeSet;

use super::tree::{Checkpoint, Link, Tree};
use super::votes::Votes;
use crate::families::{Event, Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "justification",
    statement: "a correct node justifies only by supermajority links from justified ancestors, and \
                votes only from justified sources",
    violated: "Justification violated: a correct node took a checkpoint as justified without a chain \
               of supermajority links from the root. Accountable safety rests on that chain.",
    needs: &["genesis", "propose", "attest", "justify"],
    find,
};

/// The votes and blocks against which links are validated.
pub(super) struct Links<'a> {
    pub votes: Votes<'a>,
    pub tree: Tree<'a>,
    /// The justified checkpoints; `None` if the traces may lack votes.
    justified: Option<BTreeSet<Checkpoint<'a>>>,
}

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    if !traces.has("attest") {
        return Ok(());
    }
    let links = Links::of(traces)?;

    // Building on a checkpoint that was wrongly justified is no second mistake.
    let mut reported = BTreeSet::new();
    for event in traces.of_correct("justify") {
        let Some((rule, flaw)) = links.flaw(event)? else { continue };
        let (node, Link { source, target }) = (&event.head.node, Link::of(event)?);
        if rule != UNJUSTIFIED_SOURCE || !reported.contains(&source) {
            let why = format!("{node} justified {target} by the link from {source}, but {flaw}");
            found.add(Violation::new(why, [event]).of(rule));
        }
        reported.insert(target);
    }

    for event in traces.of_correct("attest") {
        let link = Link::of(event)?;
        if links.is_unjustified(link.source) && !reported.contains(&link.source) {
            let why = format!("{} voted for {link}, but {UNJUSTIFIED}", event.head.node);
            found.add(Violation::new(why, [event]).of("unjustified vote"));
        }
    }
    Ok(())
}

const UNJUSTIFIED_SOURCE: &str = "unjustified source";
const UNJUSTIFIED: &str = "no votes justify the source";

impl<'a> Links<'a> {
    pub fn of(traces: &'a Traces) -> Result<Links<'a>, Malformed> {
        let votes = Votes::of(traces)?;
        let justified = traces.is_complete().then(|| votes.justified());
        Ok(Links { votes, tree: Tree::of(traces)?, justified })
    }

    /// Explains why the event's link does not justify its target; `None` if it does.
    pub fn flaw(&self, event: &'a Event) -> Result<Option<(&'static str, String)>, Malformed> {
        let Link { source, target } = Link::of(event)?;
        Ok(if let Some(shortfall) = self.votes.shortfall(event)? {
            Some(shortfall)
        } else if self.is_unjustified(source) {
            Some((UNJUSTIFIED_SOURCE, UNJUSTIFIED.to_owned()))
        } else if source.epoch >= target.epoch || !self.tree.descends(target, source, event)? {
            Some(("no ancestor", "the source is no ancestor of the target".to_owned()))
        } else {
            None
        })
    }

    fn is_unjustified(&self, checkpoint: Checkpoint<'a>) -> bool {
        self.justified.as_ref().is_some_and(|it| !it.contains(&checkpoint))
    }
}
