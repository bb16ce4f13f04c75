//! Infers the version order and the dependencies of histories on registers.
//!
//! A read reveals only the latest version, so the version order is partial, as in Elle's
//! rw-register analysis. Reads give the wr edges. A version precedes another if a transaction read
//! the first and wrote the second. From snapshot isolation upwards, [`inference`] also orders two
//! versions if the opposite order would close a proscribed cycle. Every cycle among these edges is
//! a violation. Acyclicity alone proves nothing, so [`real_time`] tries to find a schedule
//! quickly, and [`search`] decides the remaining cases.
//!
//! Read committed accepts any version order that agrees with the wr edges, and read uncommitted
//! accepts any at all, so neither needs a search.

pub(super) mod accesses;
pub(super) mod inference;
pub(super) mod real_time;
mod search;

use std::rc::Rc;

use rustc_hash::FxHashMap;

use super::access_index::{AccessIndex, AccessTable, sessions};
use super::cycles::ShouldStop;
use super::graph::{Edge, Graph, Kind, Node, Span};
use super::history::record::{Access, Record, Status, Step, Version};
use super::levels::anomalies::{Anomaly, Occurrence, Report};
use super::levels::level::{CycleClass, Dependencies, Order};
use super::reason::Reason;
use super::versions::{Basis, Inference, Resolution, Versions};
use crate::value::Value;
use accesses::Registers;

impl Registers<'_> {
    fn writes_key(&self, transaction: u32, key: u32) -> bool {
        self.writes(transaction).iter().any(|write| write.key == key)
    }

    /// Emits the ww and rw edges implied by `older` preceding `newer` in the version order.
    fn older(&self, older: Access, newer: Version, emit: &mut dyn FnMut(Edge)) {
        let Some(to) = self.writer(newer).filter(|_| older.version != newer) else { return };
        if let Some(from) = self.writer(older.version).filter(|from| *from != to) {
            emit(Edge { from, to, kind: Kind::Ww });
        }
        if self.readers[older.version as usize].is_empty() {
            return;
        }
        // The virtual node stands for the readers of `older` that do not write the key. Readers
        // that do write the key need direct edges, because `to` may be such a reader and must not
        // get an edge to itself. At most two of those readers get a direct edge.
        let from = self.took_effect.len() as Node + older.version;
        emit(Edge { from, to, kind: Kind::Virtual });
        let readers = &self.readers[older.version as usize];
        let updates = readers.iter().filter(|one| self.writes_key(**one, older.key)).take(2);
        for &from in updates.filter(|from| **from != to) {
            emit(Edge { from, to, kind: Kind::Rw });
        }
    }

    /// The graph with the inferences of [`Registers::infer`], and `more`.
    fn build(&self, dependencies: Dependencies, order: Option<Order>, more: &[Edge]) -> Graph {
        let span =
            |one: u32| if self.took_effect[one as usize] { self.span(one) } else { Span::NONE };
        let mut spans: Vec<Span> = (0..self.took_effect.len() as u32).map(span).collect();
        spans.resize(self.took_effect.len() + self.versions(), Span::NONE);
        Graph::new(spans, |emit| {
            self.emit_edges(dependencies, order, emit);
            more.iter().for_each(|edge| emit(*edge));
        })
    }

    fn emit_edges(
        &self,
        dependencies: Dependencies,
        order: Option<Order>,
        emit: &mut dyn FnMut(Edge),
    ) {
        let mut last: FxHashMap<i64, u32> = FxHashMap::default();
        for to in self.transactions() {
            for from in self.sources(to) {
                emit(Edge { from, to, kind: Kind::Wr });
            }
            let one = &self.record.transactions[to as usize];
            if let Some(from) = last.get(&one.process) {
                emit(Edge { from: *from, to, kind: Kind::Process });
            }
            if one.status == Status::Committed {
                last.insert(one.process, to);
            }
        }

        if dependencies < Dependencies::Snapshots {
            return;
        }
        for (version, readers) in (0..).zip(&self.readers) {
            let to = self.took_effect.len() as Node + version;
            for &from in readers {
                let key = self.reads(from).iter().find(|read| read.version == version);
                if key.is_some_and(|read| !self.writes_key(from, read.key)) {
                    emit(Edge { from, to, kind: Kind::Rw });
                }
            }
        }

        self.infer(order, &mut |older, newer, basis| match (basis, self.writer(newer)) {
            (Basis::Overwritten { reader }, Some(to)) => {
                emit(Edge { from: reader, to, kind: Kind::Rw })
            }
            _ => self.older(older, newer, emit),
        });
    }
}

impl Versions for Registers<'_> {
    fn record(&self) -> &Record {
        self.record
    }

    fn anomalies(&self, report: Report<'_>) {
        let record = self.record;

        // By key: the value that the transaction last wrote or read, and whether that access was a
        // read.
        let mut expected: FxHashMap<u32, (u64, bool)> = FxHashMap::default();
        for transaction in 0..record.transactions.len() as u32 {
            if record.transactions[transaction as usize].status != Status::Committed {
                continue;
            }

            expected.clear();
            let mut last_written = None;
            for step in record.steps_of(transaction) {
                match *step {
                    Step::Append { key, element } => {
                        last_written = Some(element);
                        expected.insert(key, (record.elements[element as usize].code, false));
                    }
                    Step::ReadRegister { key, slot } => {
                        let (_, code) = record.register_reads[slot as usize];
                        let element = record.keys[key as usize].appended.get(&code).copied();
                        let writer = element.map(|it| record.elements[it as usize].transaction);
                        let other = writer.filter(|writer| *writer != transaction);
                        let value = Some(code);
                        let occurrence = |anomaly| Occurrence {
                            anomaly,
                            key,
                            transaction,
                            other,
                            element,
                            value,
                        };

                        let is_known = expected.get(&key);
                        let is_own = element.is_some() && other.is_none();
                        if let Some((known, is_read)) = is_known
                            && *known != code
                        {
                            report(occurrence(if *is_read {
                                Anomaly::FuzzyRead
                            } else {
                                Anomaly::Internal
                            }));
                        }

                        let is_unique = |it: u32| !record.elements[it as usize].is_ambiguous;
                        if is_own && element > last_written && element.is_some_and(is_unique) {
                            report(occurrence(Anomaly::FutureRead));
                        }
                        expected.insert(key, (code, true));

                        match element.map(|element| record.elements[element as usize]) {
                            None if record.keys[key as usize].initial != [code] => {
                                report(occurrence(Anomaly::GarbageRead))
                            }
                            Some(one) if other.is_some() && !one.is_ambiguous => {
                                let writer = &record.transactions[one.transaction as usize];
                                if writer.status == Status::Aborted {
                                    report(occurrence(Anomaly::G1a));
                                } else if one.is_intermediate {
                                    report(occurrence(Anomaly::G1b));
                                }
                            }
                            _ => {}
                        }
                    }
                    Step::Read { .. } => {}
                }
            }
        }
    }

    fn lost_updates(&self, report: Report<'_>) {
        let mut updates: FxHashMap<Version, u32> = FxHashMap::default();
        for transaction in self.transactions() {
            for read in self.reads(transaction) {
                let write = self.writes(transaction).iter().find(|write| write.key == read.key);
                let Some(write) = write else { continue };
                if let Some(other) = updates.insert(read.version, transaction) {
                    let (other, element) = (Some(other), Some(write.version));
                    let base = Occurrence::new(Anomaly::LostUpdate, read.key, transaction);
                    report(Occurrence { other, element, ..base });
                }
            }
        }
    }

    fn graph(&self, class: CycleClass) -> Rc<Graph> {
        Rc::new(self.graph_with(class, &[]))
    }

    fn graph_with(&self, class: CycleClass, more: &[Edge]) -> Graph {
        self.build(class.0, Some(class.1), more)
    }

    fn certain_graph(&self, more: &[Edge]) -> Graph {
        self.build(Dependencies::All, None, more)
    }

    fn total_order(&self, ranks: &[u32]) -> Vec<Edge> {
        let mut edges = Vec::new();
        let mut overwriters = vec![None; self.versions()];
        for (key, mut writes) in (0..).zip(self.writers.iter().cloned()) {
            writes.sort_by_key(|write| self.writer(write.version).map(|it| ranks[it as usize]));
            let mut older = self.first(key);
            for Access { version, .. } in writes {
                overwriters[older as usize] = self.writer(version);
                let writers = self.writer(older).zip(self.writer(version));
                edges.extend(writers.map(|(from, to)| Edge { from, to, kind: Kind::Ww }));
                older = version;
            }
        }
        for from in self.transactions() {
            for read in self.all_reads(from) {
                let to = overwriters[read.version as usize].filter(|to| *to != from);
                edges.extend(to.map(|to| Edge { from, to, kind: Kind::Rw }));
            }
        }
        edges
    }

    fn inferences(&self, edges: &[Edge], order: Order) -> Vec<Option<Inference>> {
        self.explain(edges, order)
    }

    fn read(&self, reader: u32, step: Step) -> Option<Access> {
        self.external_read(reader, step)
    }

    fn access_index(&self) -> AccessIndex<'_> {
        let (mut reads, mut writes) = (AccessTable::default(), AccessTable::default());
        for one in 0..self.took_effect.len() as u32 {
            // A read of its own later write is reported as a future read instead.
            let is_external = |read: &Access| self.writer(read.version) != Some(one);
            reads.push(self.reads(one).iter().copied().filter(is_external).collect());
            writes.push(self.writes(one).to_vec());
        }
        let (record, took_effect) = (self.record, self.took_effect.clone());
        let before = sessions(record, &took_effect);
        AccessIndex { record, took_effect, reads, writes, list_order: None, before }
    }

    fn resolve(&self, _: &Graph, class: CycleClass, should_stop: ShouldStop<'_>) -> Resolution {
        let parts = match class {
            (Dependencies::Writes | Dependencies::Reads, _) => return Resolution::Holds,
            (Dependencies::Snapshots, Order::RealTime) => real_time::SNAPSHOTS,
            (Dependencies::All, Order::RealTime) => real_time::SERIAL,
            _ => return Resolution::Undecided,
        };
        let schedule = real_time::schedule(self, parts, should_stop);
        schedule.map_or(Resolution::Undecided, Resolution::Scheduled)
    }

    fn search(&self, class: CycleClass, steps_max: u64, should_stop: ShouldStop<'_>) -> Resolution {
        search::decide(self, class, steps_max, should_stop)
    }

    fn reason(&self, edge: Edge) -> Option<(Reason, Option<u32>)> {
        let Edge { from, to, kind } = edge;
        let record = self.record;
        let key = |key: u32| record.codes.value(record.keys[key as usize].code);
        let value = |access: Access| record.value(access.key, access.version);
        Some(match kind {
            Kind::Wr => {
                let read = self
                    .all_reads(to)
                    .into_iter()
                    .find(|it| self.writer(it.version) == Some(from))?;
                (Reason::WasRead { key: key(read.key), value: value(read) }, None)
            }
            Kind::Ww | Kind::Rw => {
                let before = if kind == Kind::Ww { self.writes(from) } else { self.reads(from) };
                let written = |one: &Access| {
                    let is_other =
                        |write: &&Access| write.key == one.key && write.version != one.version;
                    Some((*one, *self.writes(to).iter().find(is_other)?))
                };
                let (older, newer) = before.iter().find_map(written)?;
                let (older_value, newer_value) = (value(older), value(newer));
                let key = key(older.key);
                let reason = match kind {
                    Kind::Ww => Reason::IsOlder { key, older: older_value, newer: newer_value },
                    _ => Reason::ReadOlder { key, older: older_value, newer: newer_value },
                };
                (reason, None)
            }
            Kind::Process => (Reason::SameProcess, None),
            Kind::RealTime => (Reason::EndedBefore, None),
            Kind::Virtual => return None,
        })
    }

    fn step(&self, step: Step) -> Value {
        let record = self.record;
        let key = |key: u32| record.codes.value(record.keys[key as usize].code);
        match step {
            Step::Append { key: of, element } => {
                let code = record.elements[element as usize].code;
                Value::list(["w".into(), key(of), record.codes.value(code)])
            }
            Step::ReadRegister { key: of, slot } => {
                let (_, code) = record.register_reads[slot as usize];
                Value::list(["r".into(), key(of), record.codes.value(code)])
            }
            Step::Read { key: of, .. } => Value::list(["r".into(), key(of), Value::Null]),
        }
    }
}
