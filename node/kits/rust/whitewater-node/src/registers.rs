//! The state machine of the `register` workload.

use std::collections::BTreeMap;

use crate::{Json, OrExit, code, error, json};

/// A map from JSON keys to JSON values.
#[derive(Clone, Debug, Default)]
pub struct Registers(BTreeMap<String, Json>);

impl Registers {
    /// Executes the body of a `read`, `write` or `cas`, and returns the body of the reply.
    pub fn apply(&mut self, command: &Json) -> Json {
        let mut key = command["key"].clone();
        key.sort_all_objects();
        let key = key.to_string();
        match (command["type"].as_str().unwrap_or_default(), self.0.get_mut(&key)) {
            ("write", _) => {
                self.0.insert(key, command["value"].clone());
                json!({"type": "write_ok"})
            }
            ("read" | "cas", None) => error(code::NO_SUCH_KEY, "no such key"),
            ("read", Some(value)) => json!({"type": "read_ok", "value": value}),
            ("cas", Some(value)) if *value == command["from"] => {
                *value = command["to"].clone();
                json!({"type": "cas_ok"})
            }
            ("cas", Some(value)) => {
                error(code::PRECONDITION_FAILED, &format!("the value is {value}"))
            }
            _ => error(code::NOT_SUPPORTED, "unknown request type"),
        }
    }

    /// The whole state.
    pub fn snapshot(&self) -> Json {
        json!(self.0)
    }

    /// The inverse of [`Registers::snapshot`].
    pub fn restore(snapshot: Json) -> Registers {
        Registers(serde_json::from_value(snapshot).or_exit("restore a snapshot"))
    }
}
