//! Monotonic atomic view and the session guarantees: each read must reflect the writes that became
//! visible before it.
//!
//! Like [`super::visible`], this module yields constraints on the version order. For monotonic
//! atomic view, the cost of a read is proportional to the number of writers observed before it. For
//! monotonic writes and writes follow reads, it is proportional to the number of processes observed
//! before it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use rustc_hash::FxHashMap;

use super::visible::Constraint;
use crate::transactions::access_index::AccessIndex;
use crate::transactions::cycles::ShouldStop;
use crate::transactions::graph::{Edge, Kind};
use crate::transactions::history::record::{Status, Version};
use crate::transactions::levels::definition::Guarantee;
use crate::transactions::versions::Versions;

/// The hops from the writer of a version to the transaction that must see it.
type Hops<'a> = &'a [(Kind, u32)];

/// By process and key: the versions that committed transactions accessed, in process order.
struct Accesses(FxHashMap<(i64, u32), Vec<(u32, Version)>>);

impl Accesses {
    fn new(versions: &dyn Versions, index: &AccessIndex<'_>, guarantee: Guarantee) -> Accesses {
        let mut all: FxHashMap<_, Vec<_>> = FxHashMap::default();
        let transactions = (0..).zip(&index.record.transactions);
        for (number, one) in transactions.filter(|(_, one)| one.status == Status::Committed) {
            let accesses = match guarantee {
                Guarantee::MonotonicAtomicView => break,
                Guarantee::ReadYourWrites | Guarantee::MonotonicWrites => {
                    index.writes.of(number).to_vec()
                }
                Guarantee::MonotonicReads | Guarantee::WritesFollowReads => {
                    versions.all_reads(number)
                }
            };
            for access in accesses.iter().filter(|it| index.writer(it.version).is_some()) {
                let known = all.entry((one.process, access.key)).or_default();
                if !known.last().is_some_and(|(_, last)| index.is_no_newer(access.version, *last)) {
                    known.push((number, access.version));
                }
            }
        }
        Accesses(all)
    }

    /// The newest version accessed by a transaction numbered below `end`.
    fn before(&self, process: i64, key: u32, end: u32) -> Option<(u32, Version)> {
        let known = self.0.get(&(process, key))?;
        known[..known.partition_point(|(one, _)| *one < end)].last().copied()
    }
}

/// Emits a constraint for each pair of a read and a version that is visible to it, unless that
/// version is known to be no newer than the version read.
pub(crate) fn each_constraint(
    versions: &dyn Versions,
    index: &AccessIndex<'_>,
    guarantee: Guarantee,
    should_stop: ShouldStop<'_>,
    emit: &mut dyn FnMut(Constraint, Hops<'_>) -> ControlFlow<()>,
) -> ControlFlow<()> {
    use Kind::{Process, Wr};
    let process = |one: u32| index.record.transactions[one as usize].process;
    let accesses = Accesses::new(versions, index, guarantee);
    // By reading process, then by writing process: the latest transaction of the writer that the
    // reader has observed, and the transaction that observed it.
    let mut frontiers: FxHashMap<i64, BTreeMap<i64, (u32, u32)>> = FxHashMap::default();

    for reader in 0..index.took_effect.len() as u32 {
        let mut observed = BTreeSet::new();
        for read in versions.all_reads(reader) {
            if should_stop() {
                return ControlFlow::Break(());
            }

            let mut require = |other, hops: Hops<'_>| {
                if index.is_no_newer(other, read.version) || index.writer(other) == Some(reader) {
                    return ControlFlow::Continue(());
                }
                emit(Constraint { reader, read, other }, hops)
            };

            let sources = index.observed(read).filter(|source| *source != reader);
            match guarantee {
                Guarantee::MonotonicAtomicView => {
                    let written = |writer: &u32| index.writes.version(*writer, read.key);
                    for other in observed.iter().filter_map(written) {
                        require(other, &[(Wr, reader)])?;
                    }
                    observed.extend(sources);
                }
                Guarantee::ReadYourWrites | Guarantee::MonotonicReads => {
                    if let Some((by, other)) = accesses.before(process(reader), read.key, reader) {
                        require(other, &[(Wr, by), (Process, reader)])?;
                    }
                }
                Guarantee::MonotonicWrites | Guarantee::WritesFollowReads => {
                    let frontier = frontiers.entry(process(reader)).or_default();
                    for (&of, &(writer, via)) in &*frontier {
                        let end = writer + u32::from(guarantee == Guarantee::WritesFollowReads);
                        if let Some((by, other)) = accesses.before(of, read.key, end) {
                            let hops = [(Wr, by), (Process, writer), (Wr, via), (Process, reader)];
                            require(other, &hops)?;
                        }
                    }
                    for source in sources {
                        let latest = frontier.entry(process(source)).or_default();
                        *latest = (*latest).max((source, reader));
                    }
                }
            }
        }
    }
    ControlFlow::Continue(())
}

/// The path by which `wanted.other` is visible to `wanted.reader`.
pub(crate) fn path(
    versions: &dyn Versions,
    index: &AccessIndex<'_>,
    guarantee: Guarantee,
    wanted: Constraint,
) -> Vec<Edge> {
    let mut path = Vec::new();
    let _ = each_constraint(versions, index, guarantee, &|| false, &mut |constraint, hops| {
        if constraint != wanted {
            return ControlFlow::Continue(());
        }
        path = Edge::path(index.writer(constraint.other).unwrap_or(constraint.reader), hops);
        ControlFlow::Break(())
    });
    path
}
