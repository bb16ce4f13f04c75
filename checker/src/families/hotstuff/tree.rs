//! The block tree. A block's name is a hash that covers its parent and QC, so the `block` events of
//! all correct nodes describe one tree.

use rustc_hash::FxHashMap;

use crate::families::event::clipped;
use crate::families::{Event, Malformed, Traces};

pub(super) struct Tree<'a>(FxHashMap<&'a str, Option<Link<'a>>>);

/// A block's parent, and the view of the QC that certifies the parent. Children of genesis have no
/// link.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Link<'a> {
    pub parent: &'a str,
    pub justify_view: u64,
}

impl<'a> Tree<'a> {
    pub fn of(traces: &'a Traces) -> Result<Tree<'a>, Malformed> {
        let mut links = FxHashMap::default();
        for event in traces.of_correct("block") {
            let link = match event.get("parent") {
                None => None,
                Some(_) => Some(Link {
                    parent: event.text("parent")?,
                    justify_view: event.number("justify_view")?,
                }),
            };
            if *links.entry(event.text("block")?).or_insert(link) != link {
                return Err(event.malformed("another event gives this block another parent or QC"));
            }
        }
        Ok(Tree(links))
    }

    /// A block's link to its parent. An unknown block is reported as an error in `event`.
    pub fn link(&self, block: &str, event: &Event) -> Result<Option<Link<'a>>, Malformed> {
        let missing = || format!("no correct node traced the block {}", clipped(block));
        self.0.get(block).copied().ok_or_else(|| event.malformed(&missing()))
    }

    /// Whether `ancestor` is the block or one of its ancestors.
    pub fn extends(
        &self,
        mut block: &'a str,
        ancestor: &str,
        event: &Event,
    ) -> Result<bool, Malformed> {
        for _ in 0..=self.0.len() {
            if block == ancestor {
                return Ok(true);
            }
            let Some(link) = self.link(block, event)? else { return Ok(false) };
            block = link.parent;
        }
        Err(event.malformed("the block's ancestors form a cycle"))
    }

    /// The block's grandparent, if the parent was certified in `view - 1` and the grandparent in
    /// `view - 2`. A vote for the block in `view` then locks the grandparent, and a QC for the
    /// block in `view` commits the grandparent.
    pub(crate) fn head_of_chain(
        &self,
        mut block: &'a str,
        view: u64,
        event: &Event,
    ) -> Result<Option<&'a str>, Malformed> {
        for distance in [1, 2] {
            match self.link(block, event)? {
                Some(link) if Some(link.justify_view) == view.checked_sub(distance) => {
                    block = link.parent;
                }
                _ => return Ok(None),
            }
        }
        Ok(Some(block))
    }
}
