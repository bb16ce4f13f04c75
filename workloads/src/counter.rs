//! `counter`: numbers are added to counters, and counters are read. Each addition counts once.

use serde_json::{Map, Value as Json, json};

use crate::Outcome;
use crate::object::{Act, LastLook, Object};
use crate::turns::Turn;

const ADD_SHARE: f64 = 0.6;
/// So that a sum shows which additions are in it, more often than not.
const ADDED_MAX: u64 = 100;

#[derive(Default)]
pub(crate) struct Counter {
    last: LastLook,
}

impl Object for Counter {
    const MODEL: &'static str = "counter";

    fn next(&mut self, turn: &mut Turn) -> Act {
        match turn.draw.chance(ADD_SHARE) {
            true => ("add", turn.draw.range(1..ADDED_MAX + 1).into()),
            false => ("read", Json::Null),
        }
    }

    fn request(f: &str, value: &Json) -> (&'static str, Json) {
        match f {
            "add" => ("add", json!({ "delta": value })),
            _ => ("read", json!({})),
        }
    }

    fn answered(f: &str, value: &Json, body: &Map<String, Json>) -> Option<Json> {
        match f {
            "add" => Some(value.clone()),
            _ => match body.get("value")? {
                Json::Null => Self::nothing(f),
                value => value.is_i64().then(|| value.clone()),
            },
        }
    }

    fn nothing(f: &str) -> Option<Json> {
        (f == "read").then(|| 0.into())
    }

    fn ended(&mut self, _: usize, _: &str, _: &Json, outcome: &Outcome) -> bool {
        self.last.ended(outcome);
        false
    }

    fn last(&mut self, _: &mut Turn) -> Option<Act> {
        self.last.take(("read", Json::Null))
    }

    fn look() -> Option<Act> {
        Some(("read", Json::Null))
    }
}
