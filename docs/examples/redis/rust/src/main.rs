//! Redis client program for whitewater.

use std::io::{BufRead, BufReader, Error, ErrorKind, Result, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use serde_json::{Value, json};

const CAS: &str = "local now = redis.call('get', KEYS[1]) \
    if now == ARGV[1] then redis.call('set', KEYS[1], ARGV[2]) return 1 end return now and 0 or -1";

/// Sends a command; `None` if the reply has no value.
fn ask(node: &str, words: &[&str]) -> Result<Option<String>> {
    let address = (node, 6379).to_socket_addrs()?.next().ok_or(ErrorKind::NotFound)?;
    let mut redis = TcpStream::connect_timeout(&address, Duration::from_secs(1))?;
    redis.set_read_timeout(Some(Duration::from_secs(5)))?;
    let words: Vec<String> = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    write!(redis, "*{}\r\n{}", words.len(), words.concat())?;
    let mut lines = BufReader::new(redis).lines();
    let mut line = || lines.next().unwrap_or_else(|| Err(ErrorKind::UnexpectedEof.into()));
    let first = line()?;
    match first.split_at(1) {
        ("$", "-1") => Ok(None),
        ("$", _) => line().map(Some),
        ("-", error) => Err(Error::other(error.to_owned())),
        (_, rest) => Ok(Some(rest.to_owned())),
    }
}

fn answer(node: &str, request: &Value) -> Result<Value> {
    let key = request["key"].as_str().unwrap_or_default();
    Ok(match request["type"].as_str() {
        Some("read") => {
            let value = ask(node, &["GET", key])?.unwrap_or("null".to_owned());
            json!({ "type": "read_ok", "value": serde_json::from_str::<Value>(&value)? })
        }
        Some("write") => {
            ask(node, &["SET", key, &request["value"].to_string()])?;
            json!({ "type": "write_ok" })
        }
        Some("cas") => {
            let (from, to) = (request["from"].to_string(), request["to"].to_string());
            match ask(node, &["EVAL", CAS, "1", key, &from, &to])?.as_deref() {
                Some("1") => json!({ "type": "cas_ok" }),
                Some("0") => json!({ "type": "error", "code": 22 }),
                _ => json!({ "type": "error", "code": 20 }),
            }
        }
        // Error 10: the operation is not supported.
        _ => json!({ "type": "error", "code": 10 }),
    })
}

fn main() {
    for line in std::io::stdin().lines().map_while(Result::ok) {
        std::thread::spawn(move || {
            let message: Value = serde_json::from_str(&line).expect("a request is JSON");
            let request = &message["body"];
            let node = message["dest"].as_str().unwrap_or_default();
            let mut body = answer(node, request).unwrap_or_else(|error| match error.kind() {
                // The request was never sent, so it definitely failed.
                ErrorKind::ConnectionRefused => json!({ "type": "error", "code": 11 }),
                // The request may have been executed, so its outcome is indeterminate.
                _ => json!({ "type": "error", "code": 0, "text": error.to_string() }),
            });
            body["in_reply_to"] = request["msg_id"].clone();
            println!("{}", json!({ "src": node, "dest": message["src"], "body": body }));
        });
    }
}
