//! What happened to the cluster, on the time axis of the operations: faults, leaders, and when nodes were down or
//! stopped.

use std::collections::BTreeMap;

use protocol::trace::Fact;
use results::fault_group::Group;
use results::manifest::{Manifest, OBSERVED};
use results::marks::RunTimes;
use results::status_log::StatusRecord;
use results::timeline::describe_fault;
use results::window::ALWAYS;
use results::{FaultEvent, FaultOp, RunDir, compressed};
use serde::Serialize;
use serde_json::Value as Json;

/// Traces up to this size together are read for leaders; of larger ones the answers to `status` say who led.
const TRACES_BYTES_MAX: u64 = 64 << 20;
/// Faults in the page.
const FAULTS_MAX: usize = 5_000;

/// A fault.
#[derive(Clone, Debug, Serialize)]
pub struct Fault {
    pub id: u64,
    pub name: String,
    pub targets: Vec<String>,
    /// What it does, in words.
    #[serde(skip)]
    pub what: String,
    /// Microseconds.
    pub from: u64,
    pub to: u64,
    /// Whether there is evidence that it took effect.
    pub effective: bool,
    /// What shows that.
    #[serde(skip)]
    pub evidence: Vec<String>,
}

/// Something that a node was for a time, in microseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Span {
    pub from: u64,
    pub to: u64,
    /// `term 4`, `killed` or `stopped`.
    pub what: String,
}

/// A node.
#[derive(Clone, Debug, Serialize)]
pub struct Node {
    pub name: String,
    pub leads: Vec<Span>,
    pub away: Vec<Span>,
}

/// Everything that happened to the cluster.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Activity {
    pub faults: Vec<Fault>,
    /// Faults that the page has no room for.
    #[serde(skip)]
    pub left_out: usize,
    pub nodes: Vec<Node>,
}

/// Reads what a run recorded of it. `end`: microseconds at which the run ended.
pub fn of_run(run: &RunDir, manifest: &Manifest, end: u64) -> Activity {
    let events = results::fault_log::read_fault_log(&run.faults());
    let mut faults = faults(&events.map(|log| log.records).unwrap_or_default(), end);
    let left_out = faults.len().saturating_sub(FAULTS_MAX);
    let clock = RunTimes::read(run);
    let mut leads = leaders(run, &clock, manifest, end);
    let nodes = manifest.nodes.iter().map(|id| {
        let away = |fault: &Fault| {
            let what = match Group::of_fault(&fault.name)? {
                Group::Kill | Group::Damage => "killed",
                Group::Pause => "stopped",
                _ => return None,
            };
            let is_hit = fault.effective && fault.targets.iter().any(|node| node == id.as_str());
            let exit = clock.exit_in(id, &(fault.from * 1_000..=fault.to.saturating_mul(1_000)));
            let from = exit.filter(|_| what == "killed").map_or(fault.from, |ns| ns / 1_000);
            is_hit.then(|| Span { from, to: fault.to, what: what.to_owned() })
        };
        Node {
            name: id.as_str().to_owned(),
            leads: leads.remove(id.as_str()).unwrap_or_default(),
            away: faults.iter().filter_map(away).collect(),
        }
    });
    let nodes = nodes.collect();
    faults.truncate(FAULTS_MAX);
    Activity { faults, left_out, nodes }
}

/// The faults that were injected, in the order of their beginnings.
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
                what: describe_fault(event),
                from: time,
                to: end.max(time),
                effective: false,
                evidence: Vec::new(),
            });
            continue;
        }
        let Some(fault) = at.get(&event.id).map(|&at| &mut faults[at]) else { continue };
        fault.effective |= event.shows_effect();
        if event.op == FaultOp::Heal {
            fault.to = time;
        }
        if event.op == FaultOp::Evidence && !event.evidence.is_null() {
            fault.evidence.push(event.evidence.to_string());
        }
    }
    faults
}

/// When each node led, by its name.
fn leaders(
    run: &RunDir,
    clock: &RunTimes,
    manifest: &Manifest,
    end: u64,
) -> BTreeMap<String, Vec<Span>> {
    let incarnations = |node| manifest.incarnations.get(node).map_or(1, Vec::len).max(1) as u32;
    let traces: Vec<_> = manifest
        .nodes
        .iter()
        .flat_map(|id| (0..incarnations(id)).map(move |at| (id, at)))
        .collect();
    let bytes: u64 = traces
        .iter()
        .filter_map(|(id, at)| compressed::length(&run.node_trace(id, *at)).ok())
        .sum();
    if bytes == 0 || bytes > TRACES_BYTES_MAX {
        return asked(run, end);
    }
    let mut leads: BTreeMap<String, Vec<Span>> = BTreeMap::new();
    for (id, at) in traces {
        let spans = leads.entry(id.as_str().to_owned()).or_default();
        let lines = clock.trace(run, id, at, ALWAYS).map(|(ns, line)| (ns / 1_000, line));
        match manifest.has(OBSERVED) {
            true => spans.extend(of_observed(lines)),
            false => of_trace(lines, spans),
        }
    }
    // Log lines show when a leadership began, and `status` how long it lasted. It knows no groups.
    if manifest.has(OBSERVED)
        && manifest.nodes.iter().all(|id| run.trace_dir(id) == run.node_dir(id))
    {
        for (node, sampled) in asked(run, end) {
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

/// An observer may miss the end of a leadership, so a span ends at the last event of its term.
fn of_observed(lines: impl Iterator<Item = (u64, Vec<u8>)>) -> impl Iterator<Item = Span> {
    let mut terms: BTreeMap<u64, (Span, bool)> = BTreeMap::new();
    for (time, line) in lines {
        let Ok((event, fact)) = Fact::parse(&line) else { continue };
        let term = event.head.term;
        match terms.get_mut(&term) {
            Some((span, is_open)) if *is_open => {
                span.to = span.to.max(time);
                *is_open = fact.role.as_deref() != Some("follower");
            }
            None if fact.ev == "leader" => {
                terms.insert(
                    term,
                    (Span { from: time, to: time, what: format!("term {term}") }, true),
                );
            }
            _ => {}
        }
    }
    terms.into_values().map(|(span, _)| span)
}

/// When the node led, by what one incarnation of it traced.
fn of_trace(lines: impl Iterator<Item = (u64, Vec<u8>)>, spans: &mut Vec<Span>) {
    let tells = [&b"\"leader\""[..], b"\"step\"", b"\"start\""];
    let finders = tells.map(memchr::memmem::Finder::new);
    let mut leads: Option<Span> = None;
    let mut ended = 0;
    for (time, line) in lines {
        ended = time.max(ended);
        if !finders.iter().any(|finder| finder.find(&line).is_some()) {
            continue;
        }
        let Ok(event) = serde_json::from_slice::<Json>(&line) else { continue };
        match event["ev"].as_str() {
            Some("leader") => {
                let what = format!("term {}", event["term"]);
                leads = Some(Span { from: time, to: time, what });
            }
            Some("step") if event["role"] != "leader" => {
                spans.extend(leads.take().map(|span| Span { to: time.max(span.from), ..span }));
            }
            _ => {}
        }
    }
    // The incarnation ended while it led.
    spans.extend(leads.map(|span| Span { to: ended.max(span.from), ..span }));
}

/// The same from the answers to `status`, a few a second.
fn asked(run: &RunDir, end: u64) -> BTreeMap<String, Vec<Span>> {
    let mut leads: BTreeMap<String, Vec<Span>> = BTreeMap::new();
    let text = std::fs::read(run.statuses()).unwrap_or_default();
    let mut open: BTreeMap<String, (Span, u32)> = BTreeMap::new();
    let lines = text.split(|&byte| byte == b'\n');
    for record in lines.filter_map(|line| serde_json::from_slice::<StatusRecord>(line).ok()) {
        let (node, time) = (record.node.as_str().to_owned(), record.time / 1_000);
        let what = format!("term {}", record.term);
        let is_same = |(span, incarnation): &(Span, u32)| {
            record.role == "leader" && span.what == what && *incarnation == record.incarnation
        };
        match open.get_mut(&node) {
            Some(known) if is_same(known) => known.0.to = time,
            _ => {
                leads.entry(node.clone()).or_default().extend(open.remove(&node).map(|it| it.0));
                if record.role == "leader" {
                    let span = Span { from: time, to: time, what };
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
