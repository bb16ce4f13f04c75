//! The order in which a configuration placed its calls, recorded only on request.
//!
//! A trail is a persistent linked list: configurations share their common prefix, so branching
//! takes constant time.

use std::rc::Rc;

/// The order so far, latest entry first.
#[derive(Clone, Default)]
pub(crate) struct Trail(Option<Rc<Node>>);

struct Node {
    entry: Entry,
    earlier: Trail,
}

/// One entry of a trail. Calls are identified by index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    /// The call was placed here. Overwrites are marked because hidden calls go directly before
    /// them.
    Placed { call: u32, overwrites: bool },
    /// The call completed without being placed. It belongs at the latest earlier point where its
    /// effect is hidden: directly before an overwrite, or at its [`Entry::Idle`].
    Hidden { call: u32 },
    /// The call could be placed here without a visible effect.
    Idle { call: u32 },
}

impl Trail {
    /// The size of a node, including its reference counts.
    pub(crate) const ENTRY_BYTES: u64 = size_of::<Node>() as u64 + 16;

    pub(crate) fn then(&self, entry: Entry) -> Trail {
        Trail(Some(Rc::new(Node { entry, earlier: self.clone() })))
    }

    /// The calls in linearization order.
    pub(crate) fn order(&self) -> Vec<u32> {
        let mut entries = Vec::new();
        let mut at = self;
        while let Some(node) = &at.0 {
            entries.push(node.entry);
            at = &node.earlier;
        }
        // Walk backwards. A hidden call is emitted at its `Idle` entry or after the next overwrite,
        // whichever comes first. The final reversal puts it before that overwrite.
        let mut backwards = Vec::with_capacity(entries.len());
        let mut hidden = Vec::new();
        for entry in entries {
            match entry {
                Entry::Hidden { call } => hidden.push(call),
                Entry::Idle { call } => {
                    if let Some(place) = hidden.iter().position(|&hidden| hidden == call) {
                        backwards.push(hidden.swap_remove(place));
                    }
                }
                Entry::Placed { call, overwrites } => {
                    backwards.push(call);
                    if overwrites {
                        backwards.append(&mut hidden);
                    }
                }
            }
        }
        backwards.append(&mut hidden);
        backwards.reverse();
        backwards
    }
}

impl Drop for Trail {
    /// Frees a long list without recursion, which would overflow the stack.
    fn drop(&mut self) {
        let mut next = self.0.take();
        while let Some(node) = next {
            next = Rc::into_inner(node).and_then(|mut node| node.earlier.0.take());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_calls_precede_the_overwrite() {
        let trail = Trail::default()
            .then(Entry::Placed { call: 1, overwrites: true })
            .then(Entry::Placed { call: 2, overwrites: false })
            .then(Entry::Placed { call: 3, overwrites: true })
            .then(Entry::Placed { call: 4, overwrites: false })
            .then(Entry::Hidden { call: 5 })
            .then(Entry::Placed { call: 6, overwrites: false });
        assert_eq!(trail.order(), [1, 2, 5, 3, 4, 6]);
    }

    #[test]
    fn hidden_calls_are_placed_where_they_were_no_ops() {
        let trail = Trail::default()
            .then(Entry::Placed { call: 1, overwrites: false })
            .then(Entry::Idle { call: 7 })
            .then(Entry::Idle { call: 5 })
            .then(Entry::Placed { call: 2, overwrites: false })
            .then(Entry::Hidden { call: 5 })
            .then(Entry::Placed { call: 3, overwrites: false });
        assert_eq!(trail.order(), [1, 5, 2, 3]);
    }

    #[test]
    fn a_long_trail_is_freed_without_recursion() {
        let mut trail = Trail::default();
        for call in 0..1_000_000 {
            trail = trail.then(Entry::Hidden { call });
        }
        drop(trail);
    }
}
