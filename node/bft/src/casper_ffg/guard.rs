//! Slashing protection: the two Casper Commandments (figure 2), checked against earlier votes.

use super::messages::Link;
use super::{Cx, bugs};

/// This validator's votes whose targets are above the finalised checkpoint. Older votes cannot
/// conflict with a new vote, because a new vote's source is never below that checkpoint.
#[derive(Default)]
pub struct Guard(Vec<Span>);

/// The epochs of a vote.
#[derive(Clone, Copy)]
struct Span {
    source: u64,
    target: u64,
}

impl Span {
    fn of(cx: &Cx, link: Link) -> Span {
        let source = if cx.has_bug(bugs::TARGET_AS_SOURCE) { link.target } else { link.source };
        Span { source: source.epoch, target: link.target.epoch }
    }

    fn surrounds(self, inner: Span) -> bool {
        self.source < inner.source && inner.target < self.target
    }
}

impl Guard {
    /// Whether the vote is new, and neither a double vote nor a surround vote.
    pub fn permits(&self, cx: &Cx, link: Link) -> bool {
        let new = Span::of(cx, link);
        !self
            .0
            .iter()
            .any(|old| old.target == new.target || old.surrounds(new) || new.surrounds(*old))
    }

    pub fn record(&mut self, cx: &Cx, link: Link) {
        self.0.push(Span::of(cx, link));
    }

    pub fn prune(&mut self, finalised_epoch: u64) {
        self.0.retain(|vote| vote.target > finalised_epoch);
    }

    pub fn has_voted_above(&self, epoch: u64) -> bool {
        self.0.iter().any(|vote| vote.target > epoch)
    }
}
