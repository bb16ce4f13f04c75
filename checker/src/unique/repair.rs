//! Reorders blocks so that failed cas can be linearized. A heuristic of our own.
//!
//! A failed cas needs an instant at which its expected value is absent. If the sorted order of the
//! blocks has no such instant, another block is moved directly after the expected value's block,
//! where real time allows. Failing that, an unobserved indeterminate write is inserted there. Every
//! new order is validated, so a success is sound; a failure proves nothing. The number of rounds
//! and of blocks considered per move is bounded.

use super::timeline::Timeline;
use super::{Block, Clusters, NEVER, NONE, completed_at, invoked_at};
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
    let mut unplaced_cas: Vec<u32> = timeline.unplaced_cas(clusters).collect();
    if unplaced_cas.is_empty() {
        return true;
    }
    for block in blocks.iter() {
        for value in clusters.chain(block.head) {
            head_of[value as usize] = block.head;
        }
    }
    let mut unobserved = unobserved_writes(clusters);
    // Each block moves at most once. Otherwise two failed cas operations could move the same block
    // back and forth.
    let mut settled = vec![false; clusters.clusters.len()];
    for _ in 0..ROUNDS_MAX {
        let moves = plan(clusters, blocks, &head_of, &unplaced_cas, &mut unobserved, &mut settled);
        if moves.is_empty() {
            return false;
        }
        let moved = apply(blocks, &moves);
        let next = Timeline::new(clusters, &moved);
        let left: Vec<u32> = next.unplaced_cas(clusters).collect();
        (*blocks, *timeline, unplaced_cas) = (moved, next, left);
        if unplaced_cas.is_empty() {
            return true;
        }
    }
    false
}

/// Puts a block directly after another.
struct Move {
    block: Mover,
    /// The index of the new predecessor.
    after_index: usize,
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
fn unobserved_writes(clusters: &Clusters<'_>) -> Vec<Block> {
    let unobserved = clusters.calls.iter().enumerate().filter_map(|(index, call)| match call.op {
        RegisterOp::Write(value)
            if !call.required
                && !clusters.cluster(value).occurred
                && clusters.barred.get(index) != Some(&true) =>
        {
            Some(Block {
                head: value,
                first_completion: NEVER,
                last_invocation: invoked_at(call),
                last: index as u32,
            })
        }
        _ => None,
    });
    let mut unobserved: Vec<Block> = unobserved.collect();
    unobserved.reverse();
    unobserved
}

/// For each failed cas that does not fit, chooses a block to follow its expected value.
fn plan(
    clusters: &Clusters<'_>,
    blocks: &[Block],
    head_of: &[u32],
    unplaced_cas: &[u32],
    unobserved: &mut Vec<Block>,
    settled: &mut [bool],
) -> Vec<Move> {
    let mut place_of = vec![usize::MAX; clusters.clusters.len()];
    for (place, block) in blocks.iter().enumerate() {
        place_of[block.head as usize] = place;
    }

    // `latest[i]` is the last invocation in blocks `0..=i`. A block ordered after block `i` must
    // have no completion before that time.
    let mut latest = Vec::with_capacity(blocks.len());
    let mut clock = 0;
    for block in blocks {
        clock = clock.max(block.last_invocation);
        latest.push(clock);
    }

    let mut taken = vec![false; blocks.len()];
    let mut moves = Vec::new();
    for &unplaced in unplaced_cas {
        let call = clusters.call(unplaced);
        let RegisterOp::NotEqual(value) = call.op else { continue };
        // No write can separate a value from the cas that replaced it.
        if clusters.next_of(value).is_some() || head_of[value as usize] == NONE {
            continue;
        }

        let after_index = place_of[head_of[value as usize] as usize];
        let end = completed_at(call);
        if latest[after_index] >= end {
            continue;
        }

        let first = after_index.saturating_sub(NEIGHBOURS);
        let last = (after_index + NEIGHBOURS).min(blocks.len() - 1);
        let candidate = (first..after_index)
            .rev()
            .chain(after_index + 1..=last)
            .filter(|&place| !taken[place] && !settled[blocks[place].head as usize])
            .filter(|&place| clusters.initial != blocks[place].head)
            .filter(|&place| {
                let block = &blocks[place];
                let write_invocation =
                    invoked_at(clusters.call(clusters.cluster(block.head).writer));
                let after = latest[after_index].max(write_invocation);
                after < end && fits_after(blocks, &latest, place, after_index)
            })
            // Prefer a block whose value was never observed: fewer calls depend on its position.
            .min_by_key(|&place| {
                let head = clusters.cluster(blocks[place].head);
                (head.consumer != NONE, head.first_read != NONE)
            });

        if taken[after_index] {
            continue;
        }
        let block = match candidate {
            Some(place) => {
                taken[place] = true;
                settled[blocks[place].head as usize] = true;
                Mover::Placed(place)
            }
            // An indeterminate write has no deadline, so any such write invoked before the cas
            // completed fits.
            None => match unobserved.last().filter(|block| block.last_invocation < end) {
                Some(&block) => {
                    unobserved.pop();
                    settled[block.head as usize] = true;
                    Mover::New(block)
                }
                None => continue,
            },
        };

        taken[after_index] = true;
        moves.push(Move { block, after_index });
    }

    moves
}

/// Whether real time allows the block at `place` directly after the one at `after_index`.
fn fits_after(blocks: &[Block], latest: &[u32], place: usize, after_index: usize) -> bool {
    let block = &blocks[place];
    if place < after_index {
        // Moving later: no block that it passes may have an invocation after its first completion.
        block.first_completion >= latest[after_index]
    } else {
        // Moving earlier: no block that it passes may have a completion before its last invocation.
        block.first_completion >= latest[after_index]
            && blocks[after_index + 1..place]
                .iter()
                .all(|passed| passed.first_completion >= block.last_invocation)
    }
}

/// The blocks after all moves, or unchanged if the result would contradict real time.
fn apply(blocks: &[Block], moves: &[Move]) -> Vec<Block> {
    let mut leaves = vec![false; blocks.len()];
    let mut arrives: Vec<Option<Block>> = vec![None; blocks.len()];
    for step in moves {
        arrives[step.after_index] = Some(match step.block {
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
        let fits = block.first_completion >= latest;
        latest = latest.max(block.last_invocation);
        fits
    });
    if in_time { moved } else { blocks.to_vec() }
}
