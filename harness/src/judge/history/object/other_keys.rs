//! Finds the first violation of each further key, once one key has a violation.
//!
//! The verdict needs only one. A soak that accepts a known anomaly must also see the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use checker::budget::Budget;
use checker::history::{History, Operation};
use checker::model::{ModelKind, ModelSpec};
use checker::verdict::{Verdict, Violation};

use super::buffered::{self, Rules};
use super::reading::{Sink, read};
use super::{CheckRequest, Judged, earliest, prepare};
use crate::judge::history::findings::Extent;
use crate::judge::history::model::Model;
use crate::judge::watch::Watch;

#[derive(Default)]
pub struct OtherKeys {
    /// The earliest first.
    pub violations: Vec<Violation>,
    /// Whether some key is undecided.
    pub is_partial: bool,
}

/// The operations of one key, and their claimed order as indexes into them.
#[derive(Default)]
struct Key {
    operations: Vec<Operation>,
    claimed: Vec<u32>,
}

impl Judged {
    pub fn has_undecided_key(&self) -> bool {
        self.other_keys.is_partial || matches!(self.verdict, None | Some(Verdict::Unknown(_)))
    }

    /// After a violation, reads the history again and checks the other keys.
    pub fn check_other_keys(&mut self, request: &CheckRequest<'_>, watch: &Arc<Watch>) {
        if let Some(Verdict::Violation(first)) = &self.verdict
            && first.key.is_some()
            && self.model != Model::Standard(ModelKind::MultiRegister)
        {
            let unread = OtherKeys { is_partial: true, ..OtherKeys::default() };
            self.other_keys = check(request, self.model, first, watch).unwrap_or(unread);
        }
    }
}

fn check(
    request: &CheckRequest<'_>,
    model: Model,
    first: &Violation,
    watch: &Arc<Watch>,
) -> Option<OtherKeys> {
    let should_stop = || watch.should_stop();
    let budget = Budget { should_stop: &should_stop, bytes_max: watch.bytes_max() };
    let read = read(request, watch, budget, true, true).ok()?;
    let (Sink::Buffer(builder), Extent::Whole) = (read.reading.sink, read.extent) else {
        return None;
    };

    let history = builder.finish();
    let claimed = request.claim.map(|claim| claim(&history)).unwrap_or_default();
    let mut operations = history.operations().to_vec();
    drop(history);
    prepare(request, model, &mut operations, watch).ok()?;

    let (rules, mut found) = (request.rules(model, budget), OtherKeys::default());
    for key in by_key(operations, &claimed).filter(|it| it.operations[0].key != first.key) {
        match check_key(key, &rules, request.is_of_run) {
            Some(Verdict::Valid(_)) => {}
            Some(Verdict::Violation(violation)) => found.violations.push(*violation),
            Some(Verdict::Unknown(_)) | None => found.is_partial = true,
        }
    }
    found.violations.sort_by_key(|it| it.cut);
    Some(found)
}

fn by_key(operations: Vec<Operation>, claimed: &[u32]) -> impl Iterator<Item = Key> {
    let (mut keys, mut places) = (BTreeMap::<_, Key>::new(), Vec::new());
    for operation in operations {
        let own = &mut keys.entry(operation.key.clone()).or_default().operations;
        places.push((operation.key.clone(), own.len() as u32));
        own.push(operation);
    }

    for (key, index) in claimed.iter().filter_map(|at| places.get(*at as usize)) {
        keys.entry(key.clone()).or_default().claimed.push(*index);
    }
    keys.into_values()
}

fn check_key(
    Key { operations, claimed }: Key,
    rules: &Rules<'_>,
    is_of_run: bool,
) -> Option<Verdict> {
    let history = History::from_operations(operations.clone());
    let (verdict, operations) = match (rules.model, rules.init) {
        (Model::Standard(kind), None) if !claimed.is_empty() => {
            let spec = ModelSpec::natural(kind);
            (checker::check_witnessed(&history, &spec, &claimed, &rules.budget).ok()?, operations)
        }
        _ if is_of_run => (rules.judge_history(&history).ok()?, operations),
        _ => buffered::judge(operations, rules).ok().map(|it| (it.verdict, it.operations))?,
    };

    // Only a register's anomalies have names, and the earliest gives the key its name.
    match verdict {
        Verdict::Violation(found) if rules.model == Model::Standard(ModelKind::CasRegister) => {
            let judge = |history| rules.judge_history(&history).ok();
            let first = earliest::earliest(&operations, found.cut.position, &judge);
            Some(Verdict::Violation(first.unwrap_or(found)))
        }
        verdict => Some(verdict),
    }
}

#[cfg(test)]
mod tests {
    use results::evidence::Omitted;
    use results::history::HistorySource;
    use serde_json::json;

    use crate::judge::signature::every_cause;
    use crate::judge::{Options, history_file};

    #[test]
    fn stale_reads_on_any_number_of_keys_hide_no_garbage_on_another() {
        for (stale, listed, omitted) in [(1, 2, None), (300, 202, Some(Omitted::Repeats))] {
            let events = (0..=stale).flat_map(|key| {
                let ops = [("write", 1), ("write", 2), ("read", if key < stale { 1 } else { 99 })];
                ops.into_iter().flat_map(move |(f, value)| {
                    let ends = [("invoke", (f == "write").then_some(value)), ("ok", Some(value))];
                    ends.map(|(kind, value)| json!({ "process": 0, "type": kind, "f": f, "key": key, "value": value }))
                })
            });
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, String::from_iter(events.map(|it| it.to_string() + "\n")))
                .unwrap();

            let options = Options { every_key: true, ..Options::default() };
            let verdict =
                history_file(&HistorySource::path(file.path()), &Default::default(), options)
                    .unwrap();
            let all = every_cause(&verdict);
            assert_eq!((all.len(), all[0].omitted()), (listed, omitted));
            assert_eq!(all[listed - 1].signature.cause(), "unwritten-value");
        }
    }
}
