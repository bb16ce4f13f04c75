//! The check `durability` of the workload `write-verify`: after the last heal, every node that
//! serves reads returns each acknowledged write, and all return the same value for a key.
//!
//! Reads may be stale until a deadline. Clients repeat a final read that contradicts a write or
//! another node until then, so the last read of each key at each node decides.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use checker::history::{Event, EventKind};
use checker::value::Value;
use results::evidence::{Call, Evidence};
use results::history::{HistoryReader, HistorySource};
use results::{Check, CheckVerdict, Span};

use super::durability::{self, DURABILITY, Deadline, Ledger};
use super::events;
use super::tally::Origin;
use crate::judge::watch::Watch;
use crate::judge::{HistoryJudged, JudgeError};
use crate::time::nanos;

/// The name of the model.
pub const MODEL: &str = "write-verify";

/// A node is asked for the contended key more often only before the deadline.
const ROUNDS_MAX: u32 = 3;
const WAIT_MIN: Duration = Duration::from_millis(500);

/// Judges a history. Without its run's deadline, the repeated reads show it.
///
/// # Errors
/// The history cannot be read.
pub fn judge(
    source: &HistorySource,
    deadline: Option<Deadline>,
    origin: Origin,
    watch: &Arc<Watch>,
) -> Result<HistoryJudged, JudgeError> {
    let reader = HistoryReader::open_source(source, &watch.for_reader());
    let (tally, extent) = events::each(source, reader, origin, watch, &mut events::Counting)?;
    let checks = durability::check(
        source,
        |it: &Registers| deadline.unwrap_or_else(|| it.deadline()),
        watch,
    )?;

    let mut stats = tally.stats();
    stats.extend(deadline.is_none().then(|| ("model".to_owned(), MODEL.into())));
    Ok(HistoryJudged { checks, failures: Vec::new(), tally, extent, stats })
}

/// A successful write, or a final read.
struct Operation {
    value: Value,
    /// The lines of its invocation and completion.
    lines: [u64; 2],
    invoked_ns: u64,
    /// The earlier final reads of its key at its node.
    repeats: u32,
}

#[derive(Default)]
struct Register {
    /// The values of all writes. Any of them may win, because stores resolve conflicts differently.
    written: BTreeSet<Value>,
    acknowledged: Option<Operation>,
    /// The last final read, by node.
    reads: BTreeMap<String, Operation>,
}

#[derive(Default)]
pub struct Registers {
    by_key: BTreeMap<Value, Register>,
    /// The line, time and value of each process's latest invocation.
    invoked: HashMap<i64, (u64, u64, Value)>,
    last_write_ns: u64,
    /// The nodes to which a final read was sent.
    asked: BTreeSet<String>,
    first_read_ns: Option<u64>,
    /// The latest final read that its client did not accept.
    repeated_ns: u64,
}

impl Registers {
    /// The deadline that the clients evidently had. A tiny one suggests an interrupted run.
    fn deadline(&self) -> Deadline {
        let since = self.first_read_ns.unwrap_or(0).max(self.last_write_ns);
        let within = Duration::from_millis(self.repeated_ns.saturating_sub(since) / 1_000_000);
        (self.first_read_ns.filter(|_| within >= WAIT_MIN), Span(within))
    }
}

/// What the final reads of one key show.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Confirmed,
    Unconfirmed,
    /// A node has the write or its successor, and another node has something else.
    Diverged,
    /// No node that answered has it.
    Lost,
}

impl Register {
    fn state(&self, deadline_ns: Option<u64>) -> State {
        let is_written = |it: &&Operation| self.written.contains(&it.value);
        let is_late = |it: &&Operation| deadline_ns.is_some_and(|at| it.invoked_ns >= at);
        let count = |reads: &mut dyn Iterator<Item = &Operation>| {
            BTreeSet::from_iter(reads.map(|it| &it.value)).len()
        };
        let (all, late) = (|| self.reads.values(), || self.reads.values().filter(is_late));
        if late().any(|it| !is_written(&it)) {
            if all().any(|it| is_written(&it)) { State::Diverged } else { State::Lost }
        } else if count(&mut late()) > 1 {
            State::Diverged
        } else if count(&mut all()) == 1 && all().all(|it| is_written(&it)) {
            State::Confirmed
        } else {
            State::Unconfirmed
        }
    }

    /// The acknowledged write and the final reads.
    fn evidence(&self, key: &Value, write: &Operation) -> Evidence {
        let entry = |text: String, it: &Operation, mut call: Call, note| {
            (call.outcome, call.note) = (Some("ok".to_owned()), note);
            (format!("line {}-{}: {text}", it.lines[0], it.lines[1]), it.lines.into(), call)
        };
        let call = Call::new("write", Some(key), &write.value);
        let write = entry(format!("write {} to {key} -> ok", write.value), write, call, None);
        let reads = self.reads.iter().map(|(node, it)| {
            let call = Call::new("read", Some(key), &it.value);
            entry(
                format!("read of {key} at {node} -> {}", it.value),
                it,
                call,
                Some(format!("at {node}")),
            )
        });
        Evidence::of_calls(std::iter::once(write).chain(reads))
    }
}

impl Ledger for Registers {
    fn observe(&mut self, event: &Event, time_ns: u64) {
        let Some(key) = &event.key else { return };
        let (register, is_write) =
            (self.by_key.entry(key.clone()).or_default(), &*event.f == "write");
        if event.kind == EventKind::Invoke {
            self.invoked.insert(event.process, (event.line, time_ns, event.value.clone()));
            register.written.extend(is_write.then(|| event.value.clone()));
            self.asked.extend(event.value.as_text().filter(|_| !is_write).map(str::to_owned));
            return;
        }
        let Some((line, invoked_ns, argument)) = self.invoked.remove(&event.process) else {
            return;
        };
        let operation = Operation {
            value: event.value.clone(),
            lines: [line, event.line],
            invoked_ns,
            repeats: 0,
        };
        if is_write {
            self.last_write_ns = self.last_write_ns.max(time_ns);
        }
        match (event.kind, argument.as_text()) {
            (EventKind::Ok, _) if is_write => register.acknowledged = Some(operation),
            (EventKind::Ok, Some(node)) => {
                self.first_read_ns.get_or_insert(invoked_ns);
                let (repeats, before_ns) =
                    register.reads.get(node).map_or((0, 0), |it| (it.repeats + 1, it.invoked_ns));
                if repeats > if register.written.len() > 1 { ROUNDS_MAX } else { 0 } {
                    self.repeated_ns = self.repeated_ns.max(before_ns);
                }
                register.reads.insert(node.to_owned(), Operation { repeats, ..operation });
            }
            _ => {}
        }
    }

    fn not_covered(&self) -> Vec<String> {
        let written = || self.by_key.values().filter(|it| it.acknowledged.is_some());
        let unread = |node: &String| {
            let count = written().filter(|it| !it.reads.contains_key(node)).count();
            (count > 0).then(|| {
                format!(
                    "{count} of {} keys at {node}, which served no final read of them",
                    written().count()
                )
            })
        };
        self.asked.iter().filter_map(unread).collect()
    }

    fn conclude(&self, healed_ns: Option<u64>, within: Span) -> Check {
        let deadline_ns =
            healed_ns.map(|it| it.max(self.last_write_ns).saturating_add(nanos(within.0)));
        let keys = self.by_key.iter().filter_map(|(key, it)| {
            Some((it.state(deadline_ns), key, it, it.acknowledged.as_ref()?))
        });
        let keys = Vec::from_iter(keys);

        let first_of_worst =
            keys.iter().min_by_key(|(state, .., write)| (std::cmp::Reverse(*state), write.lines));
        let Some(&(state, key, register, write)) = first_of_worst else {
            return Check::new(DURABILITY, CheckVerdict::Unknown, "no write was acknowledged");
        };

        let share = format!(
            "{} of {} written keys",
            keys.iter().filter(|it| it.0 == state).count(),
            keys.len()
        );
        let on =
            key.as_text().map_or_else(|| format!("key {key}"), |it| it.escape_debug().to_string());

        let (anomaly, headline, finding) = match state {
            State::Confirmed => {
                return Check::new(
                    DURABILITY,
                    CheckVerdict::Valid,
                    format!("final reads agree on all {} written keys", keys.len()),
                );
            }
            State::Unconfirmed => {
                let why = match healed_ns {
                    Some(_) => "no read of it succeeded at the recovery limit",
                    None => "the run ended early, or the host was too busy",
                };
                let reason = format!("the final reads do not confirm the write of {on}, but {why}");
                return Check::new(DURABILITY, CheckVerdict::Unknown, reason);
            }
            State::Diverged => {
                let values =
                    register.reads.iter().map(|(node, it)| format!("{} at {node}", it.value));
                let headline =
                    format!("Replicas diverged: {on} is {}.", Vec::from_iter(values).join(", "));
                ("diverged-replicas", headline, format!("The nodes still disagree on {share}"))
            }
            State::Lost => {
                let headline = format!(
                    "Lost write on {on}: {} was acknowledged, but is missing.",
                    write.value
                );
                ("lost-write", headline, format!("Final reads still lack {share}"))
            }
        };

        let mut evidence = register.evidence(key, write);
        evidence.anomaly = Some(anomaly.to_owned());
        let reason = format!("{finding} {within} after the last heal and the last write.");
        Check::new(DURABILITY, CheckVerdict::Violation, reason)
            .with_evidence(evidence.into())
            .with_headline(&headline)
    }
}

/// Tells the user of a store that is not linearizable how to select this check alone.
pub fn mention_eventual_reads(check: &mut Check) {
    if check.name == "linearizable"
        && Evidence::of(check).anomaly.is_some_and(|it| it == "stale-read")
    {
        check.reason += ". If the store allows stale reads, set `promises.reads = \"eventual\"`, \
                         which checks only durability and convergence";
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Writes 1 (acknowledged) and 2 (indeterminate), and heals at 10 ns. The deadline is at 40 ns.
    fn judged(reads: &[(u64, &str, Option<i64>)]) -> (CheckVerdict, Option<String>) {
        let mut registers = Registers::default();
        let mut operate = |time_ns, f: &str, argument: Value, outcome, result: Value| {
            for (kind, value) in [(EventKind::Invoke, argument), (outcome, result)] {
                let (f, key) = (f.into(), Some("w0".into()));
                registers.observe(
                    &Event { line: 1, process: 0, kind, f, key, value, failure: None },
                    time_ns,
                );
            }
        };
        operate(0, "write", 1.into(), EventKind::Ok, 1.into());
        operate(0, "write", 2.into(), EventKind::Info, 2.into());
        operate(50, "read", Value::Null, EventKind::Ok, Value::Null);
        for &(time_ns, node, value) in reads {
            operate(
                time_ns,
                "read",
                node.into(),
                EventKind::Ok,
                value.map_or(Value::Null, Value::from),
            );
        }
        let check = registers.conclude(Some(10), Span(Duration::from_nanos(30)));
        (check.verdict, Evidence::of(&check).anomaly)
    }

    #[test]
    fn only_reads_after_the_deadline_prove_a_loss_or_a_divergence() {
        use CheckVerdict::{Unknown, Valid, Violation};
        let (lost, diverged) = (Some("lost-write"), Some("diverged-replicas"));
        for (reads, verdict, anomaly) in [
            (&[(11, "n1", Some(1)), (11, "n2", None), (39, "n2", Some(1))][..], Valid, None),
            (&[(11, "n1", Some(2)), (45, "n2", Some(2))], Valid, None),
            (&[], Unknown, None),
            (&[(39, "n1", None)], Unknown, None),
            (&[(11, "n1", Some(1)), (40, "n2", Some(2))], Unknown, None),
            (&[(40, "n1", None), (40, "n2", None)], Violation, lost),
            (&[(40, "n1", Some(7))], Violation, lost),
            (&[(11, "n1", Some(1)), (40, "n2", None)], Violation, diverged),
            (&[(40, "n1", Some(1)), (40, "n2", Some(2))], Violation, diverged),
        ] {
            assert_eq!(judged(reads), (verdict, anomaly.map(str::to_owned)), "{reads:?}");
        }
    }
}
