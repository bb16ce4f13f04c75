//! Faults, leaderships and node outages, on the time axis of the operations.

use std::collections::BTreeMap;

use protocol::NodeId;
use protocol::trace::Fact;
use results::fault_group::Group;
use results::manifest::RunManifest;
use results::marks::RunTimes;
use results::observers::Observed;
use results::power_loss::PowerLoss;
use results::status_log::StatusRecord;
use results::timeline::describe_fault;
use results::window::ALWAYS;
use results::{FaultEvent, FaultOp, RunDir, compressed};
use serde::Serialize;
use serde_json::Value as Json;

/// If the traces total more than this many bytes, leaderships are taken from `status` samples
/// instead.
const TRACES_BYTES_MAX: u64 = 64 << 20;
/// The most faults that the page shows.
pub const FAULTS_MAX: usize = 5_000;

/// An injected fault.
#[derive(Clone, Debug, Serialize)]
pub struct Fault {
    pub id: u64,
    pub name: String,
    pub targets: Vec<String>,
    pub description: String,
    /// The times of injection and heal, in microseconds.
    pub from: u64,
    pub to: u64,
    /// Whether there is evidence that it took effect.
    pub effective: bool,
    /// Whether it has discarded unsynced writes.
    #[serde(skip)]
    pub has_lost_writes: bool,
    /// The evidence events, as JSON.
    #[serde(skip)]
    pub evidence: Vec<String>,
}

/// An interval in which a node had one state, in microseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Span {
    pub from: u64,
    pub to: u64,
    /// `term 4`, `killed` or `stopped`.
    pub what: String,
    /// The term of a leadership.
    #[serde(skip)]
    pub term: Option<u64>,
}

impl Span {
    pub(crate) fn outage(from: u64, to: u64, what: &str) -> Span {
        Span { from, to, what: what.to_owned(), term: None }
    }

    /// A leadership that begins at this time.
    fn leadership(time: u64, term: u64) -> Span {
        Span { from: time, to: time, what: format!("term {term}"), term: Some(term) }
    }
}

/// The leaderships and outages of a node.
#[derive(Clone, Debug, Serialize)]
pub struct Node {
    pub name: String,
    pub leads: Vec<Span>,
    pub outages: Vec<Span>,
}

/// The faults and node states of a run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Activity {
    pub faults: Vec<Fault>,
    pub nodes: Vec<Node>,
}

impl Activity {
    /// The first faults, as many as a page shows. A story may need any of them.
    pub fn shown_faults(&self) -> &[Fault] {
        &self.faults[..self.faults.len().min(FAULTS_MAX)]
    }
}

/// Reads the activity of a run that ended at `end` microseconds.
pub fn of_run(run: &RunDir, manifest: &RunManifest, end: u64) -> Activity {
    let events = results::fault_log::read_fault_log(&run.faults());
    let faults = faults(&events.map_or_default(|log| log.records), end);
    let clock = RunTimes::read(run);
    let mut leads = leaderships(run, &clock, manifest, end);
    let nodes = manifest.nodes.iter().map(|id| {
        let outages = |fault: &Fault| {
            let what = match Group::of_fault(&fault.name)? {
                Group::Kill | Group::Damage => "killed",
                Group::Pause => "stopped",
                _ => return None,
            };
            let is_hit = fault.effective && fault.targets.iter().any(|node| node == id.as_str());
            let exit = clock.exit_in(id, &(fault.from * 1_000..=fault.to.saturating_mul(1_000)));
            let from = exit.filter(|_| what == "killed").map_or(fault.from, |ns| ns / 1_000);
            is_hit.then(|| Span::outage(from, fault.to, what))
        };
        Node {
            name: id.as_str().to_owned(),
            leads: leads.remove(id.as_str()).unwrap_or_default(),
            outages: faults.iter().filter_map(outages).collect(),
        }
    });
    let nodes = nodes.collect();
    Activity { faults, nodes }
}

/// The injected faults, in order of injection.
fn faults(events: &[FaultEvent], end: u64) -> Vec<Fault> {
    let mut faults: Vec<Fault> = Vec::new();
    let mut at: BTreeMap<u64, usize> = BTreeMap::new();
    for event in events {
        let time = event.time / 1_000;
        if event.op == FaultOp::Inject {
            at.insert(event.id, faults.len());
            faults.push(Fault {
                id: event.id,
                name: event.fault.clone(),
                targets: event.targets.iter().map(|id| id.as_str().to_owned()).collect(),
                description: describe_fault(event),
                from: time,
                to: end.max(time),
                effective: false,
                has_lost_writes: false,
                evidence: Vec::new(),
            });
            continue;
        }
        let Some(fault) = at.get(&event.id).map(|&at| &mut faults[at]) else { continue };
        fault.effective |= event.shows_effect();
        fault.has_lost_writes |= PowerLoss::of(event).is_some_and(|it| !it.lost.is_empty());
        if event.op == FaultOp::Heal {
            fault.to = time;
        }
        if event.op == FaultOp::Evidence && !event.evidence.is_null() {
            fault.evidence.push(event.evidence.to_string());
        }
    }
    faults
}

/// Each incarnation of each node.
fn incarnations(manifest: &RunManifest) -> impl Iterator<Item = (&NodeId, u32)> {
    let count = |node| manifest.incarnations.get(node).map_or(1, Vec::len).max(1) as u32;
    manifest.nodes.iter().flat_map(move |id| (0..count(id)).map(move |at| (id, at)))
}

/// The size of all traces.
pub fn trace_bytes(run: &RunDir, manifest: &RunManifest) -> u64 {
    incarnations(manifest)
        .filter_map(|(id, at)| compressed::length(&run.node_trace(id, at)).ok())
        .sum()
}

/// The leaderships of each node.
fn leaderships(
    run: &RunDir,
    clock: &RunTimes,
    manifest: &RunManifest,
    end: u64,
) -> BTreeMap<String, Vec<Span>> {
    let bytes = trace_bytes(run, manifest);
    if bytes == 0 || bytes > TRACES_BYTES_MAX {
        return sampled_leaderships(run, end);
    }

    let mut leads: BTreeMap<String, Vec<Span>> = BTreeMap::new();
    // State lines show each change of a role, as a node's own trace does.
    let observed = Observed::read(run, manifest).ok().flatten();
    let shows_roles = observed.is_some_and(|it| it.from_states && it.failure.is_none());
    for (id, at) in incarnations(manifest) {
        let exit =
            clock.lifetimes(id).find(|(own, ..)| *own == at).filter(|_| !clock.is_estimated());
        let exit = exit.map(|(.., exit)| exit.map_or(end, |ns| end.min(ns / 1_000)));
        let spans = leads.entry(id.as_str().to_owned()).or_default();
        let lines = clock.trace(run, id, at, ALWAYS).map(|(ns, line)| (ns / 1_000, line));
        match manifest.observed {
            true => spans.extend(observed_leaderships(lines, exit.filter(|_| shows_roles))),
            false => traced_leaderships(lines, exit, spans),
        }
    }

    // Traces derived from logs show when a leadership began, and `status` samples show how long it
    // lasted. Samples do not distinguish Raft groups, so they are used only in runs without groups.
    if manifest.observed && manifest.nodes.iter().all(|id| run.trace_dir(id) == run.node_dir(id)) {
        for (node, sampled) in sampled_leaderships(run, end) {
            let spans = leads.entry(node).or_default();
            for sample in sampled {
                match spans.iter_mut().rfind(|span| span.what == sample.what) {
                    Some(span) => span.to = span.to.max(sample.to),
                    None => spans.push(sample),
                }
            }
        }
    }
    leads
}

/// The leaderships in a trace that an observer derived. With `exit`, each lasts until the node shows
/// another role or term, or exits. Otherwise the observer may have missed that, so each ends at the
/// last event of its term.
fn observed_leaderships(
    lines: impl Iterator<Item = (u64, Vec<u8>)>,
    exit: Option<u64>,
) -> impl Iterator<Item = Span> {
    let mut terms: BTreeMap<u64, (Span, bool)> = BTreeMap::new();
    for (time, line) in lines {
        let Ok((event, fact)) = Fact::parse(&line) else { continue };
        let term = event.head.term;
        if let Some((_, (span, is_open @ true))) =
            terms.range_mut(..term).next_back().filter(|_| exit.is_some())
        {
            (span.to, *is_open) = (span.to.max(time), false);
        }
        match terms.get_mut(&term) {
            Some((span, is_open)) if *is_open => {
                span.to = span.to.max(time);
                *is_open = fact.role.as_deref() != Some("follower");
            }
            None if fact.ev == "leader" => {
                terms.insert(term, (Span::leadership(time, term), true));
            }
            _ => {}
        }
    }
    terms.into_values().map(move |(span, is_open)| Span {
        to: span.to.max(exit.filter(|_| is_open).unwrap_or(0)),
        ..span
    })
}

/// Appends the leaderships in the trace of one incarnation.
fn traced_leaderships(
    lines: impl Iterator<Item = (u64, Vec<u8>)>,
    exit: Option<u64>,
    spans: &mut Vec<Span>,
) {
    let needles = [&b"\"leader\""[..], b"\"step\"", b"\"start\""];
    let finders = needles.map(memchr::memmem::Finder::new);
    let mut leads: Option<Span> = None;
    let mut ended = exit.unwrap_or(0);
    for (time, line) in lines {
        ended = time.max(ended);
        if !finders.iter().any(|finder| finder.find(&line).is_some()) {
            continue;
        }
        let Ok(event) = serde_json::from_slice::<Json>(&line) else { continue };
        match event["ev"].as_str() {
            Some("leader") => {
                leads = event["term"].as_u64().map(|term| Span::leadership(time, term))
            }
            Some("step") if event["role"] != "leader" => {
                spans.extend(leads.take().map(|span| Span { to: time.max(span.from), ..span }));
            }
            _ => {}
        }
    }
    // The node was still leader when this incarnation ended.
    spans.extend(leads.map(|span| Span { to: ended.max(span.from), ..span }));
}

/// The leaderships of each node according to its `status` samples, which are taken a few times per
/// second.
fn sampled_leaderships(run: &RunDir, end: u64) -> BTreeMap<String, Vec<Span>> {
    let mut leads: BTreeMap<String, Vec<Span>> = BTreeMap::new();
    let text = std::fs::read(run.statuses()).unwrap_or_default();
    let mut open: BTreeMap<String, (Span, u32)> = BTreeMap::new();
    let lines = text.split(|&byte| byte == b'\n');
    for record in lines.filter_map(|line| serde_json::from_slice::<StatusRecord>(line).ok()) {
        let (node, time) = (record.node.as_str().to_owned(), record.time / 1_000);
        let is_same = |(span, incarnation): &(Span, u32)| {
            record.role == "leader"
                && span.term == Some(record.term)
                && *incarnation == record.incarnation
        };
        match open.get_mut(&node) {
            Some(known) if is_same(known) => known.0.to = time,
            _ => {
                leads.entry(node.clone()).or_default().extend(open.remove(&node).map(|it| it.0));
                if record.role == "leader" {
                    let span = Span::leadership(time, record.term);
                    open.insert(node, (span, record.incarnation));
                }
            }
        }
    }
    for (node, (span, _)) in open {
        leads.entry(node).or_default().push(Span { to: span.to.min(end), ..span });
    }
    leads
}
