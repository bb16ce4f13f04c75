//! Generates client operations by querying a user's program.
//!
//! A custom workload can thus be written in any language. The program answers queries in JSON
//! lines, as docs/reference/workloads.md specifies.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::sync::{Mutex, PoisonError};

use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use protocol::message::Reply;
use serde::Deserialize;
use serde_json::{Map, Value as Json, json};
use workloads::generator::{Generator, ModelRef};
use workloads::{Operation, Outcome, ReplyOutcome, Settings, error_meaning};

use super::conversation::Conversation;
use super::{MODEL, OwnWorkload};

/// The limit on distinct operation names in this process. Interned names are never freed.
const NAMES_MAX: usize = 1_000;

/// A [`Generator`] that is backed by a program.
pub struct ProgramGenerator {
    judged_by: ModelRef,
    /// A `RefCell`, because [`Generator::request`] takes `&self` and may query the program.
    program: RefCell<Conversation>,
    probe: Option<Map<String, Json>>,
    /// Each client's operation in flight.
    in_flight: HashMap<usize, InFlight>,
    /// The indeterminate operations that have an `answer` field, by client. That field is needed to
    /// interpret a late reply.
    indeterminate: HashMap<usize, Vec<InFlight>>,
    /// The program's first failure. The program is not queried again after a failure.
    failure: RefCell<Option<String>>,
    name: String,
}

/// An operation in the program's JSON format.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct OperationSpec {
    f: String,
    #[serde(default)]
    key: Option<Json>,
    #[serde(default)]
    value: Json,
    /// The request body. The default is `{"type": f, "key": key, "value": value}`.
    #[serde(default)]
    request: Option<Map<String, Json>>,
    /// The reply field that holds the completion's value.
    #[serde(default)]
    answer: Option<String>,
}

struct InFlight {
    operation: Operation,
    request: Option<Map<String, Json>>,
    answer: Option<String>,
}

impl ProgramGenerator {
    /// Starts the program.
    ///
    /// # Errors
    /// The program cannot be spawned, or does not answer `begin`.
    pub fn begin(
        own: &OwnWorkload,
        settings: &Settings,
        nodes: &[NodeId],
    ) -> Result<ProgramGenerator, String> {
        let named = |why| format!("the generator of workload {}: {why}", own.name);
        let mut program = Conversation::start(&own.generator).map_err(named)?;
        let first = json!({
            "ask": "begin", "seed": settings.seed, "clients": settings.clients, "keys": settings.keys,
            "nodes": nodes,
        });
        let answer = program.ask(&first).map_err(named)?;
        let model = own.model.clone().unwrap_or_else(|| MODEL.to_owned());
        Ok(ProgramGenerator {
            judged_by: ModelRef { model: model.into(), init: None },
            program: RefCell::new(program),
            probe: answer.get("probe").and_then(Json::as_object).cloned(),
            in_flight: HashMap::new(),
            indeterminate: HashMap::new(),
            failure: RefCell::new(None),
            name: own.name.clone(),
        })
    }

    fn fail(&self, why: &str) {
        let why = format!("the generator of workload {}: {why}", self.name);
        self.failure.borrow_mut().get_or_insert(why);
    }

    /// Queries the program. Returns null once it has failed.
    fn ask(&self, question: &Json) -> Json {
        if self.failure.borrow().is_some() {
            return Json::Null;
        }
        self.program.borrow_mut().ask(question).unwrap_or_else(|why| {
            self.fail(&why);
            Json::Null
        })
    }

    /// Asks the program for a client's operation. `None` if it answers null or fails.
    fn operation(&mut self, client: usize, question: &str) -> Option<Operation> {
        let answer = self.ask(&json!({ "ask": question, "client": client }));
        if answer.is_null() {
            return None;
        }
        let shown = answer.to_string();
        let OperationSpec { f, key, value, request, answer } =
            match OperationSpec::deserialize(answer) {
                Ok(spec) => spec,
                Err(error) => {
                    self.fail(&format!("{shown:.200} is no operation: {error}"));
                    return None;
                }
            };
        let Some(f) = interned(&f) else {
            self.fail(&format!("more than {NAMES_MAX} distinct operation names"));
            return None;
        };
        let operation = Operation { f, key: key.filter(|key| !key.is_null()), value };
        self.in_flight.insert(client, InFlight { operation: operation.clone(), request, answer });
        Some(operation)
    }

    fn in_flight(&self, client: usize, operation: &Operation) -> Option<&InFlight> {
        self.in_flight.get(&client).filter(|in_flight| in_flight.operation == *operation)
    }
}

/// Interns an operation name, because records hold `&'static str`. `None` beyond `NAMES_MAX`
/// names.
pub fn interned(name: &str) -> Option<&'static str> {
    static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = names.get(name) {
        return Some(known);
    }
    (names.len() < NAMES_MAX).then(|| {
        let name: &'static str = Box::leak(name.to_owned().into_boxed_str());
        names.insert(name);
        name
    })
}

fn interpret(
    operation: &Operation,
    in_flight: Option<&InFlight>,
    reply: &AnyReply,
) -> ReplyOutcome {
    let body = match reply {
        AnyReply::Known(Reply::Error { code, text, .. }) => {
            return error_meaning(*code, text);
        }
        AnyReply::Known(other) => {
            return ReplyOutcome::Breach(format!("{other:?} where any other was due"));
        }
        AnyReply::Other(body) => body,
    };
    let field = in_flight.and_then(|in_flight| in_flight.answer.as_deref());
    match (body.get(field.unwrap_or("value")), field) {
        (Some(value), _) => ReplyOutcome::Done(Outcome::Ok(value.clone())),
        (None, None) => ReplyOutcome::Done(Outcome::Ok(operation.value.clone())),
        (None, Some(field)) => ReplyOutcome::Breach(format!(
            "an answer without `{field}`: {}",
            Json::Object(body.clone())
        )),
    }
}

impl Generator for ProgramGenerator {
    fn judged_by(&self) -> ModelRef {
        self.judged_by.clone()
    }

    fn next(&mut self, client: usize) -> Operation {
        let operation = self.operation(client, "next");
        if operation.is_none() {
            self.fail("it returned no operation for a client; null is allowed only for `last`");
        }
        operation.unwrap_or(Operation { f: "none", key: None, value: Json::Null })
    }

    fn request(&self, client: usize, operation: &Operation) -> AnyRequest {
        let Operation { f, key, value } = operation;
        let stored = self.in_flight(client, operation).map(|in_flight| in_flight.request.clone());
        // A scripted operation has no stored request, so ask the program for it.
        let request = stored.unwrap_or_else(|| {
            let question = json!({ "ask": "request", "f": f, "key": key, "value": value });
            self.ask(&question).as_object().cloned()
        });
        request.map_or_else(
            || AnyRequest::new(f, json!({ "key": key, "value": value })),
            AnyRequest::Other,
        )
    }

    fn interpret(&self, client: usize, operation: &Operation, reply: &AnyReply) -> ReplyOutcome {
        interpret(operation, self.in_flight(client, operation), reply)
    }

    fn interpret_late(
        &mut self,
        client: usize,
        operation: &Operation,
        reply: &AnyReply,
    ) -> Option<ReplyOutcome> {
        let mut indeterminate = self.indeterminate.get(&client).into_iter().flatten();
        Some(interpret(operation, indeterminate.rfind(|it| it.operation == *operation), reply))
    }

    fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome) {
        let in_flight = self.in_flight.remove(&client).filter(|it| it.answer.is_some());
        if let Outcome::Info(_) = outcome {
            self.indeterminate.entry(client).or_default().extend(in_flight);
        }
        let Operation { f, key, value } = operation;
        let (kind, value, error) = match outcome {
            Outcome::Ok(answer) => ("ok", answer, None),
            Outcome::Fail(why) => ("fail", value, Some(why)),
            Outcome::Info(why) => ("info", value, Some(why)),
        };
        let completion = json!({
            "completed": kind, "client": client, "f": f, "key": key, "value": value, "error": error,
        });
        if self.failure.borrow().is_none() {
            let sent = self.program.borrow_mut().send(&completion);
            if let Err(why) = sent {
                self.fail(&why);
            }
        }
    }

    fn probe(&self) -> AnyRequest {
        let probe = self.probe.clone().map(AnyRequest::Other);
        probe.unwrap_or_else(|| AnyRequest::new("read", json!({ "key": "spare" })))
    }

    fn last(&mut self, client: usize) -> Option<Operation> {
        self.operation(client, "last")
    }

    fn look(&self, _: &Operation) -> Option<Operation> {
        None
    }

    fn failure(&self) -> Option<String> {
        self.failure.borrow().clone()
    }
}
