//! Finds two blocks such that real time forces each before the other.
//!
//! Zones are from Gibbons and Korach (see the [parent module](super)). The cost is a sort, which is
//! linear on nearly sorted input, plus a linear scan.

use super::Time;

/// The real-time constraints of a block.
#[derive(Clone, Copy, Debug)]
pub(super) struct Zone {
    /// The first completion of one of its calls.
    pub(super) first_completion: Time,
    /// The last invocation of one of its calls.
    pub(super) last_invocation: Time,
}

impl Zone {
    /// Whether real time forces this block before the other.
    fn precedes(self, other: Zone) -> bool {
        self.first_completion < other.last_invocation
    }
}

/// The indexes of two zones that each precede the other, in order of last invocation.
///
/// Write f for a zone's first completion and l for its last invocation. Zones are visited in order
/// of l. Zone Z precedes an earlier zone E exactly if f(Z) < l(E). The zones that Z precedes are
/// thus a suffix of the visited ones, and Z scans that suffix backwards for one that also precedes
/// Z.
///
/// The scans take linear time in total, because no zone is scanned twice. Proof: suppose that Y and
/// a later Z both scan E. Then f(Y) < l(E) <= l(Z), so Y precedes Z; and f(Z) < l(E) <= l(Y), so Z
/// precedes Y. Since Y lies between E and Z, the scan of Z returns at Y or sooner, before it
/// reaches E.
pub(super) fn contradiction(count: usize, zone: impl Fn(u32) -> Zone) -> Option<[u32; 2]> {
    let mut order: Vec<(Time, u32)> =
        (0..count as u32).map(|place| (zone(place).last_invocation, place)).collect();
    sort_nearly_sorted(&mut order);
    for (at, &(_, place)) in order.iter().enumerate() {
        let this = zone(place);
        let followers = order[..at]
            .iter()
            .rev()
            .take_while(|(invoked_at, _)| *invoked_at > this.first_completion);
        for &(_, earlier) in followers {
            if zone(earlier).precedes(this) {
                return Some([earlier, place]);
            }
        }
    }
    None
}

/// Insertion sort, with a fallback after a linear number of moves. The input is nearly sorted
/// because values are numbered by first appearance.
fn sort_nearly_sorted(order: &mut [(Time, u32)]) {
    const MOVES_PER_ITEM: usize = 8;
    let mut moves_left = order.len() * MOVES_PER_ITEM;
    for next in 1..order.len() {
        let mut at = next;
        while at > 0 && order[at - 1] > order[at] {
            if moves_left == 0 {
                order.sort_unstable();
                return;
            }
            moves_left -= 1;
            order.swap(at - 1, at);
            at -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn contradiction_agrees_with_all_pairs(
            moments in prop::collection::vec((0_u32..40, 0_u32..40), 0..12),
        ) {
            let zone = |place: u32| {
                let (first_completion, last_invocation) = moments[place as usize];
                Zone { first_completion, last_invocation }
            };
            let exclude = |one: u32, two: u32| {
                zone(one).precedes(zone(two)) && zone(two).precedes(zone(one))
            };
            let count = moments.len() as u32;
            let any = (0..count).any(|one| (0..one).any(|two| exclude(one, two)));
            let found = contradiction(moments.len(), zone);
            prop_assert_eq!(found.is_some(), any);
            if let Some([one, two]) = found {
                prop_assert!(exclude(one, two));
                prop_assert!(zone(one).last_invocation <= zone(two).last_invocation);
            }
        }

        #[test]
        fn sort_nearly_sorted_sorts_any_input(mut order: Vec<(Time, u32)>) {
            let mut expected = order.clone();
            expected.sort_unstable();
            sort_nearly_sorted(&mut order);
            prop_assert_eq!(order, expected);
        }
    }
}
