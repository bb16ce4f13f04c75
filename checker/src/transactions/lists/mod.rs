//! Infers the version order and the dependencies of list-append histories.
//!
//! A read returns all earlier appends to its key, in order. The longest read of a key is therefore
//! a prefix of its version order. Unread elements, which no read returned, follow that prefix. The
//! ww, wr and rw edges connect neighbours in this order, so the graph is linear in the size of the
//! history. K. Kingsbury and P. Alvaro, "Elle: Inferring Isolation Anomalies from Experimental
//! Observations" (VLDB 2020), section 4.

mod divergent;
pub(super) mod explain;
pub(super) mod order;
pub(super) mod scan;
mod schedule;
pub(super) mod unread;

use std::rc::Rc;

use super::access_index::{AccessIndex, AccessTable, ListOrder};
use super::cycles::ShouldStop;
use super::graph::{Edge, Graph, Kind, Node};
use super::history::record::{Access, Record, Step};
use super::levels::anomalies::Report;
use super::levels::level::{CycleClass, Dependencies};
use super::reason::Reason;
use super::versions::{Resolution, Versions};
use crate::value::Value;
use order::Lists;

impl Versions for Lists<'_> {
    fn record(&self) -> &Record {
        self.record
    }

    fn anomalies(&self, report: Report<'_>) {
        scan::find(self, report);
    }

    fn lost_updates(&self, report: Report<'_>) {
        scan::lost_updates(self.record, report);
    }

    /// Reads fix the version order, so all levels share one graph.
    fn graph(&self, _: CycleClass) -> Rc<Graph> {
        Rc::clone(self.graph.get_or_init(|| Rc::new(self.graph_and(&[]))))
    }

    fn graph_with(&self, _: CycleClass, more: &[Edge]) -> Graph {
        self.graph_and(more)
    }

    fn certain_graph(&self, more: &[Edge]) -> Graph {
        self.graph_and(more)
    }

    fn total_order(&self, ranks: &[u32]) -> Vec<Edge> {
        let mut edges = Vec::new();
        for mut writers in self.unread().map(<[Node]>::to_vec) {
            writers.sort_unstable_by_key(|writer| ranks[*writer as usize]);
            let edge = |pair: &[Node]| Edge { from: pair[0], to: pair[1], kind: Kind::Ww };
            edges.extend(writers.windows(2).map(edge));
        }
        edges
    }

    fn read(&self, reader: u32, step: Step) -> Option<Access> {
        let Step::Read { key, length, branch } = step else { return None };
        self.version(key, length, branch, reader)
    }

    fn access_index(&self) -> AccessIndex<'_> {
        let record = self.record;
        let (mut reads, mut writes) = (AccessTable::default(), AccessTable::default());
        for (one, took_effect) in (0..).zip(&self.took_effect) {
            let (mut read, mut wrote): (Vec<Access>, Vec<Access>) = Default::default();
            for step in record.steps_of(one).iter().filter(|_| *took_effect) {
                match *step {
                    Step::Read { key, length, branch } => {
                        read.extend(self.version(key, length, branch, one));
                    }
                    Step::Append { key, element } if record.is_usable(element) => {
                        wrote.push(Access { key, version: element });
                    }
                    _ => {}
                }
            }
            wrote.reverse();
            reads.push(read);
            writes.push(wrote);
        }
        let mut before = vec![None; record.elements.len()];
        for pair in self.orders.iter().flat_map(|order| order.elements.windows(2)) {
            before[pair[1] as usize] = Some(pair[0]);
        }
        let list_order = Some(ListOrder { positions: self.positions.clone(), before });
        let took_effect = self.took_effect.clone();
        AccessIndex { record, took_effect, reads, writes, list_order, before: self.before.clone() }
    }

    fn resolve(&self, graph: &Graph, class: CycleClass, should_stop: ShouldStop<'_>) -> Resolution {
        match divergent::is_acyclic(self, class) {
            true => self.order_unread(graph, class, should_stop),
            false => Resolution::Undecided,
        }
    }

    /// The order of unread elements matters for snapshot isolation only.
    fn order_unread(
        &self,
        graph: &Graph,
        class: CycleClass,
        should_stop: ShouldStop<'_>,
    ) -> Resolution {
        match class.0 {
            Dependencies::Snapshots => unread::resolve(self, graph, class, should_stop),
            _ => Resolution::Holds,
        }
    }

    fn reason(&self, edge: Edge) -> Option<(Reason, Option<u32>)> {
        explain::of(self, edge)
    }

    fn step(&self, step: Step) -> Value {
        let record = self.record;
        let known = &record.keys[step.key() as usize];
        let key = record.codes.value(known.code);
        match step {
            Step::Append { element, .. } => {
                let code = record.elements[element as usize].code;
                Value::list(["append".into(), key, record.codes.value(code)])
            }
            Step::Read { length, branch, .. } => {
                let list = known.branch(branch);
                let list = list.map_or(&[][..], |branch| &branch.list[..length as usize]);
                let list = list.iter().map(|code| record.codes.value(*code));
                Value::list(["r".into(), key, Value::list(list)])
            }
            Step::ReadRegister { .. } => Value::list(["r".into(), key, Value::Null]),
        }
    }
}
