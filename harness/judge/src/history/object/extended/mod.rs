//! Checks a history whose updates return something other than their arguments.
//!
//! The server may have chosen the value, or wrapped it with a version, or the result may be unrelated
//! data. An indeterminate update has no result, so its stored value can only be inferred from the
//! reads. A violation counts only if it depends neither on such a guess, nor on a result that is not
//! understood.

mod attribution;
mod translation;

use std::collections::{HashMap, HashSet};

use checker::history::{Operation, Outcome};
use checker::value::Value;

use super::absent_values::returns_observation;
use super::rules::{Checked, Rules, result};
use crate::history::wrapper::{self, Wrapper};
use attribution::{Attribution, Stored};
use translation::Translation;

/// Checks the operations, by their results where those differ from the arguments.
///
/// # Errors
/// The result of a cas is not understood, or the verdict depends on whether the results or the
/// arguments were stored.
pub fn judge(operations: Vec<Operation>, rules: &Rules<'_>) -> Result<Checked, String> {
    let operations = with_plain_cas_results(operations)?;
    let differing = Vec::from_iter(operations.iter().filter(|it| result_differs(it)));
    let Some(first) = differing.first() else { return rules.check(operations, None) };
    let history = Extended { operations: &operations, rules, first };

    let writes = differing.iter().filter(|it| !is_cas(it));
    let writes = Vec::from_iter(writes.filter_map(|it| Some((&it.input, result(it)?))));
    let checked = match &Wrapper::all(&writes)[..] {
        _ if differing.iter().all(|it| it.input == Value::Null) => {
            history.check(Attribution::of(&operations, Stored::Chosen, rules))?
        }
        [] => history.judge_opaque()?,
        [wrapper, others @ ..] => {
            let mut checked = history.judge_wrapped(wrapper)?;
            for other in others {
                checked = checked.or_else(|| history.judge_wrapped(other))?;
            }
            checked
        }
    };
    Ok(Checked { has_other_results: true, ..checked })
}

/// A history in which some result differs from its argument.
struct Extended<'a> {
    operations: &'a [Operation],
    rules: &'a Rules<'a>,
    /// The first update with such a result.
    first: &'a Operation,
}

impl Extended<'_> {
    /// Checks a history in which each result holds its argument.
    fn judge_wrapped(&self, wrapper: &Wrapper) -> Result<Checked, String> {
        let checked = self.judge_as_recorded(wrapper)?;

        // Zero in every field is how Go, for one, returns a missing record.
        let zeros = [Value::Null, 0.into(), "".into(), Value::Bool(false)];
        let is_set = |part: &Value| !wrapper::has_parts(part) && !zeros.contains(part);
        let is_zero = |value: &Value| wrapper::has_parts(value) && !wrapper::wraps(value, &is_set);
        if !checked.is_violation() || !self.observed().any(is_zero) {
            return Ok(checked);
        }
        let as_absent = |it: &Value| Some(if is_zero(it) { Value::Null } else { it.clone() });
        let operations = &Translation::of(self.operations, &as_absent).operations;
        Ok(self.doubted(Extended { operations, ..*self }.judge_as_recorded(wrapper)?))
    }

    fn judge_as_recorded(&self, wrapper: &Wrapper) -> Result<Checked, String> {
        let bare = self.bare_values();
        let is_wrapped = |value: &Value| wrapper::has_parts(value) && !bare.contains(value);
        let is_foreign = |value: &Value| is_wrapped(value) && !wrapper.is_like_a_result(value);

        let by_arguments = |operations: &[Operation]| {
            let unwrap = |value: &Value| match is_wrapped(value) {
                true => wrapper.argument_in(value),
                false => Some(value.clone()),
            };
            let Translation { operations, is_complete } = Translation::of(operations, &unwrap);
            let checked = Checked { drops_versions: true, ..self.rules.check(operations, None)? };
            Ok::<_, String>(if is_complete { checked } else { self.doubted(checked) })
        };

        if self.compares_versions(wrapper, &bare) {
            return Ok(self.doubted(by_arguments(&without_comparisons(self.operations))?));
        }
        // The expected value of a cas lacks the metadata, and reads may have other metadata than
        // updates, or none. Then only the bare values can be compared.
        let reads_are_bare = self.observed().next().is_some() && !self.observed().any(is_wrapped);
        if self.operations.iter().any(is_cas) || self.observed().any(is_foreign) || reads_are_bare {
            return by_arguments(self.operations);
        }

        // Metadata such as the replying node or a time may differ between the replies for one value.
        let attribution = Attribution::of(self.operations, Stored::Wrapped(wrapper), self.rules);
        let stored =
            HashSet::<&Value>::from_iter(attribution.operations.iter().map(|it| &it.input));
        let mut observed = attribution.operations.iter().filter_map(observation);
        if observed.any(|it| is_wrapped(it) && !stored.contains(it)) {
            return Ok(self.doubted(by_arguments(self.operations)?));
        }

        // Some reads may also return the bare values.
        self.check(attribution)?.or_else(|| {
            Ok(Checked {
                drops_versions: true,
                ..self.rules.check(self.operations.to_vec(), None)?
            })
        })
    }

    /// Whether some cas expects no value that was written, but one from the metadata of a result.
    fn compares_versions(&self, wrapper: &Wrapper, bare: &HashSet<Value>) -> bool {
        let all = self.operations.iter().filter(|it| is_cas(it));
        let expected = all.filter_map(|it| it.input.as_list()?.first());
        let unwritten = HashSet::<&Value>::from_iter(expected.filter(|it| !bare.contains(it)));
        let mut results = self.operations.iter().filter_map(result);
        results.any(|it| {
            wrapper.is_like_a_result(it)
                && wrapper::wraps(it, &|part| !wrapper::has_parts(part) && unwritten.contains(part))
        })
    }

    /// Checks a history whose results are either the stored values or unrelated data.
    fn judge_opaque(&self) -> Result<Checked, String> {
        let attribution = Attribution::of(self.operations, Stored::Opaque, self.rules);
        let has_guesses = !attribution.guesses.is_empty();
        let by_results = self.rules.check(attribution.operations, None)?;
        if !by_results.is_violation() {
            return Ok(if has_guesses { self.doubted(by_results) } else { by_results });
        }

        if !self.rules.check(self.operations.to_vec(), None)?.is_violation() {
            return Err(format!(
                "{}; the history is a violation if it stored the result, and valid if it stored the \
                 argument: omit results that are not values, such as revisions",
                self.difference()
            ));
        }

        let Translation { operations, is_complete } = self.with_arguments_for_results();
        if is_complete && !self.operations.iter().any(is_cas) {
            return Ok(by_results);
        }
        Ok(self.doubted(self.rules.check(operations, None)?))
    }

    /// Translates each observed result of an update back to that update's argument.
    fn with_arguments_for_results(&self) -> Translation {
        // `None` for a result that updates with different arguments returned.
        let mut arguments: HashMap<&Value, Option<&Value>> = HashMap::new();
        for update in self.operations.iter().filter(|it| result_differs(it)) {
            let Some(returned) = result(update) else { continue };
            let argument = Some(new_value(update, &update.input));
            let known = arguments.entry(new_value(update, returned)).or_insert(argument);
            *known = known.filter(|_| *known == argument);
        }

        // Any other value is unwritten only if the reads are understood, and every update told its
        // result.
        let bare = self.bare_values();
        let is_known = |value: &Value| bare.contains(value) || arguments.contains_key(value);
        let is_silent = |it: &Operation| is_update(it) && !result_differs(it);
        let knows_all_values =
            self.observed().any(is_known) && !self.operations.iter().any(is_silent);

        Translation::of(self.operations, &|value| match arguments.get(value) {
            _ if bare.contains(value) => Some(value.clone()),
            Some(argument) => argument.cloned(),
            None => knows_all_values.then(|| value.clone()),
        })
    }

    /// Checks operations whose values were attributed. A violation must remain without the guesses.
    fn check(&self, attribution: Attribution) -> Result<Checked, String> {
        let Attribution { operations, guesses } = attribution;
        let checked = self.rules.check(operations, None)?;
        if !checked.is_violation() || guesses.is_empty() {
            return Ok(checked);
        }

        let certain = |value: &Value| (!guesses.contains(value)).then(|| value.clone());
        let rest = Translation::of(&checked.operations, &certain).operations;
        Ok(self.doubted(self.rules.check(rest, None)?))
    }

    /// Qualifies the check of a history from which observations were left out: it proves a
    /// violation, but nothing else.
    fn doubted(&self, checked: Checked) -> Checked {
        let doubt = format!(
            "{}, so it is unclear which updates wrote some of the values that were read",
            self.difference()
        );
        Checked { doubt: (!checked.is_violation()).then_some(doubt), ..checked }
    }

    fn difference(&self) -> String {
        let Operation { f, input, invoked, completed, .. } = self.first;
        let returned = result(self.first).unwrap_or(&Value::Null);
        let line = completed.unwrap_or(*invoked).line;
        format!("line {line}: {f} was invoked with {input} and returns {returned}")
    }

    fn observed(&self) -> impl Iterator<Item = &Value> {
        self.operations.iter().filter_map(observation)
    }

    /// The values as the clients know them: the initial ones, and the arguments of updates.
    fn bare_values(&self) -> HashSet<Value> {
        let updates = self.operations.iter().filter(|it| !returns_observation(&it.f));
        let arguments = updates.map(|it| new_value(it, &it.input).clone());
        arguments.chain(self.rules.initial_values(self.operations)).collect()
    }
}

/// Turns the result of a cas that wraps its new value into an acknowledgement.
fn with_plain_cas_results(mut operations: Vec<Operation>) -> Result<Vec<Operation>, String> {
    for cas in operations.iter_mut().filter(|it| is_cas(it) && result_differs(it)) {
        let Some(returned) = result(cas).filter(|it| !matches!(it.as_list(), Some([_, _]))) else {
            continue;
        };
        let arguments = cas.input.as_list().unwrap_or_default();
        if !wrapper::wraps(returned, &|part| arguments.last() == Some(part)) {
            return Err(format!(
                "{cas}: a cas must return nothing, a success flag, or its old and new values"
            ));
        }
        cas.outcome = Outcome::Ok(Value::Null);
    }
    Ok(operations)
}

/// Turns each cas into a write.
fn without_comparisons(operations: &[Operation]) -> Vec<Operation> {
    let mut operations = operations.to_vec();
    for cas in operations.iter_mut().filter(|it| is_cas(it)) {
        (cas.input, cas.f) = (new_value(cas, &cas.input).clone(), "write".into());
        if let Outcome::Failed(why) = &mut cas.outcome {
            *why = None;
        }
    }
    operations
}

fn is_cas(operation: &Operation) -> bool {
    &*operation.f == "cas"
}

/// Whether an operation may have stored a value.
fn is_update(operation: &Operation) -> bool {
    matches!(&*operation.f, "write" | "put" | "enqueue" | "cas")
        && !matches!(operation.outcome, Outcome::Failed(_))
}

/// The value that an operation observed, unless it found none.
fn observation(operation: &Operation) -> Option<&Value> {
    result(operation).filter(|it| returns_observation(&operation.f) && **it != Value::Null)
}

/// The written value in an update's argument or result.
fn new_value<'a>(update: &Operation, value: &'a Value) -> &'a Value {
    match value.as_list() {
        Some([_, new]) if is_cas(update) => new,
        _ => value,
    }
}

/// Whether an update's result differs from its argument. A cas that echoes its old or new value
/// does not count.
pub fn result_differs(operation: &Operation) -> bool {
    let echoes = |result| operation.input.as_list().is_some_and(|pair| pair.contains(result));
    operation.answers_otherwise(&operation.outcome)
        && !(is_cas(operation) && result(operation).is_some_and(echoes))
}

#[cfg(test)]
mod tests;
