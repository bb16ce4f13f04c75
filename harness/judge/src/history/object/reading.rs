//! One pass over a history: counts its operations, infers its model, and streams or buffers its
//! events.

use std::sync::Arc;

use checker::budget::Budget;
use checker::history::{Event, EventKind, HistoryBuilder, HistoryError};
use checker::model::{ModelKind, ModelSpec};
use checker::stream::{StreamChecker, StreamError};
use checker::value::Value;
use results::history::{HistoryReader, is_transaction};

use super::CheckRequest;
use super::dialect::Dialect;
use super::names::Names;
use crate::JudgeError;
use crate::history::findings::Extent;
use crate::history::model::{Model, ModelInference};
use crate::history::performance::PerformanceMeter;
use crate::history::tally::{Counter, Origin, Tally};
use crate::watch::Watch;

/// The most events that are held back to infer the model. A few usually suffice.
const GUESS_EVENTS_MAX: usize = 1 << 16;

/// The destination of events.
pub enum Sink<'a> {
    /// The events are held back until the model is inferred.
    Held(Vec<Event>),
    /// The streaming checker, boxed to keep the enum small.
    Stream(Box<StreamChecker<'a>>),
    Buffer(HistoryBuilder),
}

/// The state of a pass.
pub struct Pass<'a> {
    pub request: &'a CheckRequest<'a>,
    pub budget: Budget<'a>,
    pub guess: ModelInference,
    pub model: Option<Model>,
    pub sink: Sink<'a>,
    pub dialect: Dialect,
    pub names: Names,
    /// The number of `info` events that complete no operation.
    pub annotations: u64,
}

impl<'a> Pass<'a> {
    fn take(&mut self, event: Event) -> Result<(), JudgeError> {
        if !self.request.is_of_run {
            let role = self.names.role(&event.f);
            self.dialect.observe(&event, role);
        }
        if self.model.is_none() {
            self.guess.observe(&event);
            let guessed = match &self.sink {
                Sink::Held(events) if events.len() == GUESS_EVENTS_MAX => Some(self.guess.finish()),
                _ => self.guess.so_far(),
            };
            if let Some(guessed) = guessed {
                let kind = guessed.map_err(|problem| self.request.refused(&problem))?;
                self.model = Some(Model::Standard(kind));
            }
        }
        if let (Sink::Held(_), Some(Model::Standard(kind))) = (&self.sink, self.model) {
            self.open_stream(kind, Some(&event))?;
        }
        self.push(event)
    }

    /// Starts the streaming checker once the model is known, and feeds it the held events.
    pub fn open_stream(&mut self, kind: ModelKind, next: Option<&Event>) -> Result<(), JudgeError> {
        let Sink::Held(held) = &mut self.sink else { return Ok(()) };
        self.names.set_model(kind);
        let held = std::mem::take(held);
        let first = held.first().or(next);
        let (spec, overrides) = match &self.request.init {
            Some(init) => init.resolve(kind, first.and_then(key_of).as_ref()),
            None => (ModelSpec::natural(kind), Vec::new()),
        };
        let mut stream = StreamChecker::new(spec, self.budget);
        overrides.into_iter().for_each(|(key, init)| stream.begins(key, init));
        self.sink = Sink::Stream(Box::new(stream));
        held.into_iter().try_for_each(|event| self.push(event))
    }

    fn push(&mut self, mut event: Event) -> Result<(), JudgeError> {
        let is_info = event.kind == EventKind::Info;
        let error: StreamError = match &mut self.sink {
            Sink::Held(events) => {
                events.push(event);
                return Ok(());
            }
            Sink::Stream(stream) => {
                if let Some(name) = self.names.alias(&event.f) {
                    event.f = name;
                }
                match stream.push(event) {
                    Ok(()) => return Ok(()),
                    Err(error) => error,
                }
            }
            Sink::Buffer(builder) => match builder.push(event) {
                Ok(()) => return Ok(()),
                Err(error) => error.into(),
            },
        };
        match error {
            // An `info` that matches no invocation is a client's annotation.
            StreamError::History(
                HistoryError::NotInvoked { .. } | HistoryError::OtherOperation { .. },
            ) if is_info => {
                self.annotations += 1;
                Ok(())
            }
            error => Err(self.request.refused(&error)),
        }
    }

    /// Whether the history must be normalised before a verdict can be trusted.
    fn needs_normalising(&self) -> bool {
        let has_other_result = match &self.sink {
            Sink::Stream(stream) => stream.other_answer().is_some(),
            Sink::Held(_) | Sink::Buffer(_) => false,
        };
        // The checker's `multi-register` ignores keys, so the history must be split by key first.
        let has_stores =
            self.dialect.has_key && self.model == Some(Model::Standard(ModelKind::MultiRegister));
        !self.request.is_of_run
            && (has_other_result || has_stores || self.dialect.need_normalising())
    }
}

/// The key or first register of an event.
fn key_of(event: &Event) -> Option<Value> {
    event.key.clone().or_else(|| match is_transaction(&event.value) {
        true => event.value.as_list()?.first()?.as_list()?.get(1).cloned(),
        false => None,
    })
}

/// The result of a pass.
pub struct PassResult<'a> {
    pub reading: Pass<'a>,
    pub tally: Tally,
    pub extent: Extent,
    /// The pass stopped because the history needs normalisation.
    pub needs_normalising: bool,
}

/// Reads the history. Unless `to_the_end` is set, stops as soon as it turns out to need
/// normalisation.
pub fn read<'a>(
    request: &'a CheckRequest<'a>,
    watch: &Arc<Watch>,
    budget: Budget<'a>,
    buffers: bool,
    to_the_end: bool,
) -> Result<PassResult<'a>, JudgeError> {
    let sink = match buffers {
        true => Sink::Buffer(HistoryBuilder::new()),
        false => Sink::Held(Vec::new()),
    };
    let mut reading = Pass {
        request,
        budget,
        guess: ModelInference::default(),
        model: request.model,
        sink,
        dialect: Dialect::default(),
        names: Names::default(),
        annotations: 0,
    };
    let mut counter = Counter::new(match request.is_of_run {
        true => Origin::Run { faults: request.faults, is_settled: true },
        false => Origin::File,
    });

    let mut line = 0;
    let mut reader = match HistoryReader::open_source(request.source, &watch.for_reader()) {
        Err(results::Error::Stopped { .. }) => None,
        opened => Some(opened?),
    };
    let mut extent = Extent::UpTo { line };
    let mut needs_normalising = false;

    while let Some(reader) = &mut reader {
        let mut batch = match reader.next_piece() {
            Ok(Some(batch)) => batch,
            Ok(None) => {
                counter.tally.torn_line = reader.torn().map(|torn| torn.line);
                counter.tally.is_truncated = reader.is_cut();
                counter.tally.lacks_causes =
                    !reader.is_in_line_order() && (reader.is_cut() || reader.torn().is_some());
                counter.tally.lacks_invocations = reader.lacks_invocations();
                counter.tally.skipped = reader.invocations_not_judged();
                extent = Extent::Whole;
                break;
            }
            Err(results::Error::Stopped { .. }) => break,
            Err(error) => return Err(error.into()),
        };

        for timed in batch.drain(..) {
            counter.count(&timed.event, timed.time_ns);
            line = timed.event.line;
            if let Err(error) = reading.take(timed.event) {
                // The error may disappear after normalisation.
                needs_normalising = !to_the_end && reading.needs_normalising();
                if needs_normalising {
                    break;
                }
                return Err(error);
            }
        }
        reader.give_back(batch);

        needs_normalising |= !to_the_end && reading.needs_normalising();
        extent = Extent::UpTo { line };
        if needs_normalising || watch.should_stop() {
            break;
        }
    }

    counter.tally.performance = counter.meter.and_then(PerformanceMeter::stop);
    counter.tally.info -= reading.annotations.min(counter.tally.info);
    Ok(PassResult { reading, tally: counter.tally, extent, needs_normalising })
}
