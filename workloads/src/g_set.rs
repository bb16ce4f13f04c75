//! `g-set`: Maelstrom's workload. Each node holds a replica of a grow-only set, and every replica
//! eventually contains all elements.

use serde_json::{Map, Value as Json};

use crate::Outcome;
use crate::client_streams::OpContext;
use crate::object::{Object, Op};
use crate::set::EventualSet;

#[derive(Default)]
pub(crate) struct GSet(EventualSet);

impl Object for GSet {
    const MODEL: &'static str = EventualSet::MODEL;
    const IS_REPLICATED: bool = true;

    fn next(&mut self, context: &mut OpContext) -> Op {
        self.0.next(context)
    }

    fn request(f: &str, value: &Json) -> (&'static str, Json) {
        EventualSet::request(f, value)
    }

    fn parse_reply(f: &str, value: &Json, body: &Map<String, Json>) -> Option<Json> {
        EventualSet::parse_reply(f, value, body)
    }

    fn completed(&mut self, client: usize, f: &str, value: &Json, outcome: &Outcome) -> bool {
        self.0.completed(client, f, value, outcome)
    }

    fn completed_late(&mut self, client: usize, f: &str, value: &Json, outcome: &Outcome) {
        self.completed(client, f, value, outcome);
    }

    fn final_op(&mut self, context: &mut OpContext) -> Option<Op> {
        self.0.final_op(context)
    }

    fn read_op() -> Option<Op> {
        EventualSet::read_op()
    }
}
