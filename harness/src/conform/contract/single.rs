//! Experiments on a single process: configurations, exit codes, raw requests and the disk.
//!
//! Each experiment first establishes that the node handles the ordinary form of its input. If the
//! node cannot form a single-node cluster, the rules that need a write are not reached.

use std::time::{Duration, Instant};

use anyhow::Result;
use cluster::host::guardian::ExitStatus;
use nix::sys::signal::Signal;
use results::scenario::Mode;
use serde_json::{Value as Json, json};

use super::session::{POLL, Session};
use super::subject::{key, patience};
use super::{Findings, Rule, Subject};
use crate::conform::Status;

/// How long a halted node is watched for further activity.
const WATCH: Duration = Duration::from_millis(300);
/// The number of steps after which a node is assumed to have no pending work.
const SETTLE_STEPS: usize = 3;
/// The number of pipelined requests.
const BATCH: usize = 3;

struct Bench<'a> {
    subject: &'a Subject<'a>,
    found: Findings,
}

pub fn run(subject: &Subject) -> Result<Findings> {
    let mut bench = Bench { subject, found: Findings::default() };
    if subject.system.ports.is_empty() && !subject.backend().is_traced() && bench.without_peers()? {
        for experiment in [
            Bench::configurations,
            Bench::requests,
            Bench::halt,
            Bench::forgetful_disk,
            Bench::late_sync,
        ] {
            if !subject.request.interrupts.was_signalled() {
                experiment(&mut bench)?;
            }
        }
    }
    Ok(bench.found)
}

fn is_ack(line: &Json) -> bool {
    line["body"]["type"] == "write_ok"
}

fn position(lines: &[Json], effect: &str) -> Option<usize> {
    lines.iter().position(|line| line.get(effect).is_some())
}

impl Bench<'_> {
    fn start(&self, edit: impl Fn(&mut Json)) -> Result<Session> {
        Session::start(self.subject, self.subject.base.nodes, &edit)
    }

    fn write(&self, value: u64) -> Json {
        json!({ "type": "write", "key": key(self.subject.system.keys(), 0), "value": value })
    }

    /// Starts a single-node cluster and waits until it has acknowledged a write, if the rule
    /// applies.
    fn serving(&mut self, rule: Rule, disk: &str) -> Result<Option<Session>> {
        if !self.subject.applies(rule) || !self.subject.has_registers {
            return Ok(None);
        }
        let is_lockstep = self.subject.mode == Mode::Lockstep;
        let mut session = Session::start(self.subject, 1, &|config| {
            if is_lockstep {
                config["lockstep"]["disk"] = disk.into();
            }
        })?;
        let limit = self.subject.election * 4;
        let tries = if session.open() { limit.as_millis() / POLL.as_millis() + 20 } else { 0 };
        let deadline = Instant::now() + patience(limit + Duration::from_secs(3));
        for _ in (0..tries).take_while(|_| Instant::now() < deadline) {
            if session.ask(self.write(1))["type"] == "write_ok" {
                let is_settled = !is_lockstep || (0..SETTLE_STEPS).all(|_| session.step(&[]));
                return Ok(is_settled.then_some(session));
            }
            if !is_lockstep {
                std::thread::sleep(POLL);
            }
        }
        self.found.miss(rule, "a cluster of one node did not serve");
        Ok(None)
    }

    /// Sends local requests to a node without a leader, then SIGTERM. Returns whether the node
    /// starts at all.
    fn without_peers(&mut self) -> Result<bool> {
        let mut session = self.start(|_| ())?;
        if !session.open() {
            return Ok(false);
        }
        for (rule, kind, request) in [
            (Rule::Hello, "hello", json!({ "type": "hello", "version": 1 })),
            (Rule::Status, "status", json!({ "type": "status" })),
        ] {
            if self.subject.offers(kind) {
                let reply = session.ask(request);
                let detail = format!("without its peers, the node answered `{kind}` with {reply}");
                self.found.require(rule, reply["type"] == format!("{kind}_ok"), detail);
            }
        }
        if session.exit_within(POLL).is_none() {
            session.terminate()?;
            let term = Signal::SIGTERM as i32;
            // Termination by SIGTERM itself is also a clean stop. Shells and the JVM report it as
            // exit code 128 + SIGTERM.
            let is_clean = session.exit().is_some_and(|status| match status {
                ExitStatus::Code { code } => code == 0 || code == 128 + term,
                ExitStatus::Signal { signal, .. } => signal == term,
            });
            self.found.require(Rule::Stops, is_clean, format!("after SIGTERM, {}", session.fate()));
        }
        // Maelstrom kills its nodes, so many plain Maelstrom nodes do not exit at EOF on stdin.
        if self.subject.mode != Mode::Tcp && !self.subject.is_plain() {
            let mut session = self.start(|_| ())?;
            if session.open() {
                session.close_input();
                let is_clean = session.exit() == Some(ExitStatus::Code { code: 0 });
                self.found.require(Rule::Stops, is_clean, format!("after EOF, {}", session.fate()));
            }
        }
        Ok(true)
    }

    fn configurations(&mut self) -> Result<()> {
        if !self.subject.applies(Rule::InvalidConfig) {
            return Ok(());
        }
        let mut session = self.start(|config| config["x-unknown"] = 1.into())?;
        session.step_fields["x-unknown"] = 1.into();
        self.accepts(Rule::ConfigFields, "the field `x-unknown`", &mut session);
        if self.subject.offers("trace") {
            session = self.start(|config| config["trace"] = Json::Null)?;
            self.accepts(Rule::TraceOff, "a null `trace`", &mut session);
            if let Some(at) = position(&session.seen, "trace") {
                self.found.fail(Rule::TraceOff, format!("the node printed {}", session.seen[at]));
            }
        }
        session = self.start(|config| *config = "invalid".into())?;
        if session.open() {
            self.found.add(Rule::InvalidConfig, Status::NotOffered, "the node ignores it");
        } else {
            self.rejects("a string as its configuration", &mut session);
        }
        if self.subject.describe.is_some_and(|it| !it.bugs.is_empty()) {
            session = self.start(|config| config["bugs"] = json!(["x-unknown"]))?;
            session.open();
            self.rejects("an unknown name in `bugs`", &mut session);
        }
        Ok(())
    }

    fn accepts(&mut self, rule: Rule, what: &str, session: &mut Session) {
        if session.open() && session.exit_within(POLL).is_none() {
            self.found.pass(rule);
        } else if session.exit().is_some() {
            self.found.fail(rule, format!("given {what}, {}", session.fate()));
        }
    }

    fn rejects(&mut self, what: &str, session: &mut Session) {
        let is_rejected = session.exit() == Some(ExitStatus::Code { code: 2 });
        self.found.require(
            Rule::InvalidConfig,
            is_rejected,
            format!("given {what}, {}", session.fate()),
        );
    }

    fn requests(&mut self) -> Result<()> {
        let Some(mut session) = self.serving(Rule::Pipelining, "real")? else {
            return self.refusals();
        };
        if let Some(event) = &session.mistimed {
            self.found
                .fail(Rule::TraceHead, format!("`t_ns` is not the step's `now_ns` in {event}"));
        }
        if self.subject.mode != Mode::Lockstep
            && self.subject.offers("trace")
            && self.subject.applies(Rule::Unbuffered)
            && session.traced_bytes() == 0
        {
            self.found.fail(Rule::Unbuffered, "a write was acknowledged while the trace was empty");
        }

        if self.subject.applies(Rule::Deduplicates) {
            self.retries(&mut session);
        }

        let mut request = session.envelope(self.write(2));
        for reply in session.exchange(std::slice::from_ref(&request)) {
            let is_swapped = reply["src"] == request["dest"] && reply["dest"] == request["src"];
            self.found.require(Rule::Addressing, is_swapped, format!("{request} got {reply}"));
        }

        let replies = self.replies_to_batch(&mut session, &request);
        let detail = format!("{BATCH} requests that a client sent at once got {replies} replies");
        self.found.require(Rule::Pipelining, replies >= BATCH, detail);

        for id in [0, u64::MAX].into_iter().filter(|_| replies == BATCH && !self.subject.is_plain())
        {
            request["body"]["msg_id"] = id.into();
            let reply = session.ask(request["body"].clone());
            self.found.require(
                Rule::InReplyTo,
                reply["in_reply_to"] == id,
                format!("`msg_id` {id} got the reply {reply}"),
            );
        }
        Ok(())
    }

    /// Tests pipelining on a node that cannot serve alone. A refusal is a reply too, but the node
    /// may also wait for a leader, so silence proves nothing.
    fn refusals(&mut self) -> Result<()> {
        if !self.subject.applies(Rule::Pipelining) || !self.subject.has_registers {
            return Ok(());
        }

        let mut session = self.start(|_| ())?;
        let request = session.envelope(self.write(2));
        if session.open() && self.replies_to_batch(&mut session, &request) >= BATCH {
            self.found.pass(Rule::Pipelining);
        }
        Ok(())
    }

    /// Sends copies of a request at once, over TCP on a second connection.
    fn replies_to_batch(&self, session: &mut Session, request: &Json) -> usize {
        let _first = (self.subject.mode == Mode::Tcp).then(|| session.reconnect());
        let batch: [Json; BATCH] = std::array::from_fn(|at| {
            let mut copy = request.clone();
            copy["body"]["msg_id"] = (1001 + at).into();
            copy
        });
        session.exchange(&batch).len()
    }

    /// Repeats a write after another client, with the same `msg_id`, has overwritten it.
    fn retries(&mut self, session: &mut Session) {
        let (first, mut other) = (session.envelope(self.write(7)), session.envelope(self.write(8)));
        other["body"]["msg_id"] = first["body"]["msg_id"].clone();
        let key = first["body"]["key"].clone();
        if ![first.clone(), other, first]
            .into_iter()
            .all(|it| session.exchange(&[it]).iter().any(is_ack))
        {
            return;
        }
        let value = session.ask(json!({ "type": "read", "key": key }))["value"].clone();
        if value == 7 {
            return self.found.fail(
                Rule::Deduplicates,
                "a client wrote 7, another wrote 8, and the first retried: the value is 7",
            );
        }
        let cas = [session.envelope(json!({ "type": "cas", "key": key, "from": 8, "to": 9 }))];
        if let ([first], [again]) = (&session.exchange(&cas)[..], &session.exchange(&cas)[..])
            && first["body"]["type"] == "cas_ok"
        {
            let detail = format!("the retry of a successful `cas` got {again}");
            self.found.require(Rule::Deduplicates, again["body"]["type"] == "cas_ok", detail);
        }
    }

    /// Delivers a write in one step, and returns the response.
    fn write_step(&self, session: &mut Session, halt_after: Option<usize>) -> Vec<Json> {
        let (request, from) =
            (session.envelope(self.write(100 + session.seen.len() as u64)), session.seen.len());
        if let Some(effects) = halt_after {
            session.step_fields["halt_after"] = effects.into();
        }
        if session.step(&[request]) && halt_after.is_some() {
            session.read_until(WATCH, |_| false);
        }
        session.seen[from..].to_vec()
    }

    fn halt(&mut self) -> Result<()> {
        for effects in [0, 1] {
            let Some(mut session) = self.serving(Rule::Halts, "real")? else { break };
            let before = session.data();
            let lines = self.write_step(&mut session, Some(effects));
            let what = |what: &str| format!("with `halt_after` {effects}, {what}");
            self.found.require(
                Rule::Halts,
                lines.len() == effects,
                what(&format!("the node printed {} lines", lines.len())),
            );
            self.found.require(
                Rule::Halts,
                effects > 0 || session.data() == before,
                what("`data_dir` changed"),
            );
            self.found.require(
                Rule::Halts,
                session.exit_within(POLL).is_none(),
                what(&session.fate()),
            );
        }
        Ok(())
    }

    /// Checks output that precedes the sync of a write.
    fn unsynced(&mut self, rule: Rule, lines: &[Json]) {
        if self.subject.system.model.durable && lines.iter().any(is_ack) {
            self.found.fail(
                rule,
                "the only node of a cluster sent `write_ok` before the write was synced",
            );
        }
        if let Some(event) = lines.iter().find(|it| it["trace"]["ev"] == "synced") {
            self.found.fail(Rule::TraceOrder, format!("{event} precedes its sync"));
        }
    }

    fn forgetful_disk(&mut self) -> Result<()> {
        let (rule, disk) = match self.subject.applies(Rule::Forgets) {
            true => (Rule::Forgets, "forget-unsynced"),
            false => (Rule::Idle, "real"),
        };
        let Some(mut session) = self.serving(rule, disk)? else { return Ok(()) };
        let lines = self.write_step(&mut session, None);
        self.unsynced(Rule::Durable, &lines[..position(&lines, "fsync").unwrap_or(0)]);
        let can_halt = self.subject.applies(Rule::Halts) && !self.found.has_failed(Rule::Halts);
        if let Some(write) = position(&lines, "write").filter(|_| can_halt && rule == Rule::Forgets)
        {
            let before = session.data();
            let lines = self.write_step(&mut session, Some(write + 1));
            if position(&lines, "write").is_some() && position(&lines, "fsync").is_none() {
                self.found.require(
                    rule,
                    session.data() == before,
                    "`data_dir` changed between `write` and `fsync`",
                );
            }
        }
        self.found.miss(Rule::Forgets, "no halt between `write` and `fsync`");
        Ok(())
    }

    fn late_sync(&mut self) -> Result<()> {
        let Some(mut session) = self.serving(Rule::LateSync, "late-sync")? else { return Ok(()) };
        let (before, from) = (session.data(), session.seen.len());
        session.completes_syncs = false;
        self.write_step(&mut session, None);
        if (0..SETTLE_STEPS).all(|_| session.step(&[])) {
            self.unsynced(Rule::LateSync, &session.seen[from..]);
            self.found.require(
                Rule::LateSync,
                session.data() == before,
                "`data_dir` changed before `synced`",
            );
        }
        Ok(())
    }
}
