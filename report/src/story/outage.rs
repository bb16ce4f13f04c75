//! The evidence of a finding that cites nothing: where the requests began to fail, and the states
//! in which the nodes stayed.

use std::collections::BTreeMap;

use results::ops::Op;
use results::status_log::{StatusRecord, read_status_log};

use super::{Records, Step, operations};

/// Fewer failures at the end of a run may be those that its end has cut off.
const FAILURES_MIN: usize = 3;
/// A node that lags is stuck if its commit index has not moved for this long before the end.
const STUCK_NS: u64 = 5_000_000_000;

#[derive(Default)]
pub(super) struct Outage {
    pub onset: Option<u64>,
    pub steps: Vec<Step>,
    /// The nodes that have stayed behind the others.
    pub stuck: Vec<String>,
    /// The last restart of one of them. Any fault until then may be what left it behind.
    pub restart: Option<u64>,
}

/// `onset` is the finding's own, if it has one.
pub(super) fn of(records: &Records<'_>, onset: Option<u64>) -> Outage {
    let mut outage = Outage { onset, ..Outage::default() };
    let is_about_progress =
        ["liveness", "availability", "raft-suite"].contains(&records.check.name.as_str());
    if let (Some(time), false) = (onset, is_about_progress) {
        let nodes = Vec::from_iter(records.subject.nodes.iter().map(|it| it.as_str()));
        let place =
            if nodes.is_empty() { String::new() } else { format!(" at {}", nodes.join(", ")) };
        outage.steps.push(Step::new(time, nodes, &format!("the failure shows{place}")).evidence());
        return outage;
    }

    if let Some(failures) = first_failures(records, onset) {
        let mut first = operations::step(records, &failures.first).evidence();
        if onset.is_none() {
            let place = if records.subject.nodes.is_empty() { "" } else { " there" };
            first.text += &format!("; no later {} succeeds{place}", failures.first.f);
        }
        outage.onset = onset.or(Some(failures.first.invoked));
        let success = failures.last_success.filter(|it| it.end() <= failures.first.invoked);
        outage.steps.extend(success.map(|it| operations::step(records, &it)));
        outage.steps.push(first);
    }

    // The outage of `availability` ends before the run does.
    if records.evidence.seen_ns.is_none() {
        add_last_states(records, &mut outage);
    }
    if let (Some(time), true) = (onset, outage.steps.is_empty()) {
        outage.steps.push(Step::new(time, &records.subject.nodes, "progress ends").evidence());
    }

    // A case of a suite ends with a long wait, which follows its last fault.
    let faults = records.activity.faults.iter().filter(|it| it.effective && is_about_progress);
    outage.onset = outage.onset.or(faults.map(|it| it.from * 1_000).max());
    outage
}

/// An unbroken series of failed operations of one type.
struct Failures {
    last_success: Option<Op>,
    first: Op,
    count: usize,
}

/// The earliest series at the finding's nodes that lasts until the onset, or else until the end.
fn first_failures(records: &Records<'_>, onset: Option<u64>) -> Option<Failures> {
    let nodes = &records.subject.nodes;
    let is_own =
        |op: &Op| nodes.is_empty() || op.node.as_ref().is_some_and(|it| nodes.contains(it));
    let until = onset.unwrap_or(u64::MAX);

    let (mut successes, mut series) = (BTreeMap::new(), BTreeMap::<String, Failures>::new());
    for op in Op::as_clients_saw(records.run).filter(|it| it.invoked <= until && is_own(it)) {
        let is_served = op.is_ok() || op.is_observation();
        if is_served && op.end() <= until {
            series.remove(&op.f);
            successes.insert(op.f.clone(), op);
        } else if let Some(open) = series.get_mut(&op.f) {
            open.count += 1;
        } else if successes.get(&op.f).is_none_or(|it: &Op| it.invoked < op.invoked) && !is_served {
            let last_success = successes.get(&op.f).cloned();
            series.insert(op.f.clone(), Failures { last_success, first: op, count: 1 });
        }
    }

    // A type that rarely succeeds, such as cas, also fails before the outage. So of the types that
    // never recover, the one that succeeded last shows when the outage began.
    let lasting = series.into_values().filter(|it| onset.is_some() || it.count >= FAILURES_MIN);
    lasting.max_by_key(|it| it.last_success.as_ref().map(Op::end))
}

/// Adds the nodes' last replies to `status`. Equal states share a clause.
fn add_last_states(records: &Records<'_>, outage: &mut Outage) {
    // The last sample of each node, and since when it has had that commit index.
    let mut last: BTreeMap<String, (StatusRecord, u64)> = BTreeMap::new();
    for sample in read_status_log(&records.run.statuses()).unwrap_or_default() {
        let known = last.get(sample.node.as_str()).filter(|(it, _)| it.commit == sample.commit);
        let since = known.map_or(sample.time, |(_, since)| *since);
        last.insert(sample.node.to_string(), (sample, since));
    }
    let Some(end) = last.values().map(|(it, _)| it.time).max() else { return };
    let committed = last.values().map(|(it, _)| it.commit).max().unwrap_or(0);

    let mut states: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    let mut stuck_since = None;
    for (node, (StatusRecord { time, role, term, commit, .. }, since)) in &last {
        let is_silent = end - time >= STUCK_NS;
        if is_silent || *commit < committed && end - since >= STUCK_NS {
            outage.stuck.push(node.clone());
            stuck_since = stuck_since.max(Some(if is_silent { *time } else { *since }));
        }
        let state = match is_silent {
            true => format!("no reply to `status` since {}", super::seconds(*time)),
            false => format!("{role} in term {term}, commit index {commit}"),
        };
        states.entry(state).or_default().push(node);
    }

    let mut clauses =
        Vec::from_iter(states.iter().map(|(state, all)| format!("{}: {state}", all.join(", "))));
    clauses.sort();
    let text = format!("the run ends with {}", clauses.join("; "));
    outage.steps.push(Step::new(end, &outage.stuck, &text).evidence());
    outage.onset = outage.onset.or(stuck_since);

    let stuck = Vec::from_iter(outage.stuck.iter().map(|it| it.as_str().into()));
    let restarts = stuck.iter().flat_map(|it| records.clock.lifetimes(it).skip(1));
    outage.restart = restarts.map(|(_, start, _)| start).max();
}
