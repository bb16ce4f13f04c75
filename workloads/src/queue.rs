//! `queue`: enqueues and dequeues on FIFO queues. No element is reordered, duplicated or lost.

use serde_json::{Map, Value as Json, json};

use crate::Outcome;
use crate::client_streams::OpContext;
use crate::object::{Object, Op};

const ENQUEUE_SHARE: f64 = 0.5;

#[derive(Default)]
pub(crate) struct Queue {
    /// A dequeue of the final phase found the queue empty.
    is_emptied: bool,
    is_last: bool,
}

impl Object for Queue {
    const MODEL: &'static str = "queue";

    fn next(&mut self, context: &mut OpContext) -> Op {
        match context.draw.chance(ENQUEUE_SHARE) {
            true => ("enqueue", context.fresh.into()),
            false => ("dequeue", Json::Null),
        }
    }

    fn request(f: &str, value: &Json) -> (&'static str, Json) {
        match f {
            "enqueue" => ("enqueue", json!({ "value": value })),
            _ => ("dequeue", json!({})),
        }
    }

    fn parse_reply(f: &str, value: &Json, body: &Map<String, Json>) -> Option<Json> {
        match f {
            "enqueue" => Some(value.clone()),
            _ => body.get("value").cloned(),
        }
    }

    fn absent_value(f: &str) -> Option<Json> {
        (f == "dequeue").then_some(Json::Null)
    }

    fn completed(&mut self, _: usize, f: &str, _: &Json, outcome: &Outcome) -> bool {
        self.is_emptied |= self.is_last && f == "dequeue" && *outcome == Outcome::Ok(Json::Null);
        false
    }

    fn final_op(&mut self, _: &mut OpContext) -> Option<Op> {
        self.is_last = true;
        (!self.is_emptied).then_some(("dequeue", Json::Null))
    }

    fn read_op() -> Option<Op> {
        Some(("dequeue", Json::Null))
    }
}
