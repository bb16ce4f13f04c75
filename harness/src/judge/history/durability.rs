//! The check `durability`: the final reads of `list-append` show every acknowledged append.
//!
//! If the isolation level allows stale reads, its checker can order an unobserved append after all
//! reads, and so cannot detect a lost append. Clients therefore repeat a final read that lacks an
//! acknowledged append, and the last read of each key decides.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use checker::history::{Event, EventKind};
use checker::value::Value;
use results::evidence::{Call, Evidence};
use results::history::{HistoryReader, HistorySource};
use results::{Check, CheckVerdict, Span};

use crate::judge::JudgeError;
use crate::judge::watch::{Ended, Watch};

/// The name of the check.
pub const DURABILITY: &str = "durability";

/// The lines of a transaction's invocation and completion.
type Lines = [u64; 2];

struct Read {
    list: Value,
    lines: Lines,
    invoked_ns: u64,
}

#[derive(Default)]
struct List {
    acknowledged: Vec<(Value, Lines)>,
    last_read: Option<Read>,
}

#[derive(Default)]
pub struct Lists {
    by_key: BTreeMap<Value, List>,
    /// The line and time of each process's latest invocation.
    invoked: HashMap<i64, (u64, u64)>,
    last_append_ns: u64,
}

/// The acknowledged writes and the final reads of a history.
pub trait Ledger: Default {
    fn observe(&mut self, event: &Event, time_ns: u64);

    /// The arguments are those of a [`Deadline`].
    fn conclude(&self, healed_ns: Option<u64>, within: Span) -> Check;

    /// What a valid verdict does not cover.
    fn not_covered(&self) -> Vec<String> {
        Vec::new()
    }
}

/// The time of the last heal, or `None` if the recovery phase was cut short or the host was
/// overloaded; and how long after it and the last write a read may lack a write.
pub type Deadline = (Option<u64>, Span);

/// Checks a history.
///
/// # Errors
/// The history cannot be read.
pub fn check<L: Ledger>(
    source: &HistorySource,
    deadline: impl FnOnce(&L) -> Deadline,
    watch: &Arc<Watch>,
) -> Result<Vec<Check>, JudgeError> {
    let mut ledger = L::default();
    let mut read = || {
        let mut reader = HistoryReader::open_source(source, &watch.for_reader())?;
        while let Some(event) = reader.next().transpose()? {
            ledger.observe(&event, reader.time_ns().unwrap_or(0));
        }
        Ok(())
    };
    match read() {
        Ok(()) => {
            let (healed_ns, within) = deadline(&ledger);
            let limits = Check::not_covered(&ledger.not_covered());
            Ok([ledger.conclude(healed_ns, within)].into_iter().chain(limits).collect())
        }
        Err(results::Error::Stopped { .. }) => {
            let check = Check::new(DURABILITY, CheckVerdict::Unknown, "while the history was read");
            Ok(vec![watch.ended().unwrap_or(Ended::Time).explain(check)])
        }
        Err(error) => Err(error.into()),
    }
}

impl List {
    /// The acknowledged appends that the last read lacks.
    fn missing(&self) -> Vec<&(Value, Lines)> {
        let shown = self.last_read.as_ref().and_then(|read| read.list.as_list());
        let shown: HashSet<&Value> = shown.into_iter().flatten().collect();
        self.acknowledged.iter().filter(|(value, _)| !shown.contains(value)).collect()
    }
}

impl Ledger for Lists {
    fn observe(&mut self, event: &Event, time_ns: u64) {
        if event.kind == EventKind::Invoke {
            self.invoked.insert(event.process, (event.line, time_ns));
            return;
        }
        let invoked = self.invoked.remove(&event.process).filter(|_| event.kind == EventKind::Ok);
        let Some((line, invoked_ns)) = invoked else { return };
        let lines = [line, event.line];
        for step in event.value.as_list().unwrap_or_default() {
            let Some([name, key, value]) = step.as_list() else { continue };
            let list = self.by_key.entry(key.clone()).or_default();
            if name.as_name() == Some("append") {
                list.acknowledged.push((value.clone(), lines));
                self.last_append_ns = time_ns;
            } else {
                list.last_read = Some(Read { list: value.clone(), lines, invoked_ns });
            }
        }
    }

    fn conclude(&self, healed_ns: Option<u64>, within: Span) -> Check {
        let limit_ns = u64::try_from(within.0.as_nanos()).unwrap_or(u64::MAX);
        let deadline_ns = healed_ns.map(|it| it.max(self.last_append_ns).saturating_add(limit_ns));

        let (mut count, mut lost, mut first_lost, mut unconfirmed) = (0, 0, None, None);
        for (key, list) in self.by_key.iter().filter(|(_, list)| !list.acknowledged.is_empty()) {
            count += list.acknowledged.len();
            let read_since = |time_ns: Option<u64>| {
                list.last_read
                    .as_ref()
                    .filter(|read| time_ns.is_some_and(|it| read.invoked_ns >= it))
            };
            let missing = list.missing();
            match (missing.first(), read_since(deadline_ns)) {
                (Some(&append), Some(read)) => {
                    lost += missing.len();
                    first_lost.get_or_insert((key, append, read));
                }
                // A read with every append confirms the key, even if `healed_ns` is `None`.
                (None, _) if read_since(healed_ns.or(Some(0))).is_some() => {}
                _ => _ = unconfirmed.get_or_insert(key),
            }
        }

        if let Some((key, (value, lines), read)) = first_lost {
            let reason = format!(
                "Final reads still lack {lost} of {count} acknowledged appends {within} after the \
                 last heal and the last append."
            );

            let (mut appended, mut observed) =
                (Call::new("append", Some(key), value), Call::new("read", Some(key), &Value::Null));
            (appended.outcome, observed.note) =
                (Some("ok".to_owned()), Some(format!("lacks {value}")));
            let mut evidence = Evidence::of_calls([
                (
                    format!("line {}-{}: append {value} to {key} -> ok", lines[0], lines[1]),
                    lines.into(),
                    appended,
                ),
                (
                    format!(
                        "line {}-{}: read of {key} lacks {value}",
                        read.lines[0], read.lines[1]
                    ),
                    read.lines.into(),
                    observed,
                ),
            ]);
            evidence.anomaly = Some("lost-append".to_owned());

            let on = key
                .as_text()
                .map_or_else(|| format!("key {key}"), |it| it.escape_debug().to_string());
            let headline =
                format!("Lost append on {on}: {value} was acknowledged, but is missing.");
            let check = Check::new(DURABILITY, CheckVerdict::Violation, reason);
            return check.with_evidence(evidence.into()).with_headline(&headline);
        }

        let (verdict, reason) = match unconfirmed {
            None => (CheckVerdict::Valid, format!("reads show all {count} acknowledged appends")),
            Some(key) => {
                let why = match healed_ns {
                    Some(_) => "no read of it succeeded at the recovery limit",
                    None => "the run ended early, or the host was too busy",
                };
                (
                    CheckVerdict::Unknown,
                    format!("no final read shows all appends to {key}, but {why}"),
                )
            }
        };
        Check::new(DURABILITY, verdict, reason)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Appends 1 and 2 at time 0, then reads these lists at these times. The limit is 30 ns.
    fn verdict(reads: &[(u64, &[i64])], healed_ns: Option<u64>) -> CheckVerdict {
        let mut lists = Lists::default();
        let mut transact = |time_ns, outcome, name: &str, value: Value| {
            let value = Value::list([Value::list([name.into(), "x".into(), value])]);
            for kind in [EventKind::Invoke, outcome] {
                let (f, value) = ("txn".into(), value.clone());
                let event = Event { line: 1, process: 0, kind, f, key: None, value, failure: None };
                lists.observe(&event, time_ns);
            }
        };
        for (outcome, value) in [(EventKind::Ok, 1), (EventKind::Ok, 2), (EventKind::Info, 3)] {
            transact(0, outcome, "append", value.into());
        }
        for (time_ns, list) in reads {
            transact(*time_ns, EventKind::Ok, "r", Value::list(list.iter().map(|it| (*it).into())));
        }
        lists.conclude(healed_ns, Span(Duration::from_nanos(30))).verdict
    }

    #[test]
    fn only_a_read_after_the_deadline_proves_a_loss() {
        use CheckVerdict::{Unknown, Valid, Violation};
        assert_eq!(verdict(&[(11, &[1]), (39, &[1, 2])], Some(10)), Valid);
        assert_eq!(verdict(&[(11, &[1]), (40, &[1])], Some(10)), Violation);
        assert_eq!(verdict(&[(5, &[1, 2]), (40, &[])], Some(10)), Violation);
        assert_eq!(verdict(&[(39, &[1])], Some(10)), Unknown);
        assert_eq!(verdict(&[(40, &[1])], None), Unknown);
        // The only read precedes the last heal, so a fault may have lost the appends afterwards.
        assert_eq!(verdict(&[(5, &[1, 2])], Some(10)), Unknown);
        assert_eq!(verdict(&[], Some(10)), Unknown);
    }
}
