//! Operations that completed as indeterminate, and may still get a reply.
//!
//! A late reply must be as correct as a timely one. The client has moved on, so the reply only
//! gives the checker the operation's real outcome, and shows how slow the node is.

use std::collections::VecDeque;

use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::message::Reply;
use workloads::generator::Generators;
use workloads::{Outcome, ReplyOutcome};

use super::client::PendingOp;
use crate::coordinator::event::{ClientIndex, Complete, Nanos};
use crate::coordinator::limits::OVERDUE_MAX;

/// The operations, oldest first.
#[derive(Default)]
pub struct Overdue(VecDeque<Indeterminate>);

pub struct Indeterminate {
    pub client: ClientIndex,
    pub process: i64,
    /// The receiver of the last attempt.
    pub node: NodeId,
    pub pending: PendingOp,
}

impl Overdue {
    pub fn push(&mut self, operation: Indeterminate) {
        if self.0.len() == OVERDUE_MAX {
            self.0.pop_front();
        }
        self.0.push_back(operation);
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    fn position(&self, client: ClientIndex, msg_id: u64) -> Option<usize> {
        self.0
            .iter()
            .rposition(|it| it.client == client && it.pending.msg_ids.last() == Some(&msg_id))
    }

    pub fn invoked_at(&self, client: ClientIndex, msg_id: u64) -> Option<Nanos> {
        Some(self.0[self.position(client, msg_id)?].pending.invoked_at)
    }

    /// The definite completion that a late reply gives, or its breach of the node contract.
    pub fn answered(
        &mut self,
        client: ClientIndex,
        msg_id: u64,
        reply: &AnyReply,
        workload: &mut Generators,
    ) -> Option<Result<Complete, (NodeId, String)>> {
        // A final operation has been repeated instead.
        let at = self.position(client, msg_id).filter(|at| !self.0[*at].pending.is_final)?;
        // The request was sent twice. An error reply covers only one attempt, and the other may
        // have succeeded.
        if self.0[at].pending.is_resend && matches!(reply, AnyReply::Known(Reply::Error { .. })) {
            return None;
        }
        let Indeterminate { process, node, pending, .. } = self.0.remove(at)?;
        let outcome = match workload.interpret_late(client, &pending.operation, reply)? {
            ReplyOutcome::Breach(what) => {
                return Some(Err((node, format!("after the timeout: {what}"))));
            }
            ReplyOutcome::Done(Outcome::Info(_)) => return None,
            ReplyOutcome::Done(outcome) => outcome,
            ReplyOutcome::Retry(why) => Outcome::Fail(why),
        };
        Some(Ok(pending.completion(process, outcome, node)))
    }
}
