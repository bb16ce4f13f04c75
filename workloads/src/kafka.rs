//! `kafka`: Maelstrom's workload. Clients send messages to logs, and poll from the offset after the
//! last message received. A message keeps its offset, and no poll skips one.
//!
//! The final phase sends a sentinel message to each log, and every client polls until it receives
//! the sentinel.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value as Json, json};

use crate::Outcome;
use crate::client_streams::OpContext;
use crate::object::{Object, Op, list};

const SEND_SHARE: f64 = 0.45;
const POLL_SHARE: f64 = 0.9;
const COMMIT_SHARE: f64 = 0.95;

#[derive(Default)]
pub(crate) struct Log {
    /// The offset that each client polls next.
    next: HashMap<usize, u64>,
    /// The sentinel message, once it is sent.
    sentinel: Option<Json>,
    /// Clients that have polled the sentinel.
    converged: HashSet<usize>,
}

impl Log {
    fn next(&self, client: usize) -> u64 {
        self.next.get(&client).copied().unwrap_or(0)
    }
}

impl Object for Log {
    const MODEL: &'static str = "kafka";
    const IS_STICKY: bool = true;
    const HAS_TEXT_KEYS: bool = true;

    fn next(&mut self, context: &mut OpContext) -> Op {
        let (kind, next) = (context.draw.unit(), Log::next(self, context.client));
        if kind < SEND_SHARE {
            ("send", context.fresh.into())
        } else if kind < POLL_SHARE || next == 0 {
            ("poll", next.into())
        } else if kind < COMMIT_SHARE {
            ("commit", (next - 1).into())
        } else {
            ("committed", Json::Null)
        }
    }

    fn request(f: &str, value: &Json) -> (&'static str, Json) {
        match f {
            "send" => ("send", json!({ "msg": value })),
            "poll" => ("poll", json!({ "offsets": value })),
            "commit" => ("commit_offsets", json!({ "offsets": value })),
            _ => ("list_committed_offsets", json!({})),
        }
    }

    /// Maelstrom's requests each carry the key in a different field.
    fn set_key(f: &str, fields: &mut Json, key: &Json) {
        let name = key.as_str().unwrap_or_default().to_owned();
        match f {
            "send" => fields["key"] = key.clone(),
            "committed" => fields["keys"] = json!([key]),
            _ => fields["offsets"] = json!({ name: fields["offsets"].take() }),
        }
    }

    /// Maelstrom's replies are maps by key. A missing key counts as null.
    fn reply_for_key<'a>(body: &'a Map<String, Json>, key: &Json) -> Cow<'a, Map<String, Json>> {
        let name = key.as_str().unwrap_or_default();
        let mut projected = body.clone();
        for field in ["msgs", "offsets"] {
            if let Some(Json::Object(by_key)) = projected.get_mut(field) {
                let own = by_key.remove(name).unwrap_or_default();
                projected.insert(field.to_owned(), own);
            }
        }
        Cow::Owned(projected)
    }

    fn parse_reply(f: &str, value: &Json, body: &Map<String, Json>) -> Option<Json> {
        match f {
            "send" => body.get("offset").filter(|offset| offset.is_u64()).cloned(),
            "poll" => {
                let messages = list(body, "msgs")?;
                let is_message = |message: &Json| {
                    message.as_array().is_some_and(|pair| pair.len() == 2 && pair[0].is_u64())
                };
                messages.as_array()?.iter().all(is_message).then_some(messages)
            }
            "commit" => Some(value.clone()),
            _ => body.get("offsets").cloned(),
        }
    }

    fn completed(&mut self, client: usize, f: &str, value: &Json, outcome: &Outcome) -> bool {
        let Outcome::Ok(answer) = outcome else {
            // If the sentinel's send did not succeed, a new sentinel is sent.
            self.sentinel =
                self.sentinel.take().filter(|sentinel| f != "send" || sentinel != value);
            return false;
        };
        if f == "poll" {
            for message in answer.as_array().into_iter().flatten() {
                let offset = message[0].as_u64().unwrap_or(0);
                self.next.insert(client, offset + 1);
                if self.sentinel.as_ref() == Some(&message[1]) {
                    self.converged.insert(client);
                }
            }
        }
        false
    }

    const ALL_CLIENTS_READ: bool = true;
    // Keys never retire: only final reads reveal lost messages, and they skip most retired keys.
    const RETIRES: bool = false;

    fn final_op(&mut self, context: &mut OpContext) -> Option<Op> {
        if self.converged.contains(&context.client) {
            return None;
        }
        if self.sentinel.is_none() {
            self.sentinel = Some(context.fresh.into());
            return Some(("send", context.fresh.into()));
        }
        Some(("poll", Log::next(self, context.client).into()))
    }

    fn read_op() -> Option<Op> {
        Some(("poll", 0.into()))
    }
}
