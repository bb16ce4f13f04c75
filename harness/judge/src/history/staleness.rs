//! The check `staleness`: a transaction's read reflects every write that was acknowledged more than
//! the staleness bound before its invocation. Such a write is *due*.
//!
//! A list shows its appends. A register shows one value, and writes need not take effect in
//! real-time order. So a write counts as overwritten only by a later one whose value a read returned
//! when the first was due.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use checker::history::{Event, EventKind};
use checker::value::Value;
use cluster::time::nanos;
use protocol::NodeId;
use results::evidence::Evidence;
use results::history::HistorySource;
use results::{Check, CheckVerdict, Span};

use super::accesses::{self, Access, Servers, Step, at, key_name, steps};
use super::transactions::Kind;
use crate::JudgeError;
use crate::finding::{Checked, Examined, Finding, Findings};
use crate::watch::Watch;

const NAME: &str = "staleness";

struct Keys {
    has_lists: bool,
    bound_ns: u64,
    by_key: BTreeMap<Value, Key>,
    /// The number of reads for which a write was due.
    tested: u64,
}

#[derive(Default)]
struct Key {
    /// The values of all writes to a register.
    written: HashSet<Value>,
    /// In the order of completion.
    acknowledged: Vec<Access>,
    /// The reads of a register for which a write was due. Lists are too large to keep.
    reads: Vec<Access>,
    stale_list: Option<StaleRead>,
}

#[derive(Clone)]
struct StaleRead {
    read: Access,
    missed: Access,
    /// The write of the value that was read, and the read that proves it overwritten.
    proof: Option<[Access; 2]>,
    later_reads: u64,
}

/// A write that has replaced all those acknowledged before `since_ns`, as the read `witness` shows.
#[derive(Clone, Copy)]
struct Overwrite<'a> {
    write: &'a Access,
    witness: &'a Access,
    since_ns: u64,
}

/// Checks the transactions of a run.
///
/// # Errors
/// The history cannot be read.
pub fn check(
    source: &HistorySource,
    kind: Kind,
    bound: Duration,
    watch: &Arc<Watch>,
) -> Result<Vec<Checked>, JudgeError> {
    let (has_lists, bound_ns) = (kind != Kind::Registers, nanos(bound));
    let mut keys = Keys { has_lists, bound_ns, by_key: BTreeMap::new(), tested: 0 };
    let stopped = accesses::scan(NAME, source, watch, |event, it| keys.observe(event, it))?;

    let mut stale = Vec::new();
    for (name, key) in &keys.by_key {
        let first = if has_lists { key.stale_list.clone() } else { key.stale_register(bound_ns) };
        stale.extend(first.map(|it| (name, it)));
    }
    stale.sort_by_key(|(_, it)| it.read.lines[1]);

    let bound = Span(bound);
    if !stale.is_empty() {
        let mut servers = Servers::open(source.name());
        let all = stale
            .iter()
            .map(|(key, it)| it.finding(key, servers.of(&it.read).as_deref(), has_lists, bound));
        let examined = match stopped {
            Some(_) => Examined::Partial { rest: "the reads beyond the budget".to_owned() },
            None => {
                Examined::EachKey { unexamined: stale.iter().map(|(_, it)| it.later_reads).sum() }
            }
        };
        return Ok(Vec::from_iter(Findings { all: all.collect(), examined }.violated()));
    }
    if let Some(check) = stopped {
        return Ok(vec![check.into()]);
    }
    if keys.tested == 0 {
        let limit = format!("the staleness bound of {bound}: no read followed a write that late");
        return Ok(Vec::from_iter(Check::not_covered(&[limit]).map(Checked::from)));
    }
    let reason = format!("{} reads reflect the writes that were older than {bound}", keys.tested);
    Ok(vec![Check::new(NAME, CheckVerdict::Valid, reason).into()])
}

impl Keys {
    fn observe(&mut self, event: &Event, operation: &Access) {
        for Step { is_write, key, value } in steps(&event.value) {
            let key = self.by_key.entry(key.clone()).or_default();
            match (event.kind, is_write) {
                (EventKind::Invoke, true) if !self.has_lists => {
                    _ = key.written.insert(value.clone())
                }
                (EventKind::Ok, true) => key.acknowledged.push(operation.with(value)),
                (EventKind::Ok, false) if !key.due(operation, self.bound_ns).is_empty() => {
                    let is_own_write =
                        key.acknowledged.last().is_some_and(|it| it.lines == operation.lines);
                    self.tested += u64::from(self.has_lists || !is_own_write);
                    if self.has_lists {
                        key.check_list(&operation.with(value), self.bound_ns);
                    } else if !is_own_write {
                        key.reads.push(operation.with(value));
                    }
                }
                _ => {}
            }
        }
    }
}

impl Key {
    /// The writes that this read must reflect.
    fn due(&self, read: &Access, bound_ns: u64) -> &[Access] {
        let horizon_ns = read.invoked_ns.saturating_sub(bound_ns);
        &self.acknowledged[..self.acknowledged.partition_point(|it| it.completed_ns < horizon_ns)]
    }

    fn check_list(&mut self, read: &Access, bound_ns: u64) {
        if let Some(first) = &mut self.stale_list {
            first.later_reads += 1;
            return;
        }
        let shown: HashSet<&Value> = read.elements().iter().collect();
        let missed = self.due(read, bound_ns).iter().find(|it| !shown.contains(&it.value));
        self.stale_list = missed.map(|it| StaleRead {
            read: read.clone(),
            missed: it.clone(),
            proof: None,
            later_reads: 0,
        });
    }

    /// For each prefix of the acknowledged writes, the one that is proved to replace the most.
    fn overwrites(&self, bound_ns: u64) -> Vec<Option<Overwrite<'_>>> {
        let mut witnesses = HashMap::new();
        for read in &self.reads {
            let latest = witnesses.entry(&read.value).or_insert(read);
            if read.invoked_ns > latest.invoked_ns {
                *latest = read;
            }
        }

        let (mut all, mut best) = (Vec::new(), None::<Overwrite<'_>>);
        for write in &self.acknowledged {
            if let Some(&witness) = witnesses.get(&write.value) {
                let since_ns = write.invoked_ns.min(witness.invoked_ns.saturating_sub(bound_ns));
                if best.is_none_or(|it| since_ns > it.since_ns) {
                    best = Some(Overwrite { write, witness, since_ns });
                }
            }
            all.push(best);
        }
        all
    }

    fn stale_register(&self, bound_ns: u64) -> Option<StaleRead> {
        let writes: HashMap<&Value, &Access> =
            self.acknowledged.iter().map(|it| (&it.value, it)).collect();
        let overwrites = self.overwrites(bound_ns);

        for (read, later_reads) in self.reads.iter().zip((0..self.reads.len() as u64).rev()) {
            let due @ [first, ..] = self.due(read, bound_ns) else { continue };
            // Any write replaces the initial value.
            if !self.written.contains(&read.value) {
                return Some(StaleRead {
                    read: read.clone(),
                    missed: first.clone(),
                    proof: None,
                    later_reads,
                });
            }

            // An indeterminate write may take effect at any later time.
            let Some(&source) = writes.get(&read.value) else { continue };
            if let Some(Overwrite { write, witness, since_ns }) = overwrites[due.len() - 1]
                && source.completed_ns < since_ns
            {
                let proof = Some([source.clone(), witness.clone()]);
                return Some(StaleRead {
                    read: read.clone(),
                    missed: write.clone(),
                    proof,
                    later_reads,
                });
            }
        }
        None
    }
}

impl StaleRead {
    fn finding(&self, key: &Value, node: Option<&str>, is_list: bool, bound: Span) -> Finding {
        let StaleRead { read, missed, proof, .. } = self;
        let age = Duration::from_nanos(read.invoked_ns - missed.completed_ns).as_secs_f64();
        let headline = format!(
            "Stale read on {}: a read{} missed {}, which was acknowledged {age:.3}s earlier.",
            key_name(key),
            at(node),
            missed.value
        );
        let mut reason = format!("The staleness bound is {bound}.");

        let mut cited = match is_list {
            true => {
                vec![
                    missed.cite_write("append", key, "ok"),
                    read.cite_element(key, node, &missed.value),
                ]
            }
            false => vec![missed.cite_write("write", key, "ok"), read.cite_read(key, node)],
        };
        if let Some([source, witness]) = proof {
            cited.extend([source.cite_write("write", key, "ok"), witness.cite_read(key, None)]);
            cited.sort_by_key(|(_, lines, _)| lines[0]);
            reason += " If the two writes took effect against their real-time order, the other read is stale instead.";
        }

        let mut evidence = Evidence::of_calls(cited);
        evidence.anomaly = Some("stale-read".to_owned());
        let mut finding = Finding::of_anomaly(NAME, reason, evidence).with_headline(&headline);
        finding.nodes.extend(node.map(NodeId::new));
        finding.onset_line = Some(read.lines[1]);
        finding
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::accesses::written::History;

    /// The verdict on steps such as `5 w 1`, at 5 s, with a bound of 2 s. `w?` is indeterminate.
    fn verdict(kind: Kind, steps: &str) -> CheckVerdict {
        let mut history = History::default();
        for step in steps.split("; ") {
            let [time, f, value] = Vec::from_iter(step.split(' '))[..] else { panic!("{step}") };
            history.transact(time.parse().unwrap(), "n1", f, "x", &value.parse().unwrap());
        }
        history.judged(|source, watch| check(source, kind, Duration::from_secs(2), watch).unwrap())
            [0]
        .verdict
    }

    #[test]
    fn a_read_may_be_as_old_as_promised_and_no_older() {
        use CheckVerdict::{Skipped, Valid, Violation};
        use Kind::{Lists, Registers};
        for (kind, steps, expected) in [
            (Lists, "0 append 1; 2 r []", Skipped),
            (Lists, "0 append 1; 3 r null; 9 r [1]", Violation),
            (Lists, "0 append 1; 1 append 2; 3 r [1]", Valid),
            (Lists, "0 append 1; 1 append 2; 4 r [1]", Violation),
            (Lists, "0 append 1; 1 append? 2; 9 r [1]", Valid),
            (Registers, "0 w 1; 3 r null", Violation),
            (Registers, "0 w 1; 1 w 2; 3 r 1; 9 r 2", Valid),
            (Registers, "0 w 1; 1 w 2; 4 r 1; 9 r 2", Violation),
            (Registers, "0 w 1; 1 w 2; 3 r 2; 4 r 1", Violation),
            // The write of 1 may be the later version.
            (Registers, "0 w 1; 1 w 2; 2 r 2; 9 r 1", Valid),
            (Registers, "0 w? 1; 1 w 2; 5 r 2; 9 r 1", Valid),
        ] {
            assert_eq!(verdict(kind, steps), expected, "{steps}");
        }
    }
}
