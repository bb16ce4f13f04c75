//! Decides the levels that are defined by visibility.
//!
//! [`super::visible`] and [`super::guarantees`] emit constraints on the version order. A constraint
//! that contradicts a known order proves a stale read. The other constraints become ww edges, and
//! the level holds if the graph stays acyclic. That test takes O(V + E).

use std::cell::{OnceCell, RefCell};
use std::ops::ControlFlow;

use rustc_hash::FxHashMap;

use super::guarantees;
use super::visible::{Constraint, each_constraint, path};
use crate::transactions::access_index::AccessIndex;
use crate::transactions::cycles::{Closing, Cycle, ShouldStop, break_all, shortest};
use crate::transactions::exclusion::Exclusions;
use crate::transactions::findings::{Finding, of_stale_read, of_versions};
use crate::transactions::graph::{Edge, Kind, edge_filter};
use crate::transactions::history::record::Excluded;
use crate::transactions::levels::definition::Visibility;
use crate::transactions::levels::level::Dependencies;
use crate::transactions::versions::Versions;

/// The maximum number of constraints kept. Beyond it the level is undecided.
const CONSTRAINTS_MAX: usize = 1 << 24;

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CheckResult {
    Holds,
    Violated(Finding),
    Undecided,
}

/// Runs visibility checks on demand, and caches their results.
pub(crate) struct VisibilityChecks<'a> {
    versions: &'a dyn Versions,
    should_stop: ShouldStop<'a>,
    index: OnceCell<AccessIndex<'a>>,
    results: RefCell<FxHashMap<Visibility, CheckResult>>,
}

impl<'a> VisibilityChecks<'a> {
    pub fn new(versions: &'a dyn Versions, should_stop: ShouldStop<'a>) -> VisibilityChecks<'a> {
        VisibilityChecks {
            versions,
            should_stop,
            index: OnceCell::new(),
            results: Default::default(),
        }
    }

    /// Checks a visibility rule. Cycles of ww, wr and process edges are left to the acyclicity
    /// check.
    pub fn check(&self, scope: Visibility) -> CheckResult {
        self.results.borrow_mut().entry(scope).or_insert_with(|| self.judge(scope, None)).clone()
    }

    /// With `excluded`, also blames the finding and the other instances of its kind.
    pub fn judge(&self, scope: Visibility, mut excluded: Option<&mut Exclusions>) -> CheckResult {
        let versions = self.versions;
        let index = self.index.get_or_init(|| versions.access_index());
        let class = (Dependencies::Reads, scope.order());

        let mut older: FxHashMap<(u32, u32), Constraint> = FxHashMap::default();
        let mut stale_read: Option<Constraint> = None;
        let mut take = |constraint: Constraint| {
            let writers = index.writer(constraint.other).zip(index.writer(constraint.read.version));
            match writers.filter(|_| index.list_order.is_none()) {
                // The read is stale, because the visible version is certainly newer than the
                // version read: the order of a list is known, and an initial version is the oldest.
                None => {
                    stale_read =
                        stale_read.into_iter().chain([constraint]).min_by_key(|it| it.reader);
                    let Some(excluded) = &mut excluded else { return ControlFlow::Break(()) };
                    excluded.add(constraint.reader, Excluded::Reads);
                    ControlFlow::Continue(())
                }
                Some(_) if older.len() >= CONSTRAINTS_MAX => ControlFlow::Break(()),
                Some(writers) => {
                    older.entry(writers).or_insert(constraint);
                    ControlFlow::Continue(())
                }
            }
        };

        let sorted = versions.graph(class).sorted(edge_filter(class));
        let ended = match (scope, &sorted) {
            (Visibility::Incremental(guarantee), _) => guarantees::each_constraint(
                versions,
                index,
                guarantee,
                self.should_stop,
                &mut |it, _| take(it),
            ),
            (Visibility::Atomic(scope), Ok(sorted)) => {
                let took_effect = |one: &u32| index.took_effect.get(*one as usize) == Some(&true);
                let order: Vec<u32> = sorted.iter().copied().filter(took_effect).collect();
                each_constraint(index, scope, &order, self.should_stop, &mut take)
            }
            (Visibility::Atomic(_), Err(_)) => return CheckResult::Undecided,
        };

        let path = |constraint| self.path(index, scope, constraint);
        let finding =
            |stale, older: &[Edge]| of_stale_read(versions, index, stale, path(stale), older);
        if let Some(constraint) = stale_read {
            return CheckResult::Violated(finding(constraint, &[]));
        }
        if ended.is_break() {
            return CheckResult::Undecided;
        }
        if older.is_empty() {
            return CheckResult::Holds;
        }
        if sorted.is_err() {
            return CheckResult::Undecided;
        }

        let edges = older.keys().map(|(from, to)| Edge { from: *from, to: *to, kind: Kind::Ww });
        let graph = versions.graph_with(class, &edges.collect::<Vec<Edge>>());
        let Err(unsorted) = graph.sorted(edge_filter(class)) else { return CheckResult::Holds };
        let transactions = index.took_effect.len() as u32;
        let closing = Closing::Edge(&unsorted);
        let cycle = shortest(&graph, edge_filter(class), closing, transactions, self.should_stop);
        let Some(Cycle { mut edges }) = cycle else { return CheckResult::Undecided };

        if let Some(excluded) = excluded {
            let is_single =
                |edges: &[Edge]| edges.iter().filter(|it| it.kind == Kind::Ww).count() == 1;
            excluded.blame(&edges);
            let Ok(others) = break_all(&graph, class, &mut excluded.clone(), self.should_stop)
            else {
                return CheckResult::Undecided;
            };
            let alike = others.iter().filter(|it| is_single(&it.edges) == is_single(&edges));
            alike.for_each(|it| excluded.blame(&it.edges));
        }

        let constraint = |edge: Edge| match edge.kind {
            Kind::Ww => older.get(&(edge.from, edge.to)).copied(),
            _ => None,
        };
        let known: Vec<(usize, Constraint)> = edges
            .iter()
            .enumerate()
            .filter_map(|(at, edge)| Some((at, constraint(*edge)?)))
            .collect();
        CheckResult::Violated(match known[..] {
            [(at, one)] => {
                edges.rotate_left(at);
                finding(one, &edges[1..])
            }
            _ => of_versions(versions, index, &Cycle { edges }, &constraint, &path),
        })
    }

    /// The path by which `constraint.other` is visible to the reader.
    fn path(
        &self,
        index: &AccessIndex<'_>,
        scope: Visibility,
        constraint: Constraint,
    ) -> Vec<Edge> {
        let seen = index.writer(constraint.other).unwrap_or(constraint.reader);
        match scope {
            Visibility::Atomic(scope) => path(index, scope, seen, constraint.reader),
            Visibility::Incremental(it) => guarantees::path(self.versions, index, it, constraint),
        }
    }
}
