//! Vote once: a node votes for one block per view and phase, in views that never decrease.
//!
//! Source: Lemma 1 of the HotStuff paper, and `vheight` in Algorithm 4.
//!
//! A vote may be retransmitted at any time.
//!
//! Cost: O(n) for n events.

use rustc_hash::FxHashMap;

use super::Phase;
use crate::families::event::clipped;
use crate::families::{Event, Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "vote-once",
    statement: "a correct node votes for one block per view and phase, and never in an earlier \
                view, also across restarts",
    violated: "A correct node voted twice in a view, or went back to an earlier view. Two \
               conflicting blocks can then both be certified.",
    needs: &["phase_vote"],
    find,
};

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    for trace in traces.correct() {
        let mut votes: FxHashMap<(u64, Phase), &Event> = FxHashMap::default();
        let mut latest: Option<&Event> = None;
        for vote in trace.iter().filter(|it| it.name() == "phase_vote") {
            let (view, block) = (vote.head.term, vote.text("block")?);
            let earlier = match votes.insert((view, Phase::of(vote)?), vote) {
                Some(earlier) if earlier.text("block")? == block => continue,
                Some(earlier) => Some(earlier),
                None => latest.replace(vote).filter(|latest| latest.head.term > view),
            };
            let Some(earlier) = earlier else { continue };
            let why = format!(
                "{} voted for {} in view {}, and {} for {} in view {view}",
                vote.head.node,
                clipped(earlier.text("block")?),
                earlier.head.term,
                if earlier.head.inc == vote.head.inc { "then" } else { "after a restart" },
                clipped(block),
            );
            let rule = match earlier.head.inc == vote.head.inc {
                true if earlier.head.term == view => "same view",
                true => "earlier view",
                false => "after a restart",
            };
            found.add(Violation::new(why, [vote, earlier]).of(rule));
        }
    }
    Ok(())
}
