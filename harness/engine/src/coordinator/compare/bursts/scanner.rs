//! Reads the states of nodes for the workload `api`, one node after the other.
//!
//! A state takes several commands to read, and its node may lag. So the number of the latest
//! barrier write (the *fence*) is read before and after the state, and the state is used only if
//! both reads return it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::programs::runner::{Answer, Request, shows_fence};
use cluster::system::api::{Api, FIRST_FENCE, Lines, Read};
use cluster::words::truncate;
use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::message::Reply;
use serde_json::Value as Json;

use crate::coordinator::compare::replicas::Reader;
use crate::coordinator::event::{Action, ClientIndex, Nanos};

const REPLY_CHARS: usize = 200;
/// The progress of a node is seen if it lags by fewer fences.
const FENCES_SEARCHED: usize = 1_000;

/// The state of a node.
#[derive(Clone, Debug)]
pub struct Sample {
    pub node: NodeId,
    pub time: Nanos,
    pub fence: u64,
    /// For each read, its value or its refusal.
    pub values: Vec<Result<Json, String>>,
    /// By the index of the read, for plain replies.
    pub lines: BTreeMap<usize, Lines>,
}

#[derive(Clone, Debug)]
pub enum Reading {
    /// The node showed the fence before and after its state.
    Shown(Sample),
    /// Its reply in place of the fence.
    Behind(String),
    Failed(String),
}

pub struct Scanner {
    api: Arc<Api>,
    pub reader: Reader,
    fence: u64,
    /// The nodes that remain, the next one last.
    queue: Vec<NodeId>,
    readings: Vec<(NodeId, Reading)>,
    /// The nodes that are asked only for their fence, so that a slow read of the state cannot pass
    /// for silence.
    pub silent: Vec<NodeId>,
    /// The earlier fence that each lagging node showed last, and when it rose.
    shown: BTreeMap<NodeId, Option<u64>>,
    pub progressed_at: BTreeMap<NodeId, Nanos>,
}

impl Scanner {
    pub fn new(api: Arc<Api>, client: ClientIndex, op_timeout: Duration) -> Scanner {
        // The runner applies the timeout to each command.
        let timeout = op_timeout.saturating_mul(api.reads.len() as u32 + 3);
        let reader = Reader::new(client).with_timeout(timeout);
        Scanner {
            api,
            reader,
            fence: 0,
            queue: Vec::new(),
            readings: Vec::new(),
            silent: Vec::new(),
            shown: BTreeMap::new(),
            progressed_at: BTreeMap::new(),
        }
    }

    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.readings.is_empty() && self.reader.deadline().is_none()
    }

    /// Begins a pass. The scanner must be idle.
    pub fn begin(&mut self, now: Nanos, fence: u64, nodes: Vec<NodeId>, out: &mut Vec<Action>) {
        (self.fence, self.queue) = (fence, nodes.into_iter().rev().collect());
        self.advance(now, out);
    }

    /// Discards the pass, including the reply to its request in flight.
    pub fn cancel(&mut self) {
        self.queue.clear();
        self.readings.clear();
    }

    /// Sends the next request. Returns the readings of a pass that has ended.
    pub fn advance(&mut self, now: Nanos, out: &mut Vec<Action>) -> Option<Vec<(NodeId, Reading)>> {
        self.reader.poll(now, out).then_some(())?;
        let Some(node) = self.queue.last() else {
            return Some(std::mem::take(&mut self.readings)).filter(|it| !it.is_empty());
        };

        let (fence, reads) = ([&self.api.fence.read], self.api.reads.iter().map(|it| &it.text));
        let rest = reads.chain(fence).filter(|_| !self.silent.contains(node));
        let commands = fence.into_iter().chain(rest).cloned().collect();
        self.reader.request(
            now,
            node,
            Request::Send { commands, fence: Some(self.fence) }.into(),
            out,
        );
        None
    }

    pub fn ended(
        &mut self,
        now: Nanos,
        client: ClientIndex,
        msg_id: u64,
        reply: Result<&AnyReply, &str>,
    ) {
        let Some(node) = self.queue.pop_if(|_| self.reader.end(client, msg_id)) else {
            self.reader.end(client, msg_id);
            return;
        };

        let reading = match reply {
            Ok(AnyReply::Known(Reply::Error { text, .. })) => Reading::Failed(text.clone()),
            Ok(reply) => {
                let answers = Answer::all(reply);
                self.note_progress(now, &node, &answers);
                self.reading(now, &node, &answers)
            }
            Err(why) => Reading::Failed(why.to_owned()),
        };
        self.readings.push((node, reading));
    }

    fn note_progress(&mut self, now: Nanos, node: &NodeId, answers: &[Answer]) {
        let [behind] = answers else {
            self.shown.remove(node);
            return;
        };

        let shown = (FIRST_FENCE..=self.fence)
            .rev()
            .take(FENCES_SEARCHED)
            .find(|it| shows_fence(&behind.text, *it));
        let has_risen = self.shown.insert(node.clone(), shown).is_some_and(|before| shown > before);
        if has_risen || self.silent.contains(node) {
            self.progressed_at.insert(node.clone(), now);
        }
    }

    fn lines(&self, answers: &[Answer]) -> BTreeMap<usize, Lines> {
        let all = self.api.reads.iter().zip(answers).enumerate();
        let compared = all.filter(|(_, (_, it))| !it.is_refused);
        compared.filter_map(|(at, (read, it))| Some((at, read.lines(&it.text)?))).collect()
    }

    fn reading(&self, time: Nanos, node: &NodeId, answers: &[Answer]) -> Reading {
        let quoted = |it: &Answer| truncate(it.text.trim(), REPLY_CHARS);
        let value = |(read, it): (&Read, &Answer)| {
            if it.is_refused { Err(quoted(it)) } else { Ok(read.value(&it.text)) }
        };

        match answers {
            [only] => Reading::Behind(quoted(only)),
            [_, reads @ .., last] if shows_fence(&last.text, self.fence) => {
                let values = self.api.reads.iter().zip(reads).map(value).collect();
                Reading::Shown(Sample {
                    node: node.clone(),
                    time,
                    fence: self.fence,
                    values,
                    lines: self.lines(reads),
                })
            }
            _ => Reading::Failed(
                "it showed the barrier write before its state, but not after it".into(),
            ),
        }
    }
}
