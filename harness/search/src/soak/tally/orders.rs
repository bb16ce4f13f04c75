//! The order of the failures within each run, and the rows of a soak's table that follow from it.
//!
//! One bug violates many checks, but mostly the same one first. A failure therefore gets a row if it
//! was the earliest of some run. Any other one is listed under the rows that it followed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use judge::triage::known::Part;

use super::groups::GroupKey;
use crate::soak::store::log::Record;

/// The failures of a run, the earliest first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Order {
    keys: Vec<GroupKey>,
    /// The first this many have the same time.
    earliest: usize,
}

/// The runs with each order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Orders(BTreeMap<Order, BTreeSet<u64>>);

/// For each failure without a row: the rows that it followed, the most frequent first.
pub type Followers<'a> = BTreeMap<&'a GroupKey, Vec<&'a GroupKey>>;

impl Orders {
    pub(crate) fn add(&mut self, record: &Record, parts: &[Part<'_>]) {
        let place =
            |key: &GroupKey| record.causes.iter().position(|it| it.signature == key.signature);
        let mut keys =
            Vec::from_iter(BTreeSet::from_iter(parts.iter().map(|it| GroupKey::of(*it))));
        keys.sort_by_cached_key(place);

        let earliest = keys.iter().take_while(|it| place(it) <= Some(record.ties)).count().max(1);
        if !keys.is_empty() {
            self.0.entry(Order { keys, earliest }).or_default().insert(record.run);
        }
    }

    /// `counts` says whether a failure keeps the soak from passing. Such a one is listed only under
    /// another that does, so that a red night has a red row.
    pub fn followers(&self, counts: impl Fn(&GroupKey) -> bool) -> Followers<'_> {
        let mut firsts: BTreeMap<&GroupKey, usize> = BTreeMap::new();
        for (order, runs) in &self.0 {
            order.keys[..order.earliest]
                .iter()
                .for_each(|it| *firsts.entry(it).or_default() += runs.len());
        }

        let mut rows = BTreeSet::new();
        let mut followed: BTreeMap<&GroupKey, BTreeMap<&GroupKey, usize>> = BTreeMap::new();
        for (Order { keys, earliest }, runs) in &self.0 {
            let Some(first) = keys[..*earliest].iter().min_by_key(|it| Reverse(firsts[it])) else {
                continue;
            };
            let first_counting = [first].into_iter().chain(keys).find(|it| counts(it));
            for key in keys {
                match if counts(key) { first_counting } else { Some(first) } {
                    // An entry that no longer accepts its failure calls for a decision of its own.
                    Some(row) if row != key && !(key.is_known && counts(key)) => {
                        *followed.entry(key).or_default().entry(row).or_default() += runs.len();
                    }
                    _ => _ = rows.insert(key),
                }
            }
        }

        let by_frequency = |(key, rows): (_, BTreeMap<_, usize>)| {
            let mut all = Vec::from_iter(rows);
            all.sort_by_key(|(_, runs)| Reverse(*runs));
            (key, all.into_iter().map(|(row, _)| row).collect())
        };
        followed.into_iter().filter(|(key, _)| !rows.contains(key)).map(by_frequency).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Each run is its failures as letters, and the number of the earliest. Capitals are accepted.
    fn orders(runs: &[(&str, usize)]) -> Orders {
        let key = |it: char| GroupKey {
            is_known: it.is_uppercase(),
            signature: it.to_string().as_str().into(),
        };
        let mut all = Orders::default();
        for (run, (keys, earliest)) in (0..).zip(runs) {
            let order = Order { keys: keys.chars().map(key).collect(), earliest: *earliest };
            all.0.entry(order).or_default().insert(run);
        }
        all
    }

    fn listed(runs: &[(&str, usize)]) -> Vec<String> {
        let all = orders(runs);
        let line = |(key, rows): (&GroupKey, Vec<&GroupKey>)| {
            format!(
                "{} after {}",
                key.signature,
                String::from_iter(rows.iter().map(|it| it.signature.to_string()))
            )
        };
        all.followers(|it| !it.is_known).into_iter().map(line).collect()
    }

    #[test]
    fn only_a_failure_that_was_never_the_earliest_has_no_row() {
        assert_eq!(listed(&[("abc", 1), ("bc", 1), ("bc", 1)]), ["c after ba"]);
        assert_eq!(
            listed(&[("ab", 2), ("b", 1)]),
            ["a after b"],
            "a tie goes to the most frequent"
        );
        assert_eq!(listed(&[("ab", 2)]), ["b after a"]);
        assert_eq!(listed(&[("AbcD", 1)]), ["c after b", "D after A"]);
    }

    proptest! {
        #[test]
        fn each_run_has_a_row_and_a_red_run_a_red_one(
            runs in prop::collection::vec((prop::sample::subsequence(&['a', 'b', 'c', 'd', 'X', 'Y'][..], 1..=6).prop_shuffle(), 0..6_usize), 1..9),
        ) {
            let texts = Vec::from_iter(runs.iter().map(|(keys, _)| String::from_iter(keys)));
            let runs = Vec::from_iter(texts.iter().zip(&runs).map(|(text, (_, tie))| (&**text, 1 + tie % text.len())));
            let all = orders(&runs);
            let followers = all.followers(|it| !it.is_known);

            for Order { keys, earliest } in all.0.keys() {
                let has_row = |it: &GroupKey| !followers.contains_key(it);
                prop_assert!(keys[..*earliest].iter().any(has_row));
                prop_assert!(keys.iter().all(|it| it.is_known) || keys.iter().any(|it| !it.is_known && has_row(it)));
            }
            prop_assert!(followers.values().flatten().all(|it| !followers.contains_key(it)));
        }
    }
}
