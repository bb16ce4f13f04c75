//! `stream`: message streams with retention rules and consumers. See
//! `node/adapters/nats/README.md#the-model`.
//!
//! An operation's key is its stream, and its value is the rest of the request. The final operations
//! depend only on completions, so they can also be run after a script.

mod requests;
mod view;

use std::collections::BTreeMap;

use checker::message_stream::NAME;
use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use serde_json::{Value as Json, json};

use crate::client_streams::ClientStreams;
use crate::generator::{Drawn, Generator, ModelRef, Start};
use crate::random::Stream;
use crate::{Operation, Outcome, ReplyOutcome, reply};
use requests::Mix;
use view::{Request, Stage, StreamView};

pub(crate) struct MessageStreams {
    draws: ClientStreams,
    mix: Mix,
    /// The number of streams in use.
    width: usize,
    nodes: Vec<NodeId>,
    /// The streams that are not known to be dropped.
    streams: BTreeMap<String, StreamView>,
    created: u64,
    /// The round-robin counter of the operations that cycle through the streams.
    turn: usize,
}

fn operation(stream: &str, (f, value): Request) -> Operation {
    Operation { f, key: Some(stream.into()), value }
}

impl MessageStreams {
    pub fn begin(start: &Start<'_>) -> Box<dyn Generator> {
        let mut draw = Stream::new(start.settings.seed, "stream-mix").at(0);
        Box::new(MessageStreams {
            draws: ClientStreams::new(start.settings),
            mix: Mix::new(start.settings, &mut draw),
            width: draw.range(1..4) as usize,
            nodes: start.nodes.to_vec(),
            streams: BTreeMap::new(),
            created: 0,
            turn: 0,
        })
    }

    fn live(&self) -> impl Iterator<Item = (&String, &StreamView)> {
        self.streams.iter().filter(|(_, it)| it.stage == Stage::Live)
    }
}

impl Generator for MessageStreams {
    fn judged_by(&self) -> ModelRef {
        ModelRef::model(NAME)
    }

    fn reseed(&mut self, seed: u64) {
        self.draws.reseed(seed);
    }

    fn next(&mut self, client: usize) -> Operation {
        let mut context = self.draws.take(client);
        let draw = &mut context.draw;
        if self.streams.len() < self.width {
            let view = StreamView::new(self.mix.config(draw));
            self.streams.insert(format!("s{}", self.created), view);
            self.created += 1;
        }
        // Prefer live streams. Creating or deleting a stream may need every node, so during a fault
        // such requests could otherwise tie up all clients.
        let picks = [(); 3].map(|()| draw.below(self.streams.len() as u64) as usize);
        let is_live =
            |at: &usize| self.streams.values().nth(*at).is_some_and(|it| it.stage == Stage::Live);
        let at = picks.into_iter().find(is_live).filter(|_| draw.chance(0.7)).unwrap_or(picks[0]);
        let (name, view) = self.streams.iter_mut().nth(at).expect("it is below the length");
        operation(name, self.mix.request(view, &self.nodes, context.fresh, draw))
    }

    fn kinds(&self) -> &'static [&'static str] {
        requests::kinds()
    }

    fn draw(&mut self, client: usize, kind: &str, near: Option<&Operation>) -> Option<Drawn> {
        let mut context = self.draws.take(client);
        let live = Vec::from_iter(self.live().map(|it| it.0.clone()));
        // Without `near`, continue with a stream that is about to be dropped.
        let same = live.iter().find(|name| match near {
            Some(near) => near.key.as_ref().is_some_and(|it| it == *name),
            None => self.streams[*name].parting_scans.is_some(),
        });
        let Some(name) = same.or(context.draw.pick(&live)) else {
            return Some(Drawn::preparation(self.next(client)));
        };
        let wanted = (kind, near.and_then(|it| it.value["subject"].as_str()));
        let (view, fresh) = (self.streams.get_mut(name)?, context.fresh);
        let (request, is_wanted) =
            self.mix.named_request(wanted, view, &self.nodes, fresh, &mut context.draw)?;
        Some(Drawn { operation: operation(name, request), is_preparation: !is_wanted })
    }

    fn request(&self, _: usize, operation: &Operation) -> AnyRequest {
        let mut fields = operation.value.as_object().cloned().unwrap_or_default();
        fields.insert("stream".to_owned(), operation.key.clone().into());
        AnyRequest::new(&format!("stream-{}", operation.f), fields.into())
    }

    fn interpret(&self, _: usize, operation: &Operation, reply: &AnyReply) -> ReplyOutcome {
        let expected = format!("stream-{}_ok", operation.f);
        reply::of_whole_reply(reply, &expected, self.node(operation).is_some())
    }

    fn interpret_late(
        &mut self,
        client: usize,
        operation: &Operation,
        reply: &AnyReply,
    ) -> Option<ReplyOutcome> {
        // Accept late replies only for publishes. The checker tracks consumers and stream settings
        // in the order of their operations, which a late reply would disturb.
        (operation.f == "publish").then(|| self.interpret(client, operation, reply))
    }

    fn completed(&mut self, _: usize, operation: &Operation, outcome: &Outcome) {
        let Some(name) = operation.key.as_ref().and_then(Json::as_str) else { return };
        let is_scripted = self.created == 0;
        if is_scripted && operation.f == "create" {
            let new = StreamView::new(operation.value.clone());
            self.streams.entry(name.to_owned()).or_insert(new);
        }
        if operation.f == "drop" && matches!(outcome, Outcome::Ok(_)) {
            self.streams.remove(name);
        } else if let Some(view) = self.streams.get_mut(name) {
            view.learn(operation, outcome);
        }
    }

    fn node<'a>(&self, operation: &'a Operation) -> Option<&'a str> {
        operation.value["node"].as_str()
    }

    fn replica_keys(&self) -> Vec<Json> {
        let mut keys = Vec::new();
        for (stream, view) in self.live() {
            keys.push(json!({ "stream": stream, "part": "messages" }));
            let key = |name| json!({ "stream": stream, "part": "consumer", "consumer": name });
            keys.extend(view.live_consumers().map(|(name, _)| key(name)));
        }
        keys
    }

    fn probe(&self) -> AnyRequest {
        self.request(0, &operation("probe", ("create", json!({}))))
    }

    fn quiet(&mut self, _: usize) -> Operation {
        self.turn += 1;
        match self.live().nth(self.turn % self.live().count().max(1)) {
            Some((name, view)) => {
                operation(name, ("read", json!({ "from": view.last, "limit": 1 })))
            }
            None => operation("probe", ("create", json!({}))),
        }
    }

    fn last(&mut self, client: usize) -> Option<Operation> {
        self.turn += 1;
        // A stream's final operations are sequential, so a single client performs them all.
        let own = self.live().skip(client).step_by(self.draws.clients());
        // Use a negative value, which cannot collide with the main phase's positive values.
        let fresh = -(self.turn as i64);
        let due = |(name, view): (&String, &StreamView)| {
            Some(operation(name, view.final_request(&self.nodes, fresh)?))
        };
        let due: Vec<Operation> = own.filter_map(due).collect();
        due.get(self.turn % due.len().max(1)).cloned()
    }

    fn finishes_scripts(&self) -> bool {
        true
    }

    fn look(&self, _: &Operation) -> Option<Operation> {
        None
    }
}

#[cfg(test)]
mod tests;
