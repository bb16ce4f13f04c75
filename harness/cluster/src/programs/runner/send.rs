//! Sends the commands of a system file's `[api]` to a node: as HTTP requests, through a
//! command-line tool that stays running, or with one process for each.
//!
//! It also decides whether a command without an answer definitely failed, or may still take effect.
//! A *fence* is the number that the workload writes as a barrier after each burst of commands; a
//! node's state is read only if the node returns it.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use protocol::error_code::{TEMPORARILY_UNAVAILABLE, TIMEOUT};
use serde_json::{Value as Json, json};

use super::Runner;
use super::process::Printed;
use super::protocol::{Answer, Described, shows_fence};
use super::session::Session;
use crate::programs::http_client;
use crate::programs::request_loop::error_reply;
use crate::system::api::Tool;
use crate::system::{Request, Sign};
use crate::words::truncate;

/// A slower refusal may be a timeout, after which the command can still take effect.
const REFUSAL_TIME: Duration = Duration::from_millis(500);
/// The limit on the replies to one request.
const STATE_BYTES_MAX: usize = 2 << 20;
const ERROR_CHARS: usize = 300;

#[derive(Default)]
pub struct Connections {
    /// The idle sessions of each node.
    sessions: Mutex<BTreeMap<String, Vec<Session>>>,
    http: OnceLock<ureq::Agent>,
}

impl Connections {
    pub fn sessions(&self) -> MutexGuard<'_, BTreeMap<String, Vec<Session>>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn http(&self) -> &ureq::Agent {
        self.http.get_or_init(http_client::agent)
    }
}

/// A command without an answer.
pub struct Failure {
    /// Whether it had no effect.
    pub is_definite: bool,
    pub why: String,
}

impl Failure {
    pub fn definite(why: impl ToString) -> Failure {
        Failure { is_definite: true, why: why.to_string() }
    }

    pub fn indeterminate(why: impl ToString) -> Failure {
        Failure { is_definite: false, why: why.to_string() }
    }

    pub fn reply(&self) -> Json {
        let code = if self.is_definite { TEMPORARILY_UNAVAILABLE } else { TIMEOUT };
        error_reply(code, &truncate(self.why.trim(), ERROR_CHARS))
    }
}

fn is_unavailable(printed: &Printed, signs: &[Sign]) -> bool {
    let was_not_sent =
        [&printed.stdout, &printed.stderr].iter().any(|it| it.contains("onnection refused"));
    printed.shows(signs) || was_not_sent && !printed.is_success()
}

impl Runner {
    /// With a `fence`, the commands are reads, and the others follow only if the first shows it.
    pub(super) fn send(
        &self,
        (described, node): (&Described, &str),
        commands: &[String],
        fence: Option<u64>,
    ) -> Result<Json, Failure> {
        let target = &described.nodes[node];
        let commands = Vec::from_iter(commands.iter().map(|it| it.replace("{node}", &target.host)));
        let (first, rest) = commands.split_at(commands.len().min(1));

        let began = Instant::now();
        let answers = self.ask((described, node), first, fence.is_some());
        let refusal = match &answers {
            Ok(answers) => answers.first().filter(|it| it.is_refused).map(|it| &it.text),
            Err(failure) => Some(&failure.why),
        };
        if let Some(why) = refusal.filter(|_| fence.is_none() && began.elapsed() > REFUSAL_TIME) {
            return Err(Failure::indeterminate(why));
        }

        let mut answers = answers?;
        if fence.zip(answers.first()).is_some_and(|(fence, it)| shows_fence(&it.text, fence)) {
            answers.extend(self.ask((described, node), rest, true)?);
        }
        if answers.iter().map(|it| it.text.len()).sum::<usize>() > STATE_BYTES_MAX {
            return Err(Failure::indeterminate("the state exceeds 2 MiB"));
        }
        Ok(json!({ "type": "ok", "answers": answers }))
    }

    fn ask(
        &self,
        (described, node): (&Described, &str),
        commands: &[String],
        are_reads: bool,
    ) -> Result<Vec<Answer>, Failure> {
        let (tool, timeout) = (&described.nodes[node].tool, described.op_timeout);
        let is_piped = |it: &String| tool.is_session() && tool.request(it).is_none();

        let mut answers = Vec::new();
        for chunk in commands.chunk_by(|one, next| is_piped(one) && is_piped(next)) {
            let command = &chunk[0];
            if is_piped(command) {
                answers.extend(self.ask_session(node, tool, chunk, timeout)?);
                continue;
            }

            let printed = match tool.request(command) {
                Some(request) => {
                    self.request(&request, &described.url(node, &request), &tool.headers, timeout)?
                }
                None => {
                    let (argv, stdin) = tool.invocation(command).map_err(Failure::definite)?;
                    self.run_once(&argv, &stdin, timeout).map_err(Failure::definite)?
                }
            };

            // A server's own failure says nothing about its state.
            if are_reads && printed.code >= Some(500) && !printed.shows(&tool.refused) {
                return Err(Failure::indeterminate(format!(
                    "`{command}` gives {}",
                    printed.describe()
                )));
            }
            answers.push(answer(tool, printed)?);
        }
        Ok(answers)
    }

    /// A session is used again only if all went well, so that a late line cannot shift its replies.
    fn ask_session(
        &self,
        node: &str,
        tool: &Tool,
        commands: &[String],
        timeout: Duration,
    ) -> Result<Vec<Answer>, Failure> {
        let idle = self.connections.sessions().get_mut(node).and_then(Vec::pop);
        let start = || Session::start(self.command(&tool.run), tool.end.as_deref(), timeout);
        let mut session = idle.map_or_else(start, Ok).map_err(Failure::definite)?;

        let printed = |code, stdout| Printed { code: Some(code), stdout, stderr: String::new() };
        let replies = session.ask(commands).map_err(|why| Failure {
            is_definite: is_unavailable(&printed(-1, why.clone()), &tool.unavailable),
            why,
        })?;
        let answers = replies.into_iter().map(|it| answer(tool, printed(0, it)));
        let answers = answers.collect::<Result<_, _>>()?;

        self.connections.sessions().entry(node.to_owned()).or_default().push(session);
        Ok(answers)
    }

    /// The response as the result of a command. Its code is 0 for a success, and else the status.
    pub(super) fn request(
        &self,
        request: &Request<'_>,
        url: &str,
        headers: &BTreeMap<String, String>,
        timeout: Duration,
    ) -> Result<Printed, Failure> {
        match http_client::call(
            self.connections.http(),
            [request.method, url, request.body],
            headers,
            timeout,
        ) {
            Ok((status, stdout)) => {
                let code = if (200..300).contains(&status) { 0 } else { status.into() };
                Ok(Printed { code: Some(code), stdout, stderr: String::new() })
            }
            Err(ureq::Error::Io(it)) if it.kind() == std::io::ErrorKind::ConnectionRefused => {
                Err(Failure::definite(it))
            }
            Err(error) => Err(Failure::indeterminate(error)),
        }
    }
}

fn answer(tool: &Tool, printed: Printed) -> Result<Answer, Failure> {
    if printed.code.is_none() {
        return Err(Failure::indeterminate(
            "the tool was killed, after a timeout or 1 MiB of output",
        ));
    }
    if is_unavailable(&printed, &tool.unavailable) {
        return Err(Failure::definite(printed.output()));
    }

    let is_refused = !printed.is_success() || printed.shows(&tool.refused);
    Ok(Answer { text: if is_refused { printed.output() } else { printed.stdout }, is_refused })
}
