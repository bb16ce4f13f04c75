//! Validates the sequence numbers and incarnations of each node's trace, and reports gaps.

use protocol::NodeId;
use protocol::trace::{Head, TRACE_FORMAT, TraceEvent, TraceKind};

use crate::invariants::input::gaps::Gaps;
use crate::invariants::limits::NODES_MAX;
use crate::invariants::place::{Names, NodeIndex};

/// An item from a trace reader.
#[derive(Clone, Debug, PartialEq)]
pub enum TraceItem {
    /// The node's next event. The checker, not the reader, validates sequence numbers and
    /// incarnations.
    Event(TraceEvent),
    /// Part of the node's trace is missing or unreadable at this position.
    Gap {
        /// The node.
        node: NodeId,
        /// The incarnation whose trace has the gap.
        incarnation: u32,
        /// A description of the gap.
        what: String,
    },
    /// An incarnation that wrote no trace and sent no message. Its missing trace is not a gap.
    Silent {
        /// The node.
        node: NodeId,
        /// Its incarnation.
        incarnation: u32,
    },
    /// The end of the node's trace. This item is optional, and allows entries to be evicted
    /// earlier.
    End {
        /// The node.
        node: NodeId,
    },
}

/// The result of validating an item.
#[derive(Default)]
pub(crate) struct Accepted {
    /// The item's node; `None` if there are too many nodes.
    pub node: Option<NodeIndex>,
    /// The item is or follows a gap, which invalidates the node's reconstructed state.
    pub invalidates: bool,
    /// The event, unless it is out of sequence or has an unknown format.
    pub event: Option<TraceEvent>,
    /// The node's trace has ended.
    pub is_end: bool,
}

/// The state of all streams.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    nodes: Vec<NodeStream>,
    /// The traces are partial: a missing `start`, or a node or incarnation without a trace, is not
    /// a gap.
    pub are_partial: bool,
    /// Any trace may be truncated.
    pub are_prefixes: bool,
    /// A replica may start again within an incarnation.
    pub may_reopen: bool,
}

#[derive(Debug, Default)]
struct NodeStream {
    /// The node was declared, or has produced an item.
    is_expected: bool,
    /// The incarnation of the last item.
    incarnation: Option<u32>,
    next_seq: u64,
    /// A gap was just reported, so a jump in `seq` is not reported again.
    follows_gap: bool,
    /// The `assert` events at the beginning of this incarnation, which may precede its `start`.
    early_asserts: u64,
    has_items: bool,
    has_gap: bool,
    is_partial: bool,
}

impl Streams {
    pub fn expecting(nodes: impl IntoIterator<Item = NodeId>, names: &mut Names) -> Streams {
        let mut streams = Streams::default();
        for node in nodes {
            if let Some(index) = names.index(&node) {
                streams.stream(index).is_expected = true;
            }
        }
        streams
    }

    fn stream(&mut self, index: NodeIndex) -> &mut NodeStream {
        if self.nodes.len() <= index {
            self.nodes.resize_with(index + 1, NodeStream::default);
        }
        self.nodes[index].is_partial = self.are_partial;
        &mut self.nodes[index]
    }

    /// Whether the node has a trace without gaps.
    pub fn is_complete(&self, node: NodeIndex) -> bool {
        !self.are_prefixes
            && self.nodes.get(node).is_some_and(|stream| stream.has_items && !stream.has_gap)
    }

    /// The incarnation of the node's latest item.
    pub fn incarnation(&self, node: NodeIndex) -> u32 {
        self.nodes.get(node).and_then(|stream| stream.incarnation).unwrap_or_default()
    }

    /// Records that an event of the node could not be parsed.
    pub(crate) fn note_unreadable(&mut self, node: NodeIndex) {
        self.stream(node).has_gap = true;
    }

    /// The nodes that were declared, or have produced an item.
    pub fn expected(&self) -> impl Iterator<Item = NodeIndex> {
        (0..).zip(&self.nodes).filter(|(_, stream)| stream.is_expected).map(|(index, _)| index)
    }

    pub fn accept(&mut self, item: TraceItem, names: &mut Names, gaps: &mut Gaps) -> Accepted {
        let node = match &item {
            TraceItem::Event(event) => &event.head.node,
            TraceItem::Gap { node, .. }
            | TraceItem::Silent { node, .. }
            | TraceItem::End { node } => node,
        };
        let Some(index) = names.index(node) else {
            gaps.add(format!("{node}: not checked, because more than {NODES_MAX} nodes trace"));
            return Accepted::default();
        };

        let may_reopen = self.may_reopen;
        let stream = self.stream(index);
        let gaps_before = gaps.count();
        let mut accepted = Accepted { node: Some(index), ..Accepted::default() };
        if let TraceItem::End { .. } = item {
            accepted.is_end = true;
            return accepted;
        }

        stream.is_expected = true;
        stream.has_items = true;
        match item {
            TraceItem::Gap { node, incarnation, what } => {
                if stream.incarnation.is_none_or(|current| incarnation > current) {
                    stream.enter(&node, incarnation, gaps);
                }
                gaps.add(format!("{node}, incarnation {incarnation}: {what}"));
                stream.follows_gap = true;
                accepted.invalidates = true;
            }
            TraceItem::Silent { node, incarnation } => {
                if stream.incarnation.is_none_or(|current| incarnation > current) {
                    stream.enter(&node, incarnation, gaps);
                } else {
                    gaps.add(format!(
                        "{node}, incarnation {incarnation}: declared silent, but it has a trace"
                    ));
                }
            }
            TraceItem::Event(event) => {
                let is_trusted = stream.validate(&event, may_reopen, gaps);
                accepted.invalidates = gaps.count() > gaps_before;
                accepted.event = is_trusted.then_some(event);
            }
            TraceItem::End { .. } => {}
        }

        stream.has_gap |= gaps.count() > gaps_before;
        accepted
    }

    /// Reports the expected nodes that have no trace.
    pub fn finish(&self, names: &Names, gaps: &mut Gaps) {
        for index in self.expected() {
            if !self.nodes[index].has_items && !self.are_partial {
                gaps.add(format!("{}: no trace at all", names.name(index)));
            }
        }
        if self.expected().next().is_none() {
            gaps.add("no node traced anything".to_string());
        }
    }
}

impl NodeStream {
    /// Advances to a later incarnation.
    fn enter(&mut self, node: &NodeId, incarnation: u32, gaps: &mut Gaps) {
        let expected = self.incarnation.map_or(0, |current| current.saturating_add(1));
        if incarnation > expected && !self.is_partial {
            gaps.add(format!(
                "{node}, incarnation {expected}: no trace, the next one is of incarnation \
                 {incarnation}"
            ));
        }
        self.incarnation = Some(incarnation);
        (self.next_seq, self.early_asserts) = (0, 0);
    }

    /// Reports any gap before the event. Returns false if the event must be discarded.
    fn validate(&mut self, event: &TraceEvent, may_reopen: bool, gaps: &mut Gaps) -> bool {
        let Head { v, node, inc, seq, .. } = &event.head;
        let mut gap = |what: String| gaps.add(format!("{node}, incarnation {inc}: {what}"));
        if *v != TRACE_FORMAT {
            gap(format!("event {seq} has trace format {v}, but only {TRACE_FORMAT} is supported"));
            return false;
        }
        match self.incarnation {
            Some(current) if *inc < current => {
                gap(format!("event {seq} comes after events of incarnation {current}"));
                return false;
            }
            Some(current) if *inc == current => {}
            _ => {
                self.enter(node, *inc, gaps);
            }
        }
        let mut gap = |what: String| gaps.add(format!("{node}, incarnation {inc}: {what}"));
        if *seq < self.next_seq {
            gap(format!("event {seq} is repeated; {} was expected", self.next_seq));
            return false;
        }
        let is_start = matches!(event.kind, TraceKind::Start(_));
        let is_first = *seq == self.early_asserts;
        if is_first && event.kind.name() == "assert" {
            self.early_asserts += 1;
        } else if *seq > self.next_seq && !self.follows_gap {
            gap(format!("events {} to {} are missing", self.next_seq, seq - 1));
        } else if is_first && !is_start && !self.is_partial {
            gap("its first event is not `start`".to_string());
        }
        self.follows_gap = false;
        self.next_seq = seq.saturating_add(1);
        if is_start && !is_first && !may_reopen {
            gap(format!("event {seq} is a `start` in the middle"));
            return false;
        }
        true
    }
}
