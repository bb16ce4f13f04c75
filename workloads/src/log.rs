//! `log`: appends to logs, and reads of whole logs. No entry moves or disappears.

use serde_json::{Map, Value as Json, json};

use crate::Outcome;
use crate::client_streams::OpContext;
use crate::object::{FinalOp, Object, Op, list};

const APPEND_SHARE: f64 = 0.6;

#[derive(Default)]
pub(crate) struct Log {
    final_op: FinalOp,
}

impl Object for Log {
    const MODEL: &'static str = "log";

    fn next(&mut self, context: &mut OpContext) -> Op {
        match context.draw.chance(APPEND_SHARE) {
            true => ("append", context.fresh.into()),
            false => ("read", Json::Null),
        }
    }

    fn request(f: &str, value: &Json) -> (&'static str, Json) {
        match f {
            "append" => ("append", json!({ "value": value })),
            _ => ("read", json!({})),
        }
    }

    fn parse_reply(f: &str, _: &Json, body: &Map<String, Json>) -> Option<Json> {
        match f {
            // The index is optional.
            "append" => match body.get("index") {
                None | Some(Json::Null) => Some(Json::Null),
                index => index.filter(|index| index.is_u64()).cloned(),
            },
            _ => list(body, "value"),
        }
    }

    fn absent_value(f: &str) -> Option<Json> {
        (f == "read").then(|| json!([]))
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
