//! Reads a run's traces for the invariants.
//!
//! Each incarnation has its own file, `nodes/<node>/trace.<incarnation>.jsonl`. Missing or
//! malformed data becomes an explicit gap, with three exceptions:
//!
//! - The torn last line of a killed incarnation is an event that did not happen.
//! - An incarnation that is known to have sent nothing needs no trace.
//! - Nothing is assumed missing after the last complete line, because an event is written before
//!   any message that depends on it. [`assess`] uses the run's checkpoints and `status` samples
//!   to detect traces that have nevertheless lost their end.
//!
//! The invariants themselves check sequence numbers and missing incarnations.
//!
//! The nodes' traces are streamed and merged by `t_ns`, so the invariants need to remember only the
//! live part of the log. Findings do not depend on this order: a skewed clock costs only memory.

mod assessment;
mod family;
mod node_trace;
mod reach;
mod shown;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use checker::invariants::{Finding, NearbyEvents, TraceItem, Witness};
use protocol::NodeId;
use protocol::trace::{Fact, TraceEvent, TraceKind};

use crate::lines::{self, Lines};
use crate::manifest::{Incarnation, RunManifest};
use crate::observers::Observed;
use crate::run_dir::traced_incarnations;
use crate::trace_ends::TraceEnds;
use crate::{Error, RunDir, compressed};
use node_trace::NodeTrace;

pub use assessment::{Assessment, GroupFinding, assess};
pub use family::{confirmation_of, family_of, read_family};
pub use shown::shown_group;

/// The maximum length of a trace line, in bytes. A `start` lists every entry that its node has
/// kept.
pub(crate) const TRACE_LINE_BYTES_MAX: usize = 1 << 30;

/// Items read between polls of `should_stop`.
const STOP_POLL_ITEMS: u64 = 1_024;

/// Returns the events around each violation, from a second pass over the traces. Other findings get
/// no events. Reading ends when `should_stop` returns true.
///
/// # Errors
/// [`Error::Io`] if an existing file cannot be read.
pub(crate) fn stories_until(
    run: &RunDir,
    manifest: &RunManifest,
    findings: &[Finding],
    should_stop: &dyn Fn() -> bool,
) -> Result<Vec<Vec<Witness>>, Error> {
    let mut stories: Vec<Option<NearbyEvents>> =
        findings.iter().map(|finding| NearbyEvents::of(&finding.outcome)).collect();
    if stories.iter().any(Option::is_some) {
        let supply = assessment::supply(Observed::read(run, manifest)?.as_ref(), manifest);
        read_to_ends(run, manifest, supply.is_partial(), should_stop, &mut |item, fact| {
            if let TraceItem::Event(event) = item {
                stories.iter_mut().flatten().for_each(|story| story.push_with(&event, fact));
            }
        })?;
    }
    Ok(stories.into_iter().map(|story| story.map_or(Vec::new(), NearbyEvents::finish)).collect())
}

/// Streams the correct nodes' traces to `push`, each up to its limit in [`TraceEnds`].
fn read_to_ends(
    run: &RunDir,
    manifest: &RunManifest,
    is_partial: bool,
    should_stop: &dyn Fn() -> bool,
    push: &mut dyn FnMut(TraceItem, Option<&Fact>),
) -> Result<u64, Error> {
    let ends = TraceEnds::of(run, manifest);
    let correct = manifest.correct_nodes();
    for node in manifest.members().into_iter().filter(|node| !correct.contains(node)) {
        let what = "it is Byzantine, so Raft's invariants cannot rely on its trace".to_owned();
        push(TraceItem::Gap { node: node.clone(), incarnation: 0, what }, None);
        push(TraceItem::End { node }, None);
    }
    read(run, &correct, &manifest.incarnations, &ends, is_partial, should_stop, push)
}

/// Streams the traces of `nodes` to `push`, ignoring the run's checkpoints, and returns the number
/// of events.
///
/// `incarnations` holds the harness's knowledge of each incarnation. An empty trace is a gap unless
/// its incarnation is known to have sent nothing.
///
/// # Errors
/// [`Error::Io`] if an existing file cannot be read.
pub fn read_traces(
    run: &RunDir,
    nodes: &[NodeId],
    incarnations: &BTreeMap<NodeId, Vec<Incarnation>>,
    push: &mut dyn FnMut(TraceItem),
) -> Result<u64, Error> {
    read(run, nodes, incarnations, &TraceEnds::unlimited(), false, &|| false, &mut |item, _| {
        push(item)
    })
}

/// Calls `won` with the node, incarnation and term of each `leader` event outside named groups.
///
/// # Errors
/// As for [`read_traces`].
pub fn read_leaders(
    run: &RunDir,
    nodes: &[NodeId],
    won: &mut dyn FnMut(NodeId, u32, u64),
) -> Result<(), Error> {
    let mut push = |item, fact: Option<&Fact>| {
        if let TraceItem::Event(event) = item
            && fact.is_some_and(|it| it.ev == "leader")
        {
            won(event.head.node, event.head.inc, event.head.term);
        }
    };
    read(run, nodes, &BTreeMap::new(), &TraceEnds::unlimited(), true, &|| false, &mut push)
        .map(drop)
}

fn read(
    run: &RunDir,
    nodes: &[NodeId],
    incarnations: &BTreeMap<NodeId, Vec<Incarnation>>,
    ends: &TraceEnds,
    is_partial: bool,
    should_stop: &dyn Fn() -> bool,
    push: &mut dyn FnMut(TraceItem, Option<&Fact>),
) -> Result<u64, Error> {
    let (mut events, mut items) = (0, 0_u64);
    let mut is_stopped = false;
    let mut traces = Vec::new();
    // A min-heap on the time of each trace's last event. Ties go to the node that is listed first.
    let mut next: BinaryHeap<Reverse<(i64, usize)>> = BinaryHeap::new();
    for (at, node) in nodes.iter().enumerate() {
        let known = incarnations.get(node).map_or(&[][..], Vec::as_slice);
        traces.push(NodeTrace::open(run, node, known, ends, is_partial)?);
        next.push(Reverse((i64::MIN, at)));
    }

    while let Some(Reverse((_, at))) = next.pop() {
        let trace = &mut traces[at];
        is_stopped = is_stopped || items.is_multiple_of(STOP_POLL_ITEMS) && should_stop();
        items += 1;
        if is_stopped {
            if let Some(incarnation) = trace.unread() {
                let (node, what) =
                    (nodes[at].clone(), "the budget ran out before it was read".to_owned());
                push(TraceItem::Gap { node, incarnation, what }, None);
            }
            push(TraceItem::End { node: nodes[at].clone() }, None);
            continue;
        }

        match trace.next()? {
            None => push(TraceItem::End { node: nodes[at].clone() }, None),
            Some(item) => {
                if let TraceItem::Event(event) = &item {
                    events += 1;
                    trace.t_ns = event.head.t_ns;
                }
                // The last event's time approximates the next one's, which avoids reading ahead.
                next.push(Reverse((trace.t_ns, at)));
                push(item, trace.fact.take().as_deref());
            }
        }
    }
    Ok(events)
}

/// An entry that a node applied for a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedEntry {
    /// Its index in the log.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// The client's id in messages.
    pub client: NodeId,
    /// The id of the request.
    pub msg_id: u64,
}

/// Calls `take` with each client entry that a node applied. Other and malformed lines are skipped,
/// so this must not be used to validate traces.
///
/// # Errors
/// [`Error::Io`] if an existing file cannot be read.
pub fn read_applied(
    run: &RunDir,
    nodes: &[NodeId],
    take: &mut dyn FnMut(&NodeId, AppliedEntry),
) -> Result<(), Error> {
    for node in nodes {
        for incarnation in traced_incarnations(&run.trace_dir(node))? {
            let path = compressed::find(&run.node_trace(node, incarnation));
            let mut lines = Lines::with_limit(lines::open(&path)?.source, TRACE_LINE_BYTES_MAX);
            loop {
                let line = match lines.next(&path) {
                    Ok(Some(line)) => line,
                    Ok(None) | Err(Error::Line { .. }) => break,
                    Err(error) => return Err(error),
                };
                // A cheap prefilter. The parser rejects its false positives.
                if memchr::memmem::find(line.bytes, b"\"apply\"").is_none() {
                    continue;
                }
                if let Ok(TraceEvent { kind: TraceKind::Apply(apply), .. }) =
                    TraceEvent::parse(line.bytes)
                    && let Some(request) = apply.req
                {
                    let entry = AppliedEntry {
                        index: apply.idx,
                        term: apply.entry_term,
                        client: request.client,
                        msg_id: request.msg_id,
                    };
                    take(node, entry);
                }
            }
        }
    }
    Ok(())
}

fn has_no_traces(run: &RunDir, nodes: &[NodeId]) -> Result<bool, Error> {
    for node in nodes {
        if !traced_incarnations(&run.trace_dir(node))?.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use checker::invariants::Outcome;
    use protocol::trace::{Head, Leader, Start, TRACE_FORMAT};

    use super::*;

    fn line(inc: u32, seq: u64, kind: TraceKind) -> String {
        let head = Head { v: TRACE_FORMAT, node: "n1".into(), inc, seq, t_ns: 0, term: 1 };
        TraceEvent { head, kind }.to_line()
    }

    fn start(inc: u32) -> String {
        let start = Start {
            vote: None,
            first: 1,
            last: 0,
            last_term: 0,
            commit: 0,
            applied: 0,
            snap_idx: 0,
            snap_term: 0,
            tail: Vec::new(),
            cfg: vec!["n1".into()],
        };
        line(inc, 0, start.into())
    }

    fn leads(inc: u32, seq: u64) -> String {
        line(inc, seq, Leader { last: 0, last_term: 0, granted_by: vec!["n1".into()] }.into())
    }

    /// Describes the items read from these traces of n1, one file per incarnation.
    fn items(files: &[Option<&str>], facts: &[Incarnation]) -> Vec<String> {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let node = NodeId::new("n1");
        run.create_node_dir(&node).unwrap();
        for (incarnation, file) in (0..).zip(files) {
            if let Some(text) = file {
                fs::write(run.node_trace(&node, incarnation), text).unwrap();
            }
        }
        let facts = BTreeMap::from([(node.clone(), facts.to_vec())]);
        let mut words = Vec::new();
        read_traces(&run, &[node], &facts, &mut |item| {
            words.push(match item {
                TraceItem::Event(event) => format!("{}.{}", event.head.inc, event.head.seq),
                TraceItem::Gap { incarnation, what, .. } => format!("gap {incarnation}: {what}"),
                TraceItem::Silent { incarnation, .. } => format!("silent {incarnation}"),
                TraceItem::End { .. } => return,
            });
        })
        .unwrap();
        words
    }

    fn facts(sent: Option<bool>, killed: Option<bool>) -> Incarnation {
        Incarnation { sent, killed }
    }

    #[test]
    fn only_unexplained_omissions_are_gaps() {
        let complete = start(0) + &leads(0, 1);
        let torn = complete.trim_end()[..complete.len() - 9].to_string();
        let known = facts(Some(true), Some(true));
        let unknown = Incarnation::default();
        for (files, facts, expected) in [
            (vec![Some(complete.as_str())], vec![known], vec!["0.0", "0.1"]),
            // A line that lacks only its newline is complete.
            (vec![Some(complete.trim_end())], vec![known], vec!["0.0", "0.1"]),
            (vec![Some(torn.as_str())], vec![known], vec!["0.0"]),
            (vec![Some(torn.as_str())], vec![unknown], vec!["0.0"]),
            (
                vec![Some(torn.as_str())],
                vec![facts(Some(true), Some(false))],
                vec!["0.0", "gap 0: line 2, the last one, is truncated"],
            ),
            (vec![Some("")], vec![facts(Some(false), Some(true))], vec!["silent 0"]),
            (vec![Some("{\"v\":1,")], vec![facts(Some(false), Some(true))], vec!["silent 0"]),
            (vec![None], vec![facts(Some(false), Some(true))], vec!["silent 0"]),
            (vec![None], vec![known], vec!["gap 0: it sent messages but traced nothing"]),
            (vec![Some("")], vec![unknown], vec!["gap 0: it traced nothing, and may have sent"]),
            (vec![Some("")], vec![], vec!["gap 0: it traced nothing, and may have sent"]),
            (
                vec![Some("x\n"), Some(complete.as_str())],
                vec![],
                vec![
                    "gap 0: line 1 is not a trace event: expected value at column 1",
                    "gap 1: line 1 belongs to incarnation 0",
                    "gap 1: line 2 belongs to incarnation 0",
                ],
            ),
        ] {
            let found = items(&files, &facts);
            assert_eq!(found.len(), expected.len(), "{files:?} {facts:?}: {found:?}");
            for (found, expected) in found.iter().zip(&expected) {
                assert!(found.starts_with(expected), "{files:?} {facts:?}: {found}");
            }
        }
        // A mistyped field does not break the sequence of events.
        let text = start(0) + &leads(0, 1).replace("\"last\":0", "\"last\":\"0\"") + &leads(0, 2);
        assert_eq!(items(&[Some(&text)], &[known]), ["0.0", "0.1", "0.2"]);
        let other = complete.replace("\"node\":\"n1\"", "\"node\":\"n2\"");
        assert!(items(&[Some(&other)], &[known])[0].contains("from another node, n2"));
    }

    #[test]
    fn truncation_after_the_start_event_leaves_no_gap() {
        let text = start(0) + &leads(0, 1) + &leads(0, 2);
        let first = start(0).len();
        for cut in 0..=text.len() {
            let found = items(&[Some(&text[..cut])], &[facts(Some(true), Some(true))]);
            let has_gap = found.iter().any(|item| item.starts_with("gap"));
            assert_eq!(has_gap, cut < first - 1, "cut at {cut}: {found:?}");
        }
    }

    #[test]
    fn a_compressed_trace_has_a_gap_only_if_truncated() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let node = NodeId::new("n1");
        run.create_node_dir(&node).unwrap();
        let text = start(0) + &leads(0, 1) + &leads(0, 2);
        let path = run.node_trace(&node, 0);
        fs::write(&path, &text).unwrap();
        compressed::compress(&path).unwrap();
        let complete = fs::read(compressed::find(&path)).unwrap();
        let known = BTreeMap::from([(node.clone(), vec![facts(Some(true), Some(true))])]);
        for end in 0..=complete.len() {
            fs::write(compressed::find(&path), &complete[..end]).unwrap();
            let (mut events, mut gaps) = (0, 0);
            read_traces(&run, std::slice::from_ref(&node), &known, &mut |item| match item {
                TraceItem::Event(_) => events += 1,
                TraceItem::Gap { .. } => gaps += 1,
                TraceItem::Silent { .. } => panic!("it had sent something"),
                TraceItem::End { .. } => {}
            })
            .unwrap();
            let is_complete = end == complete.len();
            assert_eq!((events == 3, gaps), (is_complete, u32::from(!is_complete)), "cut at {end}");
        }
    }

    #[test]
    fn a_cancelled_read_is_a_gap() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let node = NodeId::new("n1");
        run.create_node_dir(&node).unwrap();
        let events: String = (1..3 * STOP_POLL_ITEMS).map(|seq| leads(0, seq)).collect();
        fs::write(run.node_trace(&node, 0), start(0) + &events).unwrap();
        for polls in 0..3 {
            let asked = std::cell::Cell::new(0);
            let should_stop = || asked.replace(asked.get() + 1) >= polls;
            let (mut read_events, mut last) = (0, Vec::new());
            let ends = TraceEnds::unlimited();
            read(
                &run,
                std::slice::from_ref(&node),
                &BTreeMap::new(),
                &ends,
                false,
                &should_stop,
                &mut |item, _| match item {
                    TraceItem::Event(_) => read_events += 1,
                    item => last.push(item),
                },
            )
            .unwrap();
            assert_eq!(read_events, polls * STOP_POLL_ITEMS);
            std::assert_matches!(
                last[..],
                [TraceItem::Gap { .. }, TraceItem::End { .. }],
                "{last:?}"
            );
        }
    }

    #[test]
    fn a_run_without_traces_is_skipped() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut manifest = crate::manifest::tests::sample();
        let findings = |manifest: &RunManifest| {
            assess(&run, manifest, &|| false).unwrap().findings.into_iter().map(|it| it.finding)
        };
        // If the system has a `describe` command and declared traces, a missing one is a gap.
        for (traces, protocol, skipped) in
            [(false, Some(1), true), (true, Some(1), false), (true, None, true)]
        {
            manifest.traces = traces;
            manifest.versions.protocol = protocol;
            for finding in findings(&manifest) {
                let is_skipped = matches!(finding.outcome, Outcome::Skipped { .. });
                assert_eq!(is_skipped, skipped);
                assert_ne!(finding.outcome, Outcome::Valid);
            }
        }
        // If one node has a trace, the missing traces of the others are gaps.
        let node = &manifest.nodes[0];
        fs::create_dir_all(run.node_dir(node)).unwrap();
        fs::write(run.node_trace(node, 0), "").unwrap();
        for finding in findings(&manifest) {
            assert!(!matches!(finding.outcome, Outcome::Skipped { .. }), "{finding:?}");
        }
    }
}
