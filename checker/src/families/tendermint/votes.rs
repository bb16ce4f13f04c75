//! Votes, and the certificates that consist of them.

use std::collections::BTreeSet;
use std::fmt;

use protocol::NodeId;

use crate::families::event::clipped;
use crate::families::found::{NO_QUORUM, VOTE_NOT_CAST};
use crate::families::{Event, Malformed, Traces};
use crate::invariants::list;

/// The subject of a vote, a proposal or a certificate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Vote<'a> {
    pub height: u64,
    pub round: u64,
    /// `None` for nil.
    pub block: Option<&'a str>,
}

/// The votes of one type that correct validators signed.
pub(super) struct Signed<'a> {
    traces: &'a Traces,
    kind: &'static str,
    votes: BTreeSet<(&'a NodeId, Vote<'a>)>,
}

impl<'a> Vote<'a> {
    pub fn of(event: &'a Event) -> Result<Vote<'a>, Malformed> {
        let block = event.get("value").map(|_| event.text("value")).transpose()?;
        Ok(Vote { height: event.number("slot")?, round: event.head.term, block })
    }

    pub(crate) fn shown_block(self) -> String {
        clipped(self.block.unwrap_or("nil"))
    }
}

impl fmt::Display for Vote<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at height {}, round {}", self.shown_block(), self.height, self.round)
    }
}

impl<'a> Signed<'a> {
    pub fn new(traces: &'a Traces, kind: &'static str) -> Result<Signed<'a>, Malformed> {
        let votes = traces.of_correct(kind).map(|it| Ok((&it.head.node, Vote::of(it)?)));
        Ok(Signed { traces, kind, votes: votes.collect::<Result<_, _>>()? })
    }

    /// Explains why an event's `signers` are not a valid certificate; `None` if no flaw is found.
    /// Returns the rule, and a text that follows the word "with".
    ///
    /// A Byzantine validator may have signed anything. A correct validator traces each vote before
    /// sending it, so a vote that is absent from complete traces was never sent.
    pub fn flaw(&self, event: &'a Event) -> Result<Option<(&'static str, String)>, Malformed> {
        let Signed { traces, kind, votes } = self;
        let (vote, signers) = (Vote::of(event)?, traces.signers(event, "signers")?);
        if signers.len() < traces.quorum() {
            let (all, quorum) = (traces.members().count(), traces.quorum());
            let who = if signers.is_empty() { "no validator".to_owned() } else { list(&signers) };
            let flaw = format!("{kind}s from {who}, but a quorum is {quorum} of {all}");
            return Ok(Some((NO_QUORUM, flaw)));
        }
        let has_not_signed = |node: &&NodeId| {
            !traces.setting().byzantine.contains(*node) && !votes.contains(&(*node, vote))
        };
        let is_provable = traces.is_complete() && traces.has(kind);
        let absent = signers.iter().find(has_not_signed).filter(|_| is_provable);
        Ok(absent.map(|node| (VOTE_NOT_CAST, format!("a {kind} that {node} never signed"))))
    }
}
