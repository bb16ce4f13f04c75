//! `counter`: adds and reads on counters. Each add takes effect exactly once.

use serde_json::{Map, Value as Json, json};

use crate::Outcome;
use crate::client_streams::OpContext;
use crate::object::{FinalOp, Object, Op};

const ADD_SHARE: f64 = 0.6;
/// Deltas vary widely, so that a sum usually identifies the adds that it includes.
const ADDED_MAX: u64 = 100;

#[derive(Default)]
pub(crate) struct Counter {
    final_op: FinalOp,
}

impl Object for Counter {
    const MODEL: &'static str = "counter";

    fn next(&mut self, context: &mut OpContext) -> Op {
        match context.draw.chance(ADD_SHARE) {
            true => ("add", context.draw.range(1..ADDED_MAX + 1).into()),
            false => ("read", Json::Null),
        }
    }

    fn request(f: &str, value: &Json) -> (&'static str, Json) {
        match f {
            "add" => ("add", json!({ "delta": value })),
            _ => ("read", json!({})),
        }
    }

    fn parse_reply(f: &str, value: &Json, body: &Map<String, Json>) -> Option<Json> {
        match f {
            "add" => Some(value.clone()),
            _ => match body.get("value")? {
                Json::Null => Self::absent_value(f),
                value => value.is_i64().then(|| value.clone()),
            },
        }
    }

    fn absent_value(f: &str) -> Option<Json> {
        (f == "read").then(|| 0.into())
    }

    fn completed(&mut self, _: usize, _: &str, _: &Json, outcome: &Outcome) -> bool {
        self.final_op.completed(outcome);
        false
    }

    fn final_op(&mut self, _: &mut OpContext) -> Option<Op> {
        self.final_op.take(("read", Json::Null))
    }

    fn read_op() -> Option<Op> {
        Some(("read", Json::Null))
    }
}
