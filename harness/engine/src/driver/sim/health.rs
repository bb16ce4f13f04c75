//! Health polling in virtual time: at most one request per node is in flight.

use protocol::any::AnyRequest;

use crate::coordinator::event::Event;
use crate::driver::health_check::{HealthCheck, Question};

/// A node's health check and its request in flight.
#[derive(Debug)]
pub(super) struct HealthPoller {
    pub check: HealthCheck,
    /// The `msg_id` of the unanswered request.
    pub pending: Option<u64>,
}

/// The next step of a health check.
pub(super) enum Poll {
    /// The result is known without a request.
    Ready(Event),
    /// Send this request with this `msg_id`.
    Send(u64, AnyRequest),
}

impl HealthPoller {
    pub fn new(check: HealthCheck) -> Self {
        HealthPoller { check, pending: None }
    }

    pub fn poll(&mut self, incarnation: u32, last_msg_id: &mut u64) -> Poll {
        match self.check.question(incarnation) {
            Question::Known(report) => Poll::Ready(self.check.polled(incarnation, report)),
            Question::Ask(request) => {
                *last_msg_id += 1;
                Poll::Send(*self.pending.insert(*last_msg_id), request)
            }
        }
    }

    /// Handles a reply; `None` if its request is not in flight.
    pub fn reply(&mut self, incarnation: u32, msg_id: u64, line: &[u8]) -> Option<Vec<Event>> {
        self.pending.take_if(|pending| *pending == msg_id)?;
        Some(self.check.answered(incarnation, line))
    }

    /// Handles a timeout; `None` if the request is not in flight.
    pub fn timeout(&mut self, incarnation: u32, msg_id: u64) -> Option<Vec<Event>> {
        self.pending.take_if(|pending| *pending == msg_id)?;
        let problem = format!("does not answer `{}`", self.check.asked());
        Some(self.check.unanswered(incarnation, &problem))
    }
}
