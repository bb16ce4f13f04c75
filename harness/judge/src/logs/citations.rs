//! Finds the lines behind a violation, and the logs and terms around it.
//!
//! The checker cites trace events, but the user has only log files. So the cluster's lines are
//! replayed once more, to quote the file and line of each cited event, and to draw the nodes' Raft
//! logs and terms.

use std::collections::BTreeMap;
use std::io;
use std::ops::{ControlFlow, RangeInclusive};

use checker::invariants::{Focus, Witness};
use cluster::words::truncate;
use protocol::NodeId;
use protocol::trace::{Entry, TraceEvent, TraceKind};
use report::logs::{LogRow, Picture, Term};

use super::clusters::Cluster;
use super::file::LogFile;
use super::replay::Replay;

/// A picture has this many indexes, and as many terms.
const COLUMNS: usize = 16;
/// The last of them is this far beyond the violation.
pub const AFTER: u64 = 4;
const QUOTE_CHARS_MAX: usize = 2_000;

/// A sentence for each witness, which quotes its line, and a picture.
pub struct Citations {
    pub sentences: Vec<String>,
    pub picture: Picture,
}

/// The state of a node, up to the last column of the picture.
#[derive(Default)]
struct View {
    row: LogRow,
    terms: BTreeMap<u64, Term>,
}

pub fn cite(
    cluster: &Cluster<'_>,
    witnesses: &[Witness],
    focus: Focus,
    replay: &mut Replay,
    files: &[LogFile],
) -> io::Result<Citations> {
    let up_to = |it: Option<u64>| 0..=it.map_or(u64::MAX, |it| it.saturating_add(AFTER));
    let indexes = up_to(focus.idx);
    let terms = up_to(focus.term.or(witnesses.iter().filter_map(|it| it.term).max()));

    let mut sentences = Vec::from_iter(witnesses.iter().map(Witness::to_string));
    let (mut views, mut cited) = (BTreeMap::<NodeId, View>::new(), Vec::new());
    replay.run(cluster, &mut |step| {
        let view = views.entry(step.node.clone()).or_default();
        step.events.iter().for_each(|event| view.apply(event, &indexes, &terms));

        for (Witness { node, incarnation, seq, what, .. }, sentence) in
            witnesses.iter().zip(&mut sentences)
        {
            if node == step.node
                && step.events.iter().any(|it| (it.head.inc, it.head.seq) == (*incarnation, *seq))
            {
                let place = files[step.file].place(step.number);
                *sentence = format!(
                    "{place}: node {node}: {what}: {}",
                    truncate(step.json, QUOTE_CHARS_MAX)
                );
                cited.push(LogRow { title: format!("node {node} at {place}"), ..view.row.clone() });
            }
        }
        ControlFlow::Continue(())
    })?;

    let mut picture =
        Picture { title: cluster.name.clone(), focus, logs: cited, ..Picture::default() };
    for (node, View { row, terms }) in views {
        picture.logs.push(LogRow { title: format!("node {node} at its last line"), ..row });
        picture.terms.insert(node, terms);
    }
    Ok(Citations { sentences, picture })
}

impl View {
    fn apply(
        &mut self,
        TraceEvent { head, kind }: &TraceEvent,
        indexes: &RangeInclusive<u64>,
        terms: &RangeInclusive<u64>,
    ) {
        let (row, mut beyond) = (&mut self.row, Term::default());
        let term = if terms.contains(&head.term) {
            self.terms.entry(head.term).or_default()
        } else {
            &mut beyond
        };

        let mut added: &[Entry] = &[];
        let mut vote = None;
        match kind {
            TraceKind::Start(start) => {
                *row = LogRow { snapshot: start.snap_idx, ..LogRow::default() };
                term.has_restart |= head.inc > 0 && head.seq == 0;
                (added, vote) = (&start.tail, start.vote.as_ref());
            }
            TraceKind::HardState(hard) => vote = hard.vote.as_ref(),
            TraceKind::Leader(_) => term.leads = true,
            TraceKind::Append(append) => added = &append.ents,
            TraceKind::Trunc(trunc) => row.entries.retain(|index, _| *index < trunc.from_idx),
            TraceKind::Commit(commit) => row.commit = commit.idx,
            TraceKind::Snap(snapshot) => {
                row.entries.retain(|_, _| snapshot.op == "take");
                row.snapshot = snapshot.idx;
            }
            _ => {}
        }

        let is_new = |it: &&NodeId| !term.votes.contains(it) && term.votes.len() < COLUMNS;
        let vote = vote.filter(is_new).cloned();
        term.votes.extend(vote);
        row.entries
            .extend(added.iter().filter(|it| indexes.contains(&it.0)).map(|it| (it.0, it.1)));
        let hashes = added.iter().map(|&Entry(index, .., hash)| (index, hash));
        row.hashes.extend(hashes.filter(|(index, _)| *index == indexes.end() - AFTER));
        keep_last(&mut row.entries);
        keep_last(&mut self.terms);
    }
}

fn keep_last<T>(columns: &mut BTreeMap<u64, T>) {
    while columns.len() > COLUMNS {
        columns.pop_first();
    }
}
