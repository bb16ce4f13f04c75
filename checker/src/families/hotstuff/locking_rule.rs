//! Locking rule (`safeNode`): a node votes for a proposal only if the proposal extends the locked
//! block, or carries a QC that is newer than the lock.
//!
//! Source: Algorithm 1 of the HotStuff paper.
//!
//! The check uses the weakest lock that makes a commit safe: a commit vote locks its block
//! (Algorithm 2), and a generic vote locks the grandparent if the three views are consecutive
//! (Algorithm 3). Implementations that lock sooner, as Algorithm 4 does, are stricter and pass.
//!
//! Cost: O(n) for n events, plus a walk up the tree for each vote whose QC is not newer than the
//! lock.

use rustc_hash::FxHashSet;

use super::Phase;
use super::tree::Tree;
use crate::families::event::clipped;
use crate::families::found::restart_rule;
use crate::families::{Event, Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "locking-rule",
    statement: "a correct node votes for a proposal only if it extends the node's locked block or \
                has a QC newer than the lock, also across restarts",
    violated: "Locking rule violated: a correct node voted against its lock. Another node may \
               have committed the locked block.",
    needs: &["phase_vote", "block"],
    find,
};

#[derive(Clone, Copy)]
struct Lock<'a> {
    block: &'a str,
    /// The view of the block's QC.
    view: u64,
    vote: &'a Event,
}

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    if !traces.has("block") {
        return Ok(());
    }
    let tree = Tree::of(traces)?;
    for trace in traces.correct() {
        let mut lock: Option<Lock<'_>> = None;
        let (mut cast, mut broken) = (FxHashSet::default(), Vec::new());
        for vote in trace.iter().filter(|it| it.name() == "phase_vote") {
            let (view, phase, block) = (vote.head.term, Phase::of(vote)?, vote.text("block")?);
            if !cast.insert((view, phase, block)) {
                continue;
            }
            if let (Phase::Generic | Phase::Prepare, Some(lock)) = (phase, lock) {
                let justify_view = tree.link(block, vote)?.map(|link| link.justify_view);
                let rule = restart_rule(lock.vote, vote);
                if justify_view <= Some(lock.view)
                    && !broken.contains(&rule)
                    && !tree.extends(block, lock.block, vote)?
                {
                    broken.push(rule);
                    found.add(violation(vote, block, justify_view, lock).of(rule));
                }
            }
            let locked = match phase {
                Phase::Generic => tree.head_of_chain(block, view, vote)?.map(|it| (it, view - 2)),
                Phase::Commit => Some((block, vote.number("justify_view")?)),
                Phase::Prepare | Phase::PreCommit | Phase::Decide => None,
            };
            if let Some((block, view)) = locked
                && lock.is_none_or(|lock| view > lock.view)
            {
                lock = Some(Lock { block, view, vote });
            }
        }
    }
    Ok(())
}

fn violation<'a>(
    vote: &'a Event,
    block: &str,
    justify_view: Option<u64>,
    lock: Lock<'a>,
) -> Violation<'a> {
    let why = format!(
        "{} was locked on {} of view {}, and in view {} voted for {}, which does not extend it and \
         has {}",
        vote.head.node,
        clipped(lock.block),
        lock.view,
        vote.head.term,
        clipped(block),
        justify_view.map_or("the genesis QC".to_owned(), |view| format!("a QC of view {view}")),
    );
    Violation::new(why, [vote, lock.vote])
}
