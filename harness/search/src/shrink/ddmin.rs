//! The ddmin algorithm of Zeller and Hildebrandt.
//!
//! It splits a failing list into n parts, and tests each part and then each complement. It
//! continues with the first candidate that fails, and doubles n if none does. Invariant: the
//! current list fails. Cost: O(len²) tests in the worst case. Unlike the paper's version, it tests
//! the empty list first, and passes all candidates of a round together so that they can run in
//! parallel.

/// Reduces `items`, which must fail, to a 1-minimal failing sublist: removing any single element
/// makes it pass.
///
/// `first_failing` returns the index of the first candidate that fails. It can end the search by
/// always returning `None`; the result then fails, but need not be minimal.
pub fn ddmin<T: Clone>(
    mut items: Vec<T>,
    mut first_failing: impl FnMut(&[Vec<T>]) -> Option<usize>,
) -> Vec<T> {
    if items.is_empty() || first_failing(&[Vec::new()]).is_some() {
        return Vec::new();
    }

    let mut parts = 2;
    while items.len() > 1 {
        parts = parts.min(items.len());
        let bounds: Vec<usize> = (0..=parts).map(|part| part * items.len() / parts).collect();
        let subsets = bounds.windows(2).map(|ends| items[ends[0]..ends[1]].to_vec());
        let subsets: Vec<Vec<T>> = if parts == 2 || parts < items.len() {
            subsets.collect()
        } else {
            // Skip the one-element subsets: they rarely fail, and would double the number of tests
            // in this round.
            Vec::new()
        };
        let complements = bounds
            .windows(2)
            .map(|ends| [&items[..ends[0]], &items[ends[1]..]].concat())
            .filter(|_| parts > 2);
        let candidates: Vec<Vec<T>> = subsets.into_iter().chain(complements).collect();
        match first_failing(&candidates) {
            Some(at) => {
                let is_complement =
                    candidates[at].len() * 2 > items.len() || parts > 2 && at >= parts;
                items = candidates[at].clone();
                parts = if is_complement { (parts - 1).max(2) } else { 2 };
            }
            None if parts == items.len() => break,
            None => parts = (parts * 2).min(items.len()),
        }
    }
    items
}

/// The candidates that [`sweep`] passes together.
const BATCH: usize = 8;

/// A cheaper [`ddmin`], whose result need not be 1-minimal. For each size of part, it tries once to
/// remove each part, starting with the last. It never tests the empty list.
///
/// Cost: O(k log len) tests if k elements cause the failure.
pub fn sweep<T: Clone>(
    mut items: Vec<T>,
    should_stop: &dyn Fn() -> bool,
    mut first_failing: impl FnMut(&[Vec<T>]) -> Option<usize>,
) -> Vec<T> {
    let mut size = items.len();
    while size > 1 {
        size = size.min(items.len()).div_ceil(2);
        let mut end = items.len();
        while end > 0 && size < items.len() && !should_stop() {
            let ends = Vec::from_iter((1..=end).rev().step_by(size).take(BATCH));
            let without =
                |end: &usize| [&items[..end.saturating_sub(size)], &items[*end..]].concat();
            let mut candidates = Vec::from_iter(ends.iter().map(without));
            let found = first_failing(&candidates);
            end = ends[found.unwrap_or(ends.len() - 1)].saturating_sub(size);
            items = found.map_or(items, |at| candidates.swap_remove(at));
        }
    }
    items
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn first(candidates: &[Vec<u32>], fails: impl Fn(&[u32]) -> bool) -> Option<usize> {
        candidates.iter().position(|candidate| fails(candidate))
    }

    proptest! {
        #[test]
        fn a_monotone_failure_shrinks_to_its_required_elements(
            length in 0u32..60,
            needed in prop::collection::btree_set(0u32..60, 0..6),
        ) {
            // A list fails if and only if it contains every element of `needed`.
            let needed: BTreeSet<u32> = needed.into_iter().filter(|item| *item < length).collect();
            let fails = |list: &[u32]| {
                let list: BTreeSet<u32> = list.iter().copied().collect();
                needed.is_subset(&list)
            };
            let minimal = ddmin((0..length).collect(), |candidates| first(candidates, fails));
            prop_assert_eq!(minimal, needed.into_iter().collect::<Vec<_>>());
        }

        #[test]
        fn a_sweep_finds_the_required_elements_in_few_tests(
            needed in prop::collection::btree_set(0u32..500, 1..6),
        ) {
            let tests = std::cell::Cell::new(0);
            let fails = |list: &[u32]| {
                tests.set(tests.get() + 1);
                needed.iter().all(|it| list.contains(it))
            };
            let kept = sweep((0..500).collect(), &|| false, |candidates| first(candidates, fails));
            prop_assert!(tests.get() <= 22 * needed.len(), "{} tests", tests.get());
            prop_assert_eq!(kept, Vec::from_iter(needed));
        }

        #[test]
        fn the_result_is_one_minimal_for_any_predicate(
            length in 1u32..24,
            salt in any::<u64>(),
        ) {
            // An arbitrary predicate, true of the whole list.
            let fails = |list: &[u32]| {
                let mixed = list.iter().fold(salt, |mixed, item| {
                    (mixed ^ u64::from(*item)).wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(23)
                });
                list.len() as u32 == length || mixed.is_multiple_of(3)
            };
            let minimal = ddmin((0..length).collect(), |candidates| first(candidates, fails));
            prop_assert!(fails(&minimal));
            for at in 0..minimal.len() {
                let without = [&minimal[..at], &minimal[at + 1..]].concat();
                prop_assert!(!fails(&without), "{:?} without {}", minimal, at);
            }
        }
    }

    #[test]
    fn a_refused_round_keeps_the_list_failing() {
        let mut left = 6;
        let minimal = ddmin((0..64).collect::<Vec<u32>>(), |candidates| {
            left -= 1;
            if left == 0 { None } else { first(candidates, |list| list.contains(&40)) }
        });
        assert!(minimal.contains(&40) && minimal.len() < 32, "{minimal:?}");
    }

    #[test]
    fn a_single_cause_takes_logarithmically_many_rounds() {
        let mut rounds = 0;
        let minimal = ddmin((0..1_024).collect::<Vec<u32>>(), |candidates| {
            rounds += 1;
            first(candidates, |list| list.contains(&777))
        });
        assert_eq!(minimal, [777]);
        assert!(rounds <= 12, "{rounds}");
    }
}
