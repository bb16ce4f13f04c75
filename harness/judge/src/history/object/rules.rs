//! Checks one interpretation of buffered operations, from each initial state that `--init` allows.

use std::collections::{BTreeMap, HashSet};

use checker::UnorderedQueue;
use checker::budget::Budget;
use checker::history::{Failure, History, Operation, Outcome};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::{KEYS_NAMED_MAX, Stats, Unknown, Verdict, Violation};

use crate::history::init::Init;
use crate::history::model::Model;

/// The settings for checking buffered operations.
pub struct Rules<'a> {
    pub model: Model,
    pub init: Option<&'a Init>,
    pub budget: Budget<'a>,
}

pub struct Checked {
    pub verdict: Verdict,
    /// The normalised operations.
    pub operations: Vec<Operation>,
    /// A remark to append to the check's reason.
    pub note: Option<String>,
    /// The servers added metadata, such as versions, to the values, and it was not compared.
    pub drops_versions: bool,
    /// Updates return more than an acknowledgement, and the check took that into account.
    pub has_other_results: bool,
    /// Why the verdict, which is no violation, proves nothing.
    pub doubt: Option<String>,
}

impl Checked {
    pub fn is_violation(&self) -> bool {
        matches!(self.verdict, Verdict::Violation(_))
    }

    /// After a violation, tries another interpretation. If both are invalid, the first is reported.
    pub fn or_else(
        self,
        other: impl FnOnce() -> Result<Checked, String>,
    ) -> Result<Checked, String> {
        if !self.is_violation() {
            return Ok(self);
        }
        Ok(Some(other()?).filter(|it| !it.is_violation()).unwrap_or(self))
    }
}

impl Rules<'_> {
    /// The values that an object may hold before any update.
    pub fn initial_values(&self, operations: &[Operation]) -> HashSet<Value> {
        let kind = match self.model {
            Model::Standard(kind) => kind,
            Model::UnorderedQueue => ModelKind::Queue,
        };
        let mut values = HashSet::from([Value::Null]);
        if kind == ModelKind::KvAppend {
            values.insert("".into());
        }

        let Some(init) = self.init else { return values };
        let (spec, overrides) = init.resolve(kind, sample_key(operations).as_ref());
        for state in overrides.into_iter().map(|(_, state)| state).chain(spec.init) {
            match state.items().filter(|_| kind == ModelKind::Queue) {
                Some(elements) => values.extend(elements.iter().cloned()),
                None => _ = values.insert(state),
            }
        }
        values
    }

    /// Checks one interpretation of the operations.
    ///
    /// # Errors
    /// As for [`Rules::judge_history`], or the verdict depends on a key that an operation lacks.
    pub fn check(
        &self,
        operations: Vec<Operation>,
        note: Option<String>,
    ) -> Result<Checked, String> {
        let history = History::from_operations(operations.clone());
        let verdict = self.judge_history(&history)?;
        if let Verdict::Violation(found) = &verdict
            && let Some(ambiguity) = keyless_ambiguity(&operations, found)
        {
            return Err(ambiguity);
        }
        Ok(Checked {
            verdict,
            operations,
            note,
            drops_versions: false,
            has_other_results: false,
            doubt: None,
        })
    }

    /// Checks operations without normalising them.
    ///
    /// # Errors
    /// The model lacks an operation, or does not support the initial state.
    pub fn judge_history(&self, history: &History) -> Result<Verdict, String> {
        let sample_key = sample_key(history.operations());
        let kind = match self.model {
            Model::Standard(kind) => kind,
            Model::UnorderedQueue => {
                let init = match self.init {
                    Some(Init::Unknown) => return Err(no_unknown_init(self.model)),
                    Some(init) => init.resolve(ModelKind::Queue, None).0.init,
                    None => None,
                };
                return checker::check(history, &UnorderedQueue { init }, &self.budget)
                    .map_err(|error| error.to_string());
            }
        };

        let natural = (ModelSpec::natural(kind), Vec::new());
        let (spec, overrides) =
            self.init.map_or(natural, |init| init.resolve(kind, sample_key.as_ref()));
        let is_unknown = self.init == Some(&Init::Unknown);
        let has_stores = kind == ModelKind::MultiRegister
            && history.operations().iter().any(|operation| operation.key.is_some());
        if overrides.is_empty() && !is_unknown && !has_stores {
            return checker::check(history, &spec, &self.budget).map_err(|error| error.to_string());
        }

        let mut keys: BTreeMap<&Option<Value>, Vec<Operation>> = BTreeMap::new();
        for operation in history.operations() {
            keys.entry(&operation.key).or_default().push(operation.clone());
        }

        let mut all: Option<Verdict> = None;
        for (key, operations) in keys {
            let inits = match (is_unknown, key) {
                (true, _) => {
                    possible_inits(&operations, kind).ok_or_else(|| no_unknown_init(self.model))?
                }
                (false, Some(key)) => {
                    let overrides = overrides.iter().find(|(known, _)| known == key);
                    vec![overrides.map(|(_, init)| init.clone()).or(spec.init.clone())]
                }
                (false, None) => vec![spec.init.clone()],
            };

            let of_key = History::from_operations(operations);
            let mut best: Option<Verdict> = None;
            for init in inits {
                let found = checker::check(&of_key, &ModelSpec { kind, init }, &self.budget);
                let found = found.map_err(|error| error.to_string())?;
                let is_better = match (&best, &found) {
                    (None, _)
                    | (Some(Verdict::Violation(_)), Verdict::Valid(_) | Verdict::Unknown(_)) => {
                        true
                    }
                    (Some(Verdict::Unknown(_)), Verdict::Valid(_)) => true,
                    (Some(Verdict::Violation(one)), Verdict::Violation(two)) => two.cut > one.cut,
                    _ => false,
                };
                if is_better {
                    best = Some(found);
                }
                if matches!(best, Some(Verdict::Valid(_))) {
                    break;
                }
            }

            if let (true, Some(Verdict::Violation(found))) = (is_unknown, &mut best) {
                found.why = format!("for every initial state: {}", found.why);
            }
            all = match (all, best) {
                (Some(one), Some(two)) => Some(combine(one, two)),
                (one, two) => one.or(two),
            };
        }

        Ok(all.unwrap_or_else(|| {
            Verdict::Valid(Stats { operations: 0, keys: 0, methods: BTreeMap::new() })
        }))
    }
}

/// Any key or register of the history.
pub fn sample_key(operations: &[Operation]) -> Option<Value> {
    let register = || {
        let steps = operations.iter().find(|operation| &*operation.f == "txn")?.input.as_list()?;
        steps.first()?.as_list()?.get(1).cloned()
    };
    register().or_else(|| operations.iter().find_map(|operation| operation.key.clone()))
}

fn no_unknown_init(model: Model) -> String {
    format!(
        "--init unknown is for registers and locks, whose first results reveal the initial \
         state; give the initial state of the {}",
        model.name()
    )
}

/// The candidate initial states; `None` if the model's results cannot reveal them.
///
/// Consider the first completion that determines a register's value. An operation invoked after it
/// can observe the initial value only if an earlier-invoked operation observed it too. So the
/// candidates are the values observed by the operations invoked before that completion.
fn possible_inits(operations: &[Operation], kind: ModelKind) -> Option<Vec<Option<Value>>> {
    let revealed = |operation: &Operation| match (&*operation.f, &operation.outcome) {
        ("read", Outcome::Ok(seen)) => Some(Some(seen.clone())),
        ("cas", Outcome::Ok(_)) => Some(operation.input.as_list()?.first().cloned()),
        ("cas", Outcome::Failed(Some(Failure::KeyDoesNotExist))) => Some(Some(Value::Null)),
        ("write", Outcome::Ok(_)) => Some(None),
        _ => None,
    };
    match kind {
        ModelKind::Mutex => Some(vec![Some(false.into()), Some(true.into())]),
        ModelKind::CasRegister => {
            let revealing = || operations.iter().filter_map(|it| Some((it, revealed(it)?)));
            let first_end = revealing().filter_map(|(operation, _)| operation.completed).min();
            let is_early =
                |operation: &Operation| first_end.is_some_and(|end| operation.invoked < end);
            let mut inits: Vec<Option<Value>> = revealing()
                .filter(|(operation, value)| value.is_some() && is_early(operation))
                .map(|(_, value)| value)
                .collect();
            inits.dedup();
            // The initial value may also be one that no operation observes.
            inits.push(Some(Value::Other("(unknown)".into())));
            Some(inits)
        }
        _ => None,
    }
}

/// Combines the verdicts on two keys.
fn combine(one: Verdict, two: Verdict) -> Verdict {
    let add = |mut stats: Stats, other: &Stats| {
        stats.operations += other.operations;
        stats.keys += other.keys;
        for (method, keys) in &other.methods {
            *stats.methods.entry(*method).or_default() += keys;
        }
        stats
    };
    let stats_of = |verdict: &Verdict| match verdict {
        Verdict::Valid(stats) => stats.clone(),
        Verdict::Violation(violation) => violation.stats.clone(),
        Verdict::Unknown(unknown) => unknown.decided.clone(),
    };
    let stats = add(stats_of(&one), &stats_of(&two));
    match (one, two) {
        (Verdict::Violation(one), Verdict::Violation(two)) => {
            let first = if two.cut < one.cut { two } else { one };
            Verdict::Violation(Box::new(Violation { stats, ..*first }))
        }
        (Verdict::Violation(found), _) | (_, Verdict::Violation(found)) => {
            Verdict::Violation(Box::new(Violation { stats, ..*found }))
        }
        (Verdict::Unknown(mut one), Verdict::Unknown(two)) => {
            one.undecided.extend(two.undecided);
            one.undecided.truncate(KEYS_NAMED_MAX);
            let undecided_keys = one.undecided_keys + two.undecided_keys;
            Verdict::Unknown(Unknown { decided: stats, undecided_keys, ..one })
        }
        (Verdict::Unknown(unknown), _) | (_, Verdict::Unknown(unknown)) => {
            Verdict::Unknown(Unknown { decided: stats, ..unknown })
        }
        (Verdict::Valid(_), Verdict::Valid(_)) => Verdict::Valid(stats),
    }
}

/// The result of a successful operation.
pub fn result(operation: &Operation) -> Option<&Value> {
    match &operation.outcome {
        Outcome::Ok(result) => Some(result),
        _ => None,
    }
}

/// Whether an operation only observes.
pub fn observes(operation: &Operation) -> bool {
    matches!(&*operation.f, "read" | "get" | "contains")
}

/// An error if the history mixes keyed and keyless operations, and a keyless one may belong to the
/// violating key.
fn keyless_ambiguity(operations: &[Operation], found: &Violation) -> Option<String> {
    if operations.iter().all(|operation| operation.key.is_none()) {
        return None;
    }
    let matters = |operation: &&Operation| {
        operation.key.is_none()
            && !matches!(operation.outcome, Outcome::Failed(_))
            && (found.key.is_none() || !observes(operation))
    };
    let unkeyed = operations.iter().find(matters)?;
    Some(format!(
        "{unkeyed} has no key, but other operations do, and the verdict depends on its key"
    ))
}
