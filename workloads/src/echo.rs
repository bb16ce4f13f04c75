//! `echo`: Maelstrom's workload. A node returns the payload of each request.

use serde_json::{Map, Value as Json, json};

use crate::Outcome;
use crate::client_streams::OpContext;
use crate::object::{FinalOp, Object, Op};

#[derive(Default)]
pub(crate) struct Echo {
    final_op: FinalOp,
}

impl Object for Echo {
    const MODEL: &'static str = "echo";
    const IS_REPLICATED: bool = true;

    fn next(&mut self, context: &mut OpContext) -> Op {
        ("echo", format!("Please echo {}", context.fresh).into())
    }

    fn request(_: &str, value: &Json) -> (&'static str, Json) {
        ("echo", json!({ "echo": value }))
    }

    fn parse_reply(_: &str, _: &Json, body: &Map<String, Json>) -> Option<Json> {
        body.get("echo").cloned()
    }

    fn completed(&mut self, _: usize, _: &str, _: &Json, outcome: &Outcome) -> bool {
        self.final_op.completed(outcome);
        false
    }

    fn final_op(&mut self, context: &mut OpContext) -> Option<Op> {
        let op = self.next(context);
        self.final_op.take(op)
    }

    fn read_op() -> Option<Op> {
        Some(("echo", "Are you there?".into()))
    }
}
