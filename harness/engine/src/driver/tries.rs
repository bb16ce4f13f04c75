//! Tracks client requests and decides their outcomes, where the harness routes every message: stdio
//! and protocol lockstep.
//!
//! A request definitely failed only if it never reached a process. A request that was delivered or
//! is in flight is indeterminate. A duplicated request is indeterminate even if it was rejected,
//! because the rejection covers only one copy.

use std::collections::VecDeque;

use cluster::net::Decision;
use protocol::any::{AnyReply, AnyRequest};
use protocol::lockstep::quoted;
use protocol::message::Reply;
use protocol::{NodeId, error_code};

use super::reply::Expected;
use crate::coordinator::OVERDUE_MAX;
use crate::coordinator::event::{BreachKind, ClientIndex, Event};

/// Each client's latest attempt, and the earlier ones that are unanswered.
#[derive(Debug)]
pub struct Tries {
    tries: Vec<Option<Try>>,
    /// Earlier attempts that ended without a reply, oldest first.
    overdue: VecDeque<(ClientIndex, Try)>,
}

#[derive(Debug)]
struct Try {
    msg_id: u64,
    node: usize,
    /// The expected reply type.
    expected: Expected,
    /// Whether a fault dropped the request.
    is_lost: bool,
    /// Copies in flight.
    copies: usize,
    /// The request is a mutation and was duplicated, so a rejection does not prove that it failed.
    is_repeated: bool,
    /// The incarnation that received it.
    reached: Option<u32>,
    /// A reply is in flight.
    is_answered: bool,
    /// The outcome is decided.
    is_over: bool,
    /// The client has received a reply.
    has_reply: bool,
}

impl Tries {
    pub fn new(clients: usize) -> Tries {
        Tries { tries: (0..clients).map(|_| None).collect(), overdue: VecDeque::new() }
    }

    /// Begins tracking a request.
    pub fn begin(
        &mut self,
        client: ClientIndex,
        msg_id: u64,
        node: usize,
        decision: &Decision,
        request: &AnyRequest,
    ) {
        let previous = self.tries[client].replace(Try {
            msg_id,
            node,
            expected: Expected::of(request),
            is_lost: decision.copies == 0 && decision.arrives_ns.is_none(),
            copies: decision.copies,
            is_repeated: decision.copies > 1 && request.kind() != "read",
            reached: None,
            is_answered: false,
            is_over: false,
            has_reply: false,
        });
        if let Some(previous) = previous.filter(|it| !it.has_reply && it.copies > 0) {
            self.overdue.drain(..self.overdue.len().saturating_sub(OVERDUE_MAX));
            self.overdue.push_back((client, previous));
        }
    }

    fn current(&mut self, client: ClientIndex, msg_id: u64) -> Option<&mut Try> {
        self.tries[client].as_mut().filter(|tried| tried.msg_id == msg_id && !tried.is_over)
    }

    /// Handles a reply from the node `id`, whose index is `node`. Clients ignore a second reply.
    /// They also ignore a reply from a Byzantine node to which the request was forwarded.
    pub fn reply(
        &mut self,
        (client, msg_id): (ClientIndex, u64),
        (node, id): (usize, &NodeId),
        is_byzantine: bool,
        line: &[u8],
    ) -> Vec<Event> {
        let overdue = self.overdue.iter_mut().rev().filter(|it| it.0 == client).map(|it| &mut it.1);
        let Some(tried) = self.tries[client].iter_mut().chain(overdue).find(|tried| {
            tried.msg_id == msg_id && !tried.has_reply && (!is_byzantine || tried.node == node)
        }) else {
            return Vec::new();
        };
        tried.has_reply = true;
        let is_late = std::mem::replace(&mut tried.is_over, true);
        let end =
            |why| (!is_late).then_some(Event::AttemptEnded { client, msg_id, sent: true, why });
        match tried.expected.parse(line).map(|answer| answer.reply) {
            Err(error) => {
                let what = format!("{id} sent a line that is no reply ({error}): {}", quoted(line));
                let breach =
                    Event::Breached { node: id.clone(), kind: BreachKind::Malformed, what };
                [breach].into_iter().chain(end("node-contract".to_owned())).collect()
            }
            Ok(AnyReply::Known(Reply::Error { code, text, .. }))
                if tried.is_repeated && error_code::is_definite(code) && !is_observation(code) =>
            {
                let why = format!("one copy of the request was refused ({text}), another was sent");
                Vec::from_iter(end(why))
            }
            Ok(reply) if is_late => vec![Event::AnsweredLate { client, msg_id, reply }],
            Ok(reply) => vec![Event::Answered { client, msg_id, reply }],
        }
    }

    /// Whether the client ever sent this request.
    pub fn is_known(&self, client: ClientIndex, msg_id: u64) -> bool {
        self.tries[client].as_ref().is_some_and(|tried| (1..=tried.msg_id).contains(&msg_id))
    }

    /// Cancels an attempt; returns its outcome if it was pending.
    pub fn abandon(&mut self, client: ClientIndex, msg_id: u64) -> Option<Event> {
        let tried = self.current(client, msg_id)?;
        tried.is_over = true;
        let (sent, why) = match tried.is_lost {
            true => (false, "timeout: the request was lost on its way"),
            false => (true, "timeout"),
        };
        Some(Event::AttemptEnded { client, msg_id, sent, why: why.to_owned() })
    }

    /// Records that a process has received the request.
    pub fn reached(&mut self, client: ClientIndex, msg_id: u64, incarnation: u32) {
        if let Some(tried) = self.tries[client].as_mut().filter(|tried| tried.msg_id == msg_id) {
            tried.reached = Some(incarnation);
        }
    }

    /// Records that a reply is in flight, unless a fault dropped it.
    pub fn answered(&mut self, client: ClientIndex, msg_id: u64, decision: &Decision) {
        if let Some(tried) = self.tries[client].as_mut().filter(|tried| tried.msg_id == msg_id) {
            tried.is_answered |= decision.arrives_ns.is_some();
        }
    }

    /// Handles a copy that arrived while the node was down. The attempt fails if no other copy was
    /// delivered or is in flight.
    pub fn refused(&mut self, client: ClientIndex, msg_id: u64, node: &NodeId) -> Option<Event> {
        let tried = self.current(client, msg_id).filter(|tried| tried.reached.is_none())?;
        tried.copies = tried.copies.saturating_sub(1);
        if tried.copies > 0 {
            return None;
        }
        tried.is_over = true;
        let why = format!("refused: {node} does not run");
        Some(Event::AttemptEnded { client, msg_id, sent: false, why })
    }

    /// Ends the attempts that an exited process had received, unless their reply is in flight.
    pub fn hang_up(&mut self, node: usize, incarnation: u32, id: &NodeId) -> Vec<Event> {
        let mut ended = Vec::new();
        for (client, tried) in self.tries.iter_mut().enumerate() {
            let Some(tried) = tried else { continue };
            let waits = tried.node == node && tried.reached == Some(incarnation);
            if waits && !tried.is_over && !tried.is_answered {
                tried.is_over = true;
                let (msg_id, why) = (tried.msg_id, format!("{id} ended"));
                ended.push(Event::AttemptEnded { client, msg_id, sent: true, why });
            }
        }
        ended
    }
}

/// Whether an error reports the state that the request observed.
fn is_observation(code: u32) -> bool {
    matches!(code, error_code::KEY_DOES_NOT_EXIST | error_code::PRECONDITION_FAILED)
}

#[cfg(test)]
mod tests {
    use cluster::net::MessageFate;
    use protocol::message::Request;

    use super::*;

    fn decision(copies: usize) -> Decision {
        let fate = if copies == 0 { MessageFate::Dropped } else { MessageFate::Passed };
        let arrives_ns = (copies > 0).then_some(5);
        Decision { number: 0, fate, fault: None, copies, arrives_ns, repeats_ns: None }
    }

    /// The `sent` flag of an `AttemptEnded` event; `None` if there is no event.
    fn sent(event: Option<Event>) -> Option<bool> {
        match event {
            Some(Event::AttemptEnded { sent, .. }) => Some(sent),
            None => None,
            other => panic!("{other:?}"),
        }
    }

    fn write() -> AnyRequest {
        Request::Write { key: 1.into(), value: 2.into() }.into()
    }

    /// The events of a reply from `node` to the request `msg_id` of client 0.
    fn reply(
        tries: &mut Tries,
        msg_id: u64,
        node: usize,
        is_byzantine: bool,
        body: &str,
    ) -> Vec<Event> {
        let line = format!(r#"{{"src":"n1","dest":"c0","body":{{{body}}}}}"#);
        tries.reply((0, msg_id), (node, &"n1".into()), is_byzantine, line.as_bytes())
    }

    const OK: &str = r#""type":"write_ok""#;

    #[test]
    fn a_byzantine_node_is_heard_only_if_it_was_asked() {
        for (node, is_byzantine, is_heard) in [(2, false, true), (2, true, false), (0, true, true)]
        {
            let mut tries = Tries::new(1);
            tries.begin(0, 1, 0, &decision(1), &write());
            assert_eq!(!reply(&mut tries, 1, node, is_byzantine, OK).is_empty(), is_heard);
        }
    }

    #[test]
    fn a_late_reply_is_reported_once_unless_it_refuses_one_of_two_copies() {
        let refusal = r#""type":"error","code":11"#;
        for (copies, body, is_reported) in
            [(1, OK, true), (2, OK, true), (1, refusal, true), (2, refusal, false)]
        {
            let mut tries = Tries::new(1);
            tries.begin(0, 1, 0, &decision(copies), &write());
            tries.abandon(0, 1);
            tries.begin(0, 2, 0, &decision(1), &write());
            let events = reply(&mut tries, 1, 0, false, body);
            assert_eq!(
                matches!(events[..], [Event::AnsweredLate { .. }]),
                is_reported,
                "{events:?}"
            );
            assert!(reply(&mut tries, 1, 0, false, body).is_empty());
            std::assert_matches!(reply(&mut tries, 2, 0, false, OK)[..], [Event::Answered { .. }]);
        }
    }

    #[test]
    fn only_what_never_reached_a_process_is_known_to_have_had_no_effect() {
        let id = NodeId::new("n1");
        let mut tries = Tries::new(1);
        tries.begin(0, 1, 0, &decision(0), &write());
        assert_eq!(sent(tries.abandon(0, 1)), Some(false), "lost on its way");
        assert_eq!(sent(tries.abandon(0, 1)), None, "once");
        tries.begin(0, 2, 0, &decision(1), &write());
        assert_eq!(sent(tries.abandon(0, 2)), Some(true), "it may still arrive");
        tries.begin(0, 3, 0, &decision(1), &write());
        assert_eq!(sent(tries.refused(0, 3, &id)), Some(false));
        tries.begin(0, 4, 0, &decision(1), &write());
        tries.reached(0, 4, 2);
        assert_eq!(sent(tries.refused(0, 4, &id)), None, "another copy has reached it");
        assert!(tries.hang_up(0, 1, &id).is_empty(), "an earlier incarnation");
        assert_eq!(tries.hang_up(0, 2, &id).len(), 1);
        std::assert_matches!(reply(&mut tries, 4, 0, false, OK)[..], [Event::AnsweredLate { .. }]);
        assert!(tries.is_known(0, 4) && !tries.is_known(0, 5) && !tries.is_known(0, 0));
    }

    #[test]
    fn the_first_of_two_copies_that_is_refused_proves_nothing() {
        let id = NodeId::new("n1");
        let mut tries = Tries::new(1);
        tries.begin(0, 1, 0, &decision(2), &write());
        assert_eq!(sent(tries.refused(0, 1, &id)), None);
        assert_eq!(sent(tries.refused(0, 1, &id)), Some(false));
    }

    #[test]
    fn a_refusal_of_one_copy_proves_nothing_of_the_other() {
        let read = || AnyRequest::from(Request::Read { key: 1.into() });
        let cas = || AnyRequest::new("cas", serde_json::Value::Null);
        for (copies, request, code, is_proof) in [
            (1, write(), error_code::TEMPORARILY_UNAVAILABLE, true),
            (2, write(), error_code::TEMPORARILY_UNAVAILABLE, false),
            (2, read(), error_code::TEMPORARILY_UNAVAILABLE, true),
            // This error shows that the request was executed, so it counts as the answer. A retry
            // could execute it again, because only some systems deduplicate requests.
            (2, cas(), error_code::PRECONDITION_FAILED, true),
        ] {
            let mut tries = Tries::new(1);
            tries.begin(0, 1, 0, &decision(copies), &request);
            let events =
                reply(&mut tries, 1, 0, false, &format!(r#""type":"error","code":{code}"#));
            assert_eq!(matches!(events[0], Event::Answered { .. }), is_proof, "{request:?} {code}");
            assert!(reply(&mut tries, 1, 0, false, OK).is_empty());
        }
    }

    #[test]
    fn an_answer_under_way_outlives_its_sender() {
        let id = NodeId::new("n1");
        let mut tries = Tries::new(1);
        tries.begin(0, 1, 0, &decision(1), &write());
        tries.reached(0, 1, 0);
        tries.answered(0, 1, &decision(0));
        tries.answered(0, 1, &decision(1));
        assert!(tries.hang_up(0, 0, &id).is_empty());
        std::assert_matches!(reply(&mut tries, 1, 0, false, OK)[..], [Event::Answered { .. }]);
    }
}
