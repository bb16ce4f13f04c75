//! The streams of the nodes: which item may follow which, and what is missing between them.

use protocol::NodeId;
use protocol::trace::{Head, TRACE_FORMAT, TraceEvent, TraceKind};

use super::gaps::Gaps;
use super::place::{Names, NodeIndex};
use super::{NODES_MAX, TraceItem};

/// What became of an item.
#[derive(Default)]
pub(super) struct Accepted {
    /// The node it is about, unless there are too many.
    pub node: Option<NodeIndex>,
    /// What was known of this node's state up to here no longer holds.
    pub is_break: bool,
    /// The event, if it stands where it can be trusted.
    pub event: Option<TraceEvent>,
    /// Nothing more will come of this node.
    pub is_end: bool,
}

/// The state of all streams.
#[derive(Debug, Default)]
pub(super) struct Streams {
    nodes: Vec<NodeStream>,
    /// Traces need no `start`, and nodes and incarnations need no trace.
    pub are_partial: bool,
    /// Any trace may lack its end.
    pub are_prefixes: bool,
}

#[derive(Debug, Default)]
struct NodeStream {
    /// A trace of it is expected, or came.
    is_expected: bool,
    /// The incarnation that the last item was about.
    incarnation: Option<u32>,
    next_seq: u64,
    /// What comes next follows a gap that was named.
    is_broken: bool,
    /// Something came.
    has_items: bool,
    /// Something of it is missing.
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

    /// Whether everything that the node did is in its trace.
    pub fn is_whole(&self, node: NodeIndex) -> bool {
        !self.are_prefixes
            && self.nodes.get(node).is_some_and(|stream| stream.has_items && !stream.has_gap)
    }

    /// The incarnation of the node's latest item.
    pub fn incarnation(&self, node: NodeIndex) -> u32 {
        self.nodes.get(node).and_then(|stream| stream.incarnation).unwrap_or_default()
    }

    /// An event of the node could not be read.
    pub fn note_damage(&mut self, node: NodeIndex) {
        self.stream(node).has_gap = true;
    }

    /// The nodes of which a trace is expected, or came.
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
            gaps.add(format!("{node}: more than {NODES_MAX} nodes trace, this one is not judged"));
            return Accepted::default();
        };
        let stream = self.stream(index);
        let found_before = gaps.found();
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
                stream.is_broken = true;
                accepted.is_break = true;
            }
            TraceItem::Silent { node, incarnation } => {
                if stream.incarnation.is_none_or(|current| incarnation > current) {
                    stream.enter(&node, incarnation, gaps);
                } else {
                    gaps.add(format!(
                        "{node}, incarnation {incarnation}: said to be silent, but it traced"
                    ));
                }
            }
            TraceItem::Event(event) => {
                let is_trusted = stream.follow(&event, gaps);
                accepted.is_break = gaps.found() > found_before;
                accepted.event = is_trusted.then_some(event);
            }
            TraceItem::End { .. } => {}
        }
        stream.has_gap |= gaps.found() > found_before;
        accepted
    }

    /// Names the nodes that said nothing.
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
    /// Goes on to a later incarnation.
    fn enter(&mut self, node: &NodeId, incarnation: u32, gaps: &mut Gaps) {
        let expected = self.incarnation.map_or(0, |current| current.saturating_add(1));
        if incarnation > expected && !self.is_partial {
            gaps.add(format!(
                "{node}, incarnation {expected}: no trace, the next one is of incarnation \
                 {incarnation}"
            ));
        }
        self.incarnation = Some(incarnation);
        self.next_seq = 0;
    }

    /// Whether the event can be trusted to stand where it does; adds what is missing before it.
    fn follow(&mut self, event: &TraceEvent, gaps: &mut Gaps) -> bool {
        let Head { v, node, inc, seq, .. } = &event.head;
        let mut gap = |what: String| gaps.add(format!("{node}, incarnation {inc}: {what}"));
        if *v != TRACE_FORMAT {
            gap(format!("event {seq} has trace format {v}, but {TRACE_FORMAT} is the one known"));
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
            gap(format!("event {seq} comes again, {} is the next", self.next_seq));
            return false;
        }
        let is_start = matches!(event.kind, TraceKind::Start(_));
        if *seq > self.next_seq && !self.is_broken {
            gap(format!("events {} to {} are missing", self.next_seq, seq - 1));
        } else if *seq == 0 && !is_start && !self.is_partial {
            gap("its first event is not `start`".to_string());
        }
        self.is_broken = false;
        self.next_seq = seq.saturating_add(1);
        if is_start && *seq > 0 {
            gap(format!("event {seq} is a `start` in the middle"));
            return false;
        }
        true
    }
}
