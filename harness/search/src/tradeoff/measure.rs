//! Measures a partition's effects from the files of its run: the history, and the events `propose`,
//! `decide`, `revert` and `reorg`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Context as _, ensure};
use checker::families::{Event, Malformed, Traces};
use cluster::manifest::Manifest;
use protocol::NodeId;
use results::fault_log::LinkShape;
use results::fault_log::read_fault_log;
use results::manifest::RunOutcome;
use results::ops::{Effect, Op, Reads};
use results::{FaultOp, RunDir, trace_file};
use serde::Serialize;

/// Progress in the first tenth of the partition is ignored: messages sent before it may have caused
/// it.
const SETTLING_DIVISOR: u64 = 10;

#[derive(Serialize)]
pub struct Measured {
    pub family: String,
    pub sides: Vec<Side>,
    /// The time from the heal until every node has decided a slot higher than any that was decided
    /// before the heal.
    pub recovery_ms: Option<u64>,
}

/// One side of the partition.
#[derive(Serialize)]
pub struct Side {
    pub nodes: Vec<NodeId>,
    /// Whether it acknowledged a write or decided a slot.
    pub goes_on: bool,
    /// Writes that were invoked and acknowledged during the partition.
    pub writes: u64,
    /// `None` without complete traces of decisions.
    #[serde(flatten)]
    pub traced: Option<Traced>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct Traced {
    /// Slots that the side first decided during the partition.
    pub slots: usize,
    /// Slots whose decision a node of this side reverted or changed since the partition began.
    pub reverted: usize,
    /// The depth of the side's deepest reorganisation since the partition began.
    pub reorganised: u64,
    /// The side's proposals during the partition that were never decided, such as truncated
    /// entries.
    pub discarded: usize,
}

pub fn run(run: &RunDir) -> anyhow::Result<Measured> {
    let manifest = Manifest::read(&run.manifest())?;
    ensure!(manifest.outcome == RunOutcome::Completed, "the run did not complete");

    let faults = read_fault_log(&run.faults())?.records;
    let find = |op| faults.iter().find(|it| it.op == op).context("there was no partition");
    let inject = find(FaultOp::Inject)?;
    let during = inject.time..find(FaultOp::Heal)?.time;
    let Some(LinkShape::Sides { sides }) = inject.link_params().shape else {
        anyhow::bail!("the partition has no sides")
    };

    let history = Vec::from_iter(Op::as_clients_saw(run));
    let traces = trace_file::family_of(&manifest)
        .map(|family| trace_file::read_family(run, &manifest, family, &|| false))
        .transpose()?
        .filter(|traces| traces.is_complete() && traces.has("decide"));

    let malformed = |why: Malformed| anyhow::anyhow!(why.0);
    let side = |mut nodes: Vec<NodeId>| {
        nodes.sort_by_key(|node| manifest.nodes.iter().position(|it| it == node));
        let writes = writes(&history, &manifest.reads, &nodes, &settled(&during));
        let traced = traces.as_ref().map(|it| traced(it, &nodes, &during)).transpose()?;
        let goes_on = writes > 0 || traced.as_ref().is_some_and(|it| it.slots > 0);
        Ok(Side { nodes, goes_on, writes, traced })
    };
    let sides = sides.into_iter().map(side).collect::<Result<_, _>>();
    let recovery = traces.as_ref().map(|it| recovery_ns(it, during.end)).transpose();
    Ok(Measured {
        sides: sides.map_err(malformed)?,
        recovery_ms: recovery.map_err(malformed)?.flatten().map(|ns| ns.div_ceil(1_000_000)),
        family: manifest.system_model.family.clone(),
    })
}

fn settled(during: &Range<u64>) -> Range<u64> {
    during.start + during.end.saturating_sub(during.start) / SETTLING_DIVISOR..during.end
}

fn time(event: &Event) -> u64 {
    event.head.t_ns.max(0) as u64
}

fn writes(history: &[Op], reads: &Reads, side: &[NodeId], period: &Range<u64>) -> u64 {
    let is_write = |op: &&Op| op.is_ok() && reads.effect(&op.f, &op.argument) == Effect::Write;
    let is_inside = |op: &&Op| period.contains(&op.invoked) && period.contains(&op.end());
    let is_here = |op: &&Op| op.node.as_ref().is_some_and(|node| side.contains(node));
    history.iter().filter(is_write).filter(is_inside).filter(is_here).count() as u64
}

fn traced(traces: &Traces, side: &[NodeId], during: &Range<u64>) -> Result<Traced, Malformed> {
    let mut first_decided: BTreeMap<u64, u64> = BTreeMap::new();
    let (mut reverted, mut proposed, mut reorganised) = (BTreeSet::new(), BTreeSet::new(), 0);
    for trace in traces.correct() {
        let mut decided = BTreeMap::new();
        for event in trace.iter().filter(|it| side.contains(&it.head.node)) {
            let mut undone = Vec::new();
            match event.name() {
                "decide" => {
                    let (slot, value) = (event.number("slot")?, event.text("value")?);
                    let first = first_decided.entry(slot).or_insert(u64::MAX);
                    *first = time(event).min(*first);
                    undone.extend(
                        decided.insert(slot, value).filter(|it| *it != value).map(|_| slot),
                    );
                }
                "revert" => undone.extend(decided.split_off(&event.number("slot")?).into_keys()),
                "reorg" if time(event) >= during.start => {
                    reorganised = event.number("depth")?.max(reorganised);
                }
                "propose" if during.contains(&time(event)) => {
                    proposed.insert((event.number("slot").ok(), event.text("value")?));
                }
                _ => {}
            }

            if time(event) >= during.start {
                reverted.extend(undone);
            }
        }
    }

    let (mut slots, mut values) = (BTreeSet::new(), BTreeSet::new());
    for event in traces.of_correct("decide") {
        slots.insert(event.number("slot")?);
        values.insert(event.text("value")?);
    }

    // A proposal for a slot that is still open may yet be decided.
    let is_lost = |(slot, value): &&(Option<u64>, &str)| {
        !values.contains(value) && slot.is_none_or(|slot| slots.contains(&slot))
    };
    Ok(Traced {
        slots: first_decided.values().filter(|at| settled(during).contains(at)).count(),
        reverted: reverted.len(),
        reorganised,
        discarded: proposed.iter().filter(is_lost).count(),
    })
}

fn recovery_ns(traces: &Traces, healed: u64) -> Result<Option<u64>, Malformed> {
    let mut highest = None;
    for event in traces.of_correct("decide").filter(|it| time(it) < healed) {
        highest = highest.max(Some(event.number("slot")?));
    }
    let recovered = |node: &NodeId| {
        let is_new = |it: &&Event| it.head.node == *node && it.number("slot").ok() > highest;
        traces.of_correct("decide").find(is_new).map(|it| time(it).saturating_sub(healed))
    };
    Ok(traces.members().try_fold(0, |last, node| Some(recovered(node)?.max(last))))
}

#[cfg(test)]
mod tests {
    use checker::families::{Setting, by_name};
    use protocol::trace::{Head, TRACE_FORMAT};
    use serde_json::json;

    use results::ops::Outcome;

    use super::*;

    /// Events of n1 and n2 as node, time, name, slot or depth, and value.
    fn traces(events: &[(&str, i64, &str, u64, &str)]) -> Traces {
        let setting = Setting { nodes: vec!["n1".into(), "n2".into()], ..Setting::default() };
        let mut traces = Traces::new(by_name("nakamoto").unwrap(), setting);
        for (seq, &(node, t_ns, ev, number, value)) in (0..).zip(events) {
            let head = Head { v: TRACE_FORMAT, node: node.into(), inc: 0, seq, t_ns, term: 0 };
            let fields = json!({"ev": ev, "slot": number, "depth": number, "value": value});
            traces.push(Event::new(head, fields.as_object().unwrap().clone()));
        }
        traces
    }

    #[test]
    fn each_side_is_measured_by_its_own_events() {
        let events = [
            ("n1", 105, "decide", 1, "in flight"),
            ("n1", 150, "propose", 2, "a"),
            ("n1", 160, "decide", 2, "a"),
            ("n1", 170, "decide", 3, "b"),
            ("n1", 190, "propose", 9, "still open"),
            ("n1", 210, "decide", 4, "c"),
            ("n2", 50, "reorg", 7, ""),
            ("n2", 150, "propose", 2, "x"),
            ("n2", 160, "decide", 2, "x"),
            ("n2", 170, "propose", 3, "y"),
            ("n2", 220, "reorg", 2, ""),
            ("n2", 220, "revert", 2, ""),
            ("n2", 230, "decide", 3, "b"),
            ("n2", 240, "decide", 4, "c"),
        ];
        let side = |node: &str| traced(&traces(&events), &[node.into()], &(100..200)).unwrap();
        assert_eq!(side("n1"), Traced { slots: 2, ..Traced::default() });
        assert_eq!(side("n2"), Traced { slots: 1, reverted: 1, reorganised: 2, discarded: 1 });
        assert_eq!(recovery_ns(&traces(&events), 200), Ok(Some(40)));
        assert_eq!(recovery_ns(&traces(&events[..13]), 200), Ok(None));
    }

    #[test]
    fn a_write_counts_where_it_was_acknowledged_within_the_period() {
        let write = |invoked: u64, completed: u64, kind: &str, f: &str, node: &str| {
            let op = Op {
                f: f.to_owned(),
                invoked,
                completed: Some(completed),
                first_node: Some("n2".into()),
                node: Some(node.into()),
                outcome: if kind == "ok" { Outcome::Ok(1.into()) } else { Outcome::default() },
                ..Op::default()
            };
            writes(&[op], &Reads::default(), &["n1".into()], &(100..200))
        };
        assert_eq!(write(110, 120, "ok", "write", "n1"), 1);
        assert_eq!(write(110, 120, "ok", "write", "n2"), 0);
        assert_eq!(write(110, 120, "ok", "read", "n1"), 0);
        assert_eq!(write(110, 120, "info", "write", "n1"), 0);
        assert_eq!(write(90, 120, "ok", "write", "n1"), 0);
        assert_eq!(write(110, 200, "ok", "write", "n1"), 0);
    }
}
