//! Horizontal layout for diagrams that show only the order of events.

/// The offset of each event, followed by the total width.
///
/// A bar is given by its first event, its last event and the width of its label. Events are at
/// least `gap` apart. The layout is greedy: bars that span the fewest events are widened first.
pub fn offsets(events: usize, bars: &[(usize, usize, usize)], gap: usize) -> Vec<usize> {
    let mut widths = vec![gap; events];
    let mut tightest: Vec<_> = bars.to_vec();
    tightest.sort_by_key(|(begin, end, _)| end - begin);
    for (begin, end, needed) in tightest {
        let range = &mut widths[begin..end];
        let missing = needed.saturating_sub(range.iter().sum());
        let (each, rest) = (missing / range.len().max(1), missing % range.len().max(1));
        for (at, width) in range.iter_mut().enumerate() {
            *width += each + usize::from(at < rest);
        }
    }
    let mut offset = 0;
    let ends = widths.iter().map(|width| {
        offset += width;
        offset
    });
    std::iter::once(0).chain(ends.collect::<Vec<_>>()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_fit_without_surplus_width() {
        // Two consecutive bars, and a third that spans both.
        let bars = [(1, 2, 50), (3, 4, 30), (0, 5, 90)];
        let offsets = offsets(6, &bars, 4);
        for (begin, end, needed) in bars {
            assert!(offsets[end] - offsets[begin] >= needed, "{offsets:?}");
        }
        assert_eq!(offsets, [0, 4, 54, 58, 88, 92, 96]);
    }
}
