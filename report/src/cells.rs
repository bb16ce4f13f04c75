//! A summary of a long history in a few thousand time buckets, called cells.
//!
//! The script draws the cells while it decodes the operations, and whenever too many operations are
//! in view to draw each one.

use crate::operation::{Operation, Outcome};
use crate::packed::Packer;

/// The minimum number of operations for which cells are computed. A shorter history decodes quickly
/// enough without them.
pub(crate) const CELLS_FROM: usize = 1 << 16;
/// Limits on the cells per client, and on the total over all clients.
const CELLS_MAX: usize = 4_096;
const CELLS_OF_CLIENTS_MAX: usize = 1 << 19;
/// The logarithmic latency histogram. `binOf` in the script must use the same bins.
const BINS: usize = 64;
const BINS_PER_OCTAVE: f64 = 2.5;

/// The cells of a history.
#[derive(Debug, Default)]
pub struct Cells {
    /// The number of cells; 0 for a short history.
    pub count: usize,
    /// Four columns. Per cell: the number of invocations, and a latency histogram of the successful
    /// operations. Per client and cell: the highest [`rank`] of an outcome, and the share of time
    /// with a pending operation.
    pub packed: String,
}

/// Summarises operations that are sorted by invocation. The cells cover `span`, in nanoseconds.
pub fn of(operations: &[Operation], clients: usize, span: [u64; 2]) -> Cells {
    if operations.len() < CELLS_FROM {
        return Cells::default();
    }
    let count = (CELLS_OF_CLIENTS_MAX / clients.max(1)).clamp(1, CELLS_MAX);
    let mut packer = Packer::default();
    for column in columns(operations, clients, span, count) {
        packer.column(&column);
    }
    Cells { count, packed: packer.finish() }
}

/// The columns of [`Cells::packed`], for `count` cells.
fn columns(
    operations: &[Operation],
    clients: usize,
    span: [u64; 2],
    count: usize,
) -> [Vec<u64>; 4] {
    let offset = |time: u64| {
        let part = time.saturating_sub(span[0]) as f64 / (span[1] - span[0]).max(1) as f64;
        (part * count as f64).min(count as f64)
    };
    let cell = |offset: f64| (offset as usize).min(count - 1);

    let mut begun = vec![0_u64; count];
    let mut latencies = vec![0_u64; count * BINS];
    let mut outcomes = vec![0_u64; clients * count];
    let mut busy = vec![0_f32; clients * count];

    // Iterate backwards, because an operation without a completion lasts until its client's next
    // invocation.
    let mut next = vec![span[1]; clients];
    for operation in operations.iter().rev() {
        let (row, began) = (operation.row as usize, offset(operation.began));
        begun[cell(began)] += 1;
        if let (Some(ended), Outcome::Ok) = (operation.ended, operation.outcome) {
            let took_us = ended.saturating_sub(operation.began) as f64 / 1e3;
            let bin = ((took_us + 1.0).log2() * BINS_PER_OCTAVE) as usize;
            latencies[cell(began) * BINS + bin.min(BINS - 1)] += 1;
        }

        let until = operation.ended.unwrap_or(span[1]).min(next[row]);
        next[row] = operation.began;
        let until = offset(until).max(began);
        for at in cell(began)..=cell(until) {
            let of_client = row * count + at;
            let part = until.min(at as f64 + 1.0) - began.max(at as f64);
            busy[of_client] += part.max(0.0) as f32;
            outcomes[of_client] = outcomes[of_client].max(rank(operation.outcome));
        }
    }

    let busy: Vec<u64> =
        busy.into_iter().map(|part| (part * 255.0).round().min(255.0) as u64).collect();
    [begun, latencies, outcomes, busy]
}

/// A cell shows the outcome of highest rank among its operations. Rank 0 means that it has none.
fn rank(outcome: Outcome) -> u64 {
    match outcome {
        Outcome::Failed => 1,
        Outcome::Ok => 2,
        Outcome::Unknown => 3,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_count_in_every_cell_that_they_overlap() {
        let operation = |row, began, ended, outcome| Operation {
            began,
            ended,
            row,
            outcome,
            ..Operation::default()
        };
        let operations = [
            operation(0, 0, Some(900_000), Outcome::Ok),
            operation(1, 500_000, Some(2_500_000), Outcome::Failed),
            // This operation never completes, so it lasts until its client's next invocation.
            operation(0, 1_000_000, None, Outcome::Unknown),
            operation(0, 2_000_000, Some(2_500_000), Outcome::Ok),
            operation(1, 2_600_000, Some(2_700_000), Outcome::Ok),
        ];
        let [begun, latencies, outcomes, busy] = columns(&operations, 2, [0, 4_000_000], 4);
        assert_eq!(begun, [2, 1, 2, 0]);
        assert_eq!(outcomes, [2, 3, 3, 0, 1, 1, 2, 0]);
        assert_eq!(busy, [230, 255, 128, 0, 128, 255, 153, 0]);
        // Expect the bins of 900, 100 and 500 microseconds. A browser test checks that the script
        // computes the same bins.
        let bins: Vec<usize> = (0..latencies.len()).filter(|&at| latencies[at] > 0).collect();
        assert_eq!(bins, [24, 2 * BINS + 16, 2 * BINS + 22]);
    }
}
