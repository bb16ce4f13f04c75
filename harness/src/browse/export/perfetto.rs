//! Exports a run in the Trace Event Format, which ui.perfetto.dev opens
//! (<https://docs.google.com/document/d/1CvAClvFfyA5R-PhYUmn5OOQtYMH4h6I0nSsKchNAySU>).
//!
//! The trace has one process per node, one for all clients, and one for the faults. A message is a
//! flow between two short slices, at its sender and its receiver. Times are in microseconds.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Write};

use cluster::manifest::Manifest;
use results::message_log::{Fate, MessageRecord};
use results::ops::Op;
use results::{FaultOp, RunDir, compressed, trace_file};
use serde_json::{Value as Json, json};

/// The nominal length of a message's slice, in microseconds. Slices of one row must not overlap.
const MESSAGE_US: f64 = 0.001;
/// The rows of a node's process: one for its role, and one for its messages.
const ROLE: u32 = 1;
const MESSAGES: u32 = 2;
/// The row of the clients' messages. One row per client follows it.
const MESSAGES_OF_CLIENTS: u32 = 0;

/// Writes events one by one.
struct Trace<'a> {
    out: &'a mut dyn Write,
    is_first: bool,
}

impl Trace<'_> {
    fn event(&mut self, event: &Json) -> io::Result<()> {
        let before = if std::mem::take(&mut self.is_first) { "\n" } else { ",\n" };
        write!(self.out, "{before}{event}")
    }

    /// Names a process and its rows.
    fn name(&mut self, pid: usize, name: &str, rows: &[(u32, &str)]) -> io::Result<()> {
        self.event(
            &json!({"ph": "M", "pid": pid, "name": "process_name", "args": {"name": name}}),
        )?;
        self.event(&json!({"ph": "M", "pid": pid, "name": "process_sort_index", "args": {"sort_index": pid}}))?;
        for (tid, row) in rows {
            self.event(&json!({"ph": "M", "pid": pid, "tid": tid, "name": "thread_name", "args": {"name": row}}))?;
        }
        Ok(())
    }

    fn slice(
        &mut self,
        place: (usize, u32),
        name: &str,
        time: f64,
        took: f64,
        args: &Json,
    ) -> io::Result<()> {
        let (pid, tid) = place;
        self.event(&json!({"ph": "X", "pid": pid, "tid": tid, "name": name, "ts": time, "dur": took, "args": args}))
    }
}

fn us(ns: u64) -> f64 {
    ns as f64 / 1e3
}

pub fn write(run: &RunDir, manifest: &Manifest, out: &mut dyn Write) -> io::Result<()> {
    write!(out, "{{\"displayTimeUnit\":\"ms\",\"traceEvents\":[")?;
    let mut trace = Trace { out, is_first: true };
    let checks = judge::stored_verdict(run).map_or_default(|it| it.checks);
    let (run, group) = &trace_file::shown_group(run, &checks);
    let role = group.as_ref().map_or("role".to_owned(), |group| format!("role in {group}"));
    // Processes count from 1: nodes, then clients, then faults.
    let nodes: HashMap<&str, usize> =
        manifest.nodes.iter().map(|id| id.as_str()).zip(1..).collect();
    let (clients, faults) = (nodes.len() + 1, nodes.len() + 2);
    for id in &manifest.nodes {
        trace.name(nodes[id.as_str()], id.as_str(), &[(ROLE, &role), (MESSAGES, "messages")])?;
    }
    trace.name(clients, "clients", &[(MESSAGES_OF_CLIENTS, "messages")])?;
    trace.name(faults, "faults", &[])?;
    let end = manifest.times.end.unwrap_or(0);
    write_faults(&mut trace, run, faults, end)?;
    write_operations(&mut trace, run, clients, end)?;
    write_roles(&mut trace, run, manifest, &nodes, end)?;
    write_messages(&mut trace, run, &nodes, clients)?;
    writeln!(trace.out, "\n]}}")
}

/// Each fault is a slice. Overlapping faults get different rows.
fn write_faults(trace: &mut Trace<'_>, run: &RunDir, pid: usize, end: u64) -> io::Result<()> {
    let log = results::fault_log::read_fault_log(&run.faults()).map_err(io::Error::other)?;
    let heals: BTreeMap<u64, u64> = log
        .records
        .iter()
        .filter(|event| event.op == FaultOp::Heal)
        .map(|event| (event.id, event.time))
        .collect();
    let mut rows: Vec<u64> = Vec::new();
    for event in log.records.iter().filter(|event| event.op == FaultOp::Inject) {
        let until = heals.get(&event.id).copied().unwrap_or(end).max(event.time);
        let row = rows.iter().position(|end| *end <= event.time).unwrap_or(rows.len());
        if row == rows.len() {
            rows.push(until);
            trace.event(&json!({"ph": "M", "pid": pid, "tid": row + 1, "name": "thread_name", "args": {"name": "faults"}}))?;
        }
        rows[row] = until;
        let targets: Vec<&str> = event.targets.iter().map(|id| id.as_str()).collect();
        let args = json!({"targets": targets, "params": event.params});
        let name = format!("{} {}", event.fault, targets.join(" "));
        trace.slice((pid, row as u32 + 1), &name, us(event.time), us(until - event.time), &args)?;
    }
    Ok(())
}

/// Each operation is a slice in the row of its client.
fn write_operations(trace: &mut Trace<'_>, run: &RunDir, pid: usize, end: u64) -> io::Result<()> {
    let mut rows: HashMap<String, u32> = HashMap::new();
    for op in Op::all(run) {
        let client = if op.client.is_empty() { op.process.to_string() } else { op.client.clone() };
        let next = rows.len() as u32 + 1;
        let row = *rows.entry(client.clone()).or_insert(next);
        if row == next {
            trace.event(&json!({"ph": "M", "pid": pid, "tid": row, "name": "thread_name", "args": {"name": client}}))?;
        }

        let name = op.key.as_str().map_or_else(|| op.f.clone(), |key| format!("{} {key}", op.f));
        let value = if op.is_ok() { op.value() } else { &op.argument };
        let error = Some(op.error()).filter(|it| !it.is_empty());
        let mut args = match op.completed {
            Some(_) => {
                json!({"outcome": op.outcome.name(), "value": value, "node": op.node, "error": error})
            }
            None => json!({"outcome": "never ended"}),
        };

        // A client moves on at its timeout, and the slices of one row must not overlap.
        let mut until = op.completed.unwrap_or(end);
        if let Some(timeout) = &op.timeout {
            args["late_reply_ts"] = json!(us(until));
            until = timeout.time;
        }
        trace.slice(
            (pid, row),
            &name,
            us(op.invoked),
            us(until.saturating_sub(op.invoked)),
            &args,
        )?;
    }
    Ok(())
}

/// The roles that each node traced.
fn write_roles(
    trace: &mut Trace<'_>,
    run: &RunDir,
    manifest: &Manifest,
    nodes: &HashMap<&str, usize>,
    end: u64,
) -> io::Result<()> {
    for id in &manifest.nodes {
        let incarnations = manifest.incarnations.get(id).map_or(0, Vec::len) as u32;
        for incarnation in 0..incarnations {
            let text = compressed::read(&run.node_trace(id, incarnation)).unwrap_or_default();
            let mut role = ("follower".to_owned(), None, Json::Null);
            let mut last = 0;
            let place = (nodes[id.as_str()], ROLE);

            for line in text.split(|&byte| byte == b'\n') {
                let Ok(event) = serde_json::from_slice::<Json>(line) else { continue };
                last = event["t_ns"].as_u64().unwrap_or(last);
                let (leads, term, since) =
                    (role.0 == "leader", event["term"].as_u64(), role.2.as_u64());
                let next = match event["ev"].as_str() {
                    Some("start" | "step") => event["role"].as_str().unwrap_or("follower"),
                    // A trace derived by observing the node may have no `step` events, so infer
                    // role changes from the other events.
                    Some("leader") if !leads && term >= since || term > since => "leader",
                    _ if leads && term > since && manifest.observed => "follower",
                    _ => continue,
                };

                if let (name, Some(began), term) = &role {
                    let args = json!({"term": term, "incarnation": incarnation});
                    trace.slice(place, name, us(*began), us(last.saturating_sub(*began)), &args)?;
                }
                role = (next.to_owned(), Some(last), event["term"].clone());
            }

            if let (name, Some(began), term) = role {
                let is_last = incarnation + 1 == incarnations;
                let until = if is_last { end.max(last) } else { last };
                let args = json!({"term": term, "incarnation": incarnation});
                trace.slice(place, &name, us(began), us(until.saturating_sub(began)), &args)?;
            }
        }
    }
    Ok(())
}

/// A delivered message is a flow; a lost one is only a slice at its sender.
fn write_messages(
    trace: &mut Trace<'_>,
    run: &RunDir,
    nodes: &HashMap<&str, usize>,
    clients: usize,
) -> io::Result<()> {
    if !run.messages().exists() {
        return Ok(());
    }
    let mut number = 0_u64;
    let mut wrong = None;
    let read = results::message_log::each(&run.messages(), |message: MessageRecord| {
        let MessageRecord { time, src, dest, kind, fate, bytes, fields, .. } = message;
        let place = |name: &str| {
            nodes.get(name).map_or((clients, MESSAGES_OF_CLIENTS), |pid| (*pid, MESSAGES))
        };
        let (from, to) = (place(&src), place(&dest));
        let mut args = json!({"from": src, "to": dest, "fate": fate, "bytes": bytes});
        if let Some(fields) = fields {
            args["fields"] = fields.to_string().into();
        }
        let time = us(time);
        number += 1;
        let mut write = || {
            trace.slice(from, &kind, time, MESSAGE_US, &args)?;
            if matches!(fate, Fate::Dropped | Fate::Lost) {
                return Ok(());
            }
            trace.slice(to, &kind, time, MESSAGE_US, &args)?;
            let flow = |ph: &str, place: (usize, u32)| json!({"ph": ph, "bp": "e", "cat": "message", "name": kind, "id": number, "pid": place.0, "tid": place.1, "ts": time});
            trace.event(&flow("s", from))?;
            trace.event(&flow("f", to))
        };
        if wrong.is_none() {
            wrong = write().err();
        }
    });
    wrong.map_or(Ok(()), Err)?;
    read.map_err(io::Error::other)
}
