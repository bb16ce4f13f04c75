//! The initial state of a history's objects: `--init`.

use std::collections::HashMap;

use checker::budget::Budget;
use checker::history::History;
use checker::model::{ModelKind, ModelSpec};
use checker::transactions::InitialState;
use checker::value::Value;
use results::Settings;
use results::history::{json_to_value, parse_value};
use serde_json::Value as Json;

use super::checker_choice::CheckerChoice;
use super::model::Model;

/// An initial state, as given by the user.
#[derive(Clone, Debug, PartialEq)]
pub enum Init {
    /// The same value for every key.
    Same(Value),
    /// A JSON object. It maps keys or registers to values, unless the history has no keys.
    Object {
        /// The object as one value, for a history without keys.
        as_value: Value,
        /// Its fields.
        entries: Vec<(String, Value)>,
    },
    /// The store was not empty, and its content is unknown.
    Unknown,
}

impl Init {
    /// Parses the argument of `--init`.
    ///
    /// # Errors
    /// It is neither JSON nor EDN.
    pub fn parse(text: &str) -> Result<Init, String> {
        if text.trim() == "unknown" {
            return Ok(Init::Unknown);
        }
        let as_value = if text.trim() == "nil" { Value::Null } else { parse_value(text)? };
        Ok(match serde_json::from_str(text) {
            Ok(Json::Object(fields)) => {
                let entry = |(name, value): (String, Json)| (name, json_to_value(&value));
                Init::Object { as_value, entries: fields.into_iter().map(entry).collect() }
            }
            _ => Init::Same(as_value),
        })
    }

    /// The initial state that a scenario gives, if any.
    ///
    /// # Errors
    /// It cannot be parsed.
    pub fn of_scenario(scenario: &Settings) -> Result<Option<Init>, String> {
        let init = scenario.init.clone();
        init.as_deref().map(Init::parse).transpose().map_err(|error| format!("--init is {error}"))
    }

    /// Checks that this is a valid initial state for the model.
    ///
    /// # Errors
    /// The reason why it is invalid.
    pub fn check(&self, model: CheckerChoice) -> Result<(), String> {
        let kind = match model {
            CheckerChoice::Object(Model::Standard(kind)) => kind,
            CheckerChoice::ListAppend | CheckerChoice::RwRegister => {
                let keys = match self {
                    Init::Object { as_value, .. } | Init::Same(as_value) => as_value.entries(),
                    Init::Unknown => None,
                };
                let keys = keys.into_iter().flatten().map(|(key, _)| key);
                return self.of_transactions(keys, model == CheckerChoice::ListAppend).map(drop);
            }
            CheckerChoice::Workload(question) => {
                return super::workload_checks::opening(question, self).map(drop);
            }
            _ => return Err(format!("--init is not for runs of the model {model}")),
        };
        if *self == Init::Unknown && kind != ModelKind::CasRegister {
            return Err(format!("--init unknown is for registers, not for {model}"));
        }
        let (spec, overrides) = self.resolve(kind, Some(&"key".into()));
        let overrides = overrides.into_iter().map(|(_, init)| ModelSpec { kind, init: Some(init) });
        overrides.chain([spec]).try_for_each(|spec| {
            let checked = checker::check(&History::default(), &spec, &Budget::unlimited());
            checked.map(drop).map_err(|error| format!("--init: {error}"))
        })
    }

    /// Whether the initial state is unknown, or is one value for all registers. `multi-register`
    /// supports neither.
    pub fn needs_rw_register(&self) -> bool {
        match self {
            Init::Same(Value::Null | Value::List(_)) | Init::Object { .. } => false,
            Init::Same(value) => value.entries().is_none(),
            Init::Unknown => true,
        }
    }

    /// The initial state of transactions on `keys`. A key in the `--init` map matches an equal key
    /// of the history, or else a key with the same name: `"1"` matches `1`, and `"x"` matches `:x`.
    ///
    /// # Errors
    /// The keys hold lists, but an initial value is not a list.
    pub fn of_transactions(
        &self,
        keys: impl Iterator<Item = Value>,
        are_lists: bool,
    ) -> Result<InitialState, String> {
        let (Init::Same(as_value) | Init::Object { as_value, .. }) = self else {
            return Ok(InitialState::Unknown);
        };
        let checked = |value: &Value| match value {
            Value::Null | Value::List(_) => Ok(value.clone()),
            _ if are_lists => Err(format!("--init: the keys are lists, and {value} is not a list")),
            _ => Ok(value.clone()),
        };
        let Some(entries) = as_value.entries() else {
            return checked(as_value).map(InitialState::Same);
        };
        let label = |key: &Value| match key.as_name() {
            Some(name) => name.trim_start_matches(':').to_owned(),
            None => key.to_string(),
        };
        let exact: HashMap<_, _> = entries.iter().map(|(key, value)| (key, value)).collect();
        let by_label: HashMap<_, _> =
            entries.iter().map(|(key, value)| (label(key), value)).collect();
        let entry = |key: Value| {
            let value = *exact.get(&key).or_else(|| by_label.get(&label(&key)))?;
            Some(checked(value).map(|value| (key, value)))
        };
        keys.filter_map(entry).collect::<Result<_, _>>().map(InitialState::PerKey)
    }

    /// The model with its default initial state, and the keys that have their own initial state.
    /// `sample_key` is any key or register of the history. The field names of a JSON object are
    /// converted to the type of `sample_key`.
    pub fn resolve(
        &self,
        kind: ModelKind,
        sample_key: Option<&Value>,
    ) -> (ModelSpec, Vec<(Value, Value)>) {
        let spec = |init| ModelSpec { kind, init };
        match (self, sample_key) {
            (Init::Unknown, _) => (spec(None), Vec::new()),
            (Init::Same(value), _) => (spec(Some(value.clone())), Vec::new()),
            (Init::Object { entries, .. }, Some(sample_key)) => {
                let typed =
                    |(name, value): &(String, Value)| (typed_key(sample_key, name), value.clone());
                let pairs: Vec<(Value, Value)> = entries.iter().map(typed).collect();
                if kind != ModelKind::MultiRegister {
                    return (spec(None), pairs);
                }
                let pairs =
                    pairs.into_iter().map(|(register, value)| Value::list([register, value]));
                (spec(Some(Value::list(pairs))), Vec::new())
            }
            (Init::Object { as_value, .. }, None) => (spec(Some(as_value.clone())), Vec::new()),
        }
    }
}

/// Converts a field name to a key of the same type as `sample`.
fn typed_key(sample: &Value, name: &str) -> Value {
    match (sample, name.parse::<i64>()) {
        (Value::Int(_), Ok(number)) => Value::Int(number),
        (Value::Other(text), _) if text.starts_with(':') => {
            Value::Other(format!(":{}", name.trim_start_matches(':')).into())
        }
        // For a composite key, such as a vector, parse the field name as a value.
        (Value::List(_) | Value::Other(_), _) => {
            parse_value(name).unwrap_or_else(|_| Value::text(name))
        }
        _ => Value::text(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_names_take_the_type_of_the_historys_keys() {
        let init = Init::parse(r#"{"1":2,"a":3}"#).unwrap();
        let keys = |sample_key: Value| init.resolve(ModelKind::CasRegister, Some(&sample_key)).1;
        assert_eq!(keys(7.into()), [(1.into(), 2.into()), ("a".into(), 3.into())]);
        assert_eq!(keys("x".into()), [("1".into(), 2.into()), ("a".into(), 3.into())]);
        let keyword = |name: &str| Value::Other(name.into());
        assert_eq!(keys(keyword(":x")), [(keyword(":1"), 2.into()), (keyword(":a"), 3.into())]);
        // Without keys, the object is the value of the single register.
        let (spec, keys) = init.resolve(ModelKind::CasRegister, None);
        assert_eq!((spec.init, keys), (Some(parse_value(r#"{"a":3,"1":2}"#).unwrap()), vec![]));
        let (spec, _) = init.resolve(ModelKind::MultiRegister, Some(&7.into()));
        let pair = |key: Value, value: i64| Value::list([key, value.into()]);
        assert_eq!(spec.init, Some(Value::list([pair(1.into(), 2), pair("a".into(), 3)])));
        assert_eq!(Init::parse("unknown"), Ok(Init::Unknown));
        assert!(Init::parse("unkown").is_err());
    }
}
