//! The main loop of the built-in client programs: reads requests from stdin, serves each on its own
//! thread, and writes the replies to stdout.

use std::collections::VecDeque;
use std::io::Write as _;
use std::sync::LazyLock;
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use protocol::error_code;
use regex_lite::Regex;
use serde_json::{Value as Json, json};

use crate::manifest::UnclearOutput;

/// Serves requests until EOF. `answer` takes the destination node and the whole message, and
/// returns the reply body.
pub fn serve(answer: impl Fn(&str, &Json) -> Json + Send + Sync + 'static) {
    serve_lines(std::io::stdin().lines().map_while(Result::ok), false, answer);
}

/// The requests for threads that have served one before.
#[derive(Default)]
struct Pool {
    idle: usize,
    lines: VecDeque<String>,
}

/// Like [`serve`], with requests from `lines`. A new thread is expensive under the tracer, but
/// `reuses_threads` would move the schedules of saved seeds.
pub(crate) fn serve_lines(
    lines: impl Iterator<Item = String>,
    reuses_threads: bool,
    answer: impl Fn(&str, &Json) -> Json + Send + Sync + 'static,
) {
    static POOL: LazyLock<Mutex<Pool>> = LazyLock::new(Mutex::default);
    static HAS_LINE: Condvar = Condvar::new();
    let pool = || POOL.lock().unwrap_or_else(PoisonError::into_inner);
    let next = move || {
        let mut pool = reuses_threads.then(pool)?;
        pool.idle += 1;
        HAS_LINE.wait_while(pool, |it| it.lines.is_empty()).ok()?.lines.pop_front()
    };

    let (answer, output) = (Arc::new(answer), Arc::new(Mutex::new(std::io::stdout())));
    for line in lines {
        if let Some(mut pool) = Some(pool()).filter(|it| it.idle > 0) {
            pool.idle -= 1;
            pool.lines.push_back(line);
            drop(pool);
            HAS_LINE.notify_one();
            continue;
        }

        let (answer, output) = (Arc::clone(&answer), Arc::clone(&output));
        std::thread::spawn(move || {
            for line in [line].into_iter().chain(std::iter::from_fn(next)) {
                let Ok(message) = serde_json::from_str::<Json>(&line) else { continue };
                let node = message["dest"].as_str().unwrap_or_default();
                let mut body = answer(node, &message);
                body["in_reply_to"] = message["body"]["msg_id"].clone();
                let answer = json!({ "src": node, "dest": message["src"], "body": body });
                // The write fails only if the harness has exited.
                let _ = writeln!(output.lock().unwrap_or_else(PoisonError::into_inner), "{answer}");
            }
        });
    }
}

/// Replaces `{key}`, `{value.base64}` and so on with the request's fields.
pub fn fill(template: &str, request: &Json) -> String {
    let mut text = template.to_owned();
    for name in ["key", "value", "from", "to"] {
        let field = match &request[name] {
            Json::String(field) if name == "key" => field.clone(),
            field => field.to_string(),
        };
        text = text.replace(&format!("{{{name}.base64}}"), &BASE64.encode(&field));
        text = text.replace(&format!("{{{name}}}"), &field);
    }
    text
}

/// Bytes that are not UTF-8 are read as Latin-1, so that different ones stay different.
pub fn text_of(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text += chunk.valid();
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
    text
}

/// The body of an error reply.
pub(crate) fn error_reply(code: u32, text: &str) -> Json {
    json!({ "type": "error", "code": code, "text": text })
}

/// The error reply for an I/O error. Only a refused connection is a definite failure; after any
/// other error, the outcome is indeterminate.
pub(crate) fn io_error_reply(address: &str, error: &std::io::Error) -> Json {
    match error.kind() {
        std::io::ErrorKind::ConnectionRefused => {
            let text = format!("nothing listens at {address}: {error}");
            error_reply(error_code::TEMPORARILY_UNAVAILABLE, &text)
        }
        _ => error_reply(error_code::TIMEOUT, &error.to_string()),
    }
}

/// How often a text speaks of an error. A field such as `"error": null` does not.
pub fn error_words(text: &str) -> usize {
    static WORD: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"(?i)\b(?:err|error|exception|failed|fatal)\b("?: ?(?:null|false|0|""))?"#)
            .expect("a constant pattern")
    });
    WORD.captures_iter(text).filter(|it| it.get(1).is_none()).count()
}

/// The reply to a successful read whose output holds no value that could be recognised.
/// `usual` counts the [`error_words`] of a read that returns a value.
pub(crate) fn unclear_reply(code: u32, output: &str, usual: usize) -> Json {
    let prefix = if error_words(output) > usual { "" } else { UnclearOutput::PREFIX };
    error_reply(code, &format!("{prefix}{output}"))
}
