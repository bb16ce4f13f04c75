//! `set`: adds and reads on sets. A read returns every acknowledged element.

use serde_json::{Map, Value as Json, json};

use crate::Outcome;
use crate::client_streams::OpContext;
use crate::converging::Elements;
use crate::object::{FinalOp, Object, Op, list};

const ADD_SHARE: f64 = 0.6;

#[derive(Default)]
pub(crate) struct Set {
    final_op: FinalOp,
}

impl Object for Set {
    const MODEL: &'static str = "set";

    fn next(&mut self, context: &mut OpContext) -> Op {
        match context.draw.chance(ADD_SHARE) {
            true => ("add", context.fresh.into()),
            false => ("read", Json::Null),
        }
    }

    fn request(f: &str, value: &Json) -> (&'static str, Json) {
        match f {
            "add" => ("add", json!({ "element": value })),
            _ => ("read", json!({})),
        }
    }

    fn parse_reply(f: &str, value: &Json, body: &Map<String, Json>) -> Option<Json> {
        match f {
            "add" => Some(value.clone()),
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

/// The variant for stale reads: final reads repeat until they return all elements.
#[derive(Default)]
pub(crate) struct EventualSet {
    elements: Elements,
}

impl Object for EventualSet {
    const MODEL: &'static str = "g-set";

    fn next(&mut self, context: &mut OpContext) -> Op {
        Set::default().next(context)
    }

    fn request(f: &str, value: &Json) -> (&'static str, Json) {
        Set::request(f, value)
    }

    fn parse_reply(f: &str, value: &Json, body: &Map<String, Json>) -> Option<Json> {
        Set::parse_reply(f, value, body)
    }

    fn absent_value(f: &str) -> Option<Json> {
        Set::absent_value(f)
    }

    fn completed(&mut self, client: usize, f: &str, value: &Json, outcome: &Outcome) -> bool {
        match f {
            "add" => self.elements.added(value, outcome),
            _ => self.elements.read(client, outcome),
        }
        false
    }

    const ALL_CLIENTS_READ: bool = true;
    const HAS_STALE_READS: bool = true;
    const RETIRES: bool = false;

    fn completed_late(&mut self, client: usize, f: &str, value: &Json, outcome: &Outcome) {
        self.completed(client, f, value, outcome);
    }

    fn final_op(&mut self, context: &mut OpContext) -> Option<Op> {
        self.elements.needs_final_read(context.client).then_some(("read", Json::Null))
    }

    fn read_op() -> Option<Op> {
        Set::read_op()
    }
}
