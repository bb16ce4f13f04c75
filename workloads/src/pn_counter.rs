//! `pn-counter` and `g-counter`: Maelstrom's workloads. Each node holds a replica of a counter, and
//! every replica eventually returns the sum of all adds.

use std::collections::HashSet;

use checker::workload_checkers::Sums;
use serde_json::{Map, Value as Json};

use crate::Outcome;
use crate::client_streams::OpContext;
use crate::counter::Counter;
use crate::object::{Object, Op};

const ADD_SHARE: f64 = 0.5;

/// A counter whose deltas range from `DELTA_MIN` to `ADDED_MAX`.
#[derive(Default)]
pub(crate) struct SharedCounter<const DELTA_MIN: i64> {
    /// The sum of the acknowledged deltas.
    acknowledged: i64,
    /// The deltas of indeterminate adds.
    indeterminate: Vec<i128>,
    /// The possible final values; `None` before the final phase.
    sums: Option<Sums>,
    /// Clients that have read one of those values.
    converged: HashSet<usize>,
}

pub(crate) type PnCounter = SharedCounter<-5>;
pub(crate) type GCounter = SharedCounter<0>;

const ADDED_MAX: i64 = 5;

impl<const DELTA_MIN: i64> Object for SharedCounter<DELTA_MIN> {
    const MODEL: &'static str = "pn-counter";
    const IS_REPLICATED: bool = true;

    fn next(&mut self, context: &mut OpContext) -> Op {
        if !context.draw.chance(ADD_SHARE) {
            return ("read", Json::Null);
        }
        let count = (ADDED_MAX - DELTA_MIN + 1) as u64;
        ("add", (DELTA_MIN + context.draw.below(count) as i64).into())
    }

    fn request(f: &str, value: &Json) -> (&'static str, Json) {
        Counter::request(f, value)
    }

    fn parse_reply(f: &str, value: &Json, body: &Map<String, Json>) -> Option<Json> {
        Counter::parse_reply(f, value, body)
    }

    fn completed(&mut self, client: usize, f: &str, value: &Json, outcome: &Outcome) -> bool {
        let added = value.as_i64().unwrap_or(0);
        match (f, outcome) {
            ("add", Outcome::Ok(_)) => self.acknowledged += added,
            ("add", Outcome::Info(_)) => self.indeterminate.push(added.into()),
            ("read", Outcome::Ok(found)) => {
                let found = found.as_i64().unwrap_or(0).into();
                if self.sums.as_ref().is_some_and(|sums| sums.have(found)) {
                    self.converged.insert(client);
                }
            }
            _ => {}
        }
        false
    }

    fn completed_late(&mut self, client: usize, f: &str, value: &Json, outcome: &Outcome) {
        let delta = value.as_i64().map(i128::from).filter(|_| f == "add");
        if let Some(at) = self.indeterminate.iter().position(|it| Some(*it) == delta) {
            self.indeterminate.swap_remove(at);
            self.completed(client, f, value, outcome);
        }
    }

    fn final_op(&mut self, context: &mut OpContext) -> Option<Op> {
        self.sums.get_or_insert_with(|| Sums::new(self.acknowledged.into(), &self.indeterminate));
        (!self.converged.contains(&context.client)).then_some(("read", Json::Null))
    }

    fn read_op() -> Option<Op> {
        Some(("read", Json::Null))
    }
}
