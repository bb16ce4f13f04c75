//! Executes the steps of operator actions, and records them for bug reports.
//!
//! An operator action is an administrative request, such as a compaction, that is injected like a
//! fault. Each step is a command line or an HTTP request, and is recorded as a shell command that a
//! reader can repeat.

use std::fs::File;
use std::io::Write as _;

use results::assertions::SDK_DIR;
use serde_json::{Value as Json, json};

use super::Runner;
use super::protocol::{ActionStep, Described, Request};
use super::send::Failure;
use crate::host::machine::unix_ns;
use crate::host::shell;
use crate::programs::request_loop::error_words;
use crate::system::{self, Step, StepKind};
use crate::words::truncate;

const OUTPUT_CHARS: usize = 300;

impl Runner {
    pub(super) fn act(&self, (described, node): (&Described, &str), asked: &ActionStep) -> Json {
        let action = &described.nodes[node].actions[&asked.action];
        let (mut step, peer) = (action.steps[&asked.step].clone(), &described.nodes[&asked.peer]);

        // Before the path, `{peer}` selects the server.
        let is_for_peer =
            step.http.as_deref().and_then(system::Request::parse).is_some_and(|it| it.is_for_peer);
        step.http = step.http.map(|it| it.replacen("{peer}", "", is_for_peer.into()));
        for text in step.texts_mut() {
            *text = text.replace("{peer}", &peer.host).replace("{peer.ip}", &peer.ip);
        }
        let request = step.http.as_deref().and_then(system::Request::parse);
        let request = request
            .map(|it| (described.url(if is_for_peer { &asked.peer } else { node }, &it), it));

        let began = unix_ns();
        let reply = if step.inside && self.spec.node.is_none() {
            self.forward(node, &Request::ActionStep(asked.clone()))
        } else {
            let printed = match &request {
                Some((url, request)) => self.request(request, url, &action.headers, action.timeout),
                None => {
                    self.run_once(&step.run, &step.stdin, action.timeout).map_err(Failure::definite)
                }
            };
            printed.and_then(|it| outcome(&step, &it)).unwrap_or_else(|it| it.reply())
        };

        if self.spec.node.is_none() {
            let line = match &request {
                Some((url, request)) => {
                    shell::curl(request.method, url, &action.headers, request.body)
                }
                None => shell::pipeline(&step.run, &step.stdin),
            };
            let line = if step.inside { format!("{line} # on {node}") } else { line };
            self.record_call(node, asked, &line, began, &reply);
        }
        reply
    }

    /// Appends to `calls.jsonl`. A client program may number its own calls there, so the time
    /// serves as the id.
    fn record_call(&self, node: &str, asked: &ActionStep, line: &str, began: u64, reply: &Json) {
        let has_failed = reply["type"] == "error";
        let is_poll = has_failed && matches!(asked.step, StepKind::Done | StepKind::Undone);
        let call = json!({
            "id": began,
            "time": began,
            "node": node,
            "call": format!("action.{}.{}", asked.action, asked.step.name()),
            "shell": line,
            "operator": true,
            "read_only": is_poll,
        });
        let field = if has_failed { "error" } else { "result" };
        let result = json!({ "id": began, "time": unix_ns(), field: reply["text"] });

        self.append_calls(&format!("{call}\n{result}\n"));
    }

    pub(super) fn append_calls(&self, lines: &str) {
        // The harness detects a full disk when its own writes fail.
        let path = self.spec.records.join(SDK_DIR).join("0/calls.jsonl");
        let file = File::options().append(true).create(true).open(path);
        let _ = file.and_then(|mut it| it.write_all(lines.as_bytes()));
    }
}

/// Some tools exit with 0 after an error, so without `ok` the output must not speak of one.
fn outcome(step: &Step, printed: &super::process::Printed) -> Result<Json, Failure> {
    let is_ok = match &step.ok {
        Some(pattern) => pattern.0.is_match(&printed.stdout) || pattern.0.is_match(&printed.stderr),
        None => error_words(&printed.stdout) == 0,
    };
    let is_definite = printed.shows(&step.unavailable);

    match printed.is_success() && is_ok && !is_definite {
        true => {
            Ok(json!({ "type": "ok", "text": truncate(printed.output().trim(), OUTPUT_CHARS) }))
        }
        false => Err(Failure { is_definite, why: printed.describe() }),
    }
}
