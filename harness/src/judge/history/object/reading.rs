//! Reads a client history: counts its operations, finds out the model, and judges on the way or holds
//! what it reads.

use std::sync::Arc;

use checker::budget::Budget;
use checker::history::{Event, EventKind, HistoryBuilder, HistoryError};
use checker::model::{ModelKind, ModelSpec};
use checker::stream::{StreamChecker, StreamError};
use checker::value::Value;
use results::history::{HistoryReader, is_transaction};

use super::Question;
use super::names::Names;
use super::oddities::Oddities;
use crate::judge::JudgeError;
use crate::judge::history::findings::Extent;
use crate::judge::history::model::{Guess, Model};
use crate::judge::history::performance::Stopwatch;
use crate::judge::history::tally::{Counter, Origin, Tally};
use crate::judge::watch::Watch;

/// Events that are held until their names show the model. Mostly a few are enough.
const GUESS_EVENTS_MAX: usize = 1 << 16;

/// Where events go.
pub enum Sink<'a> {
    /// Their names do not tell the model yet.
    Held(Vec<Event>),
    /// Judged as they come. The box keeps the others small.
    Stream(Box<StreamChecker<'a>>),
    /// Held as a whole.
    Whole(HistoryBuilder),
}

/// One history while it is read.
pub struct Reading<'a> {
    pub question: &'a Question<'a>,
    pub budget: Budget<'a>,
    pub guess: Guess,
    pub model: Option<Model>,
    pub sink: Sink<'a>,
    pub oddities: Oddities,
    pub names: Names,
    /// Events that belong to no operation.
    pub notes: u64,
}

impl<'a> Reading<'a> {
    fn take(&mut self, event: Event) -> Result<(), JudgeError> {
        if !self.question.is_of_run {
            let role = self.names.role(&event.f);
            self.oddities.see(&event, role);
        }
        if self.model.is_none() {
            self.guess.see(&event);
            let guessed = match &self.sink {
                Sink::Held(events) if events.len() == GUESS_EVENTS_MAX => {
                    Some(self.guess.at_the_end())
                }
                _ => self.guess.so_far(),
            };
            if let Some(guessed) = guessed {
                let kind = guessed.map_err(|problem| self.question.refused(&problem))?;
                self.model = Some(Model::Standard(kind));
            }
        }
        if let (Sink::Held(_), Some(Model::Standard(kind))) = (&self.sink, self.model) {
            self.open_stream(kind, Some(&event))?;
        }
        self.push(event)
    }

    /// The model is known: what was held is judged.
    pub fn open_stream(&mut self, kind: ModelKind, next: Option<&Event>) -> Result<(), JudgeError> {
        let Sink::Held(held) = &mut self.sink else { return Ok(()) };
        self.names.judged_by(kind);
        let held = std::mem::take(held);
        let first = held.first().or(next);
        let (spec, own) = match &self.question.init {
            Some(init) => init.resolve(kind, first.and_then(named).as_ref()),
            None => (ModelSpec::natural(kind), Vec::new()),
        };
        let mut stream = StreamChecker::new(spec, self.budget);
        own.into_iter().for_each(|(key, init)| stream.begins(key, init));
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
            Sink::Whole(builder) => match builder.push(event) {
                Ok(()) => return Ok(()),
                Err(error) => error.into(),
            },
        };
        match error {
            // A client's note between its operations, or during one.
            StreamError::History(
                HistoryError::NotInvoked { .. } | HistoryError::OtherOperation { .. },
            ) if is_info => {
                self.notes += 1;
                Ok(())
            }
            error => Err(self.question.refused(&error)),
        }
    }

    /// Whether the answer so far is worth nothing without the whole history.
    fn needs_whole(&self) -> bool {
        let answers_otherwise = match &self.sink {
            Sink::Stream(stream) => stream.other_answer().is_some(),
            Sink::Held(_) | Sink::Whole(_) => false,
        };
        // The checker's `multi-register` ignores keys, so they are split beforehand.
        let has_stores =
            self.oddities.has_key && self.model == Some(Model::Standard(ModelKind::MultiRegister));
        !self.question.is_of_run && (answers_otherwise || has_stores || self.oddities.need_whole())
    }
}

/// A key or register that an event names.
fn named(event: &Event) -> Option<Value> {
    event.key.clone().or_else(|| match is_transaction(&event.value) {
        true => event.value.as_list()?.first()?.as_list()?.get(1).cloned(),
        false => None,
    })
}

/// What was read.
pub struct Read<'a> {
    pub reading: Reading<'a>,
    pub tally: Tally,
    pub extent: Extent,
    /// It was left at something that only the whole explains.
    pub needs_whole: bool,
}

/// Reads the file, or up to where it shows that only the whole explains it, unless `to_the_end`.
pub fn read<'a>(
    question: &'a Question<'a>,
    watch: &Arc<Watch>,
    budget: Budget<'a>,
    holds_whole: bool,
    to_the_end: bool,
) -> Result<Read<'a>, JudgeError> {
    let sink = match holds_whole {
        true => Sink::Whole(HistoryBuilder::new()),
        false => Sink::Held(Vec::new()),
    };
    let mut reading = Reading {
        question,
        budget,
        guess: Guess::default(),
        model: question.model,
        sink,
        oddities: Oddities::default(),
        names: Names::default(),
        notes: 0,
    };
    let mut counter = Counter::new(match question.is_of_run {
        true => Origin::Run { faults: question.faults, is_settled: true },
        false => Origin::File,
    });
    let mut line = 0;
    let mut reader = match HistoryReader::open_source(question.source, &watch.for_reader()) {
        Err(results::Error::Stopped { .. }) => None,
        opened => Some(opened?),
    };
    let mut extent = Extent::UpTo { line };
    let mut needs_whole = false;
    while let Some(reader) = &mut reader {
        let mut piece = match reader.next_piece() {
            Ok(Some(piece)) => piece,
            Ok(None) => {
                counter.tally.torn_line = reader.torn().map(|torn| torn.line);
                counter.tally.is_cut = reader.is_cut();
                counter.tally.lacks_causes =
                    !reader.is_in_line_order() && (reader.is_cut() || reader.torn().is_some());
                counter.tally.lacks_invocations = reader.lacks_invocations();
                counter.tally.passed_over = reader.invocations_not_judged();
                extent = Extent::Whole;
                break;
            }
            Err(results::Error::Stopped { .. }) => break,
            Err(error) => return Err(error.into()),
        };
        for timed in piece.drain(..) {
            counter.count(&timed.event, timed.time_ns);
            line = timed.event.line;
            if let Err(error) = reading.take(timed.event) {
                // It may be one only because it was not judged as a whole.
                needs_whole = !to_the_end && reading.needs_whole();
                if needs_whole {
                    break;
                }
                return Err(error);
            }
        }
        reader.give_back(piece);
        needs_whole |= !to_the_end && reading.needs_whole();
        extent = Extent::UpTo { line };
        if needs_whole || watch.should_stop() {
            break;
        }
    }
    counter.tally.performance = counter.stopwatch.and_then(Stopwatch::stop);
    counter.tally.info -= reading.notes.min(counter.tally.info);
    Ok(Read { reading, tally: counter.tally, extent, needs_whole })
}
