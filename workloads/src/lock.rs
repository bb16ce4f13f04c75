//! `lock`: clients acquire and release locks. A lock has one holder at a time, and each holder gets
//! a fencing token greater than all earlier ones.

use std::collections::HashMap;

use protocol::NodeId;
use serde_json::{Map, Value as Json, json};

use crate::Outcome;
use crate::client_streams::OpContext;
use crate::object::{Object, Op};

#[derive(Default)]
pub(crate) struct Lock {
    /// The token of each client that believes it holds the lock.
    held: HashMap<usize, Json>,
}

impl Object for Lock {
    const MODEL: &'static str = "lock";

    fn next(&mut self, context: &mut OpContext) -> Op {
        match self.held.get(&context.client) {
            Some(token) => ("release", token.clone()),
            None => ("acquire", Json::Null),
        }
    }

    fn is_held_by(&self, client: usize) -> bool {
        self.held.contains_key(&client)
    }

    fn request(f: &str, value: &Json) -> (&'static str, Json) {
        match f {
            "acquire" => ("acquire", json!({})),
            _ => ("release", json!({ "token": value })),
        }
    }

    fn parse_reply(f: &str, value: &Json, body: &Map<String, Json>) -> Option<Json> {
        match f {
            "acquire" => body.get("token").filter(|token| token.is_u64()).cloned(),
            _ => Some(value.clone()),
        }
    }

    fn completed(&mut self, client: usize, f: &str, _: &Json, outcome: &Outcome) -> bool {
        match (f, outcome) {
            ("acquire", Outcome::Ok(token)) => {
                self.held.insert(client, token.clone());
            }
            // The lock may now be held under a token that no client knows, so the key retires.
            ("acquire", Outcome::Info(_)) => return true,
            // Forget the token only after a definite result. After an indeterminate release, the
            // client may still hold the lock, so it retries.
            ("release", Outcome::Ok(_)) => {
                self.held.remove(&client);
            }
            ("release", Outcome::Fail(why)) if why == "precondition-failed" => {
                self.held.remove(&client);
            }
            _ => {}
        }
        false
    }

    fn final_op(&mut self, context: &mut OpContext) -> Option<Op> {
        self.held.get(&context.client).map(|token| ("release", token.clone()))
    }

    const ALL_CLIENTS_READ: bool = true;

    fn read_op() -> Option<Op> {
        None
    }

    fn probe(_: &[NodeId]) -> Op {
        ("acquire", Json::Null)
    }
}
