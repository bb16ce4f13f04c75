//! Maelstrom's built-in services, as specified in its `doc/services.md`.
//!
//! A node sends `read`, `write` or `cas` to `lin-kv`, `seq-kv` or `lww-kv`, or `ts` to `lin-tso`,
//! as if the service were a peer. The semantics follow Maelstrom's `src/maelstrom/service.clj`, but
//! random choices come from the run's seed, so lockstep runs stay deterministic.
//!
//! The module does no I/O, and serves requests one at a time in arrival order. Services are not
//! part of the system under test: faults affect neither them nor their links, and their state
//! survives node crashes.

mod eventual;
mod register;
mod sequential;

use serde_json::{Map, Value as Json, json};

use eventual::Eventual;
use register::{Applied, Request, answer};
use sequential::Sequential;

/// The services' node ids. A service is identified by its index here.
pub const NAMES: [&str; 4] = ["lin-kv", "seq-kv", "lww-kv", "lin-tso"];

/// The services of one run.
#[derive(Debug)]
pub struct Services {
    linearizable: std::collections::BTreeMap<String, Json>,
    sequential: Sequential,
    eventual: Eventual,
    next_timestamp: u64,
}

impl Services {
    /// Creates empty stores. `seed` determines the stale reads and lost writes of the weak stores.
    pub fn new(seed: u64) -> Services {
        Services {
            linearizable: Default::default(),
            sequential: Sequential::new(seed),
            eventual: Eventual::new(seed),
            next_timestamp: 0,
        }
    }

    /// Serves a request from `client`, and returns the reply body. `service` indexes [`NAMES`].
    pub fn answer(&mut self, service: usize, client: &str, body: &Map<String, Json>) -> Json {
        let name = NAMES[service];
        let kind = body.get("type").and_then(Json::as_str).unwrap_or_default();
        let mut reply = match (name, Request::parse(kind, body)) {
            ("lin-tso", _) if kind == "ts" => {
                self.next_timestamp += 1;
                json!({ "type": "ts_ok", "ts": self.next_timestamp - 1 })
            }
            ("lin-kv", Some(request)) => {
                let Applied { reply, change } =
                    answer(&request, self.linearizable.get(&request.key));
                if let Some(value) = change {
                    self.linearizable.insert(request.key, value);
                }
                reply
            }
            ("seq-kv", Some(request)) => self.sequential.answer(client, &request),
            ("lww-kv", Some(request)) => self.eventual.answer(&request),
            _ => json!({
                "type": "error",
                "code": protocol::error_code::NOT_SUPPORTED,
                "text": format!("{name} knows no request `{kind}`"),
            }),
        };
        reply["in_reply_to"] = body.get("msg_id").cloned().unwrap_or_default();
        reply
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(services: &mut Services, name: &str, client: &str, body: Json) -> Json {
        let service = NAMES.iter().position(|known| *known == name).unwrap();
        let Json::Object(mut body) = body else { panic!() };
        body.insert("msg_id".into(), 7.into());
        let mut reply = services.answer(service, client, &body);
        assert_eq!(reply["in_reply_to"], 7);
        reply.as_object_mut().unwrap().remove("in_reply_to");
        reply
    }

    #[test]
    fn every_store_supports_read_write_and_cas() {
        for name in ["lin-kv", "seq-kv", "lww-kv"] {
            let mut services = Services::new(3);
            let mut ask = |body| ask(&mut services, name, "n1", body);
            let read = || json!({ "type": "read", "key": 1 });
            let code = |reply: Json| reply["code"].clone();
            assert_eq!(code(ask(read())), 20);
            let cas = |from: u64| json!({ "type": "cas", "key": 1, "from": from, "to": 9 });
            assert_eq!(code(ask(cas(5))), 20);
            let mut create = cas(5);
            create["create_if_not_exists"] = true.into();
            assert_eq!(ask(create)["type"], "cas_ok");
            // `lww-kv` may not have merged the write yet, so retry the read.
            let seen = (0..200).map(|_| ask(read())).find(|reply| reply["type"] == "read_ok");
            assert_eq!(seen.unwrap()["value"], 9, "{name}");
            assert_eq!(code(ask(json!({ "type": "append", "key": 1 }))), 10);
            // The string "1" and the number 1 are different keys.
            assert_eq!(code(ask(json!({ "type": "read", "key": "1" }))), 20);
        }
    }

    #[test]
    fn lin_kv_has_no_stale_reads() {
        let mut services = Services::new(3);
        for value in 0..200 {
            let client = if value % 2 == 0 { "n1" } else { "n2" };
            let write = json!({ "type": "write", "key": "x", "value": value });
            assert_eq!(ask(&mut services, "lin-kv", client, write)["type"], "write_ok");
            let read = ask(&mut services, "lin-kv", "n3", json!({ "type": "read", "key": "x" }));
            assert_eq!(read["value"], value);
        }
    }

    #[test]
    fn lin_tso_counts_from_zero() {
        let mut services = Services::new(3);
        for expected in 0..3 {
            let reply = ask(&mut services, "lin-tso", "n1", json!({ "type": "ts" }));
            assert_eq!(reply, json!({ "type": "ts_ok", "ts": expected }));
        }
        assert_eq!(ask(&mut services, "lin-kv", "n1", json!({ "type": "ts" }))["code"], 10);
    }

    #[test]
    fn a_request_without_an_id_is_answered_without_one() {
        let body = json!({ "type": "write", "key": 1, "value": 2 });
        let reply = Services::new(1).answer(0, "n1", body.as_object().unwrap());
        assert_eq!(reply, json!({ "type": "write_ok", "in_reply_to": null }));
    }

    #[test]
    fn the_same_seed_gives_the_same_answers() {
        let run = |seed| -> Vec<String> {
            let mut services = Services::new(seed);
            let mut replies = Vec::new();
            for turn in 0..100 {
                for name in ["seq-kv", "lww-kv"] {
                    let body = json!({ "type": "write", "key": 1, "value": turn });
                    ask(&mut services, name, "n1", body);
                    let read = json!({ "type": "read", "key": 1 });
                    replies.push(ask(&mut services, name, "n2", read).to_string());
                }
            }
            replies
        };
        assert_eq!(run(1), run(1));
        assert_ne!(run(1), run(2));
    }
}
