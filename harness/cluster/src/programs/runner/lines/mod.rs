//! Serves client requests with the command lines of `[client.command]`.
//!
//! Before the workload, the command lines are tried on a spare key. That verifies them, and gives
//! the examples by which later results are interpreted. The manual calls this trial the dry run.

mod meaning;
mod shape;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use protocol::error_code;
use serde_json::{Value as Json, json};

use super::process::Printed;
use super::protocol::Lines;
use super::{Runner, lock};
use crate::programs::request_loop::{error_reply, fill};
use crate::system::CommandLine;
use meaning::Examples;
use shape::text_of;

/// A command is killed after this time, or after the timeout of its operation if that is longer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of `setup`, which may have to wait for an election.
const SETUP_TIMEOUT: Duration = Duration::from_secs(30);
/// The first number of the spare keys and their values. No workload reaches it, and it fits an SQL
/// `integer`.
const SPARE: u64 = 1_900_000_000;
const LOCAL_OFFSET: u64 = 50_000_000;
/// How often a trial repeats a read that may be stale, and the pause between two reads.
const TRIAL_READS: u32 = 5;
const TRIAL_PAUSE: Duration = Duration::from_millis(200);

/// A trial sends requests to this host, on which no node runs, and waits this long for each.
const NOWHERE: &str = "127.0.0.1";
const NOWHERE_TIMEOUT: Duration = Duration::from_secs(1);
/// The length of a command's output in the log.
const LOGGED_CHARS: usize = 3_000;

/// So many trials must show a mistake. One alone may have met a change of leader.
const MISTAKES_MAX: u32 = 3;

/// Why a trial failed.
#[derive(Clone)]
struct Problem {
    why: String,
    /// Whether the commands are at fault, as opposed to a node that is not ready.
    is_mistake: bool,
}

impl From<String> for Problem {
    fn from(why: String) -> Problem {
        Problem { why, is_mistake: false }
    }
}

fn mistake(why: String) -> Problem {
    Problem { why, is_mistake: true }
}

/// The progress of the trials.
#[derive(Default)]
pub struct Trials {
    examples: OnceLock<Examples>,
    /// Those of `local_read`, which may be another tool.
    local_examples: OnceLock<Examples>,
    /// Counts the trials. It is held during one, so that no `setup` command runs after a success.
    count: Mutex<u64>,
    has_setup_succeeded: AtomicBool,
    /// The nodes whose trial is running or waiting.
    busy: Mutex<BTreeSet<String>>,
    /// Why the last trial at each node failed.
    problems: Mutex<BTreeMap<String, Problem>>,
    mistakes: AtomicU32,
}

fn log(node: &str, request: &Json, printed: &Printed) {
    let (kind, key) = (text_of(&request["type"]), text_of(&request["key"]));
    let line = format!("{kind} {key} at {node}: {}\n", printed.describe_within(LOGGED_CHARS));
    // The harness detects a full disk when its own writes fail.
    let _ = io::stderr().write_all(line.as_bytes());
}

impl Runner {
    /// The reply to a client request or to `setup`.
    pub(super) fn serve_line(&self, lines: &Lines, node: &str, request: &Json) -> Json {
        let (all, kind) = (&lines.commands, request["type"].as_str().unwrap_or_default());
        let line = match kind {
            "setup" => None,
            "write" => Some(&all.write),
            "read" => Some(&all.read),
            "local-read" => return self.read_locally(lines, node, request),
            "cas" if all.cas.is_some() => all.cas.as_ref(),
            _ => {
                return error_reply(
                    error_code::NOT_SUPPORTED,
                    &format!("[client.command] has no `{kind}`"),
                );
            }
        };
        let reply = match (line, self.trials.examples.get()) {
            (Some(line), Some(examples)) => {
                self.run_line(lines, line, node, request).map(|printed| {
                    let reply = examples.interpret(line, request, &printed);
                    // The history keeps no output, but the user must be able to check what was taken
                    // for an absent key.
                    if reply["type"] == "error" || reply.get("value") == Some(&Json::Null) {
                        log(node, request, &printed);
                    }
                    reply
                })
            }
            (Some(_), None) => Err("the setup is not complete".to_owned().into()),
            (None, _) => self.set_up(lines, node).map(|()| json!({ "type": "setup_ok" })),
        };
        reply.unwrap_or_else(|Problem { why, is_mistake }| {
            let is_final =
                is_mistake && line.is_none() && self.trials.mistakes.load(Relaxed) >= MISTAKES_MAX;
            error_reply(
                if is_final {
                    error_code::MALFORMED_REQUEST
                } else {
                    error_code::TEMPORARILY_UNAVAILABLE
                },
                &why,
            )
        })
    }

    /// A failure of the tool proves that the replica is unavailable only if the user says so.
    fn read_locally(&self, lines: &Lines, node: &str, request: &Json) -> Json {
        let read = json!({ "type": "read", "key": request["key"] });
        let Some((line, examples)) =
            lines.commands.local_read.as_ref().zip(self.trials.local_examples.get())
        else {
            return error_reply(error_code::NOT_SUPPORTED, "[client.command] has no `local_read`");
        };

        let printed = self.run_line(lines, line, node, &read).unwrap_or_default();
        match examples.interpret(line, &read, &printed).get("value") {
            Some(value) => json!({ "type": "local-read_ok", "value": value }),
            None if printed.shows(&line.unavailable) => {
                error_reply(error_code::TEMPORARILY_UNAVAILABLE, &printed.describe())
            }
            None => error_reply(error_code::TIMEOUT, &printed.describe()),
        }
    }

    /// Fails only if the command cannot be started.
    fn run_line(
        &self,
        lines: &Lines,
        line: &CommandLine,
        node: &str,
        request: &Json,
    ) -> Result<Printed, Problem> {
        let host = lines.hosts.get(node).map_or(node, String::as_str);
        let filled = |text: &String| fill(&text.replace("{node}", host), request);
        let timeout = if request["type"] == "setup" { SETUP_TIMEOUT } else { TIMEOUT };
        let timeout = if node == NOWHERE { NOWHERE_TIMEOUT } else { timeout.max(lines.op_timeout) };

        let argv = Vec::from_iter(line.run.iter().map(filled));
        self.run_once(&argv, &filled(&line.stdin), timeout).map_err(|it| mistake(it.to_string()))
    }

    /// Succeeds once a trial has succeeded at any node. A backup may fail all of its own.
    fn set_up(&self, lines: &Lines, node: &str) -> Result<(), Problem> {
        let Trials { examples, count, busy, problems, mistakes, .. } = &self.trials;
        if examples.get().is_none() && lock(busy).insert(node.to_owned()) {
            let mut count = lock(count);
            *count += 1;
            let spare = SPARE + *count * 10;
            match examples.get().is_none().then(|| self.try_lines(lines, node, spare)) {
                Some(Ok(learned)) => drop(examples.set(learned)),
                Some(Err(problem)) => {
                    mistakes.fetch_add(problem.is_mistake.into(), Relaxed);
                    lock(problems).insert(node.to_owned(), problem);
                }
                None => {}
            }
            lock(busy).remove(node);
        }
        let problem = || {
            lock(problems)
                .get(node)
                .cloned()
                .unwrap_or("a command is still running".to_owned().into())
        };
        examples.get().map(drop).ok_or_else(problem)
    }

    /// Runs `setup`, and then tries the other commands on the key with the number `spare`.
    fn try_lines(&self, lines: &Lines, node: &str, spare: u64) -> Result<Examples, Problem> {
        let setup = lines.commands.setup.as_ref();
        let setup = setup.map(|it| self.run_line(lines, it, node, &json!({ "type": "setup" })));
        // After a success, a failure probably means that the table exists.
        let failure = setup.transpose()?.filter(|it| {
            !self.trials.has_setup_succeeded.fetch_or(it.is_success(), Relaxed) && !it.is_success()
        });
        let mut trial = Trial { runner: self, lines, node, spare, examples: Examples::default() };
        match (trial.run().and_then(|()| self.try_local_read(lines, node, spare)), failure) {
            (Ok(()), _) => Ok(trial.examples),
            (Err(Problem { is_mistake: false, .. }), Some(printed)) => {
                Err(format!("`setup` fails: {}", printed.describe()).into())
            }
            (Err(problem), _) => Err(problem),
        }
    }

    /// Repeats the trial on other keys, with `local_read` in place of `read`.
    fn try_local_read(&self, lines: &Lines, node: &str, spare: u64) -> Result<(), Problem> {
        let Some(read) = lines.commands.local_read.clone() else { return Ok(()) };
        let mut lines = lines.clone();
        (lines.commands.read, lines.commands.cas) = (read, None);

        let spare = spare + LOCAL_OFFSET;
        let mut trial =
            Trial { runner: self, lines: &lines, node, spare, examples: Examples::default() };
        trial.run().map_err(|it| Problem { why: it.why.replace("`read", "`local_read"), ..it })?;
        self.trials.local_examples.get_or_init(|| trial.examples);
        Ok(())
    }
}

/// One sequence of requests on a key that does not exist yet.
struct Trial<'a> {
    runner: &'a Runner,
    lines: &'a Lines,
    node: &'a str,
    /// The number of its key. The keys that stay absent and the values have the next numbers.
    spare: u64,
    examples: Examples,
}

impl Trial<'_> {
    /// Returns the complete request, and its result.
    fn send(
        &self,
        line: &CommandLine,
        key: u64,
        mut request: Json,
    ) -> Result<(Json, Printed), Problem> {
        request["key"] =
            if self.lines.has_integer_keys { json!(key) } else { json!(format!("k{key}")) };
        request["node"] = json!(self.lines.hosts.get(self.node));
        let printed = self.runner.run_line(self.lines, line, self.node, &request)?;
        log(self.node, &request, &printed);
        Ok((request, printed))
    }

    fn run(&mut self) -> Result<(), Problem> {
        let (all, spare) = (&self.lines.commands, self.spare);
        self.change(&all.write, json!({ "type": "write", "value": spare + 1 }), spare + 1)?;
        if let Err(Problem { why, is_mistake }) =
            self.change(&all.write, json!({ "type": "write", "value": spare + 2 }), spare + 2)
        {
            if is_mistake {
                return Err(mistake(why));
            }
            let why = format!("a second write must replace the value: {why}");
            return Err(self.mistake_if_served(spare + 6, why));
        }

        for key in [spare + 8, spare + 9] {
            let (read, printed) = self.send(&all.read, key, json!({ "type": "read" }))?;
            self.examples.learn_absent(&all.read, &read, &printed);
            let reply = self.examples.interpret(&all.read, &read, &printed);
            if reply.get("value") != Some(&Json::Null) || !self.examples.is_absence_uniform() {
                let why = match all.read.missing.is_empty() {
                    true => {
                        "list an exit code or a pattern in `read.missing` that only an absent key gives"
                    }
                    false => "`read.missing` does not match an absent key",
                };
                return Err(
                    self.mistake_if_served(key, format!("{why}; one gives {}", printed.describe()))
                );
            }
        }
        // The sign of an absent key must not match a present one.
        self.verify(spare + 2)?;
        self.try_without_node()?;
        let Some(cas) = &all.cas else { return Ok(()) };
        for to in [spare + 3, spare + 4] {
            self.change(cas, json!({ "type": "cas", "from": to - 1, "to": to }), to)?;
        }
        let (request, printed) =
            self.send(cas, spare, json!({ "type": "cas", "from": spare + 2, "to": spare + 5 }))?;
        match self.examples.interpret(cas, &request, &printed)["code"]
            == error_code::PRECONDITION_FAILED
        {
            true => Ok(()),
            false => Err(mistake(format!(
                "`cas.refused` must match a mismatch, and only that ({})",
                printed.describe()
            ))),
        }
    }

    /// Blames the commands if the node serves this key, whose shard might not have been ready.
    fn mistake_if_served(&mut self, key: u64, why: String) -> Problem {
        self.spare = key;
        let write = json!({ "type": "write", "value": key });
        Problem { why, is_mistake: self.change(&self.lines.commands.write, write, key).is_ok() }
    }

    /// Checks that the commands do not hide a failed connection, as a shell pipeline would.
    fn try_without_node(&mut self) -> Result<(), Problem> {
        let (all, node) = (&self.lines.commands, std::mem::replace(&mut self.node, NOWHERE));
        let (read, printed) = self.send(&all.read, self.spare, json!({ "type": "read" }))?;
        if self.examples.interpret(&all.read, &read, &printed).get("value") == Some(&Json::Null) {
            return Err(mistake(format!(
                "`read` must tell an absent key from a node that is down, which gives {}",
                printed.describe()
            )));
        }
        let (key, value) = (self.spare + 7, self.spare + 7);
        let (write, printed) =
            self.send(&all.write, key, json!({ "type": "write", "value": value }))?;
        self.node = node;
        if self.examples.interpret(&all.write, &write, &printed)["type"] == "error" {
            return Ok(());
        }
        // The tool may have found a node by itself.
        let spare = std::mem::replace(&mut self.spare, key);
        let verified = self.verify(value);
        self.spare = spare;
        verified.map_err(|_| {
            mistake(format!(
                "`write` must tell a success from a node that is down, which gives {}",
                printed.describe()
            ))
        })
    }

    /// Performs a write or a compare-and-set, after which the key must have `value`.
    fn change(&mut self, line: &CommandLine, request: Json, value: u64) -> Result<(), Problem> {
        let (request, printed) = self.send(line, self.spare, request)?;
        let (kind, result) = (request["type"].as_str().unwrap_or_default(), printed.describe());
        self.examples.learn_acknowledgement(&request, &printed);
        if self.examples.interpret(line, &request, &printed)["type"] == "error" {
            // A shell gives these codes if it cannot run the tool.
            let is_mistake = matches!(printed.code, Some(126 | 127));
            return Err(
                match printed.is_success() && line.ok.is_some() && self.verify(value).is_ok() {
                    true => mistake(format!(
                        "`{kind}.ok` does not match a `{kind}` that took effect ({result})"
                    )),
                    false => Problem { why: format!("`{kind}` fails ({result})"), is_mistake },
                },
            );
        }
        self.verify(value)
            .map_err(|it| Problem { why: format!("{} after `{kind}` ({result})", it.why), ..it })
    }

    /// Reads the key until it has this value.
    fn verify(&mut self, value: u64) -> Result<(), Problem> {
        let (line, mut last, mut is_mistake) = (&self.lines.commands.read, String::new(), false);
        for _ in 0..TRIAL_READS {
            let (mut read, printed) = self.send(line, self.spare, json!({ "type": "read" }))?;
            read["value"] = value.into();
            self.examples.learn_present(&read, &printed);
            if self.examples.interpret(line, &read, &printed)["value"] == value {
                return Ok(());
            }
            last = printed.describe();
            is_mistake = matches!(printed.code, Some(126 | 127))
                || printed.is_success()
                    && ["{value}", "{value.base64}"]
                        .iter()
                        .any(|it| printed.stdout.contains(&fill(it, &read)));
            std::thread::sleep(TRIAL_PAUSE);
        }
        let why = match is_mistake && line.value.is_some() {
            true => format!("the first group of `read.value` does not capture {value} ({last})"),
            false => format!(
                "`read` does not return {value}, or needs `value` or `is_base64` to find it ({last})"
            ),
        };
        Err(Problem { why, is_mistake })
    }
}
