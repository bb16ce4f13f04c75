//! What the objects of a history held before its first operation.

use std::collections::HashMap;

use checker::budget::Budget;
use checker::history::History;
use checker::model::{ModelKind, ModelSpec};
use checker::transactions::InitialState;
use checker::value::Value;
use results::Resolved;
use results::history::{json_to_value, parse_value};
use serde_json::Value as Json;

use super::by::By;
use super::model::Model;

/// An initial state as a user gives it.
#[derive(Clone, Debug, PartialEq)]
pub enum Init {
    /// That of every key.
    Same(Value),
    /// A JSON object: a value for each key or register that it names, or, where the history has no
    /// keys, the value itself.
    Object {
        /// The value itself.
        whole: Value,
        /// What it names, and the values.
        entries: Vec<(String, Value)>,
    },
    /// Unknown: the store was not empty.
    Unknown,
}

impl Init {
    /// Reads what stands after `--init`.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(text: &str) -> Result<Init, String> {
        if text.trim() == "unknown" {
            return Ok(Init::Unknown);
        }
        let whole = if text.trim() == "nil" { Value::Null } else { parse_value(text)? };
        Ok(match serde_json::from_str(text) {
            Ok(Json::Object(fields)) => {
                let entry = |(name, value): (String, Json)| (name, json_to_value(&value));
                Init::Object { whole, entries: fields.into_iter().map(entry).collect() }
            }
            _ => Init::Same(whole),
        })
    }

    /// The initial state that a scenario gives, if any.
    ///
    /// # Errors
    /// It cannot be parsed.
    pub fn of_scenario(scenario: &Resolved) -> Result<Option<Init>, String> {
        let init = scenario.init.clone();
        init.as_deref().map(Init::parse).transpose().map_err(|error| format!("--init is {error}"))
    }

    /// Checks that a model can start from it.
    ///
    /// # Errors
    /// Why it cannot.
    pub fn check(&self, model: By) -> Result<(), String> {
        let kind = match model {
            By::Object(Model::Standard(kind)) => kind,
            By::ListAppend | By::RwRegister => {
                let keys = match self {
                    Init::Object { whole, .. } | Init::Same(whole) => whole.entries(),
                    Init::Unknown => None,
                };
                let keys = keys.into_iter().flatten().map(|(key, _)| key);
                return self.of_transactions(keys, model == By::ListAppend).map(drop);
            }
            By::Question(question) => return super::questions::opening(question, self).map(drop),
            _ => return Err(format!("--init is not for runs of the model {model}")),
        };
        if *self == Init::Unknown && kind != ModelKind::CasRegister {
            return Err(format!("--init unknown is for registers, not for {model}"));
        }
        let (spec, own) = self.resolve(kind, Some(&"key".into()));
        let own = own.into_iter().map(|(_, init)| ModelSpec { kind, init: Some(init) });
        own.chain([spec]).try_for_each(|spec| {
            let checked = checker::check(&History::default(), &spec, &Budget::unlimited());
            checked.map(drop).map_err(|error| format!("--init: {error}"))
        })
    }

    /// Whether `multi-register` cannot start from it: it gives one value for all registers, or none.
    pub fn needs_rw_register(&self) -> bool {
        match self {
            Init::Same(Value::Null | Value::List(_)) | Init::Object { .. } => false,
            Init::Same(value) => value.entries().is_none(),
            Init::Unknown => true,
        }
    }

    /// The initial state of transactions on `keys`. A map's key matches an equal key, or else one with
    /// the same name: `"1"` matches `1`, and `"x"` matches `:x`.
    ///
    /// # Errors
    /// The keys are lists, and a value is not.
    pub fn of_transactions(
        &self,
        keys: impl Iterator<Item = Value>,
        are_lists: bool,
    ) -> Result<InitialState, String> {
        let (Init::Same(whole) | Init::Object { whole, .. }) = self else {
            return Ok(InitialState::Unknown);
        };
        let checked = |value: &Value| match value {
            Value::Null | Value::List(_) => Ok(value.clone()),
            _ if are_lists => Err(format!("--init: the keys are lists, and {value} is not a list")),
            _ => Ok(value.clone()),
        };
        let Some(entries) = whole.entries() else { return checked(whole).map(InitialState::Same) };
        let label = |key: &Value| match key.as_name() {
            Some(name) => name.trim_start_matches(':').to_owned(),
            None => key.to_string(),
        };
        let exact: HashMap<_, _> = entries.iter().map(|(key, value)| (key, value)).collect();
        let named: HashMap<_, _> = entries.iter().map(|(key, value)| (label(key), value)).collect();
        let entry = |key: Value| {
            let value = *exact.get(&key).or_else(|| named.get(&label(&key)))?;
            Some(checked(value).map(|value| (key, value)))
        };
        keys.filter_map(entry).collect::<Result<_, _>>().map(InitialState::PerKey)
    }

    /// What a model begins with, and which keys begin with something else. `named` is a key or register
    /// of the history, if it has any: a name in an object stands for one of the same type.
    pub fn resolve(
        &self,
        kind: ModelKind,
        named: Option<&Value>,
    ) -> (ModelSpec, Vec<(Value, Value)>) {
        let spec = |init| ModelSpec { kind, init };
        match (self, named) {
            (Init::Unknown, _) => (spec(None), Vec::new()),
            (Init::Same(value), _) => (spec(Some(value.clone())), Vec::new()),
            (Init::Object { entries, .. }, Some(named)) => {
                let typed = |(name, value): &(String, Value)| (like(named, name), value.clone());
                let pairs: Vec<(Value, Value)> = entries.iter().map(typed).collect();
                if kind != ModelKind::MultiRegister {
                    return (spec(None), pairs);
                }
                let pairs =
                    pairs.into_iter().map(|(register, value)| Value::list([register, value]));
                (spec(Some(Value::list(pairs))), Vec::new())
            }
            (Init::Object { whole, .. }, None) => (spec(Some(whole.clone())), Vec::new()),
        }
    }
}

/// The key of a name, of the type that another key has.
fn like(sample: &Value, name: &str) -> Value {
    match (sample, name.parse::<i64>()) {
        (Value::Int(_), Ok(number)) => Value::Int(number),
        (Value::Other(text), _) if text.starts_with(':') => {
            Value::Other(format!(":{}", name.trim_start_matches(':')).into())
        }
        // Such as a vector, which a name in an object can only spell.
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
    fn names_stand_for_keys_of_the_type_that_the_history_has() {
        let init = Init::parse(r#"{"1":2,"a":3}"#).unwrap();
        let keys = |named: Value| init.resolve(ModelKind::CasRegister, Some(&named)).1;
        assert_eq!(keys(7.into()), [(1.into(), 2.into()), ("a".into(), 3.into())]);
        assert_eq!(keys("x".into()), [("1".into(), 2.into()), ("a".into(), 3.into())]);
        let keyword = |name: &str| Value::Other(name.into());
        assert_eq!(keys(keyword(":x")), [(keyword(":1"), 2.into()), (keyword(":a"), 3.into())]);
        // Without keys the object is what the one register holds.
        let (spec, keys) = init.resolve(ModelKind::CasRegister, None);
        assert_eq!((spec.init, keys), (Some(parse_value(r#"{"a":3,"1":2}"#).unwrap()), vec![]));
        let (spec, _) = init.resolve(ModelKind::MultiRegister, Some(&7.into()));
        let pair = |key: Value, value: i64| Value::list([key, value.into()]);
        assert_eq!(spec.init, Some(Value::list([pair(1.into(), 2), pair("a".into(), 3)])));
        assert_eq!(Init::parse("unknown"), Ok(Init::Unknown));
        assert!(Init::parse("unkown").is_err());
    }
}
