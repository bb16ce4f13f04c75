//! Sends fixed requests to a cluster without faults, and compares the replies.
//!
//! A single client uses the same node until that node refuses a request, so the result does not
//! depend on replication.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Result;
use cluster::net::Rewrite;
use protocol::any::{AnyReply, AnyRequest};
use protocol::lockstep::quoted;
use protocol::{NodeId, error_code};
use results::manifest::RunOutcome;
use results::scenario::Mode;
use results::{Settings, Span};
use search::run::Hooks;
use serde_json::{Value as Json, json};
use tokio::sync::mpsc;
use workloads::generator::{Generator, Generators, ModelRef};
use workloads::{Keys, Operation, Outcome, ReplyOutcome};

use super::cases::{self, Case};
use super::recorded::Run;
use super::runs;
use super::subject::patience;
use super::{Findings, Rule, Subject, records, traces};
use crate::conform::Status;

/// Requests per second.
const RATE: f64 = 30.0;
const REPLY_LIMIT: Duration = Duration::from_secs(2);
const RUN_LIMIT: Duration = Duration::from_secs(40);
/// A case is abandoned after `ATTEMPTS` indefinite outcomes or `REFUSALS` refusals.
const ATTEMPTS: u32 = 4;
const REFUSALS: u32 = 200;
/// An error is not transient if it recurs this many times in a row, each time after the same node
/// has served a request.
const STREAK: u32 = 8;

/// Progress through the cases.
#[derive(Default)]
pub struct Script {
    cases: VecDeque<Case>,
    nodes: Vec<NodeId>,
    keys: Keys,
    is_virtual: bool,
    node: usize,
    step: usize,
    /// Each attempt uses a fresh key, so that a late effect of an earlier attempt cannot disturb
    /// it.
    key: u64,
    attempts: u32,
    refusals: u32,
    /// The step that last got a transient error, and its number of consecutive errors.
    streak: (usize, u32),
    /// The reply to the current request; null if there is none.
    reply: Json,
    /// The first request that got no reply. If a node exits, this request is the likely cause.
    unanswered: Option<(Rule, Json)>,
    pub found: Findings,
}

/// Whether a reply has all fields of a pattern.
fn matches(reply: &Json, pattern: &Json) -> bool {
    pattern.as_object().into_iter().flatten().all(|(name, value)| reply.get(name) == Some(value))
}

impl Script {
    fn request(&self) -> Option<Json> {
        let mut request = self.cases.front()?.steps[self.step].0.clone();
        if let Some(form) = request.get_mut("key") {
            *form = cases::fill_key(form, self.keys, self.key);
        }
        Some(request)
    }

    fn advance(&mut self) {
        let (Some(request), Some(case)) = (self.request(), self.cases.front()) else { return };
        let (rule, reply, expected) = (case.rule, self.reply.take(), &case.steps[self.step].1);
        let shown =
            if reply.is_null() { "no reply".into() } else { quoted(reply.to_string().as_bytes()) };
        let detail = format!(
            "{request} got {shown} from {}; expected {}",
            self.nodes[self.node], expected[0]
        );
        let code = reply["code"].as_u64().filter(|_| reply["type"] == "error").map(|it| it as u32);
        let leader = self.nodes.iter().position(|id| reply["leader"] == id.as_str());

        if reply["leader"].as_str().is_some_and(|it| !it.is_empty()) {
            let rule = if code.is_some() { Rule::Hint } else { Rule::Status };
            self.found.require(rule, leader.is_some(), format!("{shown} names no node"));
        }
        if reply.is_null() && !case.is_optional {
            self.unanswered.get_or_insert((rule, request));
        }

        let is_refused = matches!(
            code,
            Some(
                error_code::TEMPORARILY_UNAVAILABLE | error_code::ABORT | error_code::TXN_CONFLICT
            )
        );
        let is_indefinite =
            reply.is_null() || code.is_some_and(|code| !error_code::is_definite(code));
        let is_local =
            matches!(rule, Rule::Hello | Rule::Status | Rule::UnknownType | Rule::Malformed);

        let status = if expected.iter().any(|pattern| matches(&reply, pattern)) {
            self.step += 1;
            if rule == Rule::Hint {
                self.node = (self.node + 1) % self.nodes.len();
            }
            if self.step < case.steps.len() {
                return;
            }
            if rule == Rule::Hint { Status::NotOffered } else { Status::Pass }
        } else if case.is_optional
            && (code == Some(error_code::NOT_SUPPORTED)
                || (is_local && (is_indefinite || code.is_some())))
        {
            Status::NotOffered
        } else if (is_refused || is_indefinite)
            && code.is_some()
            && self.step > 0
            && rule != Rule::LocalRead
            // Do not count a redirect to another node: a follower may forward writes but redirect
            // reads.
            && leader.is_none_or(|leader| leader == self.node)
        {
            let count = if self.streak.0 == self.step { self.streak.1 + 1 } else { 1 };
            (self.streak, self.step, self.key) = ((self.step, count), 0, self.key + 1);
            if count < STREAK {
                return;
            }
            Status::Fail
        } else if is_refused || is_indefinite {
            self.streak = (0, 0);
            self.node = leader.unwrap_or((self.node + 1) % self.nodes.len());
            self.refusals += 1;
            if is_indefinite {
                (self.attempts, self.step, self.key) = (self.attempts + 1, 0, self.key + 1);
            }
            if self.attempts < ATTEMPTS && self.refusals < REFUSALS {
                return;
            }
            // In real time, host load can cause timeouts and elections, so giving up does not
            // always prove that the rule is broken.
            let is_unknown_code = code.is_some_and(|code| error_code::name(code).is_none());
            let is_certain = is_local || self.is_virtual || is_unknown_code;
            if is_certain { Status::Fail } else { Status::NotReached }
        } else {
            Status::Fail
        };

        self.found.add(rule, status, if status == Status::NotOffered { "" } else { &detail });
        self.cases.pop_front();
        self.streak = (0, 0);
        (self.step, self.attempts, self.refusals, self.key) = (0, 0, 0, self.key + 1);

        // Skip the remaining cases if writes fail or a node may have exited: those cases need
        // working writes and running nodes.
        let is_broken = matches!(status, Status::Fail | Status::NotReached);
        if is_broken
            && (rule == Rule::ReadWrite || (self.unanswered.is_some() && status == Status::Fail))
        {
            self.cases.clear();
        } else if is_broken && matches!(rule, Rule::Cas | Rule::Mismatch) {
            self.cases.retain(|case| case.rule != Rule::AnyJson);
        }
    }
}

struct Prober {
    script: Arc<Mutex<Script>>,
    inner: Generators,
    stop: mpsc::Sender<()>,
}

fn lock(script: &Mutex<Script>) -> MutexGuard<'_, Script> {
    script.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The script judges the replies, so the history only echoes the requests.
impl Generator for Prober {
    fn judged_by(&self) -> ModelRef {
        ModelRef::model("echo")
    }

    fn next(&mut self, _: usize) -> Operation {
        let script = lock(&self.script);
        let request = script.request().unwrap_or_else(|| {
            let _ = self.stop.try_send(());
            json!(self.inner.probe())
        });
        Operation { f: "echo", key: None, value: json!([script.nodes[script.node], request]) }
    }

    fn node<'a>(&self, operation: &'a Operation) -> Option<&'a str> {
        operation.value[0].as_str()
    }

    fn request(&self, _: usize, operation: &Operation) -> AnyRequest {
        AnyRequest::Other(operation.value[1].as_object().cloned().unwrap_or_default())
    }

    fn interpret(&self, _: usize, operation: &Operation, reply: &AnyReply) -> ReplyOutcome {
        lock(&self.script).reply = json!(reply);
        ReplyOutcome::Done(Outcome::Ok(operation.value.clone()))
    }

    fn completed(&mut self, _: usize, _: &Operation, _: &Outcome) {
        lock(&self.script).advance();
    }

    fn probe(&self) -> AnyRequest {
        self.inner.probe()
    }

    fn last(&mut self, _: usize) -> Option<Operation> {
        None
    }

    fn look(&self, _: &Operation) -> Option<Operation> {
        None
    }
}

/// Runs the cases, then kills the nodes.
pub fn send(
    subject: &Subject,
    cases: Vec<Case>,
    rewrite: Option<Rewrite>,
) -> Result<(Run, Script)> {
    let is_virtual = subject.mode == Mode::Lockstep;
    let limit = |limit| Span(if is_virtual { limit } else { patience(limit) });
    let scenario = Settings {
        clients: 1,
        rate: Some(RATE),
        op_timeout: limit(REPLY_LIMIT.max(subject.base.op_timeout.0)),
        time_limit: limit(RUN_LIMIT),
        ..subject.with_default_options()
    };
    let script = Script {
        cases: cases.into(),
        nodes: subject.nodes.clone(),
        keys: subject.system.keys(),
        is_virtual,
        key: 100,
        ..Script::default()
    };
    let shared = Arc::new(Mutex::new(script));
    let script = Arc::clone(&shared);
    let run = runs::until_stopped(subject, scenario, |stop| Hooks {
        measures_coverage: false,
        stays_down: false,
        optional_sites: false,
        workload: Some(Box::new(move |inner| {
            Box::new(Prober { script: Arc::clone(&script), inner, stop: stop.clone() })
        })),
        rewrite,
    })?;
    let script = std::mem::take(&mut *lock(&shared));
    Ok((run, script))
}

pub fn run(subject: &Subject) -> Result<Findings> {
    // Skip workloads that need a client for each node: this experiment has only one client.
    if workloads::catalogue::named(&subject.base.workload).is_some_and(|it| it.is_copied) {
        return Ok(Findings::default());
    }
    let (run, script) = send(subject, cases::all(subject), None)?;
    let pending = script.cases.front().map(|case| case.rule).zip(script.request());
    let mut found = run.findings();
    let exit = match &run.manifest.outcome {
        RunOutcome::Failed { reason } => Some(reason.clone()),
        _ => run.manifest.exits.first().map(records::exit_text),
    };
    records::breaches(&run, &mut found);
    if run.manifest.times.ready.is_none() || !run.manifest.breaches.is_empty() {
        return Ok(found);
    }
    match (&exit, script.unanswered.or(pending)) {
        (Some(exit), Some((rule, request))) => found.fail(rule, format!("after {request}, {exit}")),
        (Some(exit), None) => found.fail(Rule::Stays, exit),
        (None, _) => {}
    }
    found.merge(script.found, |status| exit.is_none() || status != Status::Fail);
    traces::check(subject, &run, &mut found);
    Ok(found)
}
