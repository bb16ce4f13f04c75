//! The built-in HTTP client program. It translates requests as `[client.http]` specifies.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use protocol::error_code;
use serde_json::{Value as Json, json};
use ureq::Agent;
use ureq::http::Request;

use super::request_loop::{self, error_reply, error_words, fill, io_error_reply, unclear_reply};
use crate::system::{Exchange, Http};

/// The hidden subcommand.
pub const SUBCOMMAND: &str = "http-client";

/// The variable that tells a client program the operation timeout, in milliseconds.
pub const OP_TIMEOUT_VARIABLE: &str = "WHITEWATER_OP_TIMEOUT_MS";
/// The least timeout of an HTTP request, so that late replies are recorded.
const HTTP_TIMEOUT: Duration = Duration::from_secs(10);

/// Parts of the error messages that stand for an absent key.
const ABSENCE: [&str; 5] = ["found", "exist", "no such", "missing", "key"];

/// Runs the client if `argv[1]` selects it. The other arguments are the port, and the `Http`
/// table as JSON.
pub fn run_if_asked() -> Option<ExitCode> {
    let mut args = std::env::args().skip(1);
    if args.next()? != SUBCOMMAND {
        return None;
    }
    let port = args.next().and_then(|port| port.parse().ok());
    let http = args.next().and_then(|http| serde_json::from_str(&http).ok());
    let (Some(port), Some(http)) = (port, http) else {
        eprintln!("whitewater: internal command, used for system files with a [client.http] table");
        return Some(ExitCode::from(2));
    };
    serve(port, &http);
    Some(ExitCode::SUCCESS)
}

pub(super) fn agent() -> Agent {
    let settings = Agent::config_builder()
        .http_status_as_error(false)
        // A redirect may turn a PUT into a GET, whose success would not prove the write.
        .max_redirects(0)
        // Ignore the proxy variables of the environment.
        .proxy(None);
    Agent::new_with_config(settings.build())
}

/// Returns the status and the body of the response.
pub(super) fn call(
    agent: &Agent,
    [method, url, body]: [&str; 3],
    headers: &BTreeMap<String, String>,
    timeout: Duration,
) -> Result<(u16, String), ureq::Error> {
    let mut call = Request::builder().method(method).uri(url);
    if !headers.keys().any(|it| it.eq_ignore_ascii_case("Content-Type")) {
        call = call.header("Content-Type", "application/json");
    }
    let call =
        headers.iter().fold(call, |call, (name, value)| call.header(name, value)).body(body)?;

    let mut answer =
        agent.run(agent.configure_request(call).timeout_global(Some(timeout)).build())?;
    let text = super::request_loop::text_of(&answer.body_mut().read_to_vec()?);
    Ok((answer.status().as_u16(), text))
}

fn serve(port: u16, http: &Http) {
    let (agent, http) = (agent(), http.clone());
    request_loop::serve(move |node, message| {
        answer(&agent, &format!("http://{node}:{port}"), &http, &message["body"])
    });
}

/// Performs a request over HTTP, and returns the reply body.
pub(super) fn answer(agent: &Agent, node: &str, http: &Http, request: &Json) -> Json {
    let kind = request["type"].as_str().unwrap_or_default();
    let Some(exchange) = http.0.get(kind) else {
        return error_reply(error_code::NOT_SUPPORTED, &format!("[client.http] has no `{kind}`"));
    };
    let (url, body) =
        (format!("{node}{}", fill(&exchange.path, request)), fill(&exchange.body, request));
    let headers = exchange.headers.iter().map(|(name, it)| (name.clone(), fill(it, request)));
    let op_timeout_ms = std::env::var(OP_TIMEOUT_VARIABLE).ok().and_then(|it| it.parse().ok());
    let timeout = HTTP_TIMEOUT.max(Duration::from_millis(op_timeout_ms.unwrap_or(0)));
    match call(agent, [&exchange.method, &url, &body], &headers.collect(), timeout) {
        Err(ureq::Error::Http(error)) => {
            error_reply(error_code::MALFORMED_REQUEST, &error.to_string())
        }
        Ok((status, text)) => interpret(exchange, kind, status, &text),
        Err(ureq::Error::Io(error)) => io_error_reply(node, &error),
        Err(error) => error_reply(error_code::TIMEOUT, &error.to_string()),
    }
}

/// Translates an HTTP response to a reply body.
fn interpret(exchange: &Exchange, kind: &str, status: u16, text: &str) -> Json {
    let detail = || match kind {
        "setup" => format!("`setup` got HTTP {status}, which `refused` does not list: {text:.200}"),
        _ => format!("HTTP {status}: {text:.200}"),
    };
    let done = |value: Option<Json>| {
        let mut body = json!({ "type": format!("{kind}_ok") });
        if exchange.value.is_some() {
            body["value"] = value.unwrap_or_default();
        }
        body
    };

    match status {
        // The setup of another node has created it.
        _ if kind == "setup" && exchange.refused.contains(&status) => done(None),
        _ if exchange.missing.contains(&status) && exchange.value.is_some() => done(None),
        _ if exchange.missing.contains(&status) => {
            error_reply(error_code::KEY_DOES_NOT_EXIST, &detail())
        }
        _ if exchange.refused.contains(&status) => {
            error_reply(error_code::PRECONDITION_FAILED, &detail())
        }
        _ if exchange.unavailable.contains(&status) => {
            error_reply(error_code::TEMPORARILY_UNAVAILABLE, &detail())
        }
        200..300 => {
            let Some(pointer) = &exchange.value else { return done(None) };
            let Ok(all) = serde_json::from_str::<Json>(text) else {
                return unclear_reply(error_code::TIMEOUT, &detail(), 0);
            };

            let value = all.pointer(pointer).cloned();
            match (value, exchange.is_base64) {
                (Some(Json::String(value)), true) => done(decoded(&value).or(Some(value.into()))),
                (None, _)
                    if error_words(text) > 0
                        && !ABSENCE.iter().any(|it| text.to_lowercase().contains(it)) =>
                {
                    error_reply(error_code::TIMEOUT, &detail())
                }
                (value, _) => done(value.map(restore_numbers)),
            }
        }
        _ => error_reply(error_code::TIMEOUT, &detail()),
    }
}

/// Converts numeric strings back to numbers. Many products store a written number as a string.
fn restore_numbers(value: Json) -> Json {
    match value {
        Json::String(text) => match serde_json::from_str(&text) {
            Ok(number @ Json::Number(_)) => number,
            _ => Json::String(text),
        },
        Json::Array(items) => items.into_iter().map(restore_numbers).collect(),
        value => value,
    }
}

/// The JSON value of which this is the base64.
pub(super) fn decoded(value: &str) -> Option<Json> {
    serde_json::from_slice(&BASE64.decode(value).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Read as _, Write as _};
    use std::net::TcpListener;

    use super::*;

    fn http(text: &str) -> Http {
        toml::from_str(text).unwrap()
    }

    #[test]
    fn responses_are_translated_to_replies() {
        let read = http(
            "[read]\nmethod = \"GET\"\npath = \"/\"\nvalue = \"/0/Value\"\nis_base64 = true\nmissing = [404]\n\
             [write]\nmethod = \"PUT\"\npath = \"/\"\nrefused = [409]\nunavailable = [429]",
        );
        let (write, read) = (&read.0["write"], &read.0["read"]);
        let plain = http("[read]\nmethod = \"GET\"\npath = \"/\"\nvalue = \"/v\"");
        for (exchange, kind, status, text, expected) in [
            (read, "read", 200, r#"[{"Value":"Nw=="}]"#, json!({ "type": "read_ok", "value": 7 })),
            (read, "read", 200, "[]", json!({ "type": "read_ok", "value": null })),
            (
                &plain.0["read"],
                "read",
                200,
                r#"{"v":"7"}"#,
                json!({ "type": "read_ok", "value": 7 }),
            ),
            (
                &plain.0["read"],
                "read",
                200,
                r#"{"v":["7",8]}"#,
                json!({ "type": "read_ok", "value": [7, 8] }),
            ),
            (
                &plain.0["read"],
                "read",
                200,
                r#"{"v":"a"}"#,
                json!({ "type": "read_ok", "value": "a" }),
            ),
            (read, "read", 200, r#"[{"Value":"*"}]"#, json!({ "type": "read_ok", "value": "*" })),
            (
                read,
                "read",
                200,
                r#"{"error":"not found"}"#,
                json!({ "type": "read_ok", "value": null }),
            ),
            (read, "read", 404, "", json!({ "type": "read_ok", "value": null })),
            (write, "setup", 409, "", json!({ "type": "setup_ok" })),
            (write, "write", 204, "", json!({ "type": "write_ok" })),
        ] {
            assert_eq!(interpret(exchange, kind, status, text), expected, "{status} {text}");
        }
        for (exchange, status, text, code) in [
            (read, 200, "<html>", error_code::TIMEOUT),
            (read, 200, r#"{"error":"no leader"}"#, error_code::TIMEOUT),
            (write, 500, "", error_code::TIMEOUT),
            (write, 409, "", error_code::PRECONDITION_FAILED),
            (write, 429, "", error_code::TEMPORARILY_UNAVAILABLE),
        ] {
            assert_eq!(interpret(exchange, "x", status, text)["code"], code, "{status} {text}");
        }
    }

    #[test]
    fn requests_follow_the_templates() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let node = format!("http://{}", listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            // A truncated request must fail the test, not hang it.
            stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
            let mut lines = BufReader::new(&stream);
            let (mut head, mut line) = (String::new(), String::new());
            while lines.read_line(&mut line).unwrap() > 2 {
                head += &std::mem::take(&mut line);
            }
            let mut body = [0; 8];
            lines.read_exact(&mut body).unwrap();
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue").unwrap();
            (head, String::from_utf8_lossy(&body).into_owned())
        });
        let write = http(
            "[write]\nmethod = \"PUT\"\npath = \"/kv/{key}?x\"\nbody = \"v={value.base64}==\"\n\
             headers.Authorization = 'Bearer {options.token} {key}'",
        );
        let mut places = crate::system::Places::default();
        places.set("options.token", "t1");
        let write = write.filled(&places);

        let request = json!({ "type": "write", "key": "k1", "value": 17 });
        let answer = answer(&Agent::new_with_defaults(), &node, &write, &request);
        let (head, body) = server.join().unwrap();
        assert!(head.starts_with("PUT /kv/k1?x HTTP/1.1\r\n"), "{head}");
        assert!(head.contains("authorization: Bearer t1 k1\r\n"), "{head}");
        assert_eq!((&*body, answer), ("v=MTc===", json!({ "type": "write_ok" })));
    }
}
