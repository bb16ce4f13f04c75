//! `unique-ids`: Maelstrom's workload. No identifier is generated twice.

use serde_json::{Map, Value as Json, json};

use crate::Outcome;
use crate::client_streams::OpContext;
use crate::object::{FinalOp, Object, Op};

#[derive(Default)]
pub(crate) struct UniqueIds {
    final_op: FinalOp,
}

impl Object for UniqueIds {
    const MODEL: &'static str = "unique-ids";
    const IS_REPLICATED: bool = true;

    fn next(&mut self, _: &mut OpContext) -> Op {
        ("generate", Json::Null)
    }

    fn request(_: &str, _: &Json) -> (&'static str, Json) {
        ("generate", json!({}))
    }

    fn parse_reply(_: &str, _: &Json, body: &Map<String, Json>) -> Option<Json> {
        body.get("id").cloned()
    }

    fn completed(&mut self, _: usize, _: &str, _: &Json, outcome: &Outcome) -> bool {
        self.final_op.completed(outcome);
        false
    }

    fn final_op(&mut self, _: &mut OpContext) -> Option<Op> {
        self.final_op.take(("generate", Json::Null))
    }

    fn read_op() -> Option<Op> {
        Some(("generate", Json::Null))
    }
}
