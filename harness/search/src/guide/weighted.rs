//! Weighted random choice.

use workloads::random::Draw;

/// One of the items, with a probability proportional to its weight.
pub(super) fn weighted<T>(
    items: impl Iterator<Item = T> + Clone,
    weight: impl Fn(&T) -> f64,
    draw: &mut Draw,
) -> Option<T> {
    let mut left = draw.unit() * items.clone().map(|it| weight(&it)).sum::<f64>();
    items.into_iter().find(|it| {
        left -= weight(it);
        left < 0.0
    })
}
