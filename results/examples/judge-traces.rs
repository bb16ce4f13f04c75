//! Measures the throughput of the invariants, on events in memory and on files.
//!
//! ```text
//! cargo run --release -p whitewater-results --example judge-traces -- [EVENTS]
//! ```
//!
//! The traces are of three nodes with one leader, which replicates batches of four entries, with a
//! snapshot every 10,000 entries. The benchmark is single-threaded and measures thread CPU time, so
//! other load on the machine matters little.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::fs;
use std::time::Duration;

use checker::invariants::{Finding, Invariants, Outcome, TraceItem};
use protocol::NodeId;
use protocol::trace::{
    Append, Apply, ChainHash, Commit, Entry, HardState, Head, Leader, RequestId, Snap, Start,
    Synced, TRACE_FORMAT, TraceEvent, TraceKind, Vote,
};
use whitewater_results::RunDir;
use whitewater_results::manifest::Incarnation;
use whitewater_results::trace_file::read_traces;

/// Entries that a leader sends at once.
const BATCH: u64 = 4;

/// Entries between two snapshots.
const SNAPSHOT_EVERY: u64 = 10_000;

fn main() -> Result<(), Box<dyn Error>> {
    let count = std::env::args().nth(1).map_or(Ok(2_000_000), |text| text.parse::<usize>())?;
    let nodes: Vec<NodeId> = (1..=3).map(|node| NodeId::new(format!("n{node}"))).collect();
    let events = generate(&nodes, count);

    let began = cpu_time();
    let mut invariants = Invariants::expecting(nodes.iter().cloned()).promising_exactly_once(true);
    let mut remembered = 0;
    let items: Vec<TraceItem> = events.iter().cloned().map(TraceItem::Event).collect();
    let copied = began.elapsed();
    let began = cpu_time();
    for (at, item) in items.into_iter().enumerate() {
        invariants.push(item);
        if at % 4096 == 0 {
            remembered = remembered.max(invariants.remembered_entries());
        }
    }
    let findings = invariants.finish();
    report("events in memory", events.len(), began.elapsed(), &findings);
    println!("  entries remembered at most: {remembered}; events were copied in {copied:.2?}");

    let temp = tempfile::tempdir()?;
    let run = RunDir::create(temp.path(), 0, || 1)?;
    let mut bytes = 0;
    for node in &nodes {
        run.create_node_dir(node)?;
        let mut text = String::new();
        for event in events.iter().filter(|event| event.head.node == *node) {
            write!(text, "{}", event.to_line())?;
        }
        bytes += text.len();
        fs::write(run.node_trace(node, 0), text)?;
    }
    let facts = Incarnation { sent: Some(true), killed: Some(true) };
    let incarnations: BTreeMap<NodeId, Vec<Incarnation>> =
        nodes.iter().map(|node| (node.clone(), vec![facts])).collect();
    let began = cpu_time();
    let read = read_traces(&run, &nodes, &incarnations, &mut drop)?;
    let reading = began.elapsed();
    println!("reading alone: {} ({} MB)", rate(read as usize, reading), bytes / 1_000_000);
    let began = cpu_time();
    let mut invariants = Invariants::expecting(nodes.iter().cloned()).promising_exactly_once(true);
    read_traces(&run, &nodes, &incarnations, &mut |item| invariants.push(item))?;
    let findings = invariants.finish();
    report("files", events.len(), began.elapsed(), &findings);
    Ok(())
}

/// The CPU time of this thread, in nanoseconds.
struct CpuTime(u64);

fn cpu_time() -> CpuTime {
    let text = fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    CpuTime(text.split(' ').next().and_then(|nanos| nanos.parse().ok()).unwrap_or_default())
}

impl CpuTime {
    fn elapsed(&self) -> Duration {
        Duration::from_nanos(cpu_time().0.saturating_sub(self.0))
    }
}

fn report(what: &str, events: usize, took: Duration, findings: &[Finding]) {
    let valid = findings.iter().filter(|finding| finding.outcome == Outcome::Valid).count();
    println!("from {what}: {}, {valid} of {} invariants valid", rate(events, took), findings.len());
    for finding in findings {
        if let Outcome::Violation { .. } | Outcome::Unknown { .. } = finding.outcome {
            println!("  {}: {:?}", finding.invariant.name(), finding.outcome);
        }
    }
}

fn rate(events: usize, took: Duration) -> String {
    let rate = events as f64 / took.as_secs_f64() / 1e6;
    format!("{events} events in {took:.2?}: {rate:.2} million a second")
}

/// The events of all nodes, interleaved roughly as in a run.
fn generate(nodes: &[NodeId], count: usize) -> Vec<TraceEvent> {
    let mut trace = Trace { events: Vec::with_capacity(count + 64), seqs: vec![0; nodes.len()] };
    let leader = &nodes[0];
    for (at, _) in nodes.iter().enumerate() {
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
            cfg: nodes.to_vec(),
        };
        trace.add(nodes, at, 0, start);
    }

    for (at, _) in nodes.iter().enumerate() {
        trace.add(nodes, at, 1, HardState { vote: Some(leader.clone()) });
        let cand = leader.clone();
        let vote = Vote { cand, granted: true, pre: false, cand_last_term: 0, cand_last_idx: 0 };
        trace.add(nodes, at, 1, vote);
    }
    trace.add(nodes, 0, 1, Leader { last: 0, last_term: 0, granted_by: nodes.to_vec() });

    let (mut last, mut snapshot) = (0, 0);
    while trace.events.len() < count {
        let ents: Vec<Entry> =
            (last + 1..=last + BATCH).map(|idx| Entry(idx, 1, "cmd".into(), hash(idx))).collect();
        for (at, _) in nodes.iter().enumerate() {
            trace.add(
                nodes,
                at,
                1,
                Append { src: leader.clone(), ents: ents.clone(), request_term: None },
            );
            trace.add(nodes, at, 1, Synced { idx: last + BATCH });
        }
        last += BATCH;

        for (at, _) in nodes.iter().enumerate() {
            let matched = match at {
                0 => nodes.iter().map(|node| (node.clone(), last)).collect(),
                _ => BTreeMap::new(),
            };
            trace.add(nodes, at, 1, Commit { idx: last, src: leader.clone(), matched });
            for idx in last - BATCH + 1..=last {
                let req = Some(RequestId { client: NodeId::new("c1"), msg_id: idx });
                let result = "write_ok".into();
                let apply = Apply { idx, entry_term: 1, ch: hash(idx), req, result };
                trace.add(nodes, at, 1, apply);
            }
            if last >= snapshot + SNAPSHOT_EVERY {
                let sm_hash = last.into();
                let (op, ch, cfg) = ("take".into(), hash(last), nodes.to_vec());
                trace.add(nodes, at, 1, Snap { op, idx: last, snap_term: 1, ch, sm_hash, cfg });
            }
        }

        if last >= snapshot + SNAPSHOT_EVERY {
            snapshot = last;
        }
    }
    trace.events
}

fn hash(idx: u64) -> ChainHash {
    ChainHash(idx.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

struct Trace {
    events: Vec<TraceEvent>,
    seqs: Vec<u64>,
}

impl Trace {
    fn add(&mut self, nodes: &[NodeId], at: usize, term: u64, kind: impl Into<TraceKind>) {
        let seq = self.seqs[at];
        self.seqs[at] += 1;
        let t_ns = self.events.len() as i64 * 1000;
        let head = Head { v: TRACE_FORMAT, node: nodes[at].clone(), inc: 0, seq, t_ns, term };
        self.events.push(TraceEvent { head, kind: kind.into() });
    }
}
