//! Operations that completed as indeterminate, and may still get a reply.
//!
//! A late reply must be as correct as a timely one. The client has moved on, so the reply is only
//! used to give the checker the operation's real outcome.

use std::collections::VecDeque;

use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::message::Reply;
use workloads::generator::Generators;
use workloads::{Outcome, ReplyOutcome};

use super::client::PendingOp;
use crate::coordinator::event::{ClientIndex, Complete};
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

    /// The definite completion that a late reply gives, or its breach of the node contract.
    pub fn answered(
        &mut self,
        client: ClientIndex,
        msg_id: u64,
        reply: &AnyReply,
        workload: &mut Generators,
    ) -> Option<Result<Complete, (NodeId, String)>> {
        let mut all = self.0.iter();
        let at =
            all.rposition(|it| it.client == client && it.pending.msg_ids.last() == Some(&msg_id))?;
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
