//! The clients of an SQL database: their sessions, their nodes, and the times of their statements.
//!
//! A process of the history never spans two connections, because session guarantees hold only
//! within one. So a client is a different process at each node, and a new one after any error that
//! may have closed its connection.
//!
//! In a round, a few idle clients interleave transactions on fresh rows. Only time orders their
//! statements, so one that blocks delays its own session alone, and removing one moves no other.

use std::time::Duration;

use cluster::programs::runner::SqlTurn;
use protocol::any::AnyRequest;
use protocol::{NodeId, error_code};
use results::Span;
use results::script::{Access, ScriptedStatement, micro_operations};
use serde_json::{Value as Json, json};
use workloads::generator::Generators;
use workloads::random::Draw;
use workloads::{Operation, Outcome};

use super::Clients;
use crate::coordinator::event::{ClientIndex, Nanos, nanos};
use crate::coordinator::plan::ClientPlan;
use crate::coordinator::workload::client::{Part, PendingOp, Sessions};
use crate::coordinator::workload::op_source::NextOp;

/// The time between two statements of a round. It holds a few round trips.
const TURN: Duration = Duration::from_millis(5);
/// The longest pause after a statement outside rounds. It makes transactions overlap at a low rate.
const THINK_TIME_MS: u64 = 40;
/// The share of due operations that become a round.
const ROUND_SHARE: f64 = 0.15;
const ROUND_CLIENTS: usize = 4;
/// The chance that other statements may come between two of a transaction. Most anomalies need
/// few such switches.
const SWITCH_SHARE: f64 = 0.35;

impl Clients {
    /// Begins the client's part in a round, if it has one.
    pub(super) fn take_part(&mut self, at: ClientIndex, now: Nanos) -> Option<NextOp> {
        let client = &mut self.clients[at];
        let Part { next, slot } = client.sessions.part.take()?;
        client.due = slot;
        client.schedule_next(now, self.interval);
        Some(next)
    }

    /// Returns whether the client now waits for a round, instead of invoking an operation.
    pub(super) fn arrange_round(
        &mut self,
        at: ClientIndex,
        now: Nanos,
        workload: &mut Generators,
    ) -> bool {
        let is_free =
            !self.source.is_scripted() && !self.source.reads_only() && now < self.healed_at;
        let Some(sql) = self.plan.sql.as_ref().filter(|it| it.has_rounds && is_free) else {
            return false;
        };
        let mut draw = self.clients[at].next_draw();
        if !sql.has_only_rounds && !draw.chance(ROUND_SHARE) {
            return false;
        }

        let mut members =
            Vec::from_iter((at % workload.count()..self.clients.len()).step_by(workload.count()));
        let needed = members.len().min(ROUND_CLIENTS);
        members.retain(|it| {
            self.clients[*it].current.is_none() && self.clients[*it].sessions.part.is_none()
        });
        members.sort_by_key(|it| (*it != at, self.clients[*it].due));
        if members.len() < needed && sql.has_only_rounds {
            (self.clients[at].due, self.clients[at].rushes) = (now + nanos(TURN), false);
            return true;
        }
        if members.len() < 2 {
            return false;
        }

        let transactions = Vec::from_iter(workload.round(at).into_iter().take(members.len()));
        let lengths =
            transactions.iter().map(|it| micro_operations(&it.value).map_or(0, <[Json]>::len) + 1);
        let all_turns = interleaved(&Vec::from_iter(lengths), &mut draw);
        for ((operation, turns), member) in transactions.into_iter().zip(&all_turns).zip(members) {
            let times = turns.iter().map(|it| TURN * (it - turns[0]));
            let (statements, due) =
                (statements(&operation.value, times, &mut draw), now + nanos(TURN * turns[0]));
            let next =
                NextOp { statements, ..NextOp::new(operation, self.source.since_begin(due), None) };

            let client = &mut self.clients[member];
            client.sessions.part = Some(Part { next, slot: client.due });
            (client.due, client.rushes) = (due, false);
        }
        !all_turns.is_empty()
    }

    /// Selects the process of an operation at this node, and plans its statements.
    pub(super) fn begin_transaction(
        &mut self,
        at: ClientIndex,
        next: &NextOp,
        node: usize,
        is_final: bool,
        workload: &Generators,
    ) -> Option<SqlTurn> {
        self.plan.sql.as_ref()?;
        let AnyRequest::Other(request) = workload.request(at, &next.operation) else { return None };
        let (steps, count) = (request.get("txn")?, self.clients.len() as i64);

        // A final read gets a new session, so that it can be retried.
        let client = &mut self.clients[at];
        let continued = client.sessions.idle.remove(&node).filter(|_| !is_final);
        client.process = continued.unwrap_or(at as i64 + count * client.sessions.begun);
        client.sessions.begun += i64::from(continued.is_none());

        let (mut draw, turns) = (client.next_draw(), 0..=steps.as_array()?.len() as u32);
        let statements = if is_final || !next.statements.is_empty() {
            next.statements.clone()
        } else if self.source.is_scripted() {
            turns.map(|it| statement(Duration::from_millis(THINK_TIME_MS) * it, None)).collect()
        } else {
            let pause = Duration::from_millis(draw.below(THINK_TIME_MS + 1));
            statements(steps, turns.map(|it| pause * it), &mut draw)
        };
        Some(SqlTurn { continues_session: continued.is_some(), statements })
    }

    /// Notes that a node has exited.
    pub fn end_sessions(&mut self, node: &NodeId) {
        for client in &mut self.clients {
            client.sessions.idle.retain(|at, _| self.plan.nodes[*at] != *node);
        }
    }
}

impl ClientPlan {
    /// The node that serves an operation in place of this one. Reads stay at the replicas, whereas
    /// a write that `is_retry` may find that one of them was promoted.
    pub(super) fn rerouted(
        &self,
        operation: &Operation,
        node: usize,
        is_retry: bool,
        excluded: &[usize],
        draw: &mut Draw,
    ) -> usize {
        let Some(sql) = self.sql.as_ref().filter(|it| !it.replicas.is_empty()) else { return node };
        let steps = micro_operations(&operation.value);
        let is_read =
            operation.f == "read" || steps.is_some_and(|all| all.iter().all(|it| it[0] == "r"));

        let suits = |at: &usize| {
            sql.replicas.contains(&self.nodes[*at]) == is_read && !excluded.contains(at)
        };
        if suits(&node) || is_retry && !is_read {
            return node;
        }
        draw.pick(&Vec::from_iter((0..self.nodes.len()).filter(suits))).copied().unwrap_or(node)
    }
}

impl Sessions {
    /// Adds the plan of the statements to a request. A retry may replace the connection to its node.
    pub fn attempt(&mut self, pending: &PendingOp, mut request: AnyRequest) -> AnyRequest {
        if let (Some(Json::Object(turn)), AnyRequest::Other(fields)) =
            (pending.turn.as_ref().map(|it| json!(it)), &mut request)
        {
            fields.extend(turn);
            self.idle.remove(&pending.node);
        }
        request
    }

    pub fn completed(&mut self, pending: &PendingOp, process: i64, outcome: &Outcome) {
        let keeps_connection = match outcome {
            Outcome::Ok(_) => true,
            Outcome::Fail(why) => error_code::name(error_code::TXN_CONFLICT) == Some(why),
            Outcome::Info(_) => false,
        };
        if keeps_connection && pending.turn.is_some() {
            self.idle.insert(pending.node, process);
        }
    }
}

fn statement(at: Duration, by: Option<Access>) -> ScriptedStatement {
    ScriptedStatement { at: Span(at), by }
}

/// Draws how each micro-operation finds its row. The last time is that of the commit.
fn statements(
    steps: &Json,
    times: impl Iterator<Item = Duration>,
    draw: &mut Draw,
) -> Vec<ScriptedStatement> {
    let planned = |(at, time): (usize, Duration)| {
        let by = match (steps[at][0].as_str(), draw.below(4)) {
            (Some(_), 0) => Some(Access::Index),
            (Some(function), 1) if function != "r" => Some(Access::Key),
            _ => None,
        };
        statement(time, by)
    };
    times.enumerate().map(planned).collect()
}

/// For transactions with so many statements, the turn of each statement.
fn interleaved(lengths: &[usize], draw: &mut Draw) -> Vec<Vec<u32>> {
    let mut order = Vec::new();
    for (transaction, length) in lengths.iter().enumerate() {
        let mut places: Vec<usize> = Vec::new();
        for _ in 0..*length {
            let kept = places.last().copied().filter(|_| !draw.chance(SWITCH_SHARE));
            places.push(kept.unwrap_or_else(|| draw.below(order.len() as u64 + 1) as usize));
        }
        places.sort_unstable();
        places.iter().rev().for_each(|at| order.insert(*at, transaction));
    }

    let turns_of =
        |own| (0..).zip(&order).filter(|(_, it)| **it == own).map(|(turn, _)| turn).collect();
    (0..lengths.len()).map(turns_of).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use workloads::random::Stream;

    use super::*;

    #[test]
    fn every_interleaving_occurs_and_each_turn_has_one_statement() {
        let stream = Stream::new(1, "rounds");
        let all =
            BTreeSet::from_iter((0..20_000).map(|it| interleaved(&[3, 2, 2], &mut stream.at(it))));

        assert_eq!(all.len(), 5040 / (6 * 2 * 2));
        for turns in all {
            assert_eq!(BTreeSet::from_iter(turns.concat()), (0..7).collect());
        }
    }
}
