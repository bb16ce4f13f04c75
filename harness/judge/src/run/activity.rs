//! Counts the outcomes of each kind of operation or test command in a run's history.
//!
//! Totals would hide that one kind, such as writes, never succeeded, or stopped succeeding after
//! the last heal. `tested` and the check `liveness` use these counts to notice that.

use std::collections::{BTreeMap, HashMap};

use cluster::manifest::{Manifest, Outcomes, STOPPED, is_observation, operation_kind};
use protocol::NodeId;
use results::RunDir;
use results::ops::{Effect, Op};
use serde_json::Value as Json;

use super::parts;
use crate::history::tally::FaultTimes;
use crate::signature::text;

/// A register counts as unreadable after this many failures once the system has had time to
/// recover, such as failures of its final read.
const FINAL_FAILURES_MIN: u64 = 3;

/// A write may be missing from a trace for this long.
const TRACE_DELAY_NS: u64 = 1_000_000_000;

#[derive(Default)]
struct Register {
    /// Whether the key is known to be valid: its workload is built in, or the key was served at
    /// least once. A user's workload may use invalid keys on purpose.
    is_valid: bool,
    has_served_again: bool,
    final_failures: u64,
}

/// The outcomes of a run's operations. Late replies do not count.
#[derive(Default)]
pub struct Activity {
    /// Sorted by workload and name.
    pub kinds: Vec<Kind>,
    /// The number of operations invoked within the time limit, and how many of them succeeded.
    pub invoked_in_test: u64,
    pub ok_in_test: u64,
    /// Whether a command that succeeded or was stopped overlaps the span of the faults.
    pub overlaps_faults: bool,
    /// How often each error occurred after the last heal. Numbers are stripped from the error text.
    pub errors_after_heal: BTreeMap<String, u64>,
    /// The registers that failed from the last heal until the end of the run.
    pub unreadable_keys: Vec<String>,
    /// The latest invocation of a write that was acknowledged.
    pub last_write_ns: Option<u64>,
}

/// The outcomes of one kind of operation, or of one command.
#[derive(Clone, Default)]
pub struct Kind {
    /// The index of its workload.
    pub part: usize,
    pub name: String,
    /// Operations count as before or after the last heal by their invocation time.
    pub before_heal: Outcomes,
    pub after_heal: Outcomes,
    pub first_error: String,
    pub last_error: String,
}

impl Kind {
    pub fn succeeded(&self) -> u64 {
        self.before_heal.succeeded() + self.after_heal.succeeded()
    }

    pub fn failed(&self) -> u64 {
        self.before_heal.failed + self.after_heal.failed
    }
}

impl Activity {
    /// Names the traces that end well before an acknowledged write. That does not prove a gap: a
    /// node may lag, and its clock may be wrong.
    pub fn untraced_writes(&self, last_events: &[(NodeId, i64)]) -> Option<String> {
        let due = self.last_write_ns?.saturating_sub(TRACE_DELAY_NS).cast_signed();
        let early = last_events.iter().filter(|(_, time)| *time < due);
        let ends = Vec::from_iter(
            early.map(|(node, time)| format!("{node} ({:.1} s)", *time as f64 / 1e9)),
        );
        (!ends.is_empty()).then(|| {
            format!("the acknowledged writes after the last trace event of {}", ends.join(", "))
        })
    }

    /// Reads the history, and skips its unreadable lines.
    pub fn of(run: &RunDir, manifest: &Manifest, faults: Option<FaultTimes>) -> Activity {
        let mut activity = Activity::default();

        let (clients, parts) =
            (i64::from(manifest.scenario.clients.max(1)), parts::of(manifest).len());
        let healed_at = manifest.times.healed_at.unwrap_or(u64::MAX);
        let test_ends_at = super::under_faults::time_limit_ns(manifest).min(healed_at);
        let has_commands = manifest.internal.commands.is_some();
        // Failures count once the system has had time to recover.
        let recovered_at =
            healed_at.saturating_add(manifest.recovery.as_ref().map_or(u64::MAX, |it| {
                if it.waited_ns < it.limit_ns { it.waited_ns } else { it.waited_ns / 2 }
            }));

        // For each workload of registers, whether it is built in.
        let are_built_in = Vec::from_iter(parts::of(manifest).iter().map(|it| {
            (it.model == "cas-register")
                .then(|| workloads::catalogue::named(&it.workload).is_some())
        }));

        let mut registers = HashMap::<Json, Register>::new();
        let mut kinds = BTreeMap::<(usize, String), Kind>::new();
        for op in Op::as_clients_saw(run).filter(|op| !has_commands || op.f == "during") {
            let (began, is_ok, error) = (op.invoked, op.is_ok(), op.error());
            activity.invoked_in_test += u64::from(began < test_ends_at);
            let Some(ended) = op.completed else { continue };

            let name = op.key.as_str().filter(|_| has_commands);
            let name = name.unwrap_or_else(|| operation_kind(&op.f, &op.argument)).to_owned();
            let is_write = op.writes && manifest.reads.effect_of_kind(&name) == Effect::Write;
            if is_ok && !has_commands && is_write {
                activity.last_write_ns = activity.last_write_ns.max(Some(began));
            }

            let part = parts::owner(op.process, clients, parts);
            let kind = kinds.entry((part, name)).or_default();
            let outcomes =
                if began < healed_at { &mut kind.before_heal } else { &mut kind.after_heal };

            let is_stopped = has_commands && error == STOPPED;
            activity.overlaps_faults |= (is_ok || is_stopped)
                && faults.is_some_and(|it| began < it.to_ns && ended > it.from_ns);

            if let Some(&Some(is_built_in)) = are_built_in.get(part) {
                let register = registers.entry(op.key.clone()).or_default();
                let is_served = is_ok || is_observation(error);
                register.is_valid |= is_built_in || is_served;
                register.has_served_again |= is_served && began >= healed_at;
                register.final_failures += u64::from(!is_served && began >= recovered_at);
            }

            if is_ok {
                outcomes.ok += 1;
                activity.ok_in_test += u64::from(began < test_ends_at);
            } else if is_observation(error) {
                outcomes.observed += 1;
            } else if !is_stopped {
                outcomes.failed += 1;
                if ended > healed_at {
                    *activity.errors_after_heal.entry(text::of(error)).or_default() += 1;
                }
                if kind.first_error.is_empty() {
                    error.clone_into(&mut kind.first_error);
                }
                error.clone_into(&mut kind.last_error);
            }
        }

        let kinds = kinds.into_iter().map(|((part, name), kind)| Kind { part, name, ..kind });
        registers.retain(|_, it| {
            it.is_valid && !it.has_served_again && it.final_failures >= FINAL_FAILURES_MIN
        });
        let mut unreadable_keys = Vec::from_iter(registers.keys().map(Json::to_string));
        unreadable_keys.sort();
        Activity { kinds: kinds.collect(), unreadable_keys, ..activity }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    #[test]
    fn operations_are_counted_by_kind_and_by_the_time_of_their_invocation() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut manifest = cluster::testing::manifest();
        (manifest.times.ready, manifest.times.healed_at) = (Some(0), Some(50));
        manifest.scenario.time_limit.0 = Duration::from_nanos(30);
        let lines = [
            (10, "ok", json!([["r", 1, null]]), ""),
            (20, "fail", json!([["w", 1, 2]]), "term 3"),
            (45, "ok", json!([["w", 1, 2]]), ""),
            (60, "info", json!([["w", 1, 2]]), "term 4"),
            (70, "fail", json!([["w", 1, 2]]), "precondition-failed"),
        ];
        let events = lines.iter().flat_map(|(time, outcome, value, error)| {
            [(*time, "invoke"), (time + 9, outcome)].map(|(time, kind)| {
                json!({ "time": time, "process": 0, "type": kind, "f": "txn", "value": value, "error": error })
            })
        });
        let history = events.map(|it| format!("{it}\n")).collect::<String>();
        std::fs::write(run.history(), history + "{\"torn").unwrap();
        let activity = Activity::of(&run, &manifest, None);
        let [reads, writes] = &activity.kinds[..] else { panic!("two kinds") };
        assert_eq!([&reads.name, &writes.name], ["txn", "txn that writes"]);
        let counts = |it: Outcomes| (it.ok, it.observed, it.failed);
        assert_eq!([writes.before_heal, writes.after_heal].map(counts), [(1, 0, 1), (0, 1, 1)]);
        assert_eq!((activity.ok_in_test, activity.invoked_in_test), (1, 2));
        assert_eq!(activity.errors_after_heal, [("term #".to_owned(), 1)].into());
    }

    #[test]
    fn an_undeclared_operation_is_a_write_and_a_late_reply_is_no_success() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let events = [
            (1, json!(0), "invoke", "fetch-add"),
            (2, json!(0), "ok", "fetch-add"),
            (3, json!(0), "invoke", "dequeue"),
            (4, json!(0), "ok", "dequeue"),
            (5, json!(0), "invoke", "fetch-add"),
            (6, json!(0), "info", "fetch-add"),
            (7, json!("late-0"), "ok", "fetch-add"),
        ];
        let events = events.map(|(time, process, kind, f)| {
            json!({ "time": time, "process": process, "type": kind, "f": f }).to_string() + "\n"
        });
        std::fs::write(run.history(), events.concat()).unwrap();

        let activity = Activity::of(&run, &cluster::testing::manifest(), None);
        assert_eq!(activity.last_write_ns, Some(1));
        assert_eq!((activity.kinds[1].succeeded(), activity.kinds[1].failed()), (1, 1));
    }
}
