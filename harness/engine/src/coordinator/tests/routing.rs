//! The clients' routing, retries and outcomes.

use std::time::Duration;

use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::error_code;
use protocol::message::{Reply, Request};
use workloads::generator::Generators;
use workloads::{Outcome, Settings};

use super::register;
use super::simulator::MS;
use crate::coordinator::ClientPlan;
use crate::coordinator::event::{Action, Nanos};
use crate::coordinator::limits;
use crate::coordinator::workload::clients::Clients;

const TIMEOUT: Nanos = 500 * MS;

/// One client and three nodes.
struct Fixture {
    clients: Clients,
    workload: Generators,
    now: Nanos,
    out: Vec<Action>,
}

impl Fixture {
    fn new(rate: Option<f64>) -> Fixture {
        Fixture::of(rate, false)
    }

    fn of(rate: Option<f64>, retry_safe: bool) -> Fixture {
        let settings =
            Settings { seed: 1, clients: 1, keys: 2, ops_per_key: 1_000, unknowns_per_key: 9 };
        let nodes = (1..=3).map(|n| NodeId::new(format!("n{n}"))).collect();
        let (op_timeout, backoff) = (Duration::from_nanos(TIMEOUT), Some(1));
        let plan = ClientPlan {
            count: 1,
            nodes,
            op_timeout,
            rate,
            retry_safe,
            backoff,
            ..Default::default()
        };
        let mut fixture = Fixture {
            clients: Clients::new(plan, 1),
            workload: register(&settings),
            now: MS,
            out: Vec::new(),
        };
        fixture.clients.begin(fixture.now);
        fixture.advance();
        fixture
    }

    fn advance(&mut self) {
        self.clients.advance(self.now, &mut self.workload, &mut self.out);
    }

    /// The message id and node of the last attempt.
    fn last_attempt(&self) -> (u64, NodeId) {
        let attempts = self.out.iter().rev().find_map(|action| match action {
            Action::Attempt { msg_id, node, .. } => Some((*msg_id, node.clone())),
            _ => None,
        });
        attempts.expect("there was an attempt")
    }

    fn attempts(&self) -> usize {
        self.out.iter().filter(|action| matches!(action, Action::Attempt { .. })).count()
    }

    fn outcomes(&self) -> Vec<&Outcome> {
        let outcomes = self.out.iter().filter_map(|action| match action {
            Action::Complete(complete) => Some(&complete.outcome),
            _ => None,
        });
        outcomes.collect()
    }

    fn answer(&mut self, msg_id: u64, reply: &Reply) {
        let workload = &mut self.workload;
        self.clients.answered(0, msg_id, &reply.clone().into(), self.now, workload, &mut self.out);
    }

    fn refuse(&mut self, leader: Option<&str>) {
        let reply = Reply::Error {
            code: error_code::TEMPORARILY_UNAVAILABLE,
            text: String::new(),
            leader: leader.map(NodeId::new),
        };
        let (msg_id, _) = self.last_attempt();
        self.answer(msg_id, &reply);
    }

    fn end(&mut self, sent: bool) {
        let (msg_id, _) = self.last_attempt();
        let workload = &mut self.workload;
        self.clients.attempt_ended(0, msg_id, sent, "x", self.now, workload, &mut self.out);
    }

    fn wake(&mut self) {
        self.now = self.clients.next_wakeup().expect("a timer is set").max(self.now);
        self.advance();
    }
}

#[test]
fn a_refused_client_backs_off_until_a_heal_or_an_election() {
    let mut fixture = Fixture::new(None);
    let mut pauses = Vec::new();
    for _ in 0..8 {
        let refused = fixture.now;
        fixture.refuse(None);
        fixture.wake();
        pauses.push(fixture.now - refused);
    }
    assert!(pauses[3] < 25 * MS && pauses[7] > 25 * MS, "{pauses:?}");

    let (refused, before) = (fixture.now, fixture.attempts());
    fixture.refuse(None);
    fixture.clients.retry_promptly(refused);
    fixture.wake();
    assert_eq!((fixture.now, fixture.attempts()), (refused, before + 1));
}

#[test]
fn circular_hints_cause_back_off_and_end_in_a_definite_failure() {
    let mut fixture = Fixture::new(None);
    let at_once = |fixture: &mut Fixture| {
        let before = fixture.attempts();
        let (_, node) = fixture.last_attempt();
        fixture.refuse(Some(if node.as_str() == "n1" { "n2" } else { "n1" }));
        fixture.attempts() > before
    };
    assert!(at_once(&mut fixture));
    assert!(at_once(&mut fixture));
    assert!(!at_once(&mut fixture), "the third hint waits");
    for _ in 0..1_000 {
        fixture.wake();
        if !fixture.outcomes().is_empty() {
            break;
        }
        if fixture.last_attempt().0 as usize == fixture.attempts() {
            at_once(&mut fixture);
        }
    }
    std::assert_matches!(fixture.outcomes()[0], Outcome::Fail(_), "{:?}", fixture.outcomes());
    assert!(fixture.attempts() < 3 + (TIMEOUT / (5 * MS)) as usize + 2, "{}", fixture.attempts());
}

#[test]
fn a_hint_at_the_same_or_an_unknown_node_is_ignored() {
    for hint in ["self", "n99"] {
        let mut fixture = Fixture::new(None);
        let (_, node) = fixture.last_attempt();
        fixture.refuse(Some(if hint == "self" { node.as_str() } else { hint }));
        assert_eq!(fixture.attempts(), 1);
        fixture.wake();
        assert_eq!(fixture.attempts(), 2);
        assert_ne!(fixture.last_attempt().1, node, "another node is tried");
    }
}

#[test]
fn an_unanswered_attempt_is_indeterminate_and_not_repeated() {
    let mut fixture = Fixture::new(None);
    fixture.end(false);
    assert!(fixture.outcomes().is_empty(), "an unsent attempt is retried");
    fixture.wake();
    let process = |fixture: &Fixture| match fixture.out.iter().rev().find_map(|action| match action
    {
        Action::Invoke(invoke) => Some(invoke.process),
        _ => None,
    }) {
        Some(process) => process,
        None => panic!("nothing was invoked"),
    };
    let before = process(&fixture);
    fixture.end(true);
    std::assert_matches!(fixture.outcomes()[..], [Outcome::Info(_)]);
    assert_ne!(process(&fixture), before, "a process is not used after an unknown outcome");
    // A late reply to the ended attempt is ignored.
    let attempts = fixture.attempts();
    fixture.answer(2, &Reply::WriteOk {});
    assert_eq!((fixture.outcomes().len(), fixture.attempts()), (1, attempts));
}

#[test]
fn with_retry_safe_a_request_is_resent_once_and_a_refusal_is_indeterminate() {
    let mut fixture = Fixture::of(None, true);
    let (mut again, mut refused) = (0, 0);
    for _ in 0..200 {
        fixture.now += MS;
        let (asked, ended) = (fixture.last_attempt().0, fixture.outcomes().len());
        fixture.end(true);
        if fixture.outcomes().len() > ended {
            continue;
        }
        assert_eq!(fixture.last_attempt().0, asked, "a resend keeps its id");
        again += 1;
        if again % 2 == 0 {
            fixture.end(true);
            assert_eq!(fixture.outcomes().len(), ended + 1, "only once");
        } else {
            while fixture.outcomes().len() == ended {
                fixture.refuse(None);
                fixture.wake();
            }
            refused += 1;
        }
        std::assert_matches!(
            fixture.outcomes()[ended],
            Outcome::Info(_),
            "{:?}",
            fixture.outcomes()[ended]
        );
    }
    assert!((60..140).contains(&again) && refused > 0, "{again}");
}

#[test]
fn a_timed_out_attempt_is_abandoned_once_and_fails_only_if_unsent() {
    for sent in [true, false] {
        let mut fixture = Fixture::new(None);
        fixture.wake();
        fixture.advance();
        let abandons = fixture.out.iter().filter(|a| matches!(a, Action::Abandon { .. })).count();
        assert_eq!(abandons, 1);
        assert!(fixture.outcomes().is_empty());
        fixture.end(sent);
        match (sent, fixture.outcomes()[0]) {
            (true, Outcome::Info(_)) | (false, Outcome::Fail(_)) => {}
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_rate_limited_client_skips_missed_slots() {
    let mut fixture = Fixture::new(Some(10.0));
    // The first operation takes four and a half slots.
    fixture.now += 450 * MS;
    fixture.end(true);
    assert_eq!(fixture.attempts(), 2, "one overdue slot is used");
    fixture.end(true);
    assert_eq!(fixture.attempts(), 2, "the other missed slots are skipped");
    let before = fixture.now;
    fixture.wake();
    assert_eq!((fixture.attempts(), fixture.now - before), (3, 50 * MS));
    fixture.end(true);
    fixture.wake();
    assert_eq!(fixture.now - before, 150 * MS);
}

#[test]
fn final_operations_are_repeated_until_answered_or_cancelled() {
    let mut fixture = Fixture::new(None);
    fixture.clients.drain(fixture.now, Duration::from_secs(1));
    fixture.end(true);
    assert!(fixture.clients.is_idle());
    let count = 2;
    fixture.clients.finish(fixture.now, &fixture.workload, None);
    fixture.advance();
    fixture.end(true);
    assert!(!fixture.clients.is_idle(), "the operation is repeated");
    let answer = |fixture: &mut Fixture| {
        fixture.wake();
        let (msg_id, _) = fixture.last_attempt();
        fixture.answer(msg_id, &Reply::ReadOk { value: serde_json::json!(1) });
    };
    for _ in 0..count {
        answer(&mut fixture);
    }
    assert!(fixture.clients.is_idle());
    let mut fixture = Fixture::new(None);
    fixture.clients.drain(fixture.now, Duration::from_secs(1));
    fixture.end(true);
    fixture.clients.finish(fixture.now, &fixture.workload, None);
    fixture.advance();
    fixture.clients.cancel_queued();
    fixture.end(true);
    assert!(fixture.clients.is_idle());
}

#[test]
fn an_unreported_abandoned_attempt_is_detected_at_its_timeout() {
    let mut fixture = Fixture::new(None);
    fixture.wake();
    assert_eq!(fixture.clients.stuck(fixture.now), None);
    let given_up = fixture.now;
    fixture.wake();
    assert_eq!(fixture.clients.stuck(fixture.now), Some(0));
    assert_eq!(fixture.now - given_up, limits::ABANDON_TIMEOUT.as_nanos() as Nanos);
    assert_eq!(fixture.clients.stuck(fixture.now - 1), None);
}

#[test]
fn an_aimed_read_goes_to_the_deposed_leader_and_outwaits_its_pause() {
    use cluster::host::guardian::NodeSignal;

    use crate::coordinator::workload::aim::Aim;

    let mut fixture = Fixture::new(Some(0.001));
    let (old, new) = (NodeId::new("n2"), NodeId::new("n3"));
    let mut aim = Aim::new(1, &[]);
    // The only client is busy, so these elections trigger no operations.
    aim.polled(&old, &mut fixture.clients);
    aim.polled(&new, &mut fixture.clients);
    fixture.end(true);
    let Some(Action::Complete(mut served)) = fixture.out.pop() else { panic!("{:?}", fixture.out) };
    (served.outcome, served.node) = (Outcome::Ok(1.into()), Some(new));
    let signal = |signal| Action::Signal { node: old.clone(), incarnation: 0, signal };
    aim.follow(&[signal(NodeSignal::Stop), Action::Complete(served)], &mut fixture.clients);
    fixture.out.clear();
    fixture.wake();
    std::assert_matches!(&fixture.out[0], Action::Invoke(it) if it.f == "read" && it.node == old);
    let gives_up = |fixture: &mut Fixture| {
        fixture.wake();
        matches!(fixture.out.last(), Some(Action::Abandon { .. }))
    };
    assert!(!gives_up(&mut fixture) && !gives_up(&mut fixture));
    aim.follow(&[signal(NodeSignal::Continue)], &mut fixture.clients);
    assert!(gives_up(&mut fixture));
}

#[test]
fn rushes_do_not_delay_a_client_beyond_the_recovery_limit() {
    let mut fixture = Fixture::new(Some(10.0));
    for _ in 0..1_000 {
        fixture.end(true);
        fixture.clients.rush();
        fixture.advance();
    }
    fixture.end(true);
    assert!(fixture.clients.next_wakeup() > Some(90_000 * MS));
    fixture.clients.begin_recovery(fixture.now);
    assert!(fixture.clients.next_wakeup() < Some(3_000 * MS));
}

#[test]
fn a_late_reply_lengthens_the_timeout_only_after_the_last_heal() {
    const LATENCY: Nanos = 1_500 * MS;
    for is_healed in [false, true] {
        let mut fixture = Fixture::new(None);
        if is_healed {
            fixture.clients.begin_recovery(fixture.now);
        }
        let (invoked_at, (late, _)) = (fixture.now, fixture.last_attempt());
        fixture.wake();
        fixture.end(true);
        fixture.now = invoked_at + LATENCY;
        fixture.advance();

        fixture.clients.answered_late(0, late, fixture.now);
        let waits = |it: &Fixture| it.clients.next_wakeup().unwrap() > it.now + LATENCY;
        fixture.wake();
        fixture.end(true);
        assert_eq!(waits(&fixture), is_healed);

        // A quick success restores the timeout.
        let Some(Action::Attempt { msg_id, request, .. }) = fixture.out.last() else {
            panic!("the next operation has begun")
        };
        let reply = match request {
            AnyRequest::Known(Request::Write { .. }) => Reply::WriteOk {},
            AnyRequest::Known(Request::Cas { .. }) => Reply::CasOk {},
            _ => Reply::ReadOk { value: 1.into() },
        };
        fixture.answer(*msg_id, &reply);
        assert!(!waits(&fixture));
    }
}
