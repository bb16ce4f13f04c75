//! What client programs of ours have in common: they answer each line of standard input by one of standard output, many
//! at once.

use std::io::Write as _;
use std::sync::{Arc, Mutex, PoisonError};

use protocol::error_code;
use serde_json::{Value as Json, json};

/// Answers until the input ends. `answer` gets the node's name and the whole message, and gives the body of the answer.
pub fn serve(answer: impl Fn(&str, &Json) -> Json + Send + Sync + 'static) {
    serve_lines(std::io::stdin().lines().map_while(Result::ok), answer);
}

/// The same for these requests.
pub fn serve_lines(
    lines: impl Iterator<Item = String>,
    answer: impl Fn(&str, &Json) -> Json + Send + Sync + 'static,
) {
    let (answer, output) = (Arc::new(answer), Arc::new(Mutex::new(std::io::stdout())));
    for line in lines {
        let (answer, output) = (Arc::clone(&answer), Arc::clone(&output));
        std::thread::spawn(move || {
            let Ok(message) = serde_json::from_str::<Json>(&line) else { return };
            let node = message["dest"].as_str().unwrap_or_default();
            let mut body = answer(node, &message);
            body["in_reply_to"] = message["body"]["msg_id"].clone();
            let answer = json!({ "src": node, "dest": message["src"], "body": body });
            // The harness has gone if it cannot be written to.
            let _ = writeln!(output.lock().unwrap_or_else(PoisonError::into_inner), "{answer}");
        });
    }
}

/// An answer that says why there is no other.
pub fn refusal(code: u32, text: &str) -> Json {
    json!({ "type": "error", "code": code, "text": text })
}

/// What a request comes to that could not be sent to this address, or was not answered.
pub fn unanswered(address: &str, error: &std::io::Error) -> Json {
    match error.kind() {
        // Nothing was sent.
        std::io::ErrorKind::ConnectionRefused => {
            let text = format!("nothing listens at {address}: {error}");
            refusal(error_code::TEMPORARILY_UNAVAILABLE, &text)
        }
        _ => refusal(error_code::TIMEOUT, &error.to_string()),
    }
}
