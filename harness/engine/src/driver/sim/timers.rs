//! The timer queue of virtual time.

use std::collections::BTreeMap;

use crate::coordinator::event::Nanos;

/// Timers ordered by deadline, then by insertion, so that ties are deterministic.
pub(super) struct TimerQueue<T> {
    /// Boxed, because a B-tree moves its values and events are large.
    timers: BTreeMap<(Nanos, u64), Box<T>>,
    inserted: u64,
}

impl<T> TimerQueue<T> {
    pub fn new() -> Self {
        TimerQueue { timers: BTreeMap::new(), inserted: 0 }
    }

    pub fn insert(&mut self, deadline: Nanos, timer: T) {
        self.timers.insert((deadline, self.inserted), Box::new(timer));
        self.inserted += 1;
    }

    pub fn next_deadline(&self) -> Option<Nanos> {
        self.timers.first_key_value().map(|((deadline, _), _)| *deadline)
    }

    /// Removes the first timer, if it has expired.
    pub fn pop_expired(&mut self, now: Nanos) -> Option<T> {
        self.timers.first_entry().filter(|first| first.key().0 <= now).map(|first| *first.remove())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_expire_like_a_stable_sort() {
        proptest::proptest!(|(deadlines: Vec<u8>, now: u8)| {
            let mut queue = TimerQueue::new();
            let mut expected: Vec<usize> = (0..deadlines.len()).collect();
            for &timer in &expected {
                queue.insert(deadlines[timer].into(), timer);
            }
            expected.retain(|&timer| deadlines[timer] <= now);
            expected.sort_by_key(|&timer| deadlines[timer]);
            assert!(std::iter::from_fn(|| queue.pop_expired(now.into())).eq(expected));
        });
    }
}
