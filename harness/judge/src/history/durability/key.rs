//! Decides from the final reads of one key whether a write was lost, or the nodes disagree.
//!
//! A replica may merely lag, so a final read proves a loss or a divergence only if it was invoked
//! after the deadline for convergence.

use std::collections::{BTreeMap, BTreeSet};

use checker::value::Value;

use crate::history::accesses::Access;

#[derive(Default)]
pub struct Key {
    /// The values of all writes to a register. Any of them may win, because stores resolve
    /// conflicts differently.
    pub written: BTreeSet<Value>,
    /// Every acknowledged append, or a register's last acknowledged write. In the end it also has
    /// the writes in `observed`.
    pub acknowledged: Vec<Access>,
    /// By value: the writes of transactions that are pending or indeterminate.
    pub indeterminate: BTreeMap<Value, Access>,
    /// By value: the first committed read that returned such a write, which has thus taken effect.
    pub observed: BTreeMap<Value, Access>,
    /// By element: the line since which all reads have lacked an append that has taken effect.
    pub lacking_since: BTreeMap<Value, u64>,
    /// The last final read at each node. Until there is one, `None` has the last read at any node.
    pub reads: BTreeMap<Option<String>, Access>,
    /// The first read of `write-verify` that returned a number which no client had tried to write.
    pub unwritten: Option<Access>,
    /// By node: the line since which all final reads of `write-verify` have lacked the key.
    pub missing_since: BTreeMap<String, u64>,
}

pub enum Anomaly<'a> {
    /// No node that answered has this write, which is the first of `count`.
    Lost { write: &'a Access, count: usize },
    /// Some node has each append, but no node has all. This is the first of `count` that one lacks.
    Split { write: &'a Access, count: usize },
    /// The nodes disagree on a register, or on this element of a list.
    Diverged { write: &'a Access, element: Option<&'a Value> },
}

impl Anomaly<'_> {
    pub fn write(&self) -> &Access {
        let (Anomaly::Lost { write, .. }
        | Anomaly::Split { write, .. }
        | Anomaly::Diverged { write, .. }) = self;
        write
    }
}

pub enum State<'a> {
    Confirmed,
    Unconfirmed,
    Violated(Vec<Anomaly<'a>>),
}

impl Key {
    /// Notes which writes a committed read shows, and which appends it lacks.
    pub fn observe_read(&mut self, read: &Access, is_list: bool, is_committed: bool) {
        let shown = if is_list { element_set(read) } else { [&read.value].into() };
        for &value in shown.iter().filter(|it| is_committed && self.indeterminate.contains_key(it))
        {
            self.observed.entry(value.clone()).or_insert_with(|| read.clone());
        }
        if !is_list {
            return;
        }

        let acknowledged = self.acknowledged.iter().map(|it| (&it.value, it));
        for (element, proof) in acknowledged.chain(&self.observed) {
            if shown.contains(element) {
                self.lacking_since.remove(element);
            } else if proof.lines[1] < read.lines[0] {
                self.lacking_since.entry(element.clone()).or_insert(read.lines[0]);
            }
        }
    }

    /// The reads that were invoked after the deadline. Only they prove anything wrong.
    fn late_reads(&self, deadline_ns: Option<u64>) -> impl Iterator<Item = &Access> {
        self.reads.values().filter(move |it| deadline_ns.is_some_and(|at| it.invoked_ns >= at))
    }

    pub fn state_of_register(&self, deadline_ns: Option<u64>) -> State<'_> {
        let all = BTreeSet::from_iter(self.reads.values().map(|it| &it.value));
        let late = BTreeSet::from_iter(self.late_reads(deadline_ns).map(|it| &it.value));
        let has_survived = all.iter().any(|it| self.written.contains(it));
        let is_missing = late.iter().any(|it| !self.written.contains(it));

        let write = &self.acknowledged[0];
        if is_missing && !has_survived {
            State::Violated(vec![Anomaly::Lost { write, count: 1 }])
        } else if is_missing || late.len() > 1 {
            State::Violated(vec![Anomaly::Diverged { write, element: None }])
        } else if has_survived && all.len() == 1 {
            State::Confirmed
        } else {
            State::Unconfirmed
        }
    }

    /// Lists are compared as sets, because the isolation level judges their order.
    pub fn state_of_list(&self, deadline_ns: Option<u64>) -> State<'_> {
        let all = Vec::from_iter(self.reads.values().map(element_set));
        let late = Vec::from_iter(self.late_reads(deadline_ns).map(element_set));

        // The appends that a late read lacks: another node has them, or none does.
        let missing = self.acknowledged.iter().filter(|it| does_any_lack(&late, &it.value));
        let (elsewhere, lost): (Vec<&Access>, Vec<&Access>) =
            missing.partition(|it| all.iter().any(|list| list.contains(&it.value)));
        let has_complete_copy =
            all.iter().any(|list| self.acknowledged.iter().all(|it| list.contains(&it.value)));

        let mut anomalies = Vec::new();
        if let Some(&write) = lost.first() {
            anomalies.push(Anomaly::Lost { write, count: lost.len() });
        }
        if let Some(&write) = elsewhere.first() {
            anomalies.push(match has_complete_copy || !lost.is_empty() {
                true => Anomaly::Diverged { write, element: Some(&write.value) },
                false => Anomaly::Split { write, count: elsewhere.len() },
            });
        } else if let Some(&element) = late.iter().flatten().find(|it| does_any_lack(&late, it)) {
            // An indeterminate append must take effect at all nodes or at none.
            anomalies
                .push(Anomaly::Diverged { write: &self.acknowledged[0], element: Some(element) });
        }

        if !anomalies.is_empty() {
            State::Violated(anomalies)
        } else if has_complete_copy && all.iter().all(|it| *it == all[0]) {
            State::Confirmed
        } else {
            State::Unconfirmed
        }
    }
}

fn element_set(read: &Access) -> BTreeSet<&Value> {
    read.elements().iter().collect()
}

fn does_any_lack(lists: &[BTreeSet<&Value>], element: &Value) -> bool {
    lists.iter().any(|it| !it.contains(element))
}
