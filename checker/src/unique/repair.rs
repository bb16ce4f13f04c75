//! Reorders blocks so that failed cas can be linearized. A heuristic of our own.
//!
//! A failed cas needs an instant at which its expected value is absent. If the sorted order has
//! none, another block is moved directly after the expected value's block, where real time allows.
//! Failing that, an unobserved indeterminate write is inserted there. Every new order is validated,
//! so a success is sound; a failure proves nothing. The number of rounds and of blocks considered
//! per move is bounded.

use super::timeline::Timeline;
use super::{Block, Clusters, NEVER, NONE, begun, done};
use crate::models::RegisterOp;

const ROUNDS_MAX: usize = 6;
/// How many blocks on each side are candidates for a move.
const NEIGHBOURS: usize = 48;

/// Returns whether all failed cas fit. If so, `blocks` and `timeline` describe a linearization.
pub(super) fn repair(
    clusters: &Clusters<'_>,
    blocks: &mut Vec<Block>,
    timeline: &mut Timeline,
) -> bool {
    // The head of each value's block.
    let mut head_of = vec![NONE; clusters.clusters.len()];
    let mut misfits: Vec<u32> = timeline.misfits(clusters).collect();
    if misfits.is_empty() {
        return true;
    }
    for block in blocks.iter() {
        for value in clusters.chain(block.head) {
            head_of[value as usize] = block.head;
        }
    }
    let mut unseen = unseen_writes(clusters);
    // Each block moves at most once, or two failed cas could move it back and forth.
    let mut settled = vec![false; clusters.clusters.len()];
    for _ in 0..ROUNDS_MAX {
        let moves = plan(clusters, blocks, &head_of, &misfits, &mut unseen, &mut settled);
        if moves.is_empty() {
            return false;
        }
        let moved = apply(blocks, &moves);
        let next = Timeline::new(clusters, &moved);
        let left: Vec<u32> = next.misfits(clusters).collect();
        (*blocks, *timeline, misfits) = (moved, next, left);
        if misfits.is_empty() {
            return true;
        }
    }
    false
}

/// Puts a block directly after another.
struct Move {
    block: Mover,
    /// The index of the new predecessor.
    behind: usize,
}

/// The block to move.
#[derive(Clone, Copy)]
enum Mover {
    /// The block at this index.
    Placed(usize),
    /// An unobserved write that was not in the order.
    New(Block),
}

/// The usable indeterminate writes of unobserved values, latest invocation first.
fn unseen_writes(clusters: &Clusters<'_>) -> Vec<Block> {
    let unseen = clusters.calls.iter().enumerate().filter_map(|(index, call)| match call.op {
        RegisterOp::Write(value)
            if !call.required
                && !clusters.cluster(value).needed
                && clusters.barred.get(index) != Some(&true) =>
        {
            Some(Block {
                head: value,
                done_first: NEVER,
                begun_last: begun(call),
                last: index as u32,
            })
        }
        _ => None,
    });
    let mut unseen: Vec<Block> = unseen.collect();
    unseen.reverse();
    unseen
}

/// For each failed cas that does not fit, chooses a block to follow its expected value.
fn plan(
    clusters: &Clusters<'_>,
    blocks: &[Block],
    head_of: &[u32],
    misfits: &[u32],
    unseen: &mut Vec<Block>,
    settled: &mut [bool],
) -> Vec<Move> {
    let mut place_of = vec![usize::MAX; clusters.clusters.len()];
    for (place, block) in blocks.iter().enumerate() {
        place_of[block.head as usize] = place;
    }
    // Prefix maxima of the last invocations. No later block may complete a call before them.
    let mut latest = Vec::with_capacity(blocks.len());
    let mut clock = 0;
    for block in blocks {
        clock = clock.max(block.begun_last);
        latest.push(clock);
    }
    let mut taken = vec![false; blocks.len()];
    let mut moves = Vec::new();
    for &misfit in misfits {
        let call = clusters.call(misfit);
        let RegisterOp::NotEqual(value) = call.op else { continue };
        // No write can separate a value from the cas that replaced it.
        if clusters.next_of(value).is_some() || head_of[value as usize] == NONE {
            continue;
        }
        let behind = place_of[head_of[value as usize] as usize];
        let end = done(call);
        if latest[behind] >= end {
            continue;
        }
        let first = behind.saturating_sub(NEIGHBOURS);
        let last = (behind + NEIGHBOURS).min(blocks.len() - 1);
        let candidate = (first..behind)
            .rev()
            .chain(behind + 1..=last)
            .filter(|&place| !taken[place] && !settled[blocks[place].head as usize])
            .filter(|&place| clusters.initial != blocks[place].head)
            .filter(|&place| {
                let block = &blocks[place];
                let first_begun = begun(clusters.call(clusters.cluster(block.head).writer));
                let after = latest[behind].max(first_begun);
                after < end && fits_behind(blocks, &latest, place, behind)
            })
            // Prefer a block whose value was never observed: fewer calls depend on its position.
            .min_by_key(|&place| {
                let head = clusters.cluster(blocks[place].head);
                (head.consumer != NONE, head.read_done_first != NONE)
            });
        if taken[behind] {
            continue;
        }
        let block = match candidate {
            Some(place) => {
                taken[place] = true;
                settled[blocks[place].head as usize] = true;
                Mover::Placed(place)
            }
            // An indeterminate write has no deadline, so any that was invoked in time fits.
            None => match unseen.last().filter(|block| block.begun_last < end) {
                Some(&block) => {
                    unseen.pop();
                    settled[block.head as usize] = true;
                    Mover::New(block)
                }
                None => continue,
            },
        };
        taken[behind] = true;
        moves.push(Move { block, behind });
    }
    moves
}

/// Whether real time allows the block at `place` directly after the one at `after_index`.
fn fits_behind(blocks: &[Block], latest: &[u32], place: usize, behind: usize) -> bool {
    let block = &blocks[place];
    if place < behind {
        // Moving later: no block that it passes may have an invocation after its first completion.
        block.done_first >= latest[behind]
    } else {
        // Moving earlier: no block that it passes may have a completion before its last invocation.
        block.done_first >= latest[behind]
            && blocks[behind + 1..place].iter().all(|passed| passed.done_first >= block.begun_last)
    }
}

/// The blocks after all moves, or unchanged if the result would contradict real time.
fn apply(blocks: &[Block], moves: &[Move]) -> Vec<Block> {
    let mut leaves = vec![false; blocks.len()];
    let mut arrives: Vec<Option<Block>> = vec![None; blocks.len()];
    for step in moves {
        arrives[step.behind] = Some(match step.block {
            Mover::Placed(place) => {
                leaves[place] = true;
                blocks[place]
            }
            Mover::New(block) => block,
        });
    }
    let mut moved = Vec::with_capacity(blocks.len());
    for (place, block) in blocks.iter().enumerate() {
        if !leaves[place] {
            moved.push(*block);
        }
        moved.extend(arrives[place]);
    }
    let mut latest = 0;
    let in_time = moved.iter().all(|block| {
        let fits = block.done_first >= latest;
        latest = latest.max(block.begun_last);
        fits
    });
    if in_time { moved } else { blocks.to_vec() }
}
