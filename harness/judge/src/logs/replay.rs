//! The second pass over logs: derives a cluster's trace events, such as votes and commits, from the
//! consecutive states that its nodes printed. The lines come from the `spool`.
//!
//! The node with the lowest commit index goes first. That order means nothing to the checker, but
//! lets it evict old entries.

use std::io;
use std::ops::ControlFlow;

use protocol::NodeId;
use protocol::state::{Deriver, Fields, StateLine};
use protocol::trace::{Head, TRACE_FORMAT, TraceEvent, TraceKind};

use super::clusters::{Cluster, Link, Part};
use super::spool::{Cursor, Spool};

/// A line, and what it shows.
pub struct Step<'a> {
    pub node: &'a NodeId,
    pub file: usize,
    pub number: u64,
    pub json: &'a str,
    pub events: Vec<TraceEvent>,
    /// Its `start` must not be compared with the node's earlier states.
    pub is_unrelated: bool,
    /// It is the node's last line.
    pub is_last: bool,
    pub defect: Option<String>,
}

pub struct Replay {
    pub spool: Spool,
}

struct Player<'a> {
    /// The head of its next event.
    head: Head,
    parts: &'a [Part<'a>],
    /// The number of lines that were read of the first of `parts`.
    read: u64,
    cursor: Cursor,
    deriver: Deriver,
    commit: u64,
    /// Killed instances keep printing in its cluster, and so may do that before a successor starts.
    has_late_lines: bool,
}

impl Replay {
    /// Passes each line to `visit` until it breaks, and returns the fields of those lines.
    pub fn run(
        &mut self,
        cluster: &Cluster<'_>,
        visit: &mut dyn FnMut(Step<'_>) -> ControlFlow<()>,
    ) -> io::Result<Fields> {
        let mut fields = Fields::default();
        cluster.parts().for_each(|it| fields.preview(&it.segment.first));
        let has_node_zero =
            cluster.nodes.keys().chain(cluster.silent.iter().copied()).any(|it| it.as_str() == "0");
        let has_late_lines = cluster.parts().any(|it| it.segment.late_lines > 0);
        let mut players = Vec::from_iter(
            cluster.nodes.iter().map(|(node, parts)| Player::new(node, parts, has_late_lines)),
        );

        while let Some(player) =
            players.iter_mut().filter(|it| !it.parts.is_empty()).min_by_key(|it| it.commit)
        {
            if visit(player.step(self, has_node_zero, &mut fields)?).is_break() {
                break;
            }
        }
        Ok(fields)
    }
}

impl<'a> Player<'a> {
    fn new(node: &NodeId, parts: &'a [Part<'a>], has_late_lines: bool) -> Player<'a> {
        let head = Head { v: TRACE_FORMAT, node: node.clone(), inc: 0, seq: 0, t_ns: 0, term: 0 };
        let deriver = Deriver::new(node.clone(), 0);
        Player {
            head,
            parts,
            read: 0,
            cursor: Cursor::default(),
            deriver,
            commit: 0,
            has_late_lines,
        }
    }

    fn begin_part(&mut self) {
        let Part { segment, link } = self.parts[0];
        self.cursor = Cursor::default();
        if link == Link::Continues {
            return;
        }

        let has_events = self.head.seq > 0;
        self.deriver =
            Deriver::new(self.head.node.clone(), has_events.into()).resuming_at(segment.first.seq);
        if has_events && segment.first.seq == 0 {
            (self.head.inc, self.head.seq) = (self.head.inc + 1, 0);
        }
    }

    fn step(
        &mut self,
        replay: &mut Replay,
        has_node_zero: bool,
        fields: &mut Fields,
    ) -> io::Result<Step<'_>> {
        if self.read == 0 {
            self.begin_part();
        }
        let Part { segment, link } = self.parts[0];
        let (number, json) = replay.spool.read(segment.id, &mut self.cursor)?;
        let mut line = StateLine::parse(json).map_err(io::Error::other)?;
        line.clear_zero_vote(has_node_zero);
        (self.head.term, self.commit) = (line.term, line.commit.wrapping_add(1));

        // A killed instance hears nothing, and so campaigns in terms that its disk never sees.
        let is_unsaved =
            |next: &Part<'_>| next.link == Link::Starts && next.segment.first.term < line.term;
        let is_killed = self.has_late_lines
            && line.seq >= segment.campaigns_from
            && self.parts.get(1).is_some_and(is_unsaved);
        let has_past = (self.head.inc, self.head.seq) != (0, 0);
        let may_be_unrelated = has_past && (line.seq > 0 || link != Link::Starts);
        let (kinds, defect) =
            if is_killed { Default::default() } else { self.deriver.push(line, fields) };

        let is_unrelated = may_be_unrelated && matches!(kinds.first(), Some(TraceKind::Start(_)));
        let event = |(kind, seq)| TraceEvent { head: Head { seq, ..self.head.clone() }, kind };
        let events = Vec::from_iter(kinds.into_iter().zip(self.head.seq..).map(event));
        self.head.seq += events.len() as u64;

        self.read += 1;
        if self.read == segment.length {
            (self.parts, self.read) = (&self.parts[1..], 0);
        }
        let (node, file, is_last) = (&self.head.node, segment.file, self.parts.is_empty());
        Ok(Step { node, file, number, json, events, is_unrelated, is_last, defect })
    }
}
