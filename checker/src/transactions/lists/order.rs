//! The version order of each list, and the dependency edges that it implies.

use std::cell::OnceCell;
use std::rc::Rc;

use crate::transactions::access_index::{UNREAD, sessions};
use crate::transactions::graph::{Edge, Graph, Kind, Node, Span};
use crate::transactions::history::record::{
    Access, Branch, NO_BRANCH, Record, Status, Step, Version,
};

/// The version orders of a list-append history.
pub(crate) struct Lists<'a> {
    pub record: &'a Record,
    /// By element: its position in its list, or `UNREAD`.
    pub positions: Vec<u32>,
    /// By key: its version order.
    pub orders: Vec<Order>,
    /// By transaction: whether it committed, or one of its appends was read.
    pub took_effect: Vec<bool>,
    /// By transaction: the previous committed transaction of its process.
    pub before: Vec<Option<u32>>,
    /// The number of nodes, including virtual ones.
    nodes: u32,
    pub graph: OnceCell<Rc<Graph>>,
}

/// The version order of one key.
#[derive(Debug, Default)]
pub(crate) struct Order {
    /// The index of the key's longest [`Branch`] of reads, which defines the order.
    pub branch: u32,
    /// The usable elements of that branch (see [`Record::is_usable`]).
    pub elements: Vec<u32>,
    /// By prefix length: the number of usable elements. `None` if all elements are usable.
    counts: Option<Vec<u32>>,
    /// By branch: the length of its common prefix with the longest one.
    shared: Vec<u32>,
    /// The transactions with unread appends, in ascending order.
    unread: Vec<u32>,
    /// The first virtual node for `unread`.
    groups: Node,
    /// The first position whose writer aborted.
    pub aborted: Option<u32>,
    /// The first position whose value was never appended.
    pub garbage: Option<u32>,
    /// The first position that repeats an earlier value.
    pub repeated: Option<u32>,
}

impl Order {
    /// The number of usable elements in a read; `None` if the read is not a prefix of this order.
    pub fn count(&self, length: u32, branch: u32) -> Option<u32> {
        let is_here = branch == self.branch
            || self.shared.get(branch as usize).is_some_and(|shared| length <= *shared);
        let count = || self.counts.as_ref().map_or(length, |counts| counts[length as usize]);
        is_here.then(count)
    }
}

/// Whether an element has a unique writer, which aborted.
pub(crate) fn has_aborted(record: &Record, element: u32) -> bool {
    let element = record.elements[element as usize];
    !element.is_ambiguous
        && record.transactions[element.transaction as usize].status == Status::Aborted
}

impl<'a> Lists<'a> {
    pub fn new(record: &'a Record) -> Lists<'a> {
        let mut positions = vec![UNREAD; record.elements.len()];
        let mut took_effect: Vec<bool> =
            record.transactions.iter().map(|one| one.status == Status::Committed).collect();
        let mut orders = Vec::with_capacity(record.keys.len());

        for key in &record.keys {
            let longest = key.branches().max_by_key(|(branch, at)| {
                // The first branch wins a tie.
                (branch.list.len(), std::cmp::Reverse(*at))
            });
            let Some((longest, branch)) = longest else {
                orders.push(Order::default());
                continue;
            };

            let shares = |other: &Branch| {
                let same = other.list.iter().zip(&longest.list).take_while(|(a, b)| a == b);
                same.count() as u32
            };
            let shared = key.branches().map(|(branch, _)| shares(branch)).collect();

            let mut elements = Vec::with_capacity(longest.list.len());
            let mut counts: Option<Vec<u32>> = None;
            let (mut aborted, mut garbage, mut repeated) = (None, None, None);
            for (position, code) in longest.list.iter().enumerate() {
                let element = key.appended.get(code).copied();
                let is_first = element.is_some_and(|one| positions[one as usize] == UNREAD);
                if let Some(element) = element.filter(|_| is_first) {
                    positions[element as usize] = position as u32;
                    if record.is_usable(element) {
                        took_effect[record.elements[element as usize].transaction as usize] = true;
                        elements.push(element);
                    }
                }

                let anomaly = match element {
                    None if key.initial.get(position) == Some(code) => None,
                    None => Some(&mut garbage),
                    Some(element) if record.elements[element as usize].is_ambiguous => None,
                    Some(_) if !is_first => Some(&mut repeated),
                    Some(element) if has_aborted(record, element) => Some(&mut aborted),
                    Some(_) => None,
                };
                if let Some(anomaly) = anomaly {
                    anomaly.get_or_insert(position as u32);
                }

                if elements.len() <= position && counts.is_none() {
                    // All earlier elements were usable.
                    counts = Some((0..=position as u32).collect::<Vec<u32>>());
                }
                if let Some(counts) = &mut counts {
                    counts.push(elements.len() as u32);
                }
            }

            orders.push(Order {
                branch,
                elements,
                counts,
                shared,
                aborted,
                garbage,
                repeated,
                ..Order::default()
            });
        }

        let mut lists = Lists {
            record,
            positions,
            orders,
            took_effect,
            before: Vec::new(),
            nodes: 0,
            graph: OnceCell::new(),
        };
        lists.scan_other_branches();
        lists.find_unread();
        lists.before = sessions(record, &lists.took_effect);
        lists
    }

    /// Marks the writers of the elements in the other branches as having taken effect. A read
    /// proves this even if its order is incompatible.
    fn scan_other_branches(&mut self) {
        for (key, order) in self.record.keys.iter().zip(&self.orders) {
            for (branch, _) in key.branches().filter(|(_, at)| *at != order.branch) {
                for element in branch.list.iter().filter_map(|code| key.appended.get(code)) {
                    if self.record.is_usable(*element) {
                        let writer = self.record.elements[*element as usize].transaction;
                        self.took_effect[writer as usize] = true;
                    }
                }
            }
        }
    }

    /// Finds the unread appends, and allocates their virtual nodes.
    fn find_unread(&mut self) {
        for (step, transaction) in self.record.all_steps() {
            let Step::Append { key, element } = step else { continue };
            let order = &mut self.orders[key as usize];
            let is_unread = self.positions[element as usize] == UNREAD;
            let is_new = order.unread.last() != Some(&transaction);
            // With incompatible orders, the element may have been read in another branch.
            let is_compatible = self.record.keys[key as usize].branches().count() < 2;
            let is_usable =
                self.record.is_usable(element) && self.took_effect[transaction as usize];
            if is_unread && is_new && is_compatible && is_usable {
                order.unread.push(transaction);
            }
        }
        self.nodes = self.record.transactions.len() as Node;
        for order in &mut self.orders {
            order.groups = self.nodes;
            if order.unread.len() > 1 {
                self.nodes += 2 * order.unread.len() as Node;
            }
        }
    }

    /// A transaction that read one of this transaction's appends.
    pub(crate) fn reader_of(&self, transaction: u32) -> Option<u32> {
        self.record.steps_of(transaction).iter().find_map(|step| match *step {
            Step::Append { key, element } if self.positions[element as usize] != UNREAD => {
                let branch = self.orders[key as usize].branch;
                Some(self.record.keys[key as usize].branch(branch)?.reader)
            }
            _ => None,
        })
    }

    pub fn writer(&self, element: u32) -> u32 {
        self.record.elements[element as usize].transaction
    }

    /// For each key with several writers of unread elements: those writers.
    pub fn unread(&self) -> impl Iterator<Item = &[u32]> {
        self.orders.iter().map(|order| &order.unread[..]).filter(|unread| unread.len() > 1)
    }

    /// The dependency graph, with additional edges.
    pub(crate) fn graph_and(&self, more: &[Edge]) -> Graph {
        let spans = self.record.transactions.iter().zip(&self.took_effect);
        let spans = spans.map(|(one, took_effect)| match took_effect {
            true => Span { began: one.began, ended: one.ended },
            false => Span::NONE,
        });
        let mut spans: Vec<Span> = spans.collect();
        spans.resize(self.nodes as usize, Span::NONE);
        Graph::new(spans, |emit| {
            self.emit_edges(emit);
            more.iter().for_each(|edge| emit(*edge));
        })
    }

    fn emit_edges(&self, emit: &mut dyn FnMut(Edge)) {
        for (transaction, before) in (0..).zip(&self.before) {
            if let Some(before) = before {
                emit(Edge { from: *before, to: transaction, kind: Kind::Process });
            }
            if self.took_effect[transaction as usize] {
                for step in self.record.steps_of(transaction) {
                    match *step {
                        Step::Append { element, key } => {
                            self.emit_ww(transaction, key, element, emit)
                        }
                        Step::Read { .. } if self.record.excludes_reads(transaction) => {}
                        Step::Read { key, length, branch } => {
                            self.emit_wr_and_rw(transaction, key, length, branch, emit);
                        }
                        Step::ReadRegister { .. } => {}
                    }
                }
            }
        }

        for order in &self.orders {
            if let Some(last) = order.elements.last() {
                self.before_unread(self.writer(*last), order, Kind::Ww, emit);
            }
            if order.unread.len() < 2 {
                continue;
            }

            // There is a virtual node for each suffix and each prefix of `unread`. A writer in
            // `unread` can then reach all the others with two edges.
            let count = order.unread.len() as Node;
            for (at, transaction) in (0..).zip(&order.unread) {
                let (onward, back) = (order.groups + at, order.groups + count + at);
                let mut emit = |from, to| emit(Edge { from, to, kind: Kind::Virtual });
                emit(onward, *transaction);
                emit(back, *transaction);
                if at + 1 < count {
                    emit(onward, onward + 1);
                }
                if at > 0 {
                    emit(back, back - 1);
                }
            }
        }
    }

    /// Emits the ww edge from the writer of the preceding element.
    fn emit_ww(&self, transaction: u32, key: u32, element: u32, emit: &mut dyn FnMut(Edge)) {
        let position = self.positions[element as usize];
        let order = &self.orders[key as usize];
        if position == UNREAD || !self.record.is_usable(element) {
            return;
        }
        let Some(count) = order.count(position, order.branch).filter(|count| *count > 0) else {
            return;
        };
        let from = self.writer(order.elements[count as usize - 1]);
        if from != transaction {
            emit(Edge { from, to: transaction, kind: Kind::Ww });
        }
    }

    /// Emits a read's wr edge from the last writer, and its rw edge to the next one.
    fn emit_wr_and_rw(
        &self,
        to: u32,
        key: u32,
        length: u32,
        branch: u32,
        emit: &mut dyn FnMut(Edge),
    ) {
        let order = &self.orders[key as usize];
        let Some(count) = order.count(length, branch) else {
            if let Some(from) = self.last_writer(key, length, branch, to) {
                emit(Edge { from, to, kind: Kind::Wr });
            }
            return;
        };
        let others = self.without_own(order, count, to);
        if others > 0 {
            let from = self.writer(order.elements[others - 1]);
            emit(Edge { from, to, kind: Kind::Wr });
        }
        // A read that ends in the reader's own appends has no rw edge: the ww edges cover it.
        if others < count as usize {
            return;
        }
        match order.elements.get(others) {
            Some(next) if self.writer(*next) == to => {}
            Some(next) => emit(Edge { from: to, to: self.writer(*next), kind: Kind::Rw }),
            None => self.before_unread(to, order, Kind::Rw, emit),
        }
    }

    /// The length of a prefix of `count` elements, after removing the trailing elements that the
    /// transaction `of` appended.
    fn without_own(&self, order: &Order, count: u32, of: u32) -> usize {
        let is_other = |element: &u32| self.writer(*element) != of;
        order.elements[..count as usize].iter().rposition(is_other).map_or(0, |last| last + 1)
    }

    /// The version that a read observed, ignoring the reader's own trailing appends.
    pub fn version(&self, key: u32, length: u32, branch: u32, reader: u32) -> Option<Access> {
        if self.record.excludes_reads(reader) {
            return None;
        }
        let order = &self.orders[key as usize];
        let others = self.without_own(order, order.count(length, branch)?, reader);
        let first = self.record.elements.len() as Version + key;
        let version = others.checked_sub(1).map_or(first, |last| order.elements[last]);
        Some(Access { key, version })
    }

    /// The writer of the last element of an incompatible read, unless it is the reader.
    fn last_writer(&self, key: u32, length: u32, branch: u32, reader: u32) -> Option<u32> {
        if branch == NO_BRANCH {
            return None;
        }
        let key = &self.record.keys[key as usize];
        let list = &key.branch(branch)?.list[..length as usize];
        let last = key.appended.get(list.last()?).filter(|it| self.record.is_usable(**it))?;
        Some(self.writer(*last)).filter(|writer| *writer != reader)
    }

    /// Emits edges from a transaction to all other writers of unread elements.
    fn before_unread(&self, from: u32, order: &Order, kind: Kind, emit: &mut dyn FnMut(Edge)) {
        let count = order.unread.len() as Node;
        let mut emit = |to| emit(Edge { from, to, kind });
        match (&order.unread[..], order.unread.binary_search(&from)) {
            ([], _) => {}
            ([only], _) if *only == from => {}
            ([only], _) => emit(*only),
            (_, Err(_)) => emit(order.groups),
            (_, Ok(at)) => {
                let at = at as Node;
                if at + 1 < count {
                    emit(order.groups + at + 1);
                }
                if at > 0 {
                    emit(order.groups + count + at - 1);
                }
            }
        }
    }
}
