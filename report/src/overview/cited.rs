//! Finds the operations that findings cite.
//!
//! An operation is known by the line of its invocation. Its position among the events decides only
//! where several share that line, as in a history that is one JSON array.

use std::collections::BTreeMap;

use results::Check;
use results::evidence::Evidence;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::operation::Outcome;

/// What a finding says about the invocation of an operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Citation {
    line: u64,
    position: Option<u64>,
    process: Option<i64>,
}

impl Citation {
    /// The citations of a finding, in the order of its evidence.
    pub fn all(check: &Check) -> Vec<Citation> {
        let Evidence { lines, order, calls, .. } = Evidence::of(check);
        let citation = |(at, lines): (usize, &Vec<u64>)| Citation {
            line: lines.first().copied().unwrap_or(0),
            position: order.as_ref().and_then(|it| it.get(at)?.first().copied()),
            process: calls.get(at).and_then(|it| it.process),
        };
        lines.iter().enumerate().map(citation).collect()
    }

    /// About how many operations precede it. Each has two events.
    pub(super) fn estimated_index(&self) -> u64 {
        self.line.max(self.position.unwrap_or(0)) / 2
    }
}

/// An operation that a finding cites.
#[derive(Clone, Debug)]
pub(crate) struct CitedOp {
    /// The lines of its events.
    pub lines: Vec<u64>,
    pub process: i64,
    /// Its index among the page's operations, if the page has it.
    pub at: Option<usize>,
    /// Invocation and completion, in nanoseconds.
    pub times: [Option<u64>; 2],
    /// The positions of its invocation and completion among all events.
    pub positions: [Option<u64>; 2],
    pub client: String,
    /// Its type, such as `write`.
    pub f: String,
    /// Its type and key, such as `write "k1"`.
    pub name_and_key: String,
    /// The value that it wrote or read.
    pub value: String,
    pub outcome: Outcome,
}

/// The operations that may be cited.
#[derive(Debug, Default)]
pub(crate) struct Cited {
    /// For each cited line, the position of its first invocation and the number of its invocations.
    lines: FxHashMap<u64, (u64, usize)>,
    positions: FxHashSet<u64>,
    pub(super) by_position: BTreeMap<u64, CitedOp>,
}

impl Cited {
    pub(super) fn new(citations: &[Citation]) -> Cited {
        Cited {
            lines: citations.iter().map(|it| (it.line, (0, 0))).collect(),
            positions: citations.iter().filter_map(|it| it.position).collect(),
            by_position: BTreeMap::new(),
        }
    }

    /// Counts an invocation, and returns whether it may be cited.
    pub(super) fn note_invocation(&mut self, line: u64, position: u64) -> bool {
        let Some((first, count)) = self.lines.get_mut(&line) else { return false };
        *count += 1;
        if *count == 1 {
            *first = position;
        }
        *count == 1 || self.positions.contains(&position)
    }

    /// The cited operation, if it is certain which one that is.
    pub fn get(&self, citation: &Citation) -> Option<&CitedOp> {
        match *self.lines.get(&citation.line)? {
            (_, 0) => None,
            (only, 1) => self.by_position.get(&only),
            _ => self.by_position.get(&citation.position?).filter(|it| {
                it.lines[0] == citation.line && citation.process.is_none_or(|own| own == it.process)
            }),
        }
    }
}
