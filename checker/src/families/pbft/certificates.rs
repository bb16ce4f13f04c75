//! Certificate validity: a certificate has a quorum of distinct signers, each of which cast the
//! certified vote.
//!
//! Source: sections 4.2 to 4.4 of the PBFT paper.
//!
//! A vote is traced before it is sent, so a correct signer's complete trace must contain the vote.
//! A Byzantine replica may have signed anything. Checkpoint messages are not traced, so the signers
//! of a stable checkpoint are only counted.
//!
//! Cost: O(n) for n events, and O(nodes²) per certificate.

use protocol::NodeId;
use rustc_hash::FxHashSet;

use crate::families::event::clipped;
use crate::families::found::{NO_QUORUM, VOTE_NOT_CAST};
use crate::families::{Event, Found, Malformed, Property, Traces, Violation};
use crate::invariants::list;

pub(super) const PROPERTY: Property = Property {
    name: "pbft-certificates",
    statement: "a correct replica accepts only certificates of a quorum of distinct signers, who \
                voted for what is certified",
    violated: "Invalid certificate: a correct replica acted without the matching votes of a \
               quorum. Two such certificates need not share a correct replica, so the log can fork.",
    needs: &["prepare", "prepared", "decide"],
    find,
};

/// A vote, as (event name, view, slot and value). A view change has no slot and value.
type Vote<'a> = (&'a str, u64, Option<(u64, &'a str)>);

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let mut cast: FxHashSet<(&NodeId, Vote)> = FxHashSet::default();
    for event in traces.correct().flatten() {
        let subject = match event.name() {
            "prepare" | "prepared" => Some(subject(event)?),
            "view_change" => None,
            _ => continue,
        };
        cast.insert((&event.head.node, (event.name(), event.head.term, subject)));
    }

    let setting = traces.setting();
    let mut misled = FxHashSet::default();
    for event in traces.correct().flatten() {
        let (view, quorum) = (event.head.term, traces.quorum());
        let vote = match event.name() {
            "prepared" => Some(("prepare", view, Some(subject(event)?))),
            "decide" => Some(("prepared", event.number("view")?, Some(subject(event)?))),
            "new_view" => Some(("view_change", view, None)),
            "stable" => None,
            _ => continue,
        };

        let signers = traces.signers(event, "signers")?;
        let checkable = vote.filter(|vote| traces.is_complete() && setting.supply.has(vote.0));
        let is_misquoted = |signer: &&NodeId| {
            !setting.byzantine.contains(*signer)
                && checkable.is_some_and(|vote| !cast.contains(&(*signer, vote)))
        };

        let mut witnesses = vec![event];
        let (rule, flaw) = if signers.len() < quorum {
            let (count, names) = (signers.len(), list(&signers));
            let flaw =
                format!("{count} of the {quorum} distinct signers that a quorum needs: {names}");
            (NO_QUORUM, flaw)
        } else if let Some(signer) = signers.iter().find(is_misquoted) {
            // The search for the other vote is linear, so it runs once for each replica.
            if !misled.insert(&event.head.node) {
                continue;
            }
            witnesses.extend(vote.and_then(|vote| other_vote(traces, signer, vote)));
            (VOTE_NOT_CAST, format!("{signer} as a signer, who cast no such vote"))
        } else {
            continue;
        };

        let why = format!("{}'s {} has {flaw}", event.head.node, certificate(event)?);
        found.add(Violation::new(why, witnesses).of(rule));
    }

    Ok(())
}

fn subject(event: &Event) -> Result<(u64, &str), Malformed> {
    Ok((event.number("slot")?, event.text("value")?))
}

/// The signer's vote for another value in the same view and slot.
fn other_vote<'a>(traces: &'a Traces, signer: &NodeId, vote: Vote<'a>) -> Option<&'a Event> {
    let (name, view, Some((slot, _))) = vote else { return None };
    let mut votes = traces.of_correct(name).filter(|it| it.head.node == *signer);
    votes.find(|it| it.head.term == view && it.number("slot") == Ok(slot))
}

fn certificate(event: &Event) -> Result<String, Malformed> {
    let (kind, view) = match event.name() {
        "new_view" => return Ok(format!("new-view message of view {}", event.head.term)),
        "stable" => return Ok(format!("stable checkpoint at slot {}", event.number("slot")?)),
        "prepared" => ("prepared", event.head.term),
        _ => ("commit", event.number("view")?),
    };
    let (slot, value) = subject(event)?;
    Ok(format!("{kind} certificate of {} for slot {slot} in view {view}", clipped(value)))
}
