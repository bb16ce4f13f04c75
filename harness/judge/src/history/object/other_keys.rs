//! Finds the first violation of each further key, once one key has a violation.
//!
//! The verdict needs only one. A soak that accepts a known anomaly must also see the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use checker::budget::Budget;
use checker::history::{History, Operation, Point};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::{Verdict, Violation};
use cluster::words::plural;

use super::buffered;
use super::extended::result_differs;
use super::reading::{Sink, read};
use super::rules::Rules;
use super::{CheckRequest, Judged, earliest, prepare};
use crate::finding::Examined;
use crate::history::findings::Extent;
use crate::history::model::Model;
use crate::watch::Watch;

#[derive(Default)]
pub struct OtherKeys {
    violations: Vec<Violation>,
    /// The position of each key's violation in the whole history.
    positions: BTreeMap<Option<Value>, u64>,
    undecided: u64,
    /// The operations that complete after the violation of their key.
    unexamined: u64,
}

/// The operations of one key, and their claimed order as indexes into them.
#[derive(Default)]
struct Key {
    operations: Vec<Operation>,
    claimed: Vec<u32>,
}

impl Judged {
    pub fn has_undecided_key(&self) -> bool {
        match self.verdict {
            None | Some(Verdict::Unknown(_)) => true,
            Some(Verdict::Valid(_)) => false,
            Some(Verdict::Violation(_)) => matches!(self.examined(), Examined::Partial { .. }),
        }
    }

    /// After a violation, reads the history again and checks the other keys.
    pub fn check_other_keys(&mut self, request: &CheckRequest<'_>, watch: &Arc<Watch>) {
        if let Some(Verdict::Violation(first)) = &self.verdict
            && request.source.is_lasting()
        {
            self.other_keys = check(request, self.model, first, watch);
        }
    }

    /// The first violation of each key, the earliest first.
    pub fn violations(&self) -> Vec<&Violation> {
        let Some(Verdict::Violation(first)) = &self.verdict else { return Vec::new() };
        let others = self.other_keys.iter().flat_map(|it| &it.violations);
        let mut all = Vec::from_iter(others.chain([&**first]));
        all.sort_by_key(|it| self.other_keys.as_ref()?.positions.get(&it.key));
        all
    }

    pub(super) fn examined(&self) -> Examined {
        let Some(Verdict::Violation(first)) = &self.verdict else { return Examined::Whole };
        if is_one_object(self.model, first) {
            return match self.other_keys.as_ref().map(|it| it.unexamined) {
                Some(0) => Examined::Whole,
                count => Examined::UpTo {
                    unexamined: count.unwrap_or(0),
                    rest: format!("the history after line {}", first.cut.line),
                },
            };
        }

        match self.other_keys {
            Some(OtherKeys { undecided: 0, unexamined, .. }) => Examined::EachKey { unexamined },
            Some(OtherKeys { undecided, .. }) => {
                Examined::Partial { rest: plural(undecided, "undecided key") }
            }
            None => Examined::Partial { rest: "the other keys".to_owned() },
        }
    }
}

/// Whether a violation leaves the state of the whole history undefined.
fn is_one_object(model: Model, violation: &Violation) -> bool {
    violation.key.is_none() || model == Model::Standard(ModelKind::MultiRegister)
}

fn completions(operations: &[Operation]) -> Vec<Point> {
    operations.iter().filter_map(|it| it.completed).collect()
}

impl OtherKeys {
    /// Records where a key with these completions has its violation.
    fn place(&mut self, Violation { key, cut, .. }: &Violation, completions: &[Point]) {
        // The check of a single key may have renumbered the positions, but it keeps the lines.
        let on_line = completions.iter().filter(|it| it.line == cut.line);
        let nearest = on_line.min_by_key(|it| it.position.abs_diff(cut.position));
        let position = nearest.unwrap_or(cut).position;

        self.unexamined += completions.iter().filter(|it| it.position > position).count() as u64;
        self.positions.insert(key.clone(), position);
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

    let (history, mut found) = (builder.finish(), OtherKeys::default());
    if is_one_object(model, first) {
        found.place(first, &completions(history.operations()));
        return Some(found);
    }

    let claimed = request.claim.map_or_default(|claim| claim(&history));
    let mut operations = history.operations().to_vec();
    drop(history);
    prepare(request, model, &mut operations, watch).ok()?;

    let has_other_results = |operations: &[Operation]| operations.iter().any(result_differs);
    let is_extended = !request.is_of_run && has_other_results(&operations);
    let rules = request.rules(model, budget);
    for key in by_key(operations, &claimed) {
        let completions = completions(&key.operations);
        if key.operations[0].key == first.key {
            found.place(first, &completions);
            continue;
        }

        // Only the results of a key's own updates show how to interpret its reads.
        let is_understood = !is_extended || has_other_results(&key.operations);
        match check_key(key, &rules, request.is_of_run) {
            Some(Verdict::Valid(_)) => {}
            Some(Verdict::Violation(violation)) if is_understood => {
                found.place(&violation, &completions);
                found.violations.push(*violation);
            }
            Some(Verdict::Violation(_) | Verdict::Unknown(_)) | None => found.undecided += 1,
        }
    }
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
        _ => {
            let checked =
                buffered::judge(operations, rules).ok().filter(|it| it.doubt.is_none())?;
            (checked.verdict, checked.operations)
        }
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
    use results::history::HistorySource;
    use serde_json::json;

    use crate::causes::every_cause;
    use crate::{Options, history_file};

    #[test]
    fn stale_reads_on_any_number_of_keys_hide_no_garbage_on_another() {
        for (stale, listed, omitted) in [(1, 2, None), (300, 251, Some(50))] {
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
            assert_eq!((all.len(), all[0].repeats.as_ref().map(|it| it.count)), (listed, omitted));
            assert_eq!(all[listed - 1].signature.cause(), "unwritten-value");
        }
    }
}
