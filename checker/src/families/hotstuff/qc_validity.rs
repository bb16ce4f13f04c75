//! QC validity: a QC combines the votes of a quorum for one view, phase and block.
//!
//! Source: section 4.2 of the HotStuff paper.
//!
//! A Byzantine node may have signed anything. A threshold signature lists no signers. In that case,
//! the correct nodes that cast the vote, plus all Byzantine nodes, must form a quorum.
//!
//! Cost: O(n) for n events, and O(nodes²) per QC.

use std::collections::BTreeSet;

use protocol::NodeId;
use rustc_hash::FxHashMap;

use super::Phase;
use crate::families::event::clipped;
use crate::families::found::{NO_QUORUM, VOTE_NOT_CAST};
use crate::families::{Event, Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "qc-validity",
    statement: "a correct node accepts a QC only from a quorum of distinct signers, of which the \
                correct ones cast that vote",
    violated: "A correct node accepted a quorum certificate that no quorum voted for. Two such \
               certificates need not share a correct node.",
    needs: &["qc", "phase_vote"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    let mut voters: FxHashMap<_, Vec<&NodeId>> = FxHashMap::default();
    for vote in traces.of_correct("phase_vote") {
        voters.entry(subject(vote)?).or_default().push(&vote.head.node);
    }
    let has_all_votes = traces.is_complete() && traces.has("phase_vote");
    let quorum = traces.quorum();
    for qc in traces.of_correct("qc") {
        let subject @ (view, _, block) = subject(qc)?;
        let voters = voters.get(&subject).map_or(&[][..], Vec::as_slice);
        let may_have_voted = |node: &NodeId| {
            !has_all_votes || voters.contains(&node) || traces.setting().byzantine.contains(node)
        };
        let signers: BTreeSet<NodeId> = match qc.get("signers") {
            Some(_) => traces.signers(qc, "signers")?,
            None => traces.members().filter(|node| may_have_voted(node)).cloned().collect(),
        };
        let (rule, flaw) = if signers.len() < quorum {
            (NO_QUORUM, format!("only {} signed it, and a quorum is {quorum}", signers.len()))
        } else if let Some(signer) = signers.iter().find(|node| !may_have_voted(node)) {
            (VOTE_NOT_CAST, format!("its signer {signer} cast no such vote"))
        } else {
            continue;
        };
        let (node, block) = (&qc.head.node, clipped(block));
        let why = format!("{node} accepted a QC of view {view} for {block}, but {flaw}");
        found.add(Violation::new(why, [qc]).of(rule));
    }
    Ok(())
}

/// The view, phase and block of a vote or QC.
fn subject(event: &Event) -> Result<(u64, Phase, &str), Malformed> {
    Ok((event.head.term, Phase::of(event)?, event.text("block")?))
}
