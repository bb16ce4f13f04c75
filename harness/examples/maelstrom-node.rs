//! A Maelstrom `lin-kv` node with the quirks of real ones, for the harness's tests.
//!
//! It implements only Maelstrom's protocol. Like nodes built on Maelstrom's Go and Ruby libraries,
//! it exits on an unknown message type. It also exits on a repeated `msg_id` or a non-integer key.
//! The first node keeps the data in memory, and the others reject requests.
//! Usage: `maelstrom-node HABIT [lockstep]`.
//!
//! | habit | behaviour |
//! |---|---|
//! | `none` | no quirk |
//! | `chatty` | logs every message, prints empty lines, answers twice and with unusual ids |
//! | `odd-codes` | every third request is executed, but answered with a custom error code |
//! | `to-itself` | forwards every request to itself before it answers |
//! | `banner` | prints a line that is not a message at startup |
//! | `refuses` | answers every request with error 12 |
//! | `wrong-answers` | answers every request with an unknown type |
//! | `lin-kv`, `seq-kv`, `lww-kv` | keeps no data: every node asks this service |

use std::collections::{HashMap, HashSet};
use std::io::{self, BufRead as _, Write as _};
use std::process::ExitCode;

use serde_json::{Value as Json, json};

const SERVICES: [&str; 3] = ["lin-kv", "seq-kv", "lww-kv"];

#[derive(Default)]
struct Node {
    habit: String,
    id: Json,
    leads: bool,
    data: HashMap<u64, Json>,
    seen: HashSet<(String, u64)>,
    /// Client requests that await a service's reply, by the `msg_id` sent to the service.
    asked: HashMap<u64, Json>,
    requests: u64,
}

fn main() -> ExitCode {
    let mut args = std::env::args().skip(1);
    let mut node = Node { habit: args.next().unwrap_or_default(), ..Node::default() };
    let is_lockstep = args.next().is_some_and(|mode| mode == "lockstep");
    if node.habit == "banner" {
        println!("lin-kv node, version 3");
    }
    match node.run(is_lockstep) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("maelstrom-node: {error}");
            ExitCode::FAILURE
        }
    }
}

impl Node {
    fn run(&mut self, is_lockstep: bool) -> io::Result<()> {
        let mut out = io::stdout().lock();
        for line in io::stdin().lock().lines() {
            let line: Json = serde_json::from_str(&line?)?;
            let (messages, step) = match is_lockstep {
                true => (line["deliver"].as_array().cloned().unwrap_or_default(), line.get("step")),
                false => (vec![line], None),
            };
            for message in &messages {
                for sent in self.take(message)? {
                    writeln!(out, "{sent}")?;
                }
            }
            if let Some(step) = step {
                writeln!(out, "{}", json!({ "idle": { "step": step } }))?;
            }
            out.flush()?;
        }
        Ok(())
    }

    /// Handles a message, and returns the node's output.
    fn take(&mut self, message: &Json) -> io::Result<Vec<Json>> {
        let body = &message["body"];
        if let Some(asked) = body["in_reply_to"].as_u64() {
            let request = self.asked.remove(&asked);
            return Ok(request
                .map(|request| self.reply(&request, body.clone()))
                .into_iter()
                .collect());
        }

        let (src, msg_id) = (message["src"].as_str().unwrap_or_default(), body["msg_id"].as_u64());
        let is_own = message["passed_on"] == true;
        if !is_own && !self.seen.insert((src.to_owned(), msg_id.unwrap_or_default())) {
            return Err(io::Error::other(format!("seen before: {message}")));
        }

        if body["type"] == "init" {
            self.id = body["node_id"].clone();
            self.leads = self.id == body["node_ids"][0];
            return Ok(vec![self.reply(message, json!({ "type": "init_ok" }))]);
        }
        if !["read", "write", "cas"].iter().any(|kind| body["type"] == *kind) {
            return Err(io::Error::other(format!("no handler for {message}")));
        }
        let Some(key) = body["key"].as_u64() else {
            return Err(io::Error::other(format!("the key is no integer: {message}")));
        };

        self.requests += 1;
        let refusal = |code: i64| json!({ "type": "error", "code": code, "text": "as asked" });
        match self.habit.as_str() {
            "to-itself" if !is_own => {
                let mut passed_on = message.clone();
                passed_on["passed_on"] = true.into();
                return Ok(vec![passed_on]);
            }
            "refuses" => return Ok(vec![self.reply(message, refusal(12))]),
            "wrong-answers" => return Ok(vec![self.reply(message, json!({ "type": "done" }))]),
            service if SERVICES.contains(&service) => {
                let mut request = body.clone();
                request["msg_id"] = self.requests.into();
                self.asked.insert(self.requests, message.clone());
                return Ok(vec![json!({ "src": self.id, "dest": service, "body": request })]);
            }
            _ if !self.leads => return Ok(vec![self.reply(message, refusal(11))]),
            _ => {}
        }

        let answer = self.operate(key, body);
        Ok(match self.habit.as_str() {
            "odd-codes" if self.requests.is_multiple_of(3) => {
                let code = [-7, 1_234, i64::MAX][self.requests as usize / 3 % 3];
                vec![self.reply(message, refusal(code))]
            }
            "chatty" => {
                eprintln!("received {message}");
                println!("\n");
                let mut reply = self.reply(message, answer);
                reply["body"]["msg_id"] = "always the same".into();
                vec![reply.clone(), reply]
            }
            _ => vec![self.reply(message, answer)],
        })
    }

    fn operate(&mut self, key: u64, body: &Json) -> Json {
        let found = self.data.get(&key);
        let (reply, new) = match (body["type"].as_str(), found) {
            (Some("write"), _) => ("write_ok", &body["value"]),
            (_, None) => return json!({ "type": "error", "code": 20, "text": "no such key" }),
            (Some("read"), Some(value)) => return json!({ "type": "read_ok", "value": value }),
            (_, Some(value)) if *value == body["from"] => ("cas_ok", &body["to"]),
            _ => return json!({ "type": "error", "code": 22, "text": "another value" }),
        };
        self.data.insert(key, new.clone());
        json!({ "type": reply })
    }

    fn reply(&self, request: &Json, mut body: Json) -> Json {
        body["in_reply_to"] = request["body"]["msg_id"].clone();
        json!({ "src": self.id, "dest": request["src"], "body": body })
    }
}
