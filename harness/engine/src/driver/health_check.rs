//! The health check of a node, as a state machine that is independent of the transport.
//!
//! Its results tell the coordinator whether the node serves, and which node leads. Each driver
//! sends the requests in its own way.
//!
//! A node receives `hello` once per incarnation and then `status` periodically, if it supports
//! them. Other nodes receive the workload's readiness probe until it succeeds, and then count as
//! ready while they run. A client program first receives `after_start` once per incarnation and
//! `setup` once per node, if it supports them. Plain Maelstrom nodes receive only the probe,
//! because many exit on an unknown message type.

use std::time::Duration;

use cluster::system::Extensions;
use protocol::any::{AnyReply, AnyRequest};
use protocol::lockstep::quoted;
use protocol::message::{Reply, Request};
use protocol::{NodeId, PROTOCOL_VERSION, error_code};
use serde_json::{Value as Json, json};

use super::limits;
use super::reply::{Expected, raft_status};
use crate::coordinator::event::{BreachKind, Event, Report};

const PROBLEM_BYTES_MAX: usize = 500;

/// The checks of one node.
#[derive(Clone, Debug)]
pub struct HealthCheck {
    node: NodeId,
    /// The supported requests beyond Maelstrom's.
    extensions: Extensions,
    /// Shows whether a node without `status` serves.
    probe: AnyRequest,
    /// Whether the node serves client requests. If not, it receives neither `setup` nor the probe.
    has_clients: bool,
    /// The last request.
    asked: Asked,
    /// Whether `setup` has succeeded, or is not needed.
    is_set_up: bool,
    /// How often `setup` was sent.
    setups: u32,
    /// The last incarnation for which `after_start` succeeded.
    started: Option<u32>,
    /// The last incarnation that has answered `hello`, or does not need to answer it.
    greeted: Option<u32>,
    /// Whether it has ever answered `status`.
    has_status: bool,
    /// Whether its status includes `raft`. Real systems derive that field from costly diagnostics,
    /// so such a node is polled less often.
    has_raft: bool,
    /// Whether `status` failed, in which case the readiness probe is sent next.
    reads_next: bool,
    /// Whether it has served a read.
    has_served: bool,
    /// The last problem that was reported.
    problem: String,
    /// Whether an unparsable reply was already reported.
    breached: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Asked {
    AfterStart,
    Setup,
    Hello,
    Status,
    Probe,
}

/// The next step of a health check.
#[derive(Clone, Debug, PartialEq)]
pub enum Question {
    Ask(AnyRequest),
    /// No request is needed: this report holds while the process runs.
    Known(Report),
}

impl HealthCheck {
    /// `probe` is the workload's side-effect-free readiness request.
    pub fn new(node: NodeId, extensions: Extensions, probe: AnyRequest) -> HealthCheck {
        HealthCheck {
            node,
            extensions,
            probe,
            has_clients: true,
            asked: Asked::Probe,
            is_set_up: !extensions.setup,
            setups: 0,
            started: None,
            greeted: None,
            has_status: false,
            has_raft: false,
            reads_next: false,
            has_served: false,
            problem: String::new(),
            breached: false,
        }
    }

    /// For a node that serves no client requests.
    #[must_use]
    pub fn without_clients(self) -> HealthCheck {
        HealthCheck { has_clients: false, is_set_up: true, ..self }
    }

    /// The health check of a job: a node that serves no clients and is never restarted.
    #[must_use]
    pub fn for_job(self) -> HealthCheck {
        HealthCheck { extensions: Extensions::NONE, started: Some(0), ..self.without_clients() }
    }

    /// Assumes that a ready node answers `status`.
    #[must_use]
    pub fn with_status(mut self) -> HealthCheck {
        self.has_status = self.extensions.status && self.has_clients;
        self
    }

    /// The next request for this incarnation.
    pub fn question(&mut self, incarnation: u32) -> Question {
        if self.extensions.after_start && self.started != Some(incarnation) {
            self.asked = Asked::AfterStart;
            let fields = json!({ "incarnation": incarnation });
            return Question::Ask(AnyRequest::new("after_start", fields));
        }
        if self.has_served {
            return Question::Known(Report::NoStatus { serves: true });
        }
        if !self.is_set_up {
            self.asked = Asked::Setup;
            self.setups = self.setups.saturating_add(1);
            return Question::Ask(AnyRequest::new("setup", Json::Null));
        }
        let greets = self.extensions.hello && self.greeted != Some(incarnation);
        self.asked = match (greets, self.extensions.status && !self.reads_next) {
            (true, _) => Asked::Hello,
            (false, true) => Asked::Status,
            (false, false) => Asked::Probe,
        };
        if self.asked == Asked::Probe && !self.has_clients {
            self.reads_next = false;
            return Question::Known(Report::NoStatus { serves: true });
        }
        Question::Ask(match self.asked {
            Asked::AfterStart | Asked::Setup => unreachable!("it was asked above"),
            Asked::Hello => Request::Hello { version: PROTOCOL_VERSION }.into(),
            Asked::Status => Request::Status {}.into(),
            Asked::Probe => self.probe.clone(),
        })
    }

    /// Handles a reply. If no events are returned, the next request follows immediately.
    pub fn answered(&mut self, incarnation: u32, line: &[u8]) -> Vec<Event> {
        let expected = match self.asked {
            Asked::Probe => Expected::of(&self.probe),
            Asked::AfterStart | Asked::Setup => Expected::Any,
            Asked::Hello | Asked::Status => Expected::Known,
        };
        let raft = if self.asked == Asked::Status { raft_status(line) } else { Ok(None) };

        match expected.parse(line).and_then(|answer| Ok((answer, raft?))) {
            Ok((answer, raft)) => match self.report(incarnation, &answer.reply) {
                Some(report @ Report::Status(_)) => {
                    self.has_raft |= raft.is_some();
                    vec![Event::Polled { node: self.node.clone(), incarnation, report, raft }]
                }
                Some(report) => {
                    let asked = self.asked().to_owned();
                    let is_start = matches!(self.asked, Asked::AfterStart | Asked::Setup);
                    let problem = || match &answer.reply {
                        AnyReply::Known(Reply::Error { text, .. })
                            if is_start && !text.is_empty() =>
                        {
                            format!(
                                "is not ready: {}",
                                &text[..text.floor_char_boundary(PROBLEM_BYTES_MAX)]
                            )
                        }
                        reply => format!("answers `{asked}` with {}", describe_reply(reply)),
                    };

                    let mut events = self.events(incarnation, report, problem);
                    if let (Asked::Probe, AnyReply::Known(Reply::Error { code, .. })) =
                        (self.asked, &answer.reply)
                        && *code == error_code::NOT_SUPPORTED
                    {
                        let node = self.node.clone();
                        events.insert(0, Event::ProbeRejected { node, request: asked });
                    }
                    if let (
                        Asked::Setup,
                        AnyReply::Known(Reply::Error {
                            code: error_code::MALFORMED_REQUEST,
                            text,
                            ..
                        }),
                    ) = (self.asked, &answer.reply)
                    {
                        events.push(Event::Misconfigured(format!(
                            "the client cannot use {}: {text}",
                            self.node
                        )));
                    }
                    events
                }
                None => Vec::new(),
            },

            // The reply is invalid, but shows that the node is up. Let the run start, so that the
            // breach is reported.
            Err(error) => {
                let serves = self.polled(incarnation, Report::NoStatus { serves: true });
                if std::mem::replace(&mut self.breached, true) {
                    return vec![serves];
                }

                let what = format!(
                    "{} answered `{}` with a line that is no reply ({error}): {}",
                    self.node,
                    self.asked(),
                    quoted(line)
                );
                let kind = match self.asked {
                    Asked::Hello => BreachKind::Hello,
                    Asked::Status => BreachKind::Status,
                    Asked::AfterStart | Asked::Setup | Asked::Probe => BreachKind::Malformed,
                };
                vec![Event::Breached { node: self.node.clone(), kind, what }, serves]
            }
        }
    }

    /// Handles a timeout. `problem` completes a sentence whose subject is the node. Unless the
    /// result includes [`Event::Polled`], the next request follows immediately.
    pub fn unanswered(&mut self, incarnation: u32, problem: &str) -> Vec<Event> {
        // A timeout need not mean that the node is down: it may ignore request types it does not
        // know.
        match self.asked {
            Asked::Hello if !self.has_status => self.greeted = Some(incarnation),
            Asked::Status if !self.has_status => self.reads_next = true,
            _ => return self.unreachable(incarnation, problem),
        }
        self.problem(|| problem.to_owned()).into_iter().collect()
    }

    /// Reports the node as unreachable.
    pub fn unreachable(&mut self, incarnation: u32, problem: &str) -> Vec<Event> {
        self.events(incarnation, Report::Silent, || problem.to_owned())
    }

    /// Whether `after_start` has succeeded for this incarnation.
    pub fn has_started(&self, incarnation: u32) -> bool {
        self.started == Some(incarnation)
    }

    /// Whether the node has ever answered `status`.
    pub fn has_status(&self) -> bool {
        self.has_status
    }

    /// The pause before the next check in real time. A failing `setup` backs off exponentially.
    pub fn pause(&self) -> Duration {
        if self.asked == Asked::AfterStart {
            return limits::POLL;
        }
        if !self.is_set_up {
            let factor = 2_u32.saturating_pow(self.setups.saturating_sub(1));
            return limits::POLL.saturating_mul(factor).min(limits::POLL_SETUP_MAX);
        }
        if self.has_status && !self.has_raft { limits::POLL_STATUS } else { limits::POLL }
    }

    /// The type of the last request.
    pub fn asked(&self) -> &str {
        match self.asked {
            Asked::AfterStart => "after_start",
            Asked::Setup => "setup",
            Asked::Hello => "hello",
            Asked::Status => "status",
            Asked::Probe if self.probe.kind() == "api_commands" => "api.fence.read",
            Asked::Probe => self.probe.kind(),
        }
    }

    fn report(&mut self, incarnation: u32, reply: &AnyReply) -> Option<Report> {
        use AnyReply::Known;
        match (self.asked, reply) {
            (Asked::Setup, AnyReply::Other(_)) => {
                self.is_set_up = true;
                None
            }
            (Asked::AfterStart, AnyReply::Other(_)) => {
                self.started = Some(incarnation);
                None
            }
            (Asked::AfterStart | Asked::Setup, Known(_)) => Some(Report::Silent),

            (Asked::Hello, reply) => {
                self.greeted = Some(incarnation);
                match reply {
                    Known(Reply::HelloOk { version, .. }) if *version != PROTOCOL_VERSION => {
                        Some(Report::OtherVersion(*version))
                    }
                    _ => None,
                }
            }

            (Asked::Status, Known(Reply::StatusOk(status))) => {
                self.has_status = true;
                Some(Report::Status(status.clone()))
            }
            (Asked::Status, Known(Reply::Error { code: error_code::NOT_SUPPORTED, .. })) => {
                (self.has_status, self.reads_next) = (false, true);
                None
            }
            (Asked::Status, _) if self.has_status => Some(Report::Silent),
            (Asked::Status, _) => {
                self.reads_next = true;
                None
            }

            (
                Asked::Probe,
                // The probe was executed, whatever its result.
                AnyReply::Other(_)
                | Known(
                    Reply::ReadOk { .. }
                    | Reply::Error {
                        code: error_code::KEY_DOES_NOT_EXIST | error_code::PRECONDITION_FAILED,
                        ..
                    },
                ),
            ) => {
                self.has_served = true;
                Some(Report::NoStatus { serves: true })
            }
            (Asked::Probe, _) => {
                self.reads_next = false;
                Some(Report::NoStatus { serves: false })
            }
        }
    }

    /// The report, and the readiness problem if it changed.
    fn events(
        &mut self,
        incarnation: u32,
        report: Report,
        problem: impl FnOnce() -> String,
    ) -> Vec<Event> {
        let is_unready = matches!(report, Report::Silent | Report::NoStatus { serves: false });
        let problem = is_unready.then(|| self.problem(problem)).flatten();
        problem.into_iter().chain([self.polled(incarnation, report)]).collect()
    }

    /// The readiness problem, if it changed.
    fn problem(&mut self, problem: impl FnOnce() -> String) -> Option<Event> {
        let problem = problem();
        if problem == self.problem {
            return None;
        }
        self.problem.clone_from(&problem);
        Some(Event::Problem { node: self.node.clone(), problem, suspect: None })
    }

    pub fn polled(&self, incarnation: u32, report: Report) -> Event {
        Event::Polled { node: self.node.clone(), incarnation, report, raft: None }
    }
}

/// Describes a reply for an error message.
fn describe_reply(reply: &AnyReply) -> String {
    const SHOWN_CHARS: usize = 200;
    match reply {
        AnyReply::Known(Reply::Error { code, text, .. }) => {
            let name = error_code::name(*code).map_or(String::new(), |name| format!(" ({name})"));
            let text: String = text.chars().take(SHOWN_CHARS).collect();
            format!("error {code}{name}: {text}")
        }
        other => {
            serde_json::to_string(other).unwrap_or_default().chars().take(SHOWN_CHARS).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_setup_backs_off_until_it_succeeds() {
        let extensions = Extensions { status: true, setup: true, ..Extensions::NONE };
        let probe = AnyRequest::new("read", Json::Null);
        let mut check = HealthCheck::new("n1".into(), extensions, probe).with_status();
        let mut pause_after = |body: &str| {
            check.question(0);
            check.answered(
                0,
                format!(r#"{{"src":"n1","dest":"c1","body":{{{body},"in_reply_to":1}}}}"#)
                    .as_bytes(),
            );
            check.pause().as_millis()
        };
        let pauses: Vec<_> = (0..40).map(|_| pause_after(r#""type":"error","code":11"#)).collect();
        assert_eq!((&pauses[..5], pauses[39]), (&[100, 200, 400, 800, 1_000][..], 1_000));
        assert_eq!(pause_after(r#""type":"setup_ok""#), limits::POLL_STATUS.as_millis());
    }

    const ALL: Extensions = Extensions { hello: true, status: true, ..Extensions::NONE };
    const HELLO_OK: &str = r#""type":"hello_ok","version":1"#;
    const STATUS_OK: &str = r#""type":"status_ok","role":"leader","term":1"#;

    fn check(extensions: Extensions) -> HealthCheck {
        HealthCheck::new("n1".into(), extensions, read())
    }

    fn read() -> AnyRequest {
        Request::Read { key: 0.into() }.into()
    }

    fn hello() -> Question {
        Question::Ask(Request::Hello { version: PROTOCOL_VERSION }.into())
    }

    /// The report of an answer with this body.
    fn answer(check: &mut HealthCheck, incarnation: u32, body: &str) -> Option<Report> {
        let line = format!(r#"{{"src":"n1","dest":"c9","body":{{{body}}}}}"#);
        report(check.answered(incarnation, line.as_bytes()))
    }

    fn report(events: Vec<Event>) -> Option<Report> {
        let report = |event| match event {
            Event::Polled { report, .. } => Some(report),
            _ => None,
        };
        events.into_iter().find_map(report)
    }

    fn error(code: u32) -> String {
        format!(r#""type":"error","code":{code}"#)
    }

    #[test]
    fn a_node_with_status_is_greeted_once_an_incarnation_and_asked_for_it() {
        let mut check = check(ALL);
        for incarnation in 0..2 {
            assert_eq!(check.question(incarnation), hello());
            assert_eq!(answer(&mut check, incarnation, HELLO_OK), None);
            assert_eq!(check.question(incarnation), Question::Ask(Request::Status {}.into()));
            let status = answer(&mut check, incarnation, STATUS_OK);
            std::assert_matches!(status, Some(Report::Status(status)) if status.term == 1);
            assert_eq!(report(check.unanswered(incarnation, "")), Some(Report::Silent));
        }
    }

    #[test]
    fn a_node_that_knows_neither_is_sent_reads_until_it_has_served_one() {
        let mut check = check(ALL);
        assert_eq!(check.question(0), hello());
        assert_eq!(answer(&mut check, 0, &error(10)), None);
        assert_eq!(check.question(0), Question::Ask(Request::Status {}.into()));
        assert_eq!(answer(&mut check, 0, &error(10)), None);
        assert_eq!(check.question(0), Question::Ask(read()));
        assert_eq!(answer(&mut check, 0, &error(11)), Some(Report::NoStatus { serves: false }));
        assert_eq!(check.question(0), Question::Ask(Request::Status {}.into()));
        assert_eq!(report(check.unanswered(0, "")), None, "it passes over what it does not know");
        assert_eq!(check.question(0), Question::Ask(read()));
        assert_eq!(answer(&mut check, 0, &error(20)), Some(Report::NoStatus { serves: true }));
        assert_eq!(check.question(3), Question::Known(Report::NoStatus { serves: true }));
    }

    #[test]
    fn a_product_that_does_not_serve_yet_is_asked_for_its_status_again() {
        let status = Question::Ask(Request::Status {}.into());
        let mut check = check(Extensions { status: true, ..Extensions::NONE }).with_status();
        assert_eq!(check.question(0), status);
        assert_eq!(answer(&mut check, 0, &error(11)), Some(Report::Silent));
        assert_eq!(check.question(0), status);
        assert_eq!(report(check.unanswered(0, "")), Some(Report::Silent));
        assert_eq!(check.question(0), status);
        std::assert_matches!(answer(&mut check, 0, STATUS_OK), Some(Report::Status(_)));
    }

    #[test]
    fn a_node_that_does_not_know_status_is_asked_to_serve_instead() {
        let mut check = check(Extensions { status: true, ..Extensions::NONE }).with_status();
        assert_eq!(check.question(0), Question::Ask(Request::Status {}.into()));
        assert_eq!(answer(&mut check, 0, &error(error_code::NOT_SUPPORTED)), None);
        assert_eq!(check.question(0), Question::Ask(read()));
    }

    #[test]
    fn a_node_is_prepared_once_before_it_is_asked_anything_else() {
        let setup = Question::Ask(AnyRequest::new("setup", Json::Null));
        let mut check = check(Extensions { setup: true, status: true, ..Extensions::NONE });
        assert_eq!(check.question(0), setup);
        assert_eq!(answer(&mut check, 0, &error(11)), Some(Report::Silent));
        assert_eq!(check.question(1), setup);
        assert_eq!(answer(&mut check, 1, r#""type":"setup_ok""#), None);
        for incarnation in [1, 2] {
            assert_eq!(check.question(incarnation), Question::Ask(Request::Status {}.into()));
        }
    }

    #[test]
    fn each_incarnation_is_silent_until_after_start_succeeds() {
        let mut check = check(Extensions { after_start: true, ..Extensions::NONE });
        for incarnation in [0, 1] {
            let hook = AnyRequest::new("after_start", json!({ "incarnation": incarnation }));
            let done = r#""type":"after_start_ok""#;
            for (reply, report) in [(&*error(11), Some(Report::Silent)), (done, None)] {
                assert_eq!(check.question(incarnation), Question::Ask(hook.clone()));
                assert_eq!(answer(&mut check, incarnation, reply), report);
            }
            if check.question(incarnation) == Question::Ask(read()) {
                answer(&mut check, incarnation, &error(20));
            }
            std::assert_matches!(check.question(incarnation), Question::Known(_));
        }
    }

    #[test]
    fn a_plain_maelstrom_node_gets_nothing_but_reads() {
        let mut check = check(Extensions::NONE);
        for incarnation in 0..3 {
            assert_eq!(check.question(incarnation), Question::Ask(read()));
            assert_eq!(report(check.unanswered(incarnation, "")), Some(Report::Silent));
            assert_eq!(check.question(incarnation), Question::Ask(read()));
            let refused = answer(&mut check, incarnation, &error(11));
            assert_eq!(refused, Some(Report::NoStatus { serves: false }));
        }
    }

    #[test]
    fn what_keeps_a_node_from_serving_is_told_when_it_changes() {
        let mut check = check(Extensions::NONE);
        check.question(0);
        let mut problems = |text: &str| -> Vec<String> {
            let body = format!(r#"{{"type":"error","code":12,"text":"{text}"}}"#);
            let line = format!(r#"{{"src":"n1","dest":"c9","body":{body}}}"#);
            let events = check.answered(0, line.as_bytes()).into_iter();
            let problem = |event| match event {
                Event::Problem { problem, .. } => Some(problem),
                _ => None,
            };
            events.filter_map(problem).collect()
        };
        assert_eq!(problems("no"), ["answers `read` with error 12 (malformed-request): no"]);
        assert!(problems("no").is_empty());
        assert_eq!(problems("never").len(), 1);
    }

    #[test]
    fn an_unreadable_answer_is_a_breach_and_lets_the_run_begin() {
        let mut check = check(Extensions::NONE);
        check.question(0);
        let events = check.answered(0, br#"{"src":"n1","dest":"c9","body":{"type":"read_ok"}}"#);
        let [Event::Breached { what, .. }, Event::Polled { report, .. }] = &events[..] else {
            panic!("{events:?}")
        };
        assert!(what.contains("answered `read`") && what.contains("missing field"), "{what}");
        assert_eq!(*report, Report::NoStatus { serves: true });
    }

    #[test]
    fn another_version_is_told() {
        let mut check = check(ALL);
        check.question(0);
        let other = answer(&mut check, 0, r#""type":"hello_ok","version":99"#);
        assert_eq!(other, Some(Report::OtherVersion(99)));
    }
}
