//! The steps of the search's reasoning, and the text of a refutation.

use std::collections::BTreeSet;

use super::points::Points;
use super::precedence::Point;
use crate::transactions::history::record::Version;
use crate::transactions::versions::Resolution;

/// A longer refutation is explained by its last steps only.
const EXPLAINED_MAX: usize = 12;

/// An order of two versions of a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct WriteOrder {
    pub key: u32,
    pub older: Version,
    pub newer: Version,
}

impl WriteOrder {
    pub fn reversed(self) -> WriteOrder {
        WriteOrder { key: self.key, older: self.newer, newer: self.older }
    }
}

/// An order that holds if some guesses do. Lemmas refer to earlier ones by index.
pub(super) struct Lemma {
    pub order: WriteOrder,
    /// The guesses, in ascending order. A guess lists only itself.
    pub guesses: Vec<u32>,
    /// The cycle that the opposite order would close, if that is the reason.
    pub cycle: Vec<Point>,
    /// The lemmas that this one follows from.
    pub premises: Vec<u32>,
}

/// Two lemmas with opposite orders, which depend on no guess.
pub(super) struct Contradiction(pub [u32; 2]);

impl Contradiction {
    /// The transactions that the contradiction follows from, and its derivation.
    pub fn explain(self, lemmas: &[Lemma], points: Points<'_>) -> Resolution {
        let Contradiction(last) = self;
        let (mut open, mut used) = (last.to_vec(), BTreeSet::new());
        while let Some(id) = open.pop() {
            if used.insert(id) {
                open.extend(&lemmas[id as usize].premises);
            }
        }
        let used = Vec::from_iter(used.into_iter().map(|id| &lemmas[id as usize]));

        let named = BTreeSet::from_iter(used.iter().flat_map(|lemma| {
            let versions = [lemma.order.older, lemma.order.newer];
            let writers = versions.into_iter().filter_map(|it| points.registers.writer(it));
            writers.chain(lemma.transactions(points))
        }));
        let named = Vec::from_iter(named);

        let certain = Vec::from_iter(used.into_iter().filter(|lemma| lemma.guesses.is_empty()));
        let explained = &certain[certain.len().saturating_sub(EXPLAINED_MAX)..];
        let steps = Vec::from_iter(explained.iter().map(|lemma| lemma.sentence(points, &named)));
        let why = format!("every order of the writes closes a cycle: {}", steps.join("; "));
        Resolution::NoOrder(named, why)
    }
}

impl Lemma {
    /// The transactions of the cycle.
    fn transactions(&self, points: Points<'_>) -> Vec<u32> {
        let actions = self.cycle.iter().filter_map(|point| points.action(*point));
        let mut transactions = Vec::from_iter(actions.map(|(one, _)| one));
        transactions.dedup();
        transactions
    }

    /// Labels each transaction by its index in `named`, which is sorted.
    fn sentence(&self, points: Points<'_>, named: &[u32]) -> String {
        let (record, WriteOrder { key, older, newer }) = (points.registers.record, self.order);
        let label = |one: &u32| format!("T{}", named.partition_point(|it| it <= one));
        let version = |version| match record.writer(version) {
            Some(writer) => format!("{}'s {}", label(&writer), record.value(key, version)),
            None => format!("the initial {}", record.value(key, version)),
        };

        let cycle = self.transactions(points);
        let otherwise = match cycle.first() {
            Some(first) => {
                let labels = Vec::from_iter(cycle.iter().chain([first]).map(label));
                format!(", or else {}", labels.join(" -> "))
            }
            None if self.premises.is_empty() => String::new(),
            None => ", or else the other writes have no order".to_owned(),
        };
        let key = record.codes.value(record.keys[key as usize].code);
        format!("in {key}, {} must precede {}{otherwise}", version(older), version(newer))
    }
}
