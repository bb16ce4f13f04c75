//! Checkpoints, links, and the block tree that the `propose` events of all nodes describe.

use std::collections::BTreeMap;
use std::fmt;

use rustc_hash::FxHashMap;

use crate::families::event::clipped;
use crate::families::{Event, Malformed, Traces};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Checkpoint<'a> {
    pub epoch: u64,
    pub block: &'a str,
}

/// Links sort by source first, so a link to a checkpoint precedes the links from that checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Link<'a> {
    pub source: Checkpoint<'a>,
    pub target: Checkpoint<'a>,
}

/// The height and the parent of each block.
pub(super) struct Tree<'a>(FxHashMap<&'a str, (u64, &'a str)>);

/// Two finalised checkpoints on different branches, each with its `finalise` event.
pub(super) type Conflict<'a> = [(Checkpoint<'a>, &'a Event); 2];

impl<'a> Link<'a> {
    /// The link of an `attest`, `justify` or `finalise`.
    pub fn of(event: &'a Event) -> Result<Link<'a>, Malformed> {
        let end = |block, epoch| {
            Ok(Checkpoint { epoch: event.number(epoch)?, block: event.text(block)? })
        };
        Ok(Link { source: end("source", "source_epoch")?, target: end("target", "target_epoch")? })
    }
}

impl<'a> Tree<'a> {
    pub fn of(traces: &'a Traces) -> Result<Tree<'a>, Malformed> {
        let mut blocks = FxHashMap::default();
        for event in traces.of_all("propose") {
            let place = (event.number("slot")?, event.text("parent")?);
            if *blocks.entry(event.text("value")?).or_insert(place) != place {
                return Err(event.malformed("the block was proposed at another place in the tree"));
            }
        }
        Ok(Tree(blocks))
    }

    /// `None` for the root, and for a block without a `propose` event.
    pub fn parent(&self, block: &str) -> Option<&'a str> {
        self.0.get(block).map(|place| place.1)
    }

    /// Whether `later` is `earlier` or a descendant. An unknown block is reported as an error in
    /// `event`.
    pub fn descends(
        &self,
        later: Checkpoint<'a>,
        earlier: Checkpoint<'a>,
        event: &Event,
    ) -> Result<bool, Malformed> {
        let place = |block| {
            let unknown = || event.malformed(&format!("no node proposed {}", clipped(block)));
            self.0.get(block).copied().ok_or_else(unknown)
        };
        let floor = if earlier.epoch == 0 { 0 } else { place(earlier.block)?.0 };
        let (mut block, mut ceiling) = (later.block, None);
        while block != earlier.block {
            let (height, parent) = place(block)?;
            if ceiling.is_some_and(|ceiling| height >= ceiling) {
                return Err(event.malformed("a block is not higher than its parent"));
            }
            // Stop one level early: the parent may be the root, which has no `propose`.
            if height <= floor.saturating_add(1) {
                return Ok(parent == earlier.block);
            }
            (block, ceiling) = (parent, Some(height));
        }
        Ok(true)
    }
}

/// The lowest conflict among the checkpoints that correct nodes finalised.
pub(super) fn conflict(traces: &Traces) -> Result<Option<Conflict<'_>>, Malformed> {
    let mut finalised = BTreeMap::new();
    for event in traces.of_correct("finalise") {
        finalised.entry(Link::of(event)?.source).or_insert(event);
    }
    let finalised = Vec::from_iter(finalised);
    let tree = Tree::of(traces)?;
    let mut undecided = None;
    for (&earlier, &later) in finalised.iter().zip(finalised.iter().skip(1)) {
        if earlier.0.epoch == later.0.epoch {
            return Ok(Some([earlier, later]));
        }
        match tree.descends(later.0, earlier.0, later.1) {
            Ok(true) => {}
            Ok(false) => return Ok(Some([earlier, later])),
            Err(problem) => undecided = undecided.or(Some(problem)),
        }
    }
    undecided.map_or(Ok(None), Err)
}

impl fmt::Display for Checkpoint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (epoch {})", clipped(self.block), self.epoch)
    }
}

impl fmt::Display for Link<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} -> {}", self.source, self.target)
    }
}
