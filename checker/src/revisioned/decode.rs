//! Decodes operations. An unknown request field may change the semantics, so it makes the request
//! undecodable; an unknown response field is only reported as not covered.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use super::request::{
    Call, Compare, Data, Delivery, End, Key, Kv, Poll, Refusal, Request, Requests, Response, Span,
    Step, StepResult, Target, Txn, Watch, WatchEvent,
};
use super::{Judgement, OMITTED, OPERATIONS, past};
use crate::budget::{Exhausted, Meter};
use crate::history::{Event, Operation, Outcome};
use crate::value::Value;
use crate::value::object::Object;

/// Whether an event's combination of operation name and field names is unique to this model.
pub fn is_characteristic(event: &Event) -> bool {
    let is_own = |name: &str| matches!(name, "revision" | "success" | "responses");
    OPERATIONS.contains(&&*event.f)
        && Object::of(&event.value).is_ok_and(|object| object.names().any(is_own))
}

pub(super) fn all(
    operations: &[Operation],
    judgement: &mut Judgement,
    meter: &mut Meter<'_>,
) -> Result<Requests, Exhausted> {
    let mut decoder = Decoder {
        requests: Requests::default(),
        connections: BTreeMap::new(),
        not_covered: &mut judgement.not_covered,
    };
    for (index, operation) in operations.iter().enumerate() {
        meter.step()?;
        if let Err(problem) = decoder.operation(index, operation) {
            let problem = format!("{}: {problem}", Value::text(&operation.f));
            judgement.doubt.get_or_insert(format!("line {}: {problem}", operation.invoked.line));
            decoder.not_covered.insert(format!("operation {problem}"));
        }
    }
    Ok(decoder.requests)
}

struct Decoder<'a> {
    requests: Requests,
    /// Maps a connection and a poll number to the index of the watch that this poll would continue.
    connections: BTreeMap<(i64, i64), usize>,
    not_covered: &'a mut BTreeSet<String>,
}

impl Decoder<'_> {
    fn operation(&mut self, index: usize, operation: &Operation) -> Result<(), String> {
        let f = &*operation.f;
        let input = with_key(operation);
        let mut input = Object::of(&input);
        if let Some(omitted) = input.as_mut().ok().and_then(|input| input.raw(OMITTED)) {
            self.note(omitted.trim_matches('"'));
        }

        let output = match &operation.outcome {
            Outcome::Failed(_) => return Ok(()),
            _ if f == "defragment" => return Ok(()),
            _ if !OPERATIONS.contains(&f) => return Err("unknown request type".to_owned()),
            Outcome::Unknown => None,
            Outcome::Ok(output) => Some(output),
        };

        let mut input = input?;
        let mut output = output.map(Object::of).transpose()?;
        input.text("node")?;
        let invoked = operation.invoked.position;
        let call = |request, response| Call { operation: index, invoked, request, response };

        if let Some(output) = &mut output
            && let Some(revision) = output.positive("external_compaction")?
        {
            self.requests.calls.push(call(Request::Compact(revision), None));
        }

        let mut expiry = None;
        let request = match f {
            "watch" => return self.watch(index, operation, input, output),
            "compact" => {
                // It only delays the reply.
                input.flag("physical")?;
                Request::Compact(input.int("revision")?.ok_or("no `revision`")?)
            }
            "lease-revoke" => Request::Revoke(input.int("lease")?.ok_or("no `lease`")?),
            "lease-grant" => {
                let granted = output.as_mut().map_or(Ok(None), |output| output.int("lease"))?;
                let lease = granted.or(input.int("lease")?).unwrap_or(0);
                if input.raw("ttl").is_some() && lease != 0 {
                    self.note("the time at which leases expire");
                    expiry = Some(Request::Revoke(lease));
                }
                Request::Grant(lease)
            }
            _ => Request::Txn(txn(f, &mut input)?),
        };
        deny_rest(&input)?;

        let response = output.map(|it| self.response(operation, &request, it)).transpose()?;
        self.requests.calls.push(call(request, response));
        self.requests.calls.extend(expiry.map(|revoke| call(revoke, None)));
        Ok(())
    }

    fn response(
        &mut self,
        operation: &Operation,
        request: &Request,
        mut output: Object,
    ) -> Result<Response, String> {
        let refusal = match (
            output.text("error")?.as_deref(),
            request.at().or(past::revisions(request).next()),
        ) {
            (None, _) => None,
            (Some("compacted"), Some(_)) => Some(Refusal::Compacted),
            (Some("future-revision"), Some(_)) => Some(Refusal::FutureRevision),
            _ => return Err("unexpected `error`".to_owned()),
        };

        let revision = output.positive("revision")?;
        if revision.is_none() && refusal.is_none() && request.may_write() {
            return Err("the response has no revision".to_owned());
        }

        let (mut succeeded, mut results) = (true, Vec::new());
        match request.txn() {
            _ if refusal.is_some() => {}
            Some(txn) if &*operation.f == "txn" => {
                let implied = txn.compare.is_empty().then_some(true);
                succeeded = output.bool("succeeded")?.or(implied).ok_or("no `succeeded`")?;
                require(&output, "results")?;
                for (at, mut result) in output.objects("results")?.into_iter().enumerate() {
                    results.push(self.result(txn.branch(succeeded).get(at), &mut result)?);
                    self.note_rest(&result);
                }
            }
            Some(txn) => {
                results.push(self.result(txn.success.first(), &mut output)?);
            }
            None => {}
        }

        self.note_rest(&output);
        let completed = operation.completed.map_or(u64::MAX, |point| point.position);
        Ok(Response { completed, revision, refusal, succeeded, results })
    }

    fn result(&mut self, step: Option<&Step>, output: &mut Object) -> Result<StepResult, String> {
        let mut result = StepResult::default();
        match step {
            Some(Step::Delete(_)) => {
                result.deleted = output.int("deleted")?.ok_or("no `deleted`")?
            }
            Some(Step::Range { .. }) => {
                require(output, "kvs")?;
                result.count = output.int("count")?;
                for mut pair in output.objects("kvs")? {
                    result.kvs.push((key(&mut pair)?, self.kv(pair)?));
                }
            }
            Some(Step::Put { .. }) | None => {}
        }
        Ok(result)
    }

    fn kv(&mut self, mut pair: Object) -> Result<Kv, String> {
        let kv = Kv {
            value: pair.raw("value").map(Data::from),
            modified: pair.int("mod_revision")?,
            created: pair.int("create_revision")?,
            version: pair.int("version")?,
            lease: pair.int("lease")?,
        };
        self.note_rest(&pair);
        Ok(kv)
    }

    fn watch(
        &mut self,
        index: usize,
        operation: &Operation,
        mut input: Object,
        output: Option<Object>,
    ) -> Result<(), String> {
        let Some(mut output) = output else {
            self.note("watches that did not complete with `ok`");
            return Ok(());
        };

        let from = input.positive("revision")?;
        let mut watch = Watch {
            operation: index,
            polls: Vec::new(),
            created: output.positive("created")?,
            span: span(&mut input)?,
            from,
            floor: from.unwrap_or(0),
            is_untimed: input.flag("untimed")?,
            no_put: input.flag("no_put")?,
            no_delete: input.flag("no_delete")?,
            first_event: None,
            excused: Vec::new(),
            events: Vec::new(),
            deliveries: Vec::new(),
        };

        // These fields only configure the client, so they are accepted and ignored.
        input.flag("prev_kv")?;
        input.int("stream")?;
        input.flag("progress")?;
        input.flag("on_request")?;
        input.flag("slow")?;
        input.flag("settle")?;
        output.flag("pending")?;
        output.flag("closed")?;
        deny_rest(&input)?;

        require(&output, "responses")?;
        for mut response in output.objects("responses")? {
            let first = watch.events.len();
            for event in response.objects("events")? {
                watch.events.push(self.event(event)?);
            }
            if watch.events.len() > first {
                watch.deliveries.push(Delivery::Events(first..watch.events.len()));
            }
            watch.deliveries.extend(response.positive("progress")?.map(Delivery::Progress));
            self.note_rest(&response);
        }

        let is_compacted = output.positive("compacted")?.is_some();
        let watch = self.add_poll(watch, output.int("connection")?, output.positive("poll")?);
        let next = watch.events.last().map(|event| event.revision.saturating_add(1)).or(watch.from);
        if is_compacted && next.is_some() {
            // The watch was cancelled because revision `next` was compacted. Check that claim as if
            // a serializable read of `next` had been refused.
            self.requests.calls.push(Call {
                operation: index,
                invoked: operation.invoked.position,
                request: Request::Txn(Txn { at: next, is_serializable: true, ..Txn::default() }),
                response: Some(Response {
                    completed: operation.completed.map_or(u64::MAX, |point| point.position),
                    revision: None,
                    refusal: Some(Refusal::Compacted),
                    succeeded: true,
                    results: Vec::new(),
                }),
            });
        }

        self.note_rest(&output);
        Ok(())
    }

    /// Appends a poll to the watch of its connection. If the reply to the previous poll was lost,
    /// starts a new watch instead, which is checked from its first delivery on. `poll` is the
    /// poll's number, or `None` for the connection's first poll.
    fn add_poll(&mut self, part: Watch, connection: Option<i64>, poll: Option<i64>) -> &Watch {
        let watches = &mut self.requests.watches;
        let (operation, count) = (part.operation, part.events.len());
        let continued = connection.zip(poll).and_then(|place| self.connections.remove(&place));
        let at = continued.unwrap_or(watches.len());
        match (continued, poll) {
            (Some(_), _) => watches[at].extend(part),
            (None, Some(_)) => watches.push(Watch { from: None, created: None, ..part }),
            (None, None) => watches.push(part),
        }
        let next = poll.unwrap_or(0).saturating_add(1);
        self.connections.extend(connection.map(|connection| ((connection, next), at)));
        let watch = &mut watches[at];
        watch.first_event = watch.events.first().map(|event| event.revision);
        let events = watch.events.len() - count..watch.events.len();
        watch.polls.push(Poll { operation, events, reached: watch.last() });
        watch
    }

    fn event(&mut self, mut event: Object) -> Result<WatchEvent, String> {
        let is_put = match event.text("type")?.as_deref() {
            Some("put") => true,
            Some("delete") => false,
            _ => return Err("an event's `type` is neither put nor delete".to_owned()),
        };
        let (key, is_create) = (key(&mut event)?, event.bool("is_create")?);
        let previous = event.object("prev_kv")?.map(|pair| self.kv(pair)).transpose()?;
        let kv = self.kv(event)?;
        let revision = kv.modified.ok_or("an event has no `mod_revision`")?;
        Ok(WatchEvent { key, revision, kv: is_put.then_some(kv), is_create, previous })
    }

    fn note(&mut self, what: &str) {
        self.not_covered.insert(what.to_owned());
    }

    fn note_rest(&mut self, object: &Object) {
        self.not_covered.extend(object.names().map(|name| format!("response field `{name}`")));
    }
}

/// The request with its `key` field restored. History parsers split a value such as
/// `{"key":…,"value":…}` into the operation's key and input.
fn with_key(operation: &Operation) -> Value {
    let Some(key) = &operation.key else { return operation.input.clone() };
    Value::Other(format!(r#"{{"key":{key},"value":{}}}"#, operation.input).into())
}

fn require(object: &Object, field: &str) -> Result<(), String> {
    if object.names().any(|name| name == field) { Ok(()) } else { Err(format!("no `{field}`")) }
}

fn deny_rest(object: &Object) -> Result<(), String> {
    object.names().next().map_or(Ok(()), |name| Err(format!("unknown request field `{name}`")))
}

fn key(object: &mut Object) -> Result<Key, String> {
    Ok(object.text("key")?.ok_or("no `key`")?.into())
}

fn span(object: &mut Object) -> Result<Span, String> {
    let end = match (object.text("end")?.as_deref(), object.flag("prefix")?) {
        (None | Some(""), false) => End::Single,
        (None | Some(""), true) => End::Prefix,
        (Some("\0"), false) => End::Unbounded,
        (Some(end), false) => End::Before(end.into()),
        (Some(_), true) => return Err("both `end` and `prefix`".to_owned()),
    };
    Ok(Span { key: key(object)?, end })
}

fn txn(f: &str, input: &mut Object) -> Result<Txn, String> {
    let mut txn = Txn::default();
    if f == "range" {
        (txn.at, txn.is_serializable) = (input.positive("revision")?, input.flag("serializable")?);
    }
    // A lease with a TTL may expire at any time, so renewing it has no effect on the model.
    input.flag("keep_alive")?;
    if f == "txn" {
        txn.compare =
            input.objects("compare")?.into_iter().map(compare).collect::<Result<_, _>>()?;
        for (name, steps) in [("success", &mut txn.success), ("failure", &mut txn.failure)] {
            for mut object in input.objects(name)? {
                steps.push(step(&object.text("f")?.ok_or("a step has no `f`")?, &mut object)?);
                deny_rest(&object)?;
            }
        }
    } else {
        txn.success.push(step(f, input)?);
    }
    Ok(txn)
}

fn step(f: &str, input: &mut Object) -> Result<Step, String> {
    Ok(match f {
        "put" => Step::Put {
            key: key(input)?,
            value: input.raw("value").ok_or("no `value`")?.into(),
            lease: input.int("lease")?.unwrap_or(0),
        },
        "delete" => Step::Delete(span(input)?),
        "range" => {
            let limit = input.positive("limit")?.and_then(|limit| usize::try_from(limit).ok());
            Step::Range { span: span(input)?, limit, at: input.positive("revision")? }
        }
        other => return Err(format!("unknown step {}", Value::text(other))),
    })
}

fn compare(mut object: Object) -> Result<Compare, String> {
    let targets = [
        object.raw("value").map(|value| Target::Value(value.into())),
        object.int("mod_revision")?.map(Target::Modified),
        object.int("create_revision")?.map(Target::Created),
        object.int("version")?.map(Target::Version),
        object.int("lease")?.map(Target::Lease),
    ];
    let mut targets = targets.into_iter().flatten();
    let (Some(target), None) = (targets.next(), targets.next()) else {
        return Err("a comparison needs exactly one target".to_owned());
    };
    let is_number = !matches!(target, Target::Value(_));
    let (ordering, is_negated) = match object.text("result")?.as_deref() {
        None | Some("=") => (Ordering::Equal, false),
        Some("!=") => (Ordering::Equal, true),
        Some("<") if is_number => (Ordering::Less, false),
        Some(">") if is_number => (Ordering::Greater, false),
        Some(_) => return Err("unsupported `result` in a comparison".to_owned()),
    };
    let key = key(&mut object)?;
    deny_rest(&object)?;
    Ok(Compare { key, target, ordering, is_negated })
}
