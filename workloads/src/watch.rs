//! `watch`: clients append to a log and follow its changes at any node. Every client sees each
//! change once, in the same order.
//!
//! A watch names the number of changes already seen, and returns the later ones, if any. In the
//! final phase one client appends a sentinel and all clients wait for it. A change that is still
//! missing then is lost.

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value as Json, json};

use crate::Outcome;
use crate::client_streams::OpContext;
use crate::object::{Object, Op, list};

const APPEND_SHARE: f64 = 0.4;

#[derive(Default)]
pub(crate) struct Watched {
    /// How many changes each client has seen.
    seen: HashMap<usize, u64>,
    /// The sentinel value, once it is appended.
    sentinel: Option<Json>,
    /// Clients that have seen the sentinel.
    converged: HashSet<usize>,
}

impl Watched {
    fn watch(&self, client: usize) -> Op {
        ("watch", self.seen.get(&client).copied().unwrap_or(0).into())
    }
}

impl Object for Watched {
    const MODEL: &'static str = "watch";

    fn next(&mut self, context: &mut OpContext) -> Op {
        match context.draw.chance(APPEND_SHARE) {
            true => ("append", context.fresh.into()),
            false => self.watch(context.client),
        }
    }

    fn request(f: &str, value: &Json) -> (&'static str, Json) {
        match f {
            "append" => ("append", json!({ "value": value })),
            _ => ("watch", json!({ "after": value })),
        }
    }

    fn parse_reply(f: &str, value: &Json, body: &Map<String, Json>) -> Option<Json> {
        if f == "append" {
            return Some(value.clone());
        }
        let changes = list(body, "changes")?;
        let is_change = |change: &Json| {
            change.as_array().is_some_and(|change| change.len() == 2 && change[0].is_u64())
        };
        changes.as_array()?.iter().all(is_change).then_some(changes)
    }

    fn absent_value(f: &str) -> Option<Json> {
        (f == "watch").then(|| json!([]))
    }

    fn completed(&mut self, client: usize, f: &str, value: &Json, outcome: &Outcome) -> bool {
        let Outcome::Ok(answer) = outcome else {
            // If the sentinel's append did not succeed, a new sentinel is appended.
            self.sentinel =
                self.sentinel.take().filter(|sentinel| f != "append" || sentinel != value);
            return false;
        };
        if f == "append" {
            return false;
        }
        for change in answer.as_array().into_iter().flatten() {
            self.seen.insert(client, change[0].as_u64().unwrap_or(0));
            if self.sentinel.as_ref() == Some(&change[1]) {
                self.converged.insert(client);
            }
        }
        false
    }

    const ALL_CLIENTS_READ: bool = true;
    // Keys never retire: only final reads reveal lost changes, and they skip most retired keys.
    const RETIRES: bool = false;

    fn final_op(&mut self, context: &mut OpContext) -> Option<Op> {
        if self.converged.contains(&context.client) {
            return None;
        }
        if self.sentinel.is_none() {
            self.sentinel = Some(context.fresh.into());
            return Some(("append", context.fresh.into()));
        }
        Some(self.watch(context.client))
    }

    fn read_op() -> Option<Op> {
        Some(("watch", 0.into()))
    }
}
