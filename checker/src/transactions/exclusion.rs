//! The accesses that are blamed for anomalies, and that the search for further ones ignores.

use super::graph::{Edge, Kind, Node};
use super::history::record::{Excluded, Record};

/// The excluded part of each transaction.
#[derive(Clone, Debug)]
pub(crate) struct Exclusions {
    parts: Vec<Excluded>,
    has_registers: bool,
}

impl Exclusions {
    pub fn none(record: &Record) -> Exclusions {
        let parts = vec![Excluded::Nothing; record.transactions.len()];
        Exclusions { parts, has_registers: record.has_registers }
    }

    pub fn transactions(&self) -> Node {
        self.parts.len() as Node
    }

    pub fn of(&self, node: Node) -> Excluded {
        self.parts.get(node as usize).copied().unwrap_or(Excluded::Nothing)
    }

    pub fn add(&mut self, transaction: Node, part: Excluded) {
        self.parts[transaction as usize] = part.max(self.of(transaction));
    }

    pub fn extend(&mut self, other: &Exclusions) {
        (0..).zip(&other.parts).for_each(|(transaction, part)| self.add(transaction, *part));
    }

    /// Breaks a cycle. Reads are blamed where possible, because a write may also take part in the
    /// anomalies of other readers.
    pub fn blame(&mut self, cycle: &[Edge]) {
        // The ww edges of registers are inferred from reads that need not be on the cycle.
        let suspects = match self.has_registers {
            true => [Kind::Rw, Kind::Ww, Kind::Wr],
            false => [Kind::Rw, Kind::Wr, Kind::Ww],
        };
        let blamed = suspects.into_iter().find(|kind| cycle.iter().any(|it| it.kind == *kind));

        for edge in cycle.iter().filter(|it| Some(it.kind) == blamed) {
            match edge.kind {
                Kind::Rw => self.add(edge.from, Excluded::Reads),
                Kind::Wr => self.add(edge.to, Excluded::Reads),
                _ => [edge.from, edge.to].into_iter().for_each(|it| self.add(it, Excluded::All)),
            }
        }
    }

    /// Whether an edge rests on no excluded access.
    pub fn keeps(&self, edge: Edge) -> bool {
        let (from, to) = (self.of(edge.from), self.of(edge.to));
        match edge.kind {
            Kind::Process | Kind::RealTime => true,
            _ if from.max(to) == Excluded::All => false,
            Kind::Rw => from == Excluded::Nothing,
            Kind::Wr => to == Excluded::Nothing,
            Kind::Ww | Kind::Virtual => true,
        }
    }

    pub fn apply(&self, record: &mut Record) {
        for (transaction, part) in record.transactions.iter_mut().zip(&self.parts) {
            transaction.excluded = *part;
        }
    }
}
